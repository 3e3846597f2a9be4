//! The record headers of work queues. Values are text; of several headers with one name, the last counts.

use super::{GroupQueue, MAX_DELAY_MS, TopicQueue};

/// Milliseconds from the record's timestamp until it is due.
pub const DELAY: &str = "goatq-delay-ms";
/// When the record is due.
pub const DELIVER_AT: &str = "goatq-deliver-at";
/// Milliseconds from the record's due time until it expires.
pub const TTL: &str = "goatq-ttl-ms";
/// When the record expires.
pub const EXPIRES_AT: &str = "goatq-expires-at";
/// 0 to 255; higher goes first.
pub const PRIORITY: &str = "goatq-priority";
/// Identifies copies of a record for deduplication.
pub const MESSAGE_ID: &str = "goatq-message-id";
/// The only share group that receives the record.
pub const GROUP: &str = "goatq-group";
/// Keeps the producer's message id, which a redrive replaces.
pub const ORIGINAL_MESSAGE_ID: &str = "goatq-original-message-id";
const KNOWN: [&str; 8] = [DELAY, DELIVER_AT, TTL, EXPIRES_AT, PRIORITY, MESSAGE_ID, GROUP, ORIGINAL_MESSAGE_ID];

// The context of a dead letter (KIP-1191).
pub const DLQ_TOPIC: &str = "__dlq.errors.topic";
pub const DLQ_PARTITION: &str = "__dlq.errors.partition";
pub const DLQ_OFFSET: &str = "__dlq.errors.offset";
pub const DLQ_GROUP: &str = "__dlq.errors.group";
pub const DLQ_DELIVERY_COUNT: &str = "__dlq.errors.delivery.count";
pub const DLQ_MESSAGE: &str = "__dlq.errors.message";
/// The timestamp that an SQS message had in its first queue. Kafka has no such header.
pub const DLQ_SENT: &str = "__dlq.errors.sqs.sent";
/// How often an SQS message was received in the queues before the one that the other headers describe.
pub const DLQ_EARLIER_RECEIVES: &str = "__dlq.errors.sqs.earlier.receives";
/// Marks a record as an SQS message.
pub const SQS_MESSAGE_ID: &str = "sqs:message-id";

pub(crate) const MAX_MESSAGE_ID_BYTES: usize = 256;
/// As milliseconds these times are in 1970, so the producer has sent seconds.
pub(crate) const UNIX_SECONDS: std::ops::Range<i64> = 1_000_000_000..10_000_000_000;

/// A header's name and value.
pub type Header<'a> = (&'a [u8], Option<&'a [u8]>);

/// Returns how often a dead letter was delivered in all its earlier queues, if the record is one.
pub fn earlier_receives<'a>(headers: impl Iterator<Item = Header<'a>> + Clone) -> Option<i64> {
    let count = |name| std::str::from_utf8(last(headers.clone(), name)?).ok()?.parse::<i64>().ok();
    Some(count(DLQ_DELIVERY_COUNT)?.saturating_add(count(DLQ_EARLIER_RECEIVES).unwrap_or(0)))
}

/// Returns the value of the last header with this name. A null value is empty.
pub fn last<'a>(headers: impl Iterator<Item = Header<'a>>, name: &str) -> Option<&'a [u8]> {
    headers.filter(|(key, _)| *key == name.as_bytes()).last().map(|(_, value)| value.unwrap_or_default())
}

/// Returns why a header is refused, if its name looks like that of a queue header but is none.
pub fn misspelled(name: &[u8]) -> Option<String> {
    let is_ours =
        name.get(..6).is_some_and(|start| start[..5].eq_ignore_ascii_case(b"goatq") && b"-_".contains(&start[5]));
    (is_ours && KNOWN.iter().all(|known| known.as_bytes() != name)).then(|| {
        let name = name[..name.len().min(40)].escape_ascii();
        format!("Header {name} is unknown; expected one of {}.", KNOWN.join(", "))
    })
}

/// A queue header with an invalid value.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("Header {name} has the invalid value \"{value}\"; expected {expected}.")]
pub struct MalformedHeader {
    name: String,
    /// The start of the value, escaped.
    value: String,
    expected: &'static str,
}

/// The valid queue headers of a record.
#[derive(Debug, Default)]
pub struct QueueHeaders<'a> {
    timestamp_ms: i64,
    delay_ms: Option<i64>,
    deliver_at_ms: Option<i64>,
    ttl_ms: Option<i64>,
    expires_at_ms: Option<i64>,
    priority: u8,
    pub message_id: Option<&'a [u8]>,
    group: Option<&'a [u8]>,
    /// The first header that was left out.
    pub malformed: Option<MalformedHeader>,
}

