//! Selects records by plain text and by a JSONPath filter expression, for the console and `goatq topic consume`.
//!
//! The work and the memory per record are bounded: [`syntax`] refuses expressions whose cost could grow faster than
//! the record, [`document`] limits the record, and [`functions`] limits the regular expressions.
//!
//! [`operands`] adapts an expression to records, whose numbers are often text. [`paths`] knows what it asks of a schema,
//! and which of its fields no record had.
//!
//! [`data_type`] and [`shown`] turn a record's bytes into what people see, which is what a filter matches.

pub mod data_type;
mod document;
mod functions;
mod operands;
mod pasted;
mod paths;
#[cfg(test)]
mod reference_tests;
pub mod shown;
mod syntax;
#[cfg(test)]
mod tests;
mod text;
mod views;

use data_type::{DataType, DataTypes, Typed};
use goatq_admin::consume::ConsumedRecord;
use goatq_admin::schemas::codec::{Decoded, Decoder, Encoded, Part};
use goatq_admin::{AdminError, ErrorKind, Result};
use syntax::Expression;
use text::Text;

/// Limits the text and the expression, each.
const MAX_FILTER_BYTES: usize = 1000;

/// A record must contain the text and satisfy the expression.
pub struct Filter {
    text: Option<Text>,
    expression: Option<Expression>,
    types: DataTypes,
}

#[derive(Debug, PartialEq, Eq)]
pub enum Verdict {
    Match,
    NoMatch,
    /// The record may match. The caller must tell the user.
    Unchecked(AdminError),
}

/// A record, with each part that names a schema or has a type.
struct Candidate<'a> {
    record: &'a ConsumedRecord,
    encoded: Vec<(Part, Encoded<'a>)>,
    types: DataTypes,
}

/// How a key or value is read.
enum Reading<'a> {
    Bytes,
    Schema(Encoded<'a>),
    Type(DataType),
}

/// What a reader sees in place of a part's bytes. At most one field is set.
#[derive(Default)]
pub struct ShownPart {
    pub decoded: Option<Decoded>,
    pub typed: Option<Typed>,
}

impl<'a> Candidate<'a> {
    fn part(&self, part: Part) -> Option<&Encoded<'a>> {
        self.encoded.iter().find(|(found, _)| *found == part).map(|(_, encoded)| encoded)
    }
}

fn invalid(message: impl Into<String>) -> AdminError {
    AdminError::new(ErrorKind::Invalid, message)
}

impl Filter {
    /// An empty text or expression selects every record.
    pub fn new(text: &str, expression: &str) -> Result<Self> {
        if let Some(length) = [text.len(), expression.len()].into_iter().find(|length| *length > MAX_FILTER_BYTES) {
            return Err(invalid(format!("the filter has {length} bytes; the limit is {MAX_FILTER_BYTES}")));
        }
        let expression = expression.trim();
        Ok(Self {
            text: (!text.is_empty()).then(|| Text::new(text)).transpose()?,
            expression: (!expression.is_empty()).then(|| Expression::parse(expression)).transpose()?,
            types: DataTypes::default(),
        })
    }

    pub fn with_types(self, types: DataTypes) -> Self {
        Self { types, ..self }
    }

    pub fn is_empty(&self) -> bool {
        self.text.is_none() && self.expression.is_none()
    }

    /// Returns the expression's paths that led nowhere in any record so far, or `None` until it has read a record.
    pub fn missing_fields(&self) -> Option<Vec<String>> {
        self.expression.as_ref()?.paths.missing()
    }

    /// Decodes the parts that the filter reads, and applies it. Drops the decoder if the broker has no registry.
    pub async fn judge(&self, record: &ConsumedRecord, decoder: &mut Option<Decoder<'_>>) -> Verdict {
        let mut candidate = Candidate { record, encoded: Vec::new(), types: DataTypes::default() };
        for part in [Part::Key, Part::Value] {
            if self.text.is_some() || self.expression.as_ref().is_some_and(|expression| expression.reads(part)) {
                match self.reading(record, part, decoder).await {
                    Reading::Bytes => {}
                    Reading::Schema(encoded) => candidate.encoded.push((part, encoded)),
                    Reading::Type(data_type) if part == Part::Key => candidate.types.key = Some(data_type),
                    Reading::Type(data_type) => candidate.types.value = Some(data_type),
                }
            }
        }
        self.verdict(&candidate)
    }

    /// Decodes a part as [`Self::judge`] does, so that a search finds what a reader sees.
    pub async fn show(&self, record: &ConsumedRecord, part: Part, decoder: &mut Option<Decoder<'_>>) -> ShownPart {
        match self.reading(record, part, decoder).await {
            Reading::Bytes => ShownPart::default(),
            Reading::Schema(encoded) => ShownPart { decoded: Some(encoded.decode()), typed: None },
            Reading::Type(data_type) => {
                ShownPart { decoded: None, typed: part.of(record).map(|bytes| Typed::new(data_type, bytes)) }
            }
        }
    }

    async fn reading<'r>(
        &self,
        record: &'r ConsumedRecord,
        part: Part,
        decoder: &mut Option<Decoder<'_>>,
    ) -> Reading<'r> {
        let Some(bytes) = part.of(record) else { return Reading::Bytes };
        if let Some(data_type) = self.types.of(part) {
            return Reading::Type(data_type);
        }
        let guess = if self.types.guesses { DataType::guess(part, bytes) } else { None };
        let encoded = resolve(decoder, record, part).await;
        match guess {
            Some(data_type) if encoded.as_ref().is_none_or(Encoded::is_doubtful) => Reading::Type(data_type),
            _ => encoded.map_or(Reading::Bytes, Reading::Schema),
        }
    }

    fn verdict(&self, candidate: &Candidate) -> Verdict {
        let by_text = self.text.as_ref().map_or(Ok(true), |text| text.is_in(candidate));
        // A record without the text may be the only one that has a field.
        if by_text == Ok(false) && self.expression.as_ref().is_none_or(|expression| expression.paths.are_all_found()) {
            return Verdict::NoMatch;
        }
        match (by_text, self.expression.as_ref().map_or(Ok(true), |expression| expression.holds_for(candidate))) {
            (Ok(false), _) | (_, Ok(false)) => Verdict::NoMatch,
            (Err(error), _) | (_, Err(error)) => Verdict::Unchecked(error),
            (Ok(_), Ok(true)) => Verdict::Match,
        }
    }
}

async fn resolve<'r>(decoder: &mut Option<Decoder<'_>>, record: &'r ConsumedRecord, part: Part) -> Option<Encoded<'r>> {
    let encoded = decoder.as_mut()?.resolve(record, part).await?;
    if encoded.lacks_registry() {
        *decoder = None;
        return None;
    }
    Some(encoded)
}
