//! The definition of a configuration key.

/// Kafka's config value types.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Kind {
    /// `true` or `false`, case-insensitive.
    Boolean,
    /// A string.
    Text,
    /// 16 bits, signed.
    Short,
    /// 32 bits, signed.
    Int,
    /// 64 bits, signed.
    Long,
    /// A floating-point number.
    Double,
    /// A comma-separated list of strings.
    List,
    /// A Java class name. goatQ cannot load classes, but recognizes these keys so it can reject them by name.
    Class,
    /// A secret: never shown.
    Password,
}

impl Kind {
    /// Returns the type's name as it appears in Kafka's messages.
    pub fn name(self) -> &'static str {
        match self {
            Self::Boolean => "BOOLEAN",
            Self::Text => "STRING",
            Self::Short => "SHORT",
            Self::Int => "INT",
            Self::Long => "LONG",
            Self::Double => "DOUBLE",
            Self::List => "LIST",
            Self::Class => "CLASS",
            Self::Password => "PASSWORD",
        }
    }
}

/// How likely an operator is to need a key.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Importance {
    /// Most installations set it.
    High,
    /// Some installations set it.
    Medium,
    /// Rarely set.
    Low,
}

/// A broker key's dynamic update mode.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Scope {
    /// Changing it requires a restart.
    ReadOnly,
    /// Can be updated dynamically, cluster-wide or per broker.
    Cluster,
}

/// Constraints on a value in addition to its type.
#[derive(Debug, Clone, Copy, PartialEq)]
pub enum Valid {
    /// No constraint.
    Any,
    /// An integer no smaller than this.
    AtLeast(i64),
    /// An integer in this inclusive range.
    Between(i64, i64),
    /// A floating-point number in this inclusive range.
    Ratio(f64, f64),
    /// One of these strings.
    OneOf(&'static [&'static str]),
    /// One of these strings, case-insensitive.
    OneOfIgnoringCase(&'static [&'static str]),
    /// A non-empty list of these strings.
    ListOf(&'static [&'static str]),
    /// A possibly empty list of these strings.
    AnyOf(&'static [&'static str]),
    /// 1 to 9, or -1.
    GzipLevel,
    /// `partition:broker` pairs, or `*`.
    ThrottledReplicas,
    /// `latest`, `earliest`, or `by_duration:` followed by an ISO 8601 duration.
    ShareStart,
}

/// goatQ's level of support for a key.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Status {
    /// Supported.
    Honoured,
    /// Ignored: any valid value is accepted, with a warning that it has no effect.
    Inert,
    /// Unsupported: only Kafka's default is accepted, at startup or dynamically, because goatQ would not provide what
    /// any other value requests.
    Refused,
}

/// One row of the table.
#[derive(Debug, Clone, Copy, PartialEq)]
pub struct Key {
    /// Name, as in Kafka.
    pub name: &'static str,
    /// Type of the value.
    pub kind: Kind,
    /// The built-in default. `None` is Kafka's null, meaning unset.
    pub default: Option<&'static str>,
    /// How prominent it is in listings.
    pub(crate) importance: Importance,
    /// The update mode. Irrelevant for topic keys, which are all dynamic.
    pub scope: Scope,
    /// The valid values.
    pub valid: Valid,
    /// Whether the key is supported, ignored or rejected.
    pub status: Status,
    /// For supported keys, the description. For others, why the key has no effect and what to use instead.
    pub doc: &'static str,
}

/// A row's scope: whether the key is dynamic, and whether its value travels to other clusters.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum RowScope {
    /// Static, so it stays with its node.
    ReadOnly,
    /// Dynamic. It travels with its resource.
    Cluster,
    /// Dynamic. It names this cluster's brokers or places, so no backup, mirror or comparison covers it.
    Site,
}

impl RowScope {
    pub(crate) const fn update_mode(self) -> Scope {
        match self {
            Self::ReadOnly => Scope::ReadOnly,
            Self::Cluster | Self::Site => Scope::Cluster,
        }
    }
}

/// Defines a key table. Each row gives the name, type, default, importance, scope, valid values, status and
/// documentation.
macro_rules! keys {
    ($vis:vis $table:ident: $($name:literal $kind:ident $default:expr, $importance:ident $scope:ident $valid:expr,
        $status:ident $doc:expr;)*) => {
        $vis const $table: &[$crate::key::Key] = &[$($crate::key::Key {
            name: $name,
            kind: $crate::key::Kind::$kind,
            default: $default,
            importance: $crate::key::Importance::$importance,
            scope: $crate::key::RowScope::$scope.update_mode(),
            valid: $valid,
            status: $crate::key::Status::$status,
            doc: $doc,
        }),*];
        pub(crate) const SCOPES: &[(&str, $crate::key::RowScope)] = &[$(($name, $crate::key::RowScope::$scope)),*];
    };
}
pub(super) use keys;
