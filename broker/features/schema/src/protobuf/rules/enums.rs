//! The rules for enums.

use std::collections::{BTreeMap, BTreeSet};

use super::options::Target;
use super::ranges::Taken;
use super::{Checked, Place, Rules, refuse_if};
use crate::protobuf::names::camel_case;
use crate::protobuf::syntax::{Enum, flag};

impl Rules<'_> {
    pub(super) fn enumeration(&mut self, parent: &Place, item: &Enum) -> Checked {
        let place = self.declare(parent, Target::Enum, &item.name, &item.options)?;
        refuse_if(item.constants.is_empty(), &place.name, "the enum is empty; add a constant")?;
        let lacks_zero = place.features.closed_enums == Some(false) && !starts_with_zero(item, self.is_generated);
        refuse_if(
            lacks_zero,
            &place.name,
            "an open enum starts with its default; put a constant with the number 0 first",
        )?;
        let reserved = Taken::reserved(&place.name, &item.reserved, i32::MIN)?;
        let allow_alias = flag(&item.options, "allow_alias");
        let mut numbers = BTreeSet::new();
        let mut generated_names = BTreeMap::new();
        // A descriptor loses the option.
        let is_legacy =
            self.is_generated || flag(&item.options, "deprecated_legacy_json_field_conflicts") == Some(true);
        let allows_similar = is_legacy && !place.features.unique_json_names;
        for constant in &item.constants {
            let name = self.declare(&place, Target::EnumValue, &constant.name, &constant.options)?.name;
            reserved.check_free(&name, &constant.name, constant.number)?;
            let is_refused_alias = !numbers.insert(constant.number) && allow_alias != Some(true);
            refuse_if(is_refused_alias, &name, "an earlier constant has its number; use another, or set allow_alias")?;
            let similar = *generated_names.entry(generated_name(&item.name, &constant.name)).or_insert(constant);
            refuse_if(
                similar.number != constant.number && !allows_similar,
                &name,
                format_args!("it differs from {} only in case or by the enum's name; rename one", similar.name),
            )?;
        }
        let is_unused = allow_alias.is_some() && numbers.len() == item.constants.len();
        refuse_if(is_unused, &place.name, "no two constants have the same number; remove allow_alias")
    }
}

/// A normalized enum has its negative constants before zero.
pub(super) fn starts_with_zero(item: &Enum, may_be_normalized: bool) -> bool {
    let mut numbers = item.constants.iter().map(|constant| constant.number);
    numbers.find(|&number| number >= 0 || !may_be_normalized) == Some(0)
}

/// Returns the name that some languages give a constant: `COLOR_DARK_RED` of `Color` is `DarkRed`.
fn generated_name(item: &str, constant: &str) -> String {
    let constant = constant.to_ascii_lowercase();
    let mut prefix = item.chars().filter(|&letter| letter != '_').map(|letter| letter.to_ascii_lowercase());
    let rest = prefix.try_fold(constant.as_str(), |rest, letter| rest.trim_start_matches('_').strip_prefix(letter));
    camel_case(&format!("_{}", rest.filter(|rest| rest.contains(|letter| letter != '_')).unwrap_or(&constant)))
}
