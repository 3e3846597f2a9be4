//! Checks a payload at produce. It allocates only for an error.
//!
//! Only values without bytes count as steps. The payload's size and the limit on depth bound the others.

use super::steps::Steps;
use super::types::{Id, Shape, Types};
use super::wire::{Fault, Input};
use crate::limits::MAX_STEPS;

pub(super) fn validate(types: &Types, root: Id, payload: &[u8]) -> Result<(), Fault> {
    let mut validator = Validator { types, input: Input(payload), steps: Steps::new(MAX_STEPS + payload.len()) };
    validator.value(root, 0)?;
    match validator.input.len() {
        0 => Ok(()),
        1 => Err(Fault::new("1 byte follows the value")),
        extra => Err(Fault::new(format!("{extra} bytes follow the value"))),
    }
}

struct Validator<'a> {
    types: &'a Types,
    input: Input<'a>,
    steps: Steps,
}

impl Validator<'_> {
    fn value(&mut self, id: Id, depth: usize) -> Result<(), Fault> {
        let types = self.types;
        match &types[id].shape {
            Shape::Null | Shape::Fixed(0) | Shape::Forward(_) => Ok(self.steps.take(1)?),
            Shape::Boolean => self.input.boolean().map(drop),
            Shape::Int => self.input.int().map(drop),
            Shape::Long => self.input.long().map(drop),
            Shape::Float => self.input.take(size_of::<f32>()).map(drop),
            Shape::Double => self.input.take(size_of::<f64>()).map(drop),
            Shape::Bytes => self.input.bytes().map(drop),
            Shape::String => self.input.string().map(drop),
            Shape::Fixed(size) => self.input.take(*size).map(drop),
            Shape::Enum(enumeration) => self.input.choice(&enumeration.symbols, "symbols").map(drop),
            Shape::Union(branches) => {
                let branch = *self.input.choice(branches, "branches")?;
                self.value(branch, depth)
            }
            Shape::Array(item) => self.blocks(*item, false, Fault::deeper(depth)?),
            Shape::Map(value) => self.blocks(*value, true, Fault::deeper(depth)?),
            Shape::Record(record) => {
                let depth = Fault::deeper(depth)?;
                let before = self.input.len();
                for field in &record.fields {
                    self.value(field.type_id, depth).map_err(|fault| fault.in_field(&field.name))?;
                }
                Ok(self.steps.take(usize::from(self.input.len() == before))?)
            }
        }
    }

    fn blocks(&mut self, item: Id, has_keys: bool, depth: usize) -> Result<(), Fault> {
        let mut index = 0;
        while let Some(block) = self.input.block()? {
            let start = self.input.len();
            for done in 1..=block.count {
                let steps_before = self.steps.taken();
                self.item(item, has_keys, depth).map_err(|fault| fault.in_item(index))?;
                index += 1;
                if self.input.len() == start {
                    // Items without bytes are all the same.
                    self.steps.take((self.steps.taken() - steps_before).saturating_mul(block.count - done))?;
                    break;
                }
            }
            if block.size.is_some_and(|size| size != start - self.input.len()) {
                return Err(Fault::new("the size of a block differs from that of its items"));
            }
        }
        Ok(())
    }

    fn item(&mut self, item: Id, has_key: bool, depth: usize) -> Result<(), Fault> {
        if has_key {
            self.input.string()?;
        }
        self.value(item, depth)
    }
}
