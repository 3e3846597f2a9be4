//! Turns a valid payload into JSON.
//!
//! The JSON is Avro's own encoding, in which bytes are the characters U+0000 to U+00FF, with two exceptions. A
//! [decimal](super::decimal) is a number. A [union](super::union) names its branch only if the plain value is ambiguous.

use super::decimal::Decimal;
use super::steps::Steps;
use super::types::{Id, Record, Shape, Type, Types};
use super::union;
use super::wire::{Fault, Input};
use crate::View;
use crate::document::{Document, Number, Object, Quoted};
use crate::limits::MAX_STEPS;

/// The JSON repeats names, so it can be far larger than the payload.
const MAX_JSON_BYTES: usize = 64 << 20;

pub(super) fn decode(types: &Types, root: Id, payload: &[u8], view: Option<&dyn View>) -> Result<String, Fault> {
    let steps = Steps::new(MAX_STEPS + payload.len());
    let mut decoder = Decoder { types, input: Input(payload), json: String::new(), steps, view };
    decoder.value(root, None, 0)?;
    Ok(decoder.json)
}

struct Decoder<'a> {
    types: &'a Types,
    input: Input<'a>,
    json: String,
    steps: Steps,
    view: Option<&'a dyn View>,
}

impl Decoder<'_> {
    /// `field` is the record's field that holds the value directly, if any.
    fn value(&mut self, id: Id, field: Option<&str>, depth: usize) -> Result<(), Fault> {
        if self.json.len() > MAX_JSON_BYTES {
            return Err(Fault::new(format!("the value's JSON exceeds the limit of {MAX_JSON_BYTES} bytes")));
        }
        let types = self.types;
        match &types[id].shape {
            Shape::Union(branches) => self.union(branches, field, depth),
            Shape::Record(record) => self.record(record, Fault::deeper(depth)?),
            Shape::Array(item) => self.blocks(*item, false, Fault::deeper(depth)?),
            Shape::Map(value) => self.blocks(*value, true, Fault::deeper(depth)?),
            Shape::Enum(_) if self.view.is_some_and(|view| view.reads_enum_numbers()) => {
                self.json += &self.input.long()?.to_string();
                Ok(())
            }
            _ => {
                self.json += &scalar(&types[id], &mut self.input)?.to_string();
                Ok(())
            }
        }
    }

    fn key(&mut self, key: &str) {
        self.json += &Quoted(key).to_string();
        self.json.push(':');
    }

    fn separate(&mut self) {
        if !self.json.ends_with(['{', '[']) {
            self.json.push(',');
        }
    }

    fn record(&mut self, record: &Record, depth: usize) -> Result<(), Fault> {
        self.json.push('{');
        for field in &record.fields {
            self.separate();
            self.key(&field.name);
            self.value(field.type_id, Some(field.name.as_str()), depth)?;
        }
        self.json.push('}');
        Ok(())
    }

    fn blocks(&mut self, item: Id, has_keys: bool, depth: usize) -> Result<(), Fault> {
        self.json.push(if has_keys { '{' } else { '[' });
        while let Some(block) = self.input.block()? {
            for _ in 0..block.count {
                self.separate();
                if has_keys {
                    let key = self.input.string()?;
                    self.key(key);
                }
                self.value(item, None, depth)?;
            }
        }
        self.json.push(if has_keys { '}' } else { ']' });
        Ok(())
    }

    fn union(&mut self, branches: &[Id], field: Option<&str>, depth: usize) -> Result<(), Fault> {
        union::count_steps(&mut self.steps, branches)?;
        let types = self.types;
        let branch = *self.input.choice(branches, "branches")?;
        if !self.is_ambiguous(branches, &types[branch])? || !self.expects_branch_name(branches, field) {
            return self.value(branch, None, depth);
        }
        self.json.push('{');
        self.key(types[branch].name());
        self.value(branch, None, Fault::deeper(depth)?)?;
        self.json.push('}');
        Ok(())
    }

    /// A search that does not mention the branches looks for the plain value.
    fn expects_branch_name(&self, branches: &[Id], field: Option<&str>) -> bool {
        let Some(view) = self.view else { return true };
        field.is_some_and(|field| view.lists_members(field))
            || branches.iter().any(|&branch| view.uses_name(self.types[branch].name()))
    }

    /// Whether the next value, as plain JSON, could select another branch or could look like a branch's name.
    fn is_ambiguous(&self, branches: &[Id], branch: &Type) -> Result<bool, Fault> {
        let mut ahead = self.input;
        let object = || Document::Object(Object::default());
        let (value, first_key) = match &branch.shape {
            Shape::Null | Shape::Array(_) => return Ok(false),
            Shape::Record(record) if record.fields.len() == 1 => (object(), Some(record.fields[0].name.as_str())),
            Shape::Record(_) => (object(), None),
            Shape::Map(_) => (object(), ahead.block()?.map(|_| ahead.string()).transpose()?),
            _ => (scalar(branch, &mut ahead)?, None),
        };
        let candidates = branches.iter().filter(|&&other| union::may_hold(&self.types[other], &value)).count();
        Ok(candidates > 1 || first_key.is_some_and(|key| union::position_of(self.types, branches, key).is_some()))
    }
}

fn scalar(of: &Type, input: &mut Input<'_>) -> Result<Document, Fault> {
    Ok(match &of.shape {
        Shape::Boolean => Document::Bool(input.boolean()?),
        Shape::Int | Shape::Long => Document::Number(input.long()?.into()),
        Shape::Float => floating(f32::from_le_bytes(input.array()?).into()),
        Shape::Double => floating(f64::from_le_bytes(input.array()?).into()),
        Shape::String => input.string()?.into(),
        Shape::Enum(enumeration) => input.choice(&enumeration.symbols, "symbols")?.as_str().into(),
        Shape::Bytes => bytes(of, input.bytes()?),
        Shape::Fixed(size) => bytes(of, input.take(*size)?),
        _ => Document::Null,
    })
}

fn floating(number: Number) -> Document {
    match number.as_f64() {
        f64::INFINITY => "Infinity".into(),
        f64::NEG_INFINITY => "-Infinity".into(),
        value if value.is_nan() => "NaN".into(),
        _ => Document::Number(number),
    }
}

pub(super) fn bytes(of: &Type, bytes: &[u8]) -> Document {
    match Decimal::of(of).and_then(|decimal| decimal.to_number(bytes)) {
        Some(number) => Document::Number(number),
        None => Document::String(bytes.iter().copied().map(char::from).collect()),
    }
}
