//! The rules that editions add: where features stand, the style of names, and exports.

use std::collections::BTreeSet;

use super::options::Target::{self, Enum, Field, File, Oneof};
use super::{Checked, Place, refusal, refuse_if};
use crate::protobuf::features::{self, Exports};
use crate::protobuf::syntax::{MAX_NUMBER, Message, Reserved, Setting, Visibility};

/// The name, the first edition, the values, and the declarations that can set it. An empty list stands for all.
const FEATURES: [(&str, u16, &[&str], &[Target]); 9] = [
    ("field_presence", 2023, &["EXPLICIT", "IMPLICIT", "LEGACY_REQUIRED"], &[File, Field]),
    ("enum_type", 2023, &["OPEN", "CLOSED"], &[File, Enum]),
    ("repeated_field_encoding", 2023, &["PACKED", "EXPANDED"], &[File, Field]),
    ("utf8_validation", 2023, &["VERIFY", "NONE"], &[File, Field]),
    ("message_encoding", 2023, &["LENGTH_PREFIXED", "DELIMITED"], &[File, Field]),
    ("json_format", 2023, &["ALLOW", "LEGACY_BEST_EFFORT"], &[File, Target::Message, Enum]),
    ("enforce_naming_style", 2024, &["STYLE2024", "STYLE2026", "STYLE_LEGACY"], &[]),
    ("default_symbol_visibility", 2024, &["EXPORT_ALL", "EXPORT_TOP_LEVEL", "LOCAL_ALL", "STRICT"], &[File]),
    (
        "enforce_proto_limits",
        2026,
        &["LEGACY_NO_EXPLICIT_LIMITS", "PROTO_LIMITS2026"],
        &[Target::Message, Enum, Field, Oneof],
    ),
];

/// An option, the first edition without it, and the feature that replaces it.
const REPLACED: [(&str, u16, &str); 4] = [
    ("packed", 2023, "repeated_field_encoding"),
    ("java_string_check_utf8", 2023, "(pb.java).utf8_validation"),
    ("ctype", 2024, "(pb.cpp).string_type"),
    ("java_multiple_files", 2024, "(pb.java).nest_in_file_class"),
];

pub(super) fn check_options(edition: u16, place: &str, target: Target, options: &[Setting]) -> Checked {
    for (name, removed, feature) in REPLACED {
        let is_used =
            edition >= removed && options.iter().any(|option| !option.name.custom && option.name.text == name);
        refuse_if(is_used, place, format_args!("edition {edition} has no option {name}; use features.{feature}"))?;
    }
    let mut seen = BTreeSet::new();
    for (name, value) in features::stated(options) {
        let Some((.., values, targets)) =
            FEATURES.into_iter().find(|&(known, since, ..)| known == name && since <= edition)
        else {
            return Err(refusal(place, format_args!("edition {edition} has no feature {name}; correct or remove it")));
        };
        refuse_if(!seen.insert(name), place, format_args!("features.{name} is set twice; remove one"))?;
        refuse_if(
            !values.contains(&value),
            place,
            format_args!("features.{name} must be one of {}", values.join(", ")),
        )?;
        let targets = if value == "LEGACY_REQUIRED" { &[Field] } else { targets };
        let is_misplaced = !targets.is_empty() && !targets.contains(&target);
        refuse_if(
            is_misplaced,
            place,
            format_args!("features.{name} = {value} cannot stand here; set it on one of {targets:?}"),
        )?;
    }
    Ok(())
}

/// Under strict visibility, only a local top-level message that reserves every number can export, and only enums.
pub(super) fn check_exports(place: &Place, message: &Message, is_top_level: bool) -> Checked {
    const EXPORT: Option<Visibility> = Some(Visibility::Export);
    let is_all =
        |item: &Reserved| matches!(item, Reserved::Numbers(range) if range.first == 1 && range.last() == MAX_NUMBER);
    let is_namespace = is_top_level && message.visibility != EXPORT && message.reserved.iter().flatten().any(is_all);
    let exports = message.messages.iter().any(|nested| nested.visibility == EXPORT)
        || (!is_namespace && message.enums.iter().any(|nested| nested.visibility == EXPORT));
    let is_refused = exports && place.features.exports == Exports::Strict;
    refuse_if(is_refused, &place.name, "strict visibility exports no nested type; move it to the top level")
}

#[derive(Clone, Copy)]
pub(super) enum Case {
    Title,
    Lower,
    Upper,
}

impl Case {
    pub(super) fn of(target: Target) -> Self {
        match target {
            Field | Oneof => Self::Lower,
            Target::EnumValue => Self::Upper,
            _ => Self::Title,
        }
    }

    pub(super) fn check(self, place: &Place, name: &str) -> Checked {
        if !place.features.styled_names {
            return Ok(());
        }
        let has_words = name.split('_').all(|word| word.starts_with(char::is_alphabetic));
        let (fits, style) = match self {
            Self::Title => (name.starts_with(char::is_uppercase) && !name.contains('_'), "TitleCase"),
            Self::Lower => (has_words && !name.contains(char::is_uppercase), "lower_snake_case"),
            Self::Upper => (has_words && !name.contains(char::is_lowercase), "UPPER_SNAKE_CASE"),
        };
        let remedy = "rename it, or set features.enforce_naming_style = STYLE_LEGACY";
        refuse_if(!fits, &place.name, format_args!("the name is not in {style}; {remedy}"))
    }
}
