//! The numbers and names that a message or an enum has given away.

use std::collections::{BTreeMap, BTreeSet};

use super::{Checked, refusal, refuse_if};
use crate::protobuf::syntax::{Field, MAX_NUMBER, Range, Reserved};

#[derive(Default)]
pub(super) struct Taken<'a> {
    /// The last number and the owner of each range, by its first number. Ranges do not overlap.
    ranges: BTreeMap<i32, (i32, &'a str)>,
    names: BTreeSet<&'a str>,
}

impl<'a> Taken<'a> {
    pub(super) fn reserved(place: &str, statements: &'a [Vec<Reserved>], lowest: i32) -> Checked<Self> {
        let mut taken = Self::default();
        for item in statements.iter().flatten() {
            match item {
                Reserved::Numbers(range) => taken.add_range(place, *range, lowest, "a reserved range")?,
                Reserved::Name(name) => {
                    refuse_if(!taken.names.insert(name), place, format_args!("{name} is reserved twice; remove one"))?;
                }
            }
        }
        Ok(taken)
    }

    pub(super) fn add_range(&mut self, place: &str, range: Range, lowest: i32, owner: &'a str) -> Checked {
        let first = range.first;
        refuse_if(first < lowest, place, format_args!("{owner} starts at {first}; start at {lowest} or later"))?;
        refuse_if(
            last(range) < first,
            place,
            format_args!("{owner} ends before its start, {first}; swap the numbers"),
        )?;
        if let Some(other) = self.owner(first, last(range)) {
            return Err(refusal(place, format_args!("{owner} from {first} overlaps {other}; shorten or remove one")));
        }
        self.ranges.insert(first, (last(range), owner));
        Ok(())
    }

    pub(super) fn add_field(&mut self, field: &'a Field) {
        self.ranges.insert(field.number, (field.number, &field.name));
    }

    pub(super) fn check_free(&self, place: &str, name: &str, number: i32) -> Checked {
        if let Some(owner) = self.owner(number, number) {
            return Err(refusal(place, format_args!("the number {number} belongs to {owner}; use another")));
        }
        refuse_if(self.names.contains(name), place, "the name is reserved; use another")
    }

    fn owner(&self, first: i32, last: i32) -> Option<&'a str> {
        let (_, &(end, owner)) = self.ranges.range(..=last).next_back()?;
        (end >= first).then_some(owner)
    }
}

/// In enums and message sets, `max` goes beyond the highest field number.
pub(super) fn last(range: Range) -> i32 {
    if range.to == Some(MAX_NUMBER) { i32::MAX } else { range.last() }
}

pub(super) fn check_field_number(place: &str, number: i32, highest: i32) -> Checked {
    let is_valid = (1..=highest).contains(&number) && !(19_000..20_000).contains(&number);
    refuse_if(!is_valid, place, format_args!("{number} is no field number; use 1 to 18999, or 20000 to {highest}"))
}