impl<'a> QueueHeaders<'a> {
    /// A dead letter has none: the headers that it copied describe the delivery that failed.
    pub fn parse(headers: impl Iterator<Item = Header<'a>>, timestamp_ms: i64) -> Self {
        let mut parsed = Self { timestamp_ms, ..Self::default() };
        for (name, value) in headers {
            if name == DLQ_OFFSET.as_bytes() {
                // A dead letter's context follows the copied headers.
                parsed = Self { timestamp_ms, ..Self::default() };
            } else if name.starts_with(b"goatq-")
                && let (Ok(name), value) = (str::from_utf8(name), value.unwrap_or_default())
                && let Err(expected) = parsed.set(name, value)
            {
                parsed.malformed.get_or_insert_with(|| {
                    let value = value[..value.len().min(40)].escape_ascii().to_string();
                    MalformedHeader { name: name.to_owned(), value, expected }
                });
            }
        }
        parsed
    }

    /// Stores one header, or returns what its value should be.
    fn set(&mut self, name: &str, value: &'a [u8]) -> Result<(), &'static str> {
        let text = str::from_utf8(value).unwrap_or_default().trim();
        let number = |max: i64| text.parse::<i64>().ok().filter(|number| (0..=max).contains(number));
        let time = || {
            let unix = number(i64::MAX).filter(|ms| !UNIX_SECONDS.contains(ms));
            unix.or_else(|| Some(text.parse::<jiff::Timestamp>().ok()?.as_millisecond()))
                .ok_or("Unix milliseconds as text, or an RFC 3339 time such as 2030-01-31T09:00:00Z")
        };
        match name {
            DELAY | DELIVER_AT | TTL if self.timestamp_ms < 0 => return Err("a record with a timestamp"),
            DELAY => {
                // A delay that was computed from a time in the past is negative.
                let delay_ms = text.parse::<i64>().ok().filter(|delay_ms| *delay_ms <= MAX_DELAY_MS);
                self.delay_ms = Some(delay_ms.ok_or("whole milliseconds as text, up to 366 days")?.max(0));
            }
            DELIVER_AT => {
                let at_ms = Some(time()?).filter(|at_ms| at_ms.saturating_sub(self.timestamp_ms) <= MAX_DELAY_MS);
                self.deliver_at_ms = Some(at_ms.ok_or("a time at most 366 days after the record's timestamp")?);
            }
            TTL => self.ttl_ms = Some(number(i64::MAX).ok_or("whole milliseconds as text, 0 or more")?),
            EXPIRES_AT => self.expires_at_ms = Some(time()?),
            PRIORITY => self.priority = text.parse().map_err(|_| "a number from 0 to 255 as text")?,
            MESSAGE_ID if (1..=MAX_MESSAGE_ID_BYTES).contains(&value.len()) => self.message_id = Some(value),
            MESSAGE_ID => return Err("1 to 256 bytes"),
            GROUP if value.is_empty() => return Err("the id of a share group"),
            GROUP => self.group = Some(value),
            _ => {}
        }
        Ok(())
    }

    /// Returns when the record is due, or `None` if it is not delayed.
    pub fn due_ms(&self, topic: &TopicQueue) -> Option<i64> {
        let delay_ms = self.delay_ms.unwrap_or(if self.deliver_at_ms.is_some() { 0 } else { topic.delay_ms });
        (delay_ms > 0).then(|| self.timestamp_ms.saturating_add(delay_ms)).max(self.deliver_at_ms)
    }

    fn expires_ms(&self, topic: &TopicQueue) -> Option<i64> {
        let from_ms = self.due_ms(topic).unwrap_or(0).max(self.timestamp_ms);
        let ttls = self.ttl_ms.into_iter().chain(topic.ttl_ms).filter(|_| self.timestamp_ms >= 0);
        ttls.map(|ttl_ms| from_ms.saturating_add(ttl_ms)).chain(self.expires_at_ms).min()
    }
}

/// What the scheduler of one share group needs to know about a record.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Attributes<'a> {
    /// `None` if the record is not delayed.
    pub due_ms: Option<i64>,
    pub expires_ms: Option<i64>,
    pub priority: u8,
    pub tenant: Option<&'a [u8]>,
    /// Whether the group skips the record.
    pub filtered: bool,
}

/// Applies the topic's and the group's settings to a record. Ignores malformed headers, which records from before the
/// topic opted in may have. `skips` decides about a record that names its only group.
pub fn attributes<'a>(
    headers: impl Iterator<Item = Header<'a>> + Clone,
    timestamp_ms: i64,
    topic: Option<&TopicQueue>,
    skips: impl Fn(&[u8]) -> bool,
    group: &GroupQueue,
) -> Attributes<'a> {
    let parsed = QueueHeaders::parse(headers.clone(), timestamp_ms);
    Attributes {
        due_ms: topic.and_then(|topic| parsed.due_ms(topic)),
        expires_ms: topic.and_then(|topic| parsed.expires_ms(topic)),
        priority: topic.map_or(0, |_| parsed.priority),
        tenant: group.fairness_header.as_ref().and_then(|name| last(headers.clone(), name)),
        filtered: parsed.group.is_some_and(skips) || !group.filter.matches(headers),
    }
}
