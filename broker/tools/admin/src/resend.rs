//! Sends a stored record again. What the user does not change keeps its bytes, because it never passes through text.

use std::collections::BTreeSet;

use bytes::Bytes;
use goatq_config::queue::headers::MESSAGE_ID;
use serde::Serialize;

use crate::consume::ConsumedRecord;
use crate::offsets::Position;
use crate::produce::{NewRecord, Produced};
use crate::schemas::codec::{Decoder, Part};
use crate::{Admin, AdminError, ErrorKind, Result, single};

/// A stored record, and the copy to send.
pub struct Resend<'a> {
    admin: &'a Admin,
    topic: &'a str,
    pub original: ConsumedRecord,
    copy: NewRecord,
}

#[derive(Debug, Serialize)]
pub struct Resent {
    #[serde(flatten)]
    pub produced: Produced,
    pub warning: Option<String>,
}

impl Admin {
    /// Reads the record at exactly this offset, and makes a copy of it.
    pub async fn begin_resend<'a>(&'a self, topic: &'a str, partition: i32, offset: i64) -> Result<Resend<'a>> {
        let is_past_end = self.seek(topic, &[partition], Position::Offset(offset), false).await?.at_end();
        let found = if is_past_end { None } else { self.record_at(topic, partition, offset).await? };
        let original = found.ok_or_else(|| {
            let cause = if is_past_end {
                "the log ends before it"
            } else {
                "the record was removed, or the offset holds a transaction marker"
            };
            AdminError::new(
                ErrorKind::NotFound,
                format!("{topic}-{partition} has no record at offset {offset}; {cause}"),
            )
        })?;
        let ConsumedRecord { timestamp, key, value, headers, .. } = original.clone();
        Ok(Resend { admin: self, topic, original, copy: NewRecord { partition: None, timestamp, key, value, headers } })
    }
}

impl Resend<'_> {
    /// Returns what the user should know before sending, if `read_committed` consumers have not got the original.
    pub fn caution(&self) -> Option<String> {
        let ConsumedRecord { partition, offset, transaction, .. } = self.original;
        Some(transaction?.caution(&format!("offset {offset} of {}-{partition}", self.topic)))
    }

    pub fn set(&mut self, part: Part, bytes: Option<Bytes>) {
        *self.copy.part_mut(part) = bytes;
    }

    /// Sets a part that starts with a schema id, and drops the header that would hide this id.
    pub fn set_with_schema_id(&mut self, part: Part, bytes: Bytes) {
        self.copy.headers.retain(|(name, _)| name != part.schema_header());
        self.set(part, Some(bytes));
    }

    /// Encodes JSON with the schema and the Protobuf message of the original part.
    pub async fn set_json(&mut self, part: Part, json: &str) -> Result<()> {
        let bytes = Decoder::new(self.admin, self.topic).encode_like(&self.original, part, json).await;
        self.set(part, Some(bytes.map_err(|error| error.about(format_args!("cannot encode the {part}")))?));
        Ok(())
    }

    /// The `added` headers take the places of those with the same names. The others come last.
    pub fn edit_headers(&mut self, removed: &[String], mut added: Vec<(String, Option<Bytes>)>) -> Result<()> {
        let mut kept: BTreeSet<&str> = BTreeSet::new();
        kept.extend(self.original.headers.iter().map(|(name, _)| name.as_str()));
        if let Some(name) = removed.iter().find(|name| !kept.contains(name.as_str())) {
            return Err(AdminError::new(ErrorKind::Invalid, format!("the record has no header {name} to remove")));
        }
        for name in removed.iter().chain(added.iter().map(|(name, _)| name)) {
            kept.remove(name.as_str());
        }
        self.copy.headers.retain_mut(|header| match added.iter().position(|(name, _)| *name == header.0) {
            Some(at) => {
                *header = added.remove(at);
                true
            }
            None => kept.contains(header.0.as_str()),
        });
        self.copy.headers.extend(added);
        Ok(())
    }

    /// Without `partition`, a copy with the same topic and key follows the original, whatever partitioner placed that.
    pub async fn send(self, topic: &str, partition: Option<i32>, timestamp: i64) -> Result<Resent> {
        let Self { admin, original, copy, .. } = self;
        // Reading has replaced the invalid bytes of such a name.
        if let Some((name, _)) = copy.headers.iter().find(|(name, _)| name.contains(char::REPLACEMENT_CHARACTER)) {
            let message = format!("the header name {name} is not UTF-8, so it cannot be copied; remove that header");
            return Err(AdminError::new(ErrorKind::Invalid, message));
        }
        let stays = topic == self.topic && copy.key == original.key;
        let copy = NewRecord { partition: partition.or(stays.then_some(original.partition)), timestamp, ..copy };
        let has_id = copy.headers.iter().any(|(name, _)| name == MESSAGE_ID);
        let mut producer = admin.producer(topic, false).await?;
        // The original may have fitted its topic only because its producer compressed it.
        producer.compresses = true;
        let produced: Produced = single(producer.send(&[copy]).await?)?;
        let warning = if has_id { check_stored(admin, topic, produced).await? } else { None };
        Ok(Resent { produced, warning })
    }
}

/// A queue acknowledges a duplicate that it drops. Returns a warning if the copy cannot be read back.
async fn check_stored(admin: &Admin, topic: &str, produced: Produced) -> Result<Option<String>> {
    let Produced { partition, offset } = produced;
    match admin.record_at(topic, partition, offset).await {
        Ok(Some(_)) => Ok(None),
        Ok(None) => {
            let message =
                format!("{topic}-{partition} dropped the copy as a duplicate; remove the header {MESSAGE_ID}");
            Err(AdminError::new(ErrorKind::Conflict, message))
        }
        Err(error) => Ok(Some(format!(
            "a queue drops a repeated {MESSAGE_ID}, and the copy could not be read back: {}",
            error.message
        ))),
    }
}
