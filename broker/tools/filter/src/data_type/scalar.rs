//! The types without a window. Numbers are big-endian, as in Java.

use std::fmt::Debug;

use goatq_admin::{Result, count};
use goatq_schema::framing::Guid;

use super::{invalid, unreadable};
use crate::shown::{from_hex, to_hex};

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Scalar {
    String,
    Short,
    Integer,
    Long,
    Float,
    Double,
    /// Kafka's serializer writes a UUID as text.
    Uuid,
    BinaryUuid,
    Hex,
}

impl Scalar {
    pub(super) const ALL: [Self; 9] = [
        Self::String,
        Self::Short,
        Self::Integer,
        Self::Long,
        Self::Float,
        Self::Double,
        Self::Uuid,
        Self::BinaryUuid,
        Self::Hex,
    ];

    pub(super) fn name(self) -> &'static str {
        match self {
            Self::String => "string",
            Self::Short => "short",
            Self::Integer => "integer",
            Self::Long => "long",
            Self::Float => "float",
            Self::Double => "double",
            Self::Uuid => "uuid",
            Self::BinaryUuid => "binary-uuid",
            Self::Hex => "hex",
        }
    }

    pub(super) fn guess_integer(bytes: &[u8]) -> Option<Self> {
        match bytes {
            [0, _, _, _] | [0xff, 0xff, _, _] => Some(Self::Integer),
            [0, 0, ..] | [0xff, 0xff, ..] if bytes.len() == size_of::<i64>() => Some(Self::Long),
            _ => None,
        }
    }

    pub(super) fn decode(self, bytes: &[u8]) -> Result<String> {
        Ok(match self {
            Self::String => str::from_utf8(bytes).map_err(|_| invalid("it is not UTF-8".into()))?.to_owned(),
            Self::Short => i16::from_be_bytes(self.sized(bytes)?).to_string(),
            Self::Integer => i32::from_be_bytes(self.sized(bytes)?).to_string(),
            Self::Long => i64::from_be_bytes(self.sized(bytes)?).to_string(),
            Self::Float => float_text(f32::from_be_bytes(self.sized(bytes)?)),
            Self::Double => float_text(f64::from_be_bytes(self.sized(bytes)?)),
            Self::Uuid => {
                let text = str::from_utf8(bytes).ok().filter(|text| Guid::parse(text).is_some());
                text.ok_or_else(|| invalid("it is not the text of a UUID; for 16 bytes, use binary-uuid".into()))?
                    .to_owned()
            }
            Self::BinaryUuid => Guid(self.sized(bytes)?).to_string(),
            Self::Hex => to_hex(bytes),
        })
    }

    fn sized<const N: usize>(self, bytes: &[u8]) -> Result<[u8; N]> {
        let mismatch =
            || invalid(format!("it has {}, but the type {} has {N}", count(bytes.len(), "byte"), self.name()));
        bytes.try_into().map_err(|_| mismatch())
    }

    pub(super) fn encode(self, text: &str) -> Result<Vec<u8>> {
        self.parse(text).ok_or_else(|| unreadable(text, self.name(), self.expected()))
    }

    fn parse(self, text: &str) -> Option<Vec<u8>> {
        let word = text.trim();
        // Parsing turns digits that are out of range into infinity.
        let is_name = || !word.contains(|character: char| character.is_ascii_digit());
        Some(match self {
            Self::String => text.into(),
            Self::Short => word.parse::<i16>().ok()?.to_be_bytes().into(),
            Self::Integer => word.parse::<i32>().ok()?.to_be_bytes().into(),
            Self::Long => word.parse::<i64>().ok()?.to_be_bytes().into(),
            Self::Float => word.parse::<f32>().ok().filter(|it| it.is_finite() || is_name())?.to_be_bytes().into(),
            Self::Double => word.parse::<f64>().ok().filter(|it| it.is_finite() || is_name())?.to_be_bytes().into(),
            Self::Uuid => Guid::parse(word)?.to_string().into(),
            Self::BinaryUuid => Guid::parse(word)?.0.into(),
            Self::Hex => from_hex(word)?,
        })
    }

    fn expected(self) -> &'static str {
        match self {
            Self::String => "text",
            Self::Short => "a whole number from -32768 to 32767",
            Self::Integer => "a whole number from -2147483648 to 2147483647",
            Self::Long => "a whole number from -9223372036854775808 to 9223372036854775807",
            Self::Float => "a number such as -1.5, up to 3.4e38",
            Self::Double => "a number such as -1.5, up to 1.7e308",
            Self::Uuid | Self::BinaryUuid => "a UUID such as 123e4567-e89b-12d3-a456-426614174000",
            Self::Hex => "two digits per byte, such as 00 ff",
        }
    }
}

/// Returns the shortest text that reads back as this number, with Java's name for infinity.
fn float_text(number: impl Debug) -> String {
    format!("{number:?}").replace("inf", "Infinity")
}
