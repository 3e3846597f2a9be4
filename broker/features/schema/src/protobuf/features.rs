//! The features of editions. `proto2` and `proto3` are fixed sets of them.

use super::syntax::{File, Setting, Syntax, Value, Visibility};

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Presence {
    Explicit,
    /// A zero is not written.
    Implicit,
    Required,
}

/// The types that other files can use, unless a keyword says otherwise.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Exports {
    All,
    TopLevel,
    Nothing,
    /// Nothing, and no keyword exports a nested type.
    Strict,
}

#[derive(Clone, Copy)]
pub(super) struct Features {
    pub(super) presence: Presence,
    /// `None` without a syntax statement: Confluent prints descriptors of `proto2` and of editions in that way.
    pub(super) closed_enums: Option<bool>,
    pub(super) packed: bool,
    /// Whether messages are written as groups.
    pub(super) delimited: bool,
    pub(super) unique_json_names: bool,
    pub(super) styled_names: bool,
    pub(super) exports: Exports,
}

impl Features {
    pub(super) fn of(file: &File) -> Self {
        let is_proto2 = matches!(file.syntax, None | Some(Syntax::Proto2));
        let defaults = Self {
            presence: if file.syntax == Some(Syntax::Proto3) { Presence::Implicit } else { Presence::Explicit },
            closed_enums: file.syntax.map(|_| is_proto2),
            packed: !is_proto2,
            delimited: false,
            unique_json_names: !is_proto2,
            styled_names: file.edition() >= 2024,
            exports: match file.edition() {
                ..2024 => Exports::All,
                2024..2026 => Exports::TopLevel,
                2026.. => Exports::Strict,
            },
        };
        defaults.with(&file.options)
    }

    /// Returns the features of an inner declaration that has these options.
    pub(super) fn with(mut self, options: &[Setting]) -> Self {
        for (name, value) in stated(options) {
            match (name, value) {
                ("field_presence", "IMPLICIT") => self.presence = Presence::Implicit,
                ("field_presence", "LEGACY_REQUIRED") => self.presence = Presence::Required,
                ("field_presence", _) => self.presence = Presence::Explicit,
                ("enum_type", _) => self.closed_enums = Some(value == "CLOSED"),
                ("repeated_field_encoding", _) => self.packed = value == "PACKED",
                ("message_encoding", _) => self.delimited = value == "DELIMITED",
                ("json_format", _) => self.unique_json_names = value == "ALLOW",
                ("enforce_naming_style", _) => self.styled_names = value != "STYLE_LEGACY",
                ("default_symbol_visibility", "EXPORT_ALL") => self.exports = Exports::All,
                ("default_symbol_visibility", "EXPORT_TOP_LEVEL") => self.exports = Exports::TopLevel,
                ("default_symbol_visibility", "LOCAL_ALL") => self.exports = Exports::Nothing,
                ("default_symbol_visibility", _) => self.exports = Exports::Strict,
                _ => {}
            }
        }
        self
    }

    pub(super) fn is_exported(self, keyword: Option<Visibility>, is_top_level: bool) -> bool {
        let by_default = self.exports == Exports::All || (self.exports == Exports::TopLevel && is_top_level);
        keyword.map_or(by_default, |keyword| keyword == Visibility::Export)
    }
}

/// Returns the names and values of the features that these options set, without those of single languages.
pub(super) fn stated(options: &[Setting]) -> Vec<(&str, &str)> {
    fn word(value: &Value) -> &str {
        if let Value::Word(word) = value { word } else { "" }
    }
    let mut stated = Vec::new();
    for option in options.iter().filter(|option| !option.name.custom && option.name.text == "features") {
        match (option.path.first(), &option.value) {
            (Some(name), value) if !name.custom => stated.push((name.text.as_str(), word(value))),
            (None, Value::Map(entries)) => {
                let own = entries.iter().filter(|(name, _)| !name.starts_with('['));
                stated.extend(own.map(|(name, value)| (name.as_str(), word(value))));
            }
            _ => {}
        }
    }
    stated
}
