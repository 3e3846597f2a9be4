//! Converts keys and values between text and the bytes that Kafka's own serializers write.
//!
//! A record does not name its serializer. So the user names the type, or sees which one [`DataType::guess`] has chosen.

mod scalar;
#[cfg(test)]
mod tests;

use std::fmt;
use std::ops::Range;
use std::str::FromStr;

use bytes::Bytes;
use goatq_admin::schemas::codec::Part;
use goatq_admin::{AdminError, ErrorKind, Result};
use jiff::Timestamp;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use crate::shown::is_text;
use scalar::Scalar;

/// A guessed window lies between the years 2001 and 2099.
const LIKELY_TIMES_MS: Range<i64> = 1_000_000_000_000..4_100_000_000_000;

/// A type such as `long`, or `windowed:long` for a window of such a key.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub struct DataType {
    window: Option<Window>,
    scalar: Scalar,
}

/// What Kafka Streams appends to a key.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Window {
    /// The end, and then the start.
    Session,
    /// The start.
    Time,
    /// The start and a sequence number, in the changelog of a window store.
    Store,
}

/// The types in which a reader sees records. A part without one is decoded with its schema, or stays as it is.
#[derive(Debug, Clone, Copy, Default)]
pub struct DataTypes {
    pub key: Option<DataType>,
    pub value: Option<DataType>,
    /// Whether a binary part with neither a type nor a schema gets a guessed type.
    pub guesses: bool,
}

impl DataTypes {
    pub fn of(self, part: Part) -> Option<DataType> {
        match part {
            Part::Key => self.key,
            Part::Value => self.value,
        }
    }
}

/// A key or value that was read as a type. It has either `text` or `error`.
#[derive(Debug, Clone, Serialize)]
pub struct Typed {
    #[serde(rename = "type")]
    pub data_type: DataType,
    pub text: Option<String>,
    pub error: Option<AdminError>,
}

impl Typed {
    pub fn new(data_type: DataType, bytes: &[u8]) -> Self {
        let text = data_type.decode(bytes);
        Self { data_type, error: text.as_ref().err().cloned(), text: text.ok() }
    }
}

struct WindowedKey<'a> {
    key: &'a [u8],
    start: Timestamp,
    end: Option<Timestamp>,
    sequence: Option<i32>,
}

impl Window {
    /// A session's key also reads as a time window of a longer key, so it comes first.
    const ALL: [Self; 3] = [Self::Session, Self::Time, Self::Store];

    fn name(self) -> &'static str {
        match self {
            Self::Session => "session",
            Self::Time => "windowed",
            Self::Store => "window-store",
        }
    }

    fn example(self) -> &'static str {
        match self {
            Self::Session => "KEY@2030-01-31T12:00:00Z/2030-01-31T12:05:00Z",
            Self::Time => "KEY@2030-01-31T12:00:00Z",
            Self::Store => "KEY@2030-01-31T12:00:00Z#0",
        }
    }

    fn read(self, mut key: &[u8]) -> Option<WindowedKey<'_>> {
        let sequence = if self == Self::Store { Some(i32::from_be_bytes(take_last(&mut key)?)) } else { None };
        let mut take_time = || time(i64::from_be_bytes(take_last(&mut key)?));
        let start = take_time()?;
        let end = if self == Self::Session { Some(take_time().filter(|end| *end >= start)?) } else { None };
        Some(WindowedKey { key, start, end, sequence })
    }

    /// Encodes the text after the `@`.
    fn encode(self, text: &str) -> Option<Vec<u8>> {
        match self {
            Self::Time => Some(parse_time(text)?.to_be_bytes().into()),
            Self::Session => {
                let (start, end) = text.split_once('/')?;
                let start = parse_time(start)?;
                let end = parse_time(end).filter(|end| *end >= start)?;
                Some([end.to_be_bytes(), start.to_be_bytes()].concat())
            }
            Self::Store => {
                let (start, sequence) = text.split_once('#')?;
                Some([&parse_time(start)?.to_be_bytes()[..], &sequence.parse::<i32>().ok()?.to_be_bytes()].concat())
            }
        }
    }
}

fn take_last<const N: usize>(bytes: &mut &[u8]) -> Option<[u8; N]> {
    let (rest, last) = bytes.split_last_chunk()?;
    *bytes = rest;
    Some(*last)
}

/// Streams has no windows before 1970.
fn time(ms: i64) -> Option<Timestamp> {
    Timestamp::from_millisecond(ms).ok().filter(|time| *time >= Timestamp::UNIX_EPOCH)
}

