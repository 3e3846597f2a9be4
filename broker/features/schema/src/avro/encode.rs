//! Turns JSON into a payload. It accepts what [decoding](super::decode) gives, and unions in Avro's JSON encoding.
//!
//! A value that its type cannot hold is refused, and never rounded or read as something else.

use super::decimal::Decimal;
use super::steps::Steps;
use super::types::{Field, Id, Record, Shape, Type, Types};
use super::union;
use super::wire::{Fault, write_long};
use crate::document::{Document, Number, Object};
use crate::limits::MAX_STEPS;

/// `size` is the length of the value's text.
pub(super) fn encode(types: &Types, root: Id, value: &Document, size: usize) -> Result<Vec<u8>, Fault> {
    let mut encoder = Encoder { types, payload: Vec::new(), in_default: false, steps: Steps::new(MAX_STEPS + size) };
    encoder.value(root, value, 0)?;
    Ok(encoder.payload)
}

struct Encoder<'a> {
    types: &'a Types,
    payload: Vec<u8>,
    /// A default never names the branch of a union, and its unknown fields are ignored.
    in_default: bool,
    steps: Steps,
}

impl Encoder<'_> {
    fn value(&mut self, id: Id, value: &Document, depth: usize) -> Result<(), Fault> {
        self.steps.take(1)?;
        let types = self.types;
        match (&types[id].shape, value) {
            (Shape::Union(branches), _) => self.union(branches, value, depth),
            (Shape::Record(record), Document::Object(object)) => self.record(record, object, Fault::deeper(depth)?),
            (Shape::Array(item), Document::Array(items)) => {
                self.block(*item, items.len(), items.iter().map(|value| (None, value)), Fault::deeper(depth)?)
            }
            (Shape::Map(item), Document::Object(map)) => {
                self.block(*item, map.len(), map.iter().map(|(key, value)| (Some(key), value)), Fault::deeper(depth)?)
            }
            _ => self.scalar(&types[id], value),
        }
    }

    fn record(&mut self, record: &Record, object: &Object, depth: usize) -> Result<(), Fault> {
        if !self.in_default {
            self.steps.take(object.len())?;
            if let Some((key, _)) = object.iter().find(|(key, _)| record.field(key).is_none()) {
                self.steps.take_bytes(key.len())?;
                return Err(Fault::new("the schema has no such field").in_field(key));
            }
        }
        for field in &record.fields {
            self.field(field, object.get(&field.name), depth).map_err(|fault| fault.in_field(&field.name))?;
        }
        Ok(())
    }

    fn field(&mut self, field: &Field, value: Option<&Document>, depth: usize) -> Result<(), Fault> {
        match (value, &field.default) {
            (Some(value), _) => self.value(field.type_id, value, depth),
            (None, Some(default)) => {
                let outer = std::mem::replace(&mut self.in_default, true);
                let written = self.value(field.type_id, default, depth);
                self.in_default = outer;
                written
            }
            (None, None) => Err(Fault::new("the field is missing and has no default")),
        }
    }

    fn block<'v>(
        &mut self,
        item: Id,
        count: usize,
        entries: impl Iterator<Item = (Option<&'v str>, &'v Document)>,
        depth: usize,
    ) -> Result<(), Fault> {
        if count > 0 {
            write_long(&mut self.payload, count as i64);
        }
        for (index, (key, value)) in entries.enumerate() {
            if let Some(key) = key {
                self.bytes(key.as_bytes())?;
            }
            self.value(item, value, depth).map_err(|fault| fault.in_item(index))?;
        }
        write_long(&mut self.payload, 0);
        Ok(())
    }

    /// Tries the branch that the value names, and then those that it may fit. Returns the first one's error.
    fn union(&mut self, branches: &[Id], value: &Document, depth: usize) -> Result<(), Fault> {
        union::count_steps(&mut self.steps, branches)?;
        let types = self.types;
        let wrapper = value.as_object().filter(|object| object.len() == 1 && !self.in_default);
        let named = wrapper.and_then(|wrapper| wrapper.iter().next());
        let named = named.and_then(|(name, inner)| Some((union::position_of(types, branches, name)?, inner)));
        let plain = (0..branches.len()).filter(|&index| union::may_hold(&types[branches[index]], value));
        let mut plain: Vec<_> = plain.collect();
        if !self.in_default {
            plain.sort_by_key(|&index| !matches!(types[branches[index]].shape, Shape::String | Shape::Enum(_)));
        }
        let start = self.payload.len();
        let mut first_fault = None;
        for (index, value) in named.into_iter().chain(plain.into_iter().map(|index| (index, value))) {
            write_long(&mut self.payload, index as i64);
            match self.value(branches[index], value, depth) {
                Err(fault) if !self.steps.exhausted() => first_fault.get_or_insert(fault),
                done => return done,
            };
            self.payload.truncate(start);
        }
        Err(first_fault.unwrap_or_else(|| Fault::new(format!("no branch of the union accepts {}", value.kind()))))
    }

    fn scalar(&mut self, of: &Type, value: &Document) -> Result<(), Fault> {
        let mismatch = || Fault::new(format!("expected {of}, not {}", value.kind()));
        self.steps.take_bytes(value.as_str().map_or(0, str::len))?;
        match (&of.shape, value) {
            (Shape::Null, Document::Null) => {}
            (Shape::Boolean, Document::Bool(value)) => self.payload.push(u8::from(*value)),
            (Shape::Int, Document::Number(number)) => self.integer(number, i32::MIN.into(), i32::MAX.into())?,
            (Shape::Long, Document::Number(number)) => self.integer(number, i64::MIN, i64::MAX)?,
            (Shape::Float | Shape::Double, Document::Number(number)) => self.real(of, number)?,
            (Shape::Float | Shape::Double, Document::String(text)) => {
                self.floating(&of.shape, union::non_finite(text).ok_or_else(mismatch)?);
            }
            (Shape::String, Document::String(text)) => self.bytes(text.as_bytes())?,
            (Shape::Enum(enumeration), Document::String(symbol)) => {
                let position = enumeration.positions.get(symbol);
                let position = position.ok_or_else(|| Fault::new(format!("{of} has no such symbol")))?;
                write_long(&mut self.payload, *position as i64);
            }
            (Shape::Bytes | Shape::Fixed(_), Document::String(text)) => self.characters(of, text)?,
            (Shape::Bytes | Shape::Fixed(_), Document::Number(number)) => {
                self.decimal(of, &Decimal::of(of).ok_or_else(mismatch)?, number)?;
            }
            _ => return Err(mismatch()),
        }
        Ok(())
    }

    fn integer(&mut self, number: &Number, min: i64, max: i64) -> Result<(), Fault> {
        let integer = number.as_i64().filter(|integer| (min..=max).contains(integer));
        let integer = integer.ok_or_else(|| Fault::new(format!("expected an integer from {min} to {max}")))?;
        write_long(&mut self.payload, integer);
        Ok(())
    }

    fn real(&mut self, of: &Type, number: &Number) -> Result<(), Fault> {
        let is_float = matches!(of.shape, Shape::Float);
        let nearest = if is_float { number.as_f32().into() } else { number.as_f64() };
        if !self.in_default {
            if !nearest.is_finite() {
                return Err(Fault::new(format!("the number is too large for a {of}")));
            }
            let is_kept = number.is_kept_by(nearest) || (is_float && number.is_kept_by(number.as_f32()));
            if !is_kept {
                return Err(Fault::new(format!(
                    "a {of} would lose digits of the number; round it, or use a wider type"
                )));
            }
        }
        self.floating(&of.shape, nearest);
        Ok(())
    }

    fn floating(&mut self, shape: &Shape, value: f64) {
        match shape {
            Shape::Float => self.payload.extend((value as f32).to_le_bytes()),
            _ => self.payload.extend(value.to_le_bytes()),
        }
    }

    fn characters(&mut self, of: &Type, text: &str) -> Result<(), Fault> {
        // As bytes, any text is some number: "N/A" is 5123905.
        if Decimal::of(of).is_some() {
            if !self.in_default {
                return Err(Fault::new("write a decimal as a number, without quotes"));
            } else if text.parse::<f64>().is_ok() {
                return Err(Fault::new("Avro reads the default as bytes, which are another number; give a value"));
            }
        }
        let bytes: Result<Vec<_>, _> = text.chars().map(u8::try_from).collect();
        let bytes = bytes.map_err(|_| Fault::new("write each byte as a character from U+0000 to U+00FF"))?;
        self.bytes_or_fixed(of, &bytes)
    }

    fn decimal(&mut self, of: &Type, decimal: &Decimal, number: &Number) -> Result<(), Fault> {
        let digits = decimal.to_bytes(number)?;
        let padding = decimal.padding(&digits);
        self.steps.take_bytes(padding)?;
        let mut bytes = vec![if digits[0] < 0x80 { 0 } else { 0xff }; padding];
        bytes.extend(digits);
        self.bytes_or_fixed(of, &bytes)
    }

    fn bytes_or_fixed(&mut self, of: &Type, bytes: &[u8]) -> Result<(), Fault> {
        match of.shape {
            Shape::Fixed(size) if size != bytes.len() => {
                Err(Fault::new(format!("{of} needs {size} bytes, not {}", bytes.len())))
            }
            Shape::Fixed(_) => {
                self.payload.extend_from_slice(bytes);
                Ok(())
            }
            _ => self.bytes(bytes),
        }
    }

    fn bytes(&mut self, bytes: &[u8]) -> Result<(), Fault> {
        self.steps.take_bytes(bytes.len())?;
        write_long(&mut self.payload, bytes.len() as i64);
        self.payload.extend_from_slice(bytes);
        Ok(())
    }
}
