//! Options and their values.

/// An option with its value, such as `(validate.rules).string.min_len = 1`.
#[derive(Clone)]
pub(in crate::protobuf) struct Setting {
    pub(in crate::protobuf) name: OptionName,
    /// The parts after the first.
    pub(in crate::protobuf) path: Vec<OptionName>,
    pub(in crate::protobuf) value: Value,
}

#[derive(Clone)]
pub(in crate::protobuf) struct OptionName {
    pub(in crate::protobuf) text: String,
    /// Whether it stands in parentheses.
    pub(in crate::protobuf) custom: bool,
}

impl Setting {
    pub(in crate::protobuf) fn new(name: &str, value: Value) -> Self {
        Self { name: OptionName { text: name.to_owned(), custom: false }, path: Vec::new(), value }
    }

    /// Returns the value of the whole option: `(a).b = 1` gives `{b: 1}`.
    pub(in crate::protobuf) fn whole_value(&self) -> Value {
        self.path.iter().rev().fold(self.value.clone(), |value, part| Value::Map(vec![(part.text.clone(), value)]))
    }
}

/// Returns the last value of a boolean option.
pub(in crate::protobuf) fn flag(options: &[Setting], name: &str) -> Option<bool> {
    options.iter().rfind(|option| option.name.text == name).map(|option| option.value.is_true())
}

#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(in crate::protobuf) enum Value {
    Text(String),
    /// `true`, `false` or an enum's constant.
    Word(String),
    /// As it was spelled.
    Number(String),
    List(Vec<Value>),
    Map(Vec<(String, Value)>),
}

impl Value {
    pub(in crate::protobuf) fn scalar(&self) -> Option<&str> {
        match self {
            Self::Text(text) | Self::Word(text) | Self::Number(text) => Some(text),
            Self::List(_) | Self::Map(_) => None,
        }
    }

    pub(in crate::protobuf) fn is_true(&self) -> bool {
        self.scalar().is_some_and(|text| text.eq_ignore_ascii_case("true"))
    }

    pub(in crate::protobuf) fn get(&self, key: &str) -> Option<&Self> {
        let Self::Map(entries) = self else { return None };
        entries.iter().find(|(known, _)| known == key).map(|(_, value)| value)
    }

    /// Returns the items of a list. Any other value stands for a list of one.
    pub(in crate::protobuf) fn items(&self) -> &[Self] {
        match self {
            Self::List(items) => items,
            single => std::slice::from_ref(single),
        }
    }

    /// Makes a map in which the values of a repeated key form a list.
    pub(in crate::protobuf) fn map(entries: Vec<(String, Self)>) -> Self {
        let join = |(key, values): (String, Vec<Self>)| match <[Self; 1]>::try_from(values) {
            Ok([value]) => (key, value),
            Err(values) => (key, Self::List(values.iter().flat_map(Self::items).cloned().collect())),
        };
        Self::Map(group_by_name(entries).into_iter().map(join).collect())
    }
}

/// Groups items by name, in the order in which the names first appear.
pub(in crate::protobuf) fn group_by_name<T>(items: Vec<(String, T)>) -> Vec<(String, Vec<T>)> {
    let mut positions = std::collections::BTreeMap::new();
    let mut groups: Vec<(String, Vec<T>)> = Vec::new();
    for (name, item) in items {
        let position = *positions.entry(name.clone()).or_insert(groups.len());
        match groups.get_mut(position) {
            Some((_, group)) => group.push(item),
            None => groups.push((name, vec![item])),
        }
    }
    groups
}
