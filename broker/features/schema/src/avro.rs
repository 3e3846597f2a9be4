//! Avro, with the behavior of Apache Avro 1.12 for Java, which Confluent's registry uses.
//!
//! This module does not use the `apache-avro` crate. Ids depend on Java's printed text, and that crate's schemas lose
//! the order of properties. It also accepts other schemas than Java does, and its decoder builds every value in memory
//! and names no field in its errors.

mod compatibility;
mod decimal;
mod decode;
mod defaults;
mod encode;
mod normalize;
mod parse;
mod print;
mod steps;
#[cfg(test)]
mod tests;
mod types;
mod union;
mod validate;
mod wire;

use std::collections::BTreeSet;

use self::parse::Parser;
use self::print::Form;
use self::types::{Id, Shape, Types};
use crate::document::{Document, Numbers, Syntax};
use crate::{Dependency, InvalidSchema, InvalidValue, View};

pub(crate) struct AvroSchema {
    types: Types,
    root: Id,
    /// The number of types that the dependencies define. They come first.
    imported: usize,
    /// The names of the dependencies' outermost types. The printed text leaves out their definitions.
    referenced: BTreeSet<String>,
    printed: String,
    /// The first invalid name or default. Old schemas have such flaws, and their records must still decode.
    flaw: Option<InvalidSchema>,
}

impl AvroSchema {
    pub(crate) fn parse(text: &str, dependencies: &[Dependency<'_>]) -> Result<Self, InvalidSchema> {
        let mut parser = Parser::new(Types::default());
        let mut referenced = BTreeSet::new();
        for Dependency { name, text } in dependencies {
            let root = parser.parse(text).map_err(|error| InvalidSchema(format!("reference {name}: {error}")))?;
            referenced.extend(parser.types[root].named.as_ref().map(|named| named.name.full().to_owned()));
        }
        Self::finish(parser, referenced, text)
    }

    /// Parses the schema itself, after its dependencies.
    fn finish(mut parser: Parser, referenced: BTreeSet<String>, text: &str) -> Result<Self, InvalidSchema> {
        let imported = parser.types.len();
        let root = parser.parse(text)?;
        let Parser { types, flaw, .. } = parser;
        let printed = print::document(&types, root, &referenced, Form::Stored)?.print(Numbers::Double);
        let schema = Self { types, root, imported, referenced, printed, flaw };
        if !schema.referenced.is_empty() {
            schema.resolved()?;
        }
        Ok(schema)
    }

    /// Parses another text with the same dependencies.
    fn reparse(&self, text: &str) -> Result<Self, InvalidSchema> {
        Self::finish(Parser::new(self.types.first(self.imported)), self.referenced.clone(), text)
    }

    pub(crate) fn check_new(&self) -> Result<(), InvalidSchema> {
        if let Some(flaw) = &self.flaw {
            return Err(flaw.clone());
        }
        // Printing moves each definition to its first use, which can nest it too deeply.
        self.reparse(&self.printed).map_err(|error| InvalidSchema(format!("in its stored form: {error}")))?;
        Ok(())
    }

    pub(crate) fn print(&self) -> String {
        self.printed.clone()
    }

    pub(crate) fn normalize(&self) -> Result<String, InvalidSchema> {
        let failed = |error| InvalidSchema(format!("the schema cannot be normalized: {error}"));
        let normal = print::document(&self.types, self.root, &self.referenced, Form::Normal).map_err(failed)?;
        let normal = self.reparse(&normal.print(Numbers::Double)).map_err(failed)?;
        match normal.flaw {
            Some(flaw) if self.flaw.is_none() => Err(failed(flaw)),
            _ => Ok(normal.printed),
        }
    }

    pub(crate) fn format(&self, format: &str) -> Option<String> {
        // Parsing has checked that this succeeds.
        (format == "resolved").then(|| self.resolved().ok()).flatten()
    }

    fn resolved(&self) -> Result<String, InvalidSchema> {
        Ok(print::document(&self.types, self.root, &BTreeSet::new(), Form::Stored)?.print(Numbers::Double))
    }

    pub(crate) fn problems_reading(&self, writer: &Self) -> Vec<String> {
        compatibility::problems(self, writer)
    }

    pub(crate) fn record_name(&self, _payload: &[u8]) -> Option<String> {
        let root = &self.types[self.root];
        matches!(root.shape, Shape::Record(_)).then(|| root.name().to_owned())
    }

    /// Confluent's serializers write a value of the type `bytes` without its length, unless another type contains it.
    fn is_raw(&self) -> bool {
        matches!(self.types[self.root].shape, Shape::Bytes)
    }

    pub(crate) fn validate(&self, payload: &[u8]) -> Result<(), InvalidValue> {
        if self.is_raw() {
            return Ok(());
        }
        Ok(validate::validate(&self.types, self.root, payload)?)
    }

    pub(crate) fn decode(&self, payload: &[u8], view: Option<&dyn View>) -> Result<String, InvalidValue> {
        if self.is_raw() {
            return Ok(decode::bytes(&self.types[self.root], payload).to_string());
        }
        self.validate(payload)?;
        Ok(decode::decode(&self.types, self.root, payload, view)?)
    }

    pub(crate) fn encode(&self, json: &str) -> Result<Vec<u8>, InvalidValue> {
        let value = Document::parse(json, Syntax::UniqueKeys).map_err(|error| wire::Fault::new(error.to_string()))?;
        let payload = encode::encode(&self.types, self.root, &value, json.len())?;
        Ok(if self.is_raw() { wire::Input(&payload).bytes()?.to_vec() } else { payload })
    }
}
