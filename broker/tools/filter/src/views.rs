//! Further ways for a search to see a value that has a schema.

use goatq_schema::View;

/// A search's own view, with one change.
pub(super) enum ChangedView<'a> {
    /// Shows enums as numbers.
    EnumNumbers(&'a dyn View),
    /// Shows every Protobuf field under its `.proto` name.
    ProtoNames(&'a dyn View),
    /// Shows only the fields that are set.
    NoDefaults(&'a dyn View),
}

impl ChangedView<'_> {
    fn original(&self) -> &dyn View {
        match *self {
            Self::EnumNumbers(view) | Self::ProtoNames(view) | Self::NoDefaults(view) => view,
        }
    }
}

impl View for ChangedView<'_> {
    fn uses_name(&self, name: &str) -> bool {
        self.original().uses_name(name)
    }

    fn lists_members(&self, field: &str) -> bool {
        self.original().lists_members(field)
    }

    fn reads_default(&self, field: &str, json: &str) -> bool {
        !matches!(self, Self::NoDefaults(_)) && self.original().reads_default(field, json)
    }

    fn reads_proto_names(&self) -> bool {
        matches!(self, Self::ProtoNames(_))
    }

    fn reads_enum_numbers(&self) -> bool {
        matches!(self, Self::EnumNumbers(_))
    }
}
