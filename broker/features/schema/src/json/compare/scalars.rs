//! Compares the keywords that have no subschema.

use std::collections::BTreeSet;

use super::{Check, Checked};
use crate::document::{Number, Numbers};
use crate::json::brief;
use crate::json::model::Typed;

impl Check<'_> {
    pub(super) fn compare_scalar_keywords(&mut self, writer: &Typed, reader: &Typed) -> Checked {
        self.spend_on(&reader.pattern)?;
        for (keyword, new) in &reader.bounds {
            let is_lower_bound = keyword.starts_with("min") || keyword == "exclusiveMinimum";
            let is_looser = |old: &Number| {
                if is_lower_bound { new.as_f64() <= old.as_f64() } else { new.as_f64() >= old.as_f64() }
            };
            let old = writer.bounds.get(keyword);
            // Confluent also accepts a lower exclusiveMaximum if the reader's maximum reaches the old one.
            let maximum = reader.bounds.get("maximum").filter(|_| keyword == "exclusiveMaximum");
            let is_reached = |old: &Number| maximum.is_some_and(|maximum| maximum.as_f64() >= old.as_f64());
            if !old.is_some_and(|old| is_looser(old) || is_reached(old)) {
                self.report(|| stricter(keyword, old.map(text), &text(new)));
            }
        }
        if let Some(new) = &reader.multiple_of
            && !writer.multiple_of.as_ref().is_some_and(|old| is_same_or_divisor(new, old))
        {
            self.report(|| stricter("multipleOf", writer.multiple_of.as_ref().map(text), &text(new)));
        }
        if let Some(new) = reader.pattern.as_ref().filter(|_| reader.pattern != writer.pattern) {
            self.report(|| stricter("pattern", writer.pattern.as_deref().map(brief), &brief(new)));
        }
        if reader.integer && !writer.integer {
            self.report(|| "the writer has the type number, and the reader has the type integer".into());
        }
        if reader.unique && !writer.unique {
            self.report(|| "the reader has uniqueItems, and the writer allows duplicates".into());
        }
        Ok(())
    }

    pub(super) fn compare_enums(&mut self, writer: &BTreeSet<String>, reader: &BTreeSet<String>) -> Checked {
        self.spend_on(writer)?;
        for value in writer.iter().filter(|&value| !reader.contains(value)) {
            self.report(|| format!("the reader's enum lacks the writer's value {}", brief(value)));
        }
        Ok(())
    }

    pub(super) fn compare_consts(&mut self, writer: &String, reader: &String) -> Checked {
        self.spend_on([writer])?;
        if writer != reader {
            self.report(|| stricter("const", Some(brief(writer)), &brief(reader)));
        }
        Ok(())
    }
}

fn text(number: &Number) -> String {
    number.print(Numbers::Decimal).into()
}

fn stricter(keyword: &str, writer: Option<String>, reader: &str) -> String {
    format!("the reader's {keyword} is {reader}, and the writer has {}", writer.as_deref().unwrap_or("none"))
}

fn is_same_or_divisor(new: &Number, old: &Number) -> bool {
    if text(new) == text(old) {
        return true;
    }
    let new = new.as_f64();
    let old = old.as_f64();
    if old.trunc() == 0.0 {
        // Confluent has no verdict here. Allow for the rounding of decimal fractions.
        let ratio = old / new;
        return (ratio - ratio.round()).abs() <= ratio.abs() * 4.0 * f64::EPSILON;
    }
    // Confluent compares the whole parts.
    new.trunc() % old.trunc() != 0.0 && old.trunc() % new.trunc() == 0.0
}