/// Takes a time with its zone, or Unix milliseconds.
fn parse_time(text: &str) -> Option<i64> {
    let ms = text.parse().ok().or_else(|| Some(text.parse::<Timestamp>().ok()?.as_millisecond()))?;
    time(ms).map(Timestamp::as_millisecond)
}

impl DataType {
    /// Recognizes integers that leave their high bytes unused, and windows of such keys or of text.
    pub fn guess(part: Part, bytes: &[u8]) -> Option<Self> {
        if let Some(scalar) = Scalar::guess_integer(bytes) {
            return Some(Self { window: None, scalar });
        }
        if part == Part::Value {
            return None;
        }
        Window::ALL.into_iter().find_map(|window| {
            let WindowedKey { key, start, end, .. } = window.read(bytes)?;
            let scalar = if is_text(key) { Scalar::String } else { Scalar::guess_integer(key)? };
            let is_likely = end.iter().chain([&start]).all(|time| LIKELY_TIMES_MS.contains(&time.as_millisecond()));
            is_likely.then_some(Self { window: Some(window), scalar })
        })
    }

    /// Returns the text that [`Self::encode`] reads.
    pub fn decode(self, bytes: &[u8]) -> Result<String> {
        let Some(WindowedKey { key, start, end, sequence }) = self.windowed(bytes)? else {
            return self.scalar.decode(bytes);
        };
        let mut text =
            format!("{}@{start}", self.scalar.decode(key).map_err(|error| error.about("before its window"))?);
        text.extend(end.map(|end| format!("/{end}")));
        text.extend(sequence.map(|sequence| format!("#{sequence}")));
        Ok(text)
    }

    pub fn encode(self, text: &str) -> Result<Bytes> {
        let Some(window) = self.window else { return Ok(self.scalar.encode(text)?.into()) };
        let split = text.rsplit_once('@').and_then(|(key, times)| Some((key, window.encode(times.trim())?)));
        let (key, suffix) = split.ok_or_else(|| unreadable(text, self, window.example()))?;
        Ok([self.scalar.encode(key)?, suffix].concat().into())
    }

    /// Returns the object that a filter sees for a windowed key, or `None` for another type.
    pub fn fields(self, bytes: &[u8]) -> Result<Option<Value>> {
        let Some(WindowedKey { key, start, end, sequence }) = self.windowed(bytes)? else { return Ok(None) };
        let key = self.scalar.decode(key)?;
        let mut fields = json!({ "key": key, "start": start.to_string(), "start_ms": start.as_millisecond() });
        if let Some(end) = end {
            fields["end"] = end.to_string().into();
            fields["end_ms"] = end.as_millisecond().into();
        }
        if let Some(sequence) = sequence {
            fields["sequence"] = sequence.into();
        }
        Ok(Some(fields))
    }

    fn windowed(self, bytes: &[u8]) -> Result<Option<WindowedKey<'_>>> {
        let mismatch = || invalid(format!("it does not end with the window of the type {self}"));
        self.window.map(|window| window.read(bytes).ok_or_else(mismatch)).transpose()
    }
}

fn invalid(message: String) -> AdminError {
    AdminError::new(ErrorKind::Invalid, message)
}

fn unreadable(text: &str, data_type: impl fmt::Display, expected: &str) -> AdminError {
    invalid(format!("cannot read `{text:.100}` as {data_type}; expected {expected}"))
}

impl fmt::Display for DataType {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match (self.window, self.scalar) {
            (None, scalar) => f.write_str(scalar.name()),
            (Some(window), Scalar::String) => f.write_str(window.name()),
            (Some(window), scalar) => write!(f, "{}:{}", window.name(), scalar.name()),
        }
    }
}

impl FromStr for DataType {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let (outer, inner) = text.split_once(':').unwrap_or((text, Scalar::String.name()));
        let window = Window::ALL.into_iter().find(|window| window.name().eq_ignore_ascii_case(outer));
        let name = if window.is_some() { inner } else { text };
        let scalar = Scalar::ALL.into_iter().find(|scalar| scalar.name().eq_ignore_ascii_case(name));
        scalar.map(|scalar| Self { window, scalar }).ok_or_else(|| {
            let scalars = Scalar::ALL.map(Scalar::name).join(", ");
            let windows = Window::ALL.map(Window::name).join(", ");
            format!("the types are {scalars}, {windows}, and windows of other keys, such as windowed:long")
        })
    }
}

impl TryFrom<String> for DataType {
    type Error = String;

    fn try_from(text: String) -> Result<Self, String> {
        text.parse()
    }
}

impl From<DataType> for String {
    fn from(data_type: DataType) -> Self {
        data_type.to_string()
    }
}
