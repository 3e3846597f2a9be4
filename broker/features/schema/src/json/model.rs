//! A schema as the compatibility check sees it: each node constrains values in one way.
//!
//! A schema object that constrains them in several ways, such as `type` with `enum`, is an implicit `allOf`.

use std::collections::{BTreeMap, BTreeSet};

use crate::document::Number;

#[derive(PartialEq, Eq)]
pub(super) struct Graph {
    pub(super) root: Node,
    /// What each [`Shape::Ref`] names.
    pub(super) targets: Vec<Node>,
}

impl Graph {
    /// Follows one `$ref`. Confluent follows no second one.
    pub(super) fn follow<'a>(&'a self, node: &'a Node) -> &'a Node {
        if let Shape::Ref(target) = node.shape { &self.targets[target] } else { node }
    }
}

#[derive(PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Node {
    pub(super) shape: Shape,
    pub(super) has_default: bool,
    /// Kafka Connect has written its bytes as more than one JSON type.
    pub(super) connect_bytes: bool,
    /// The keywords that `shape` omits. They only tell the members of a [`Combined`] apart.
    pub(super) other_keywords: String,
}

impl From<Shape> for Node {
    fn from(shape: Shape) -> Self {
        Self { shape, has_default: false, connect_bytes: false, other_keywords: String::new() }
    }
}

#[derive(PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Shape {
    Any,
    Nothing,
    Typed(Box<Typed>),
    /// Values are held as their normalized text.
    Enum(BTreeSet<String>),
    Const(String),
    Not(Box<Node>),
    Conditional,
    Combined(Combined),
    Ref(usize),
}

impl Shape {
    pub(super) fn is_same_kind(&self, other: &Self) -> bool {
        match (self, other) {
            (Self::Typed(this), Self::Typed(other)) => this.kind == other.kind,
            _ => std::mem::discriminant(self) == std::mem::discriminant(other),
        }
    }
}

#[derive(Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Kind {
    #[default]
    Null,
    Boolean,
    Number,
    String,
    Array,
    Object,
}

/// The constraints on one kind of value. Those of other kinds stay empty.
#[derive(Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Typed {
    pub(super) kind: Kind,
    /// Whether `type` names the kind. Otherwise a keyword implies it.
    pub(super) declared: bool,
    /// By keyword, such as `minLength`.
    pub(super) bounds: BTreeMap<String, Number>,
    pub(super) integer: bool,
    pub(super) multiple_of: Option<Number>,
    pub(super) pattern: Option<String>,
    pub(super) unique: bool,
    pub(super) items: Option<Node>,
    pub(super) tuple: Vec<Node>,
    pub(super) properties: BTreeMap<String, Node>,
    pub(super) pattern_properties: BTreeMap<String, Node>,
    pub(super) required: BTreeSet<String>,
    pub(super) dependent_required: BTreeMap<String, BTreeSet<String>>,
    pub(super) dependent_schemas: BTreeMap<String, Node>,
    pub(super) additional: Additional,
}

impl From<Typed> for Shape {
    fn from(typed: Typed) -> Self {
        Self::Typed(Box::new(typed))
    }
}

/// What may follow a tuple's items, or stand beside an object's properties.
#[derive(Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Additional {
    #[default]
    Allowed,
    Matching(Node),
    Forbidden,
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Combiner {
    All,
    Any,
    One,
}

impl Combiner {
    pub(super) const ALL: [Self; 3] = [Self::All, Self::Any, Self::One];

    pub(super) fn keyword(self) -> &'static str {
        match self {
            Self::All => "allOf",
            Self::Any => "anyOf",
            Self::One => "oneOf",
        }
    }
}

#[derive(PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Combined {
    pub(super) combiner: Combiner,
    /// Without duplicates.
    pub(super) members: Vec<Node>,
    /// Whether it had exactly one member, with duplicates.
    pub(super) single: bool,
    /// Whether it stands for a list of types or for the keywords of one object.
    pub(super) implicit: bool,
}

impl Combined {
    pub(super) fn new(combiner: Combiner, mut members: Vec<Node>, implicit: bool) -> Self {
        let single = members.len() == 1;
        let mut seen = BTreeSet::new();
        let mut is_first = members.iter().map(|member| seen.insert(member)).collect::<Vec<_>>().into_iter();
        members.retain(|_| is_first.next() == Some(true));
        Self { combiner, members, single, implicit }
    }
}
