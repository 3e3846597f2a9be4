//! JSON Schema, drafts 4 to 2020-12.
//!
//! [`load`] checks a schema and builds the [`model`] on which [`compare`] gives Confluent's verdicts. That model omits
//! some keywords, so [`validate`] works from the documents. Both follow `$ref` through [`resolve`].

mod compare;
mod load;
mod model;
mod pattern;
mod place;
mod resolve;
#[cfg(test)]
mod tests;
mod validate;

use std::sync::OnceLock;

use crate::document::{Document, Numbers, Syntax};
use crate::{Dependency, InvalidSchema, InvalidValue, memory};
use model::Graph;
use resolve::Sources;
use validate::Validator;

pub(crate) struct JsonSchema {
    sources: Sources,
    graph: Graph,
    /// Most schemas never validate a value, so the first value builds this.
    validator: OnceLock<Result<Validator, InvalidSchema>>,
}

impl JsonSchema {
    pub(crate) fn parse(text: &str, dependencies: &[Dependency<'_>]) -> Result<Self, InvalidSchema> {
        let sources = Sources::parse(text, dependencies)?;
        let graph = load::load(&sources)?;
        Ok(Self { sources, graph, validator: OnceLock::new() })
    }

    pub(crate) fn print(&self) -> String {
        self.sources.root.print(Numbers::Decimal)
    }

    #[allow(clippy::unnecessary_wraps, reason = "the three formats share this signature")]
    pub(crate) fn normalize(&self) -> Result<String, InvalidSchema> {
        Ok(self.sources.root.sorted().print(Numbers::Decimal))
    }

    pub(crate) fn format(&self, _format: &str) -> Option<String> {
        None
    }

    pub(crate) fn problems_reading(&self, writer: &Self) -> Vec<String> {
        compare::problems(&writer.graph, &self.graph)
    }

    pub(crate) fn record_name(&self, _payload: &[u8]) -> Option<String> {
        self.sources.root.get("title")?.as_str().map(str::to_owned)
    }

    pub(crate) fn validate(&self, payload: &[u8]) -> Result<(), InvalidValue> {
        self.validator()?.validate(text_of(payload)?)
    }

    pub(crate) fn compile(&self) {
        let _ = self.validator();
    }

    pub(crate) fn check_usable(&self) -> Result<(), InvalidValue> {
        self.validator().map(drop)
    }

    fn validator(&self) -> Result<&Validator, InvalidValue> {
        let built = if let Some(built) = self.validator.get() {
            built
        } else {
            let built = Validator::new(&self.sources);
            memory::check()?;
            self.validator.get_or_init(|| built)
        };
        built.as_ref().map_err(|error| invalid_value(format!("the schema cannot validate values: {error}")))
    }

    pub(crate) fn decode(&self, payload: &[u8]) -> Result<String, InvalidValue> {
        Ok(Document::parse(text_of(payload)?, Syntax::Strict).map_err(invalid_value)?.to_string())
    }

    pub(crate) fn encode(&self, json: &str) -> Result<Vec<u8>, InvalidValue> {
        self.validate(json.as_bytes())?;
        Ok(text_of(json.as_bytes())?.into())
    }
}

/// Returns a payload's text without a byte order mark.
fn text_of(payload: &[u8]) -> Result<&str, InvalidValue> {
    let text = str::from_utf8(payload).map_err(|error| invalid_value(format!("the value is not UTF-8: {error}")))?;
    Ok(goatq_text::encoding::without_mark(text))
}

fn invalid_value(reason: impl ToString) -> InvalidValue {
    InvalidValue { field: String::new(), reason: reason.to_string() }
}

/// Shortens a name or a value for a message.
fn brief(text: &str) -> String {
    const MAX_CHARACTERS: usize = 200;
    match text.char_indices().nth(MAX_CHARACTERS) {
        Some((end, _)) => format!("{}...", &text[..end]),
        None => text.into(),
    }
}
