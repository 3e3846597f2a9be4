//! Selects records by plain text and by a JSONPath filter expression, for the console and `goatq topic consume`.
//!
//! The work and the memory per record are bounded: [`syntax`] refuses expressions whose cost could grow faster than
//! the record, [`document`] limits the record, and [`functions`] limits the regular expressions.

mod document;
mod functions;
mod syntax;
#[cfg(test)]
mod tests;
mod text;

use crate::consume::ConsumedRecord;
use crate::schemas::codec::{Decoded, Decoder, Part};
use crate::{AdminError, ErrorKind, Result};
use syntax::Expression;
use text::Text;

/// Limits the text and the expression, each.
const MAX_FILTER_BYTES: usize = 1000;

/// A record must contain the text and satisfy the expression.
pub struct Filter {
    text: Option<Text>,
    expression: Option<Expression>,
}

#[derive(Debug, PartialEq, Eq)]
pub enum Verdict {
    Match,
    NoMatch,
    /// The record may match. The caller must tell the user.
    Unchecked(AdminError),
}

/// A record, with the outcome for each part that names a schema.
struct Candidate<'a> {
    record: &'a ConsumedRecord,
    decoded: Vec<(Part, Decoded)>,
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
        })
    }

    pub fn is_empty(&self) -> bool {
        self.text.is_none() && self.expression.is_none()
    }

    /// Decodes the parts that the filter reads, and applies it. Drops the decoder if the broker has no registry.
    pub async fn judge(&self, record: &ConsumedRecord, decoder: &mut Option<Decoder<'_>>) -> Verdict {
        let mut candidate = Candidate { record, decoded: Vec::new() };
        for part in [Part::Key, Part::Value] {
            if self.text.is_some() || self.expression.as_ref().is_some_and(|expression| expression.reads(part)) {
                candidate.decoded.extend(decode(decoder, record, part).await.map(|decoded| (part, decoded)));
            }
        }
        let by_text = self.text.as_ref().map_or(Ok(true), |text| text.is_in(&candidate));
        if by_text == Ok(false) {
            return Verdict::NoMatch;
        }
        match (by_text, self.expression.as_ref().map_or(Ok(true), |expression| expression.holds_for(&candidate))) {
            (_, Ok(false)) => Verdict::NoMatch,
            (Err(error), _) | (_, Err(error)) => Verdict::Unchecked(error),
            (Ok(_), Ok(true)) => Verdict::Match,
        }
    }
}

/// Decodes a part that names a schema. Drops the decoder if the broker has no registry.
pub async fn decode(decoder: &mut Option<Decoder<'_>>, record: &ConsumedRecord, part: Part) -> Option<Decoded> {
    let decoded = decoder.as_mut()?.decode(record, part).await?;
    if decoded.lacks_registry() {
        *decoder = None;
        return None;
    }
    Some(decoded)
}
