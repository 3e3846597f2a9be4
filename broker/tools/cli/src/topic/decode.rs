//! `goatq topic consume --decode`, `--key-type` and `--value-type`.

use std::io::Write;

use super::data_types::likely_flag;
use crate::table::{count, escape};
use goatq_admin::consume::ConsumedRecord;
use goatq_admin::schemas::SchemaId;
use goatq_admin::schemas::codec::{Decoded, Decoder, Part};
use goatq_admin::{Admin, AdminError, ErrorKind};
use goatq_filter::data_type::{DataTypes, Typed};

/// The decoded parts of one record.
#[derive(Default)]
pub(super) struct DecodedParts {
    by_schema: Vec<(Part, Decoded)>,
    by_type: Vec<(Part, Typed)>,
}

impl DecodedParts {
    /// Returns the part's JSON or text, or else its bytes.
    pub(super) fn or_raw<'a>(&'a self, part: Part, record: &'a ConsumedRecord) -> Option<&'a [u8]> {
        let json =
            self.by_schema.iter().find(|(found, _)| *found == part).and_then(|(_, decoded)| decoded.json.as_deref());
        let typed = self.by_type.iter().find(|(found, _)| *found == part);
        json.or_else(|| typed?.1.text.as_deref()).map(str::as_bytes).or(part.of(record))
    }

    /// Appends the record as a JSON object, with further fields for each decoded part.
    pub(super) fn write_json(
        &self,
        record: &ConsumedRecord,
        topic: Option<&str>,
        out: &mut Vec<u8>,
    ) -> anyhow::Result<()> {
        serde_json::to_writer(&mut *out, record)?;
        // The fields go in as text, because parsing would reorder the decoded fields and round their numbers.
        let closing_brace = out.pop();
        if let Some(topic) = topic {
            write!(out, r#","topic":{}"#, serde_json::to_string(topic)?)?;
        }
        for (part, Decoded { schema_id, json, error }) in &self.by_schema {
            match schema_id {
                Some(SchemaId::Number(id)) => write!(out, r#","{part}_schema_id":{id}"#)?,
                Some(SchemaId::Guid(guid)) => write!(out, r#","{part}_schema_id":"{guid}""#)?,
                None => {}
            }
            match json {
                Some(json) => write!(out, r#","{part}_json":{json}"#)?,
                None => write!(out, r#","{part}_error":{}"#, serde_json::to_string(error)?)?,
            }
        }
        for (part, Typed { data_type, text, error }) in &self.by_type {
            write!(out, r#","{part}_type":"{data_type}""#)?;
            match text {
                Some(text) => write!(out, r#","{part}_text":{}"#, serde_json::to_string(text)?)?,
                None => write!(out, r#","{part}_error":{}"#, serde_json::to_string(error)?)?,
            }
        }
        out.extend(closing_brace);
        Ok(())
    }
}

/// Decodes the records of one command, and reports those that do not decode.
pub(super) struct Decoding<'a> {
    decoder: Decoder<'a>,
    /// These parts must be null or name a schema.
    required: Vec<Part>,
    /// This part is decoded if it names a schema.
    optional: Option<Part>,
    /// A part with a type has no schema.
    types: DataTypes,
    failed_records: usize,
    was_denied: bool,
}

impl<'a> Decoding<'a> {
    /// `parts` is the flag's value. Many topics have schemas for their values only, so the default tolerates other keys.
    pub(super) fn new(
        admin: &'a Admin,
        topic: &str,
        parts: Option<&[Part]>,
        types: DataTypes,
        prints_keys: bool,
    ) -> Self {
        let (required, optional) = match parts {
            None => (Vec::new(), None),
            Some([]) => (vec![Part::Value], prints_keys.then_some(Part::Key)),
            Some(parts) => (parts.to_vec(), None),
        };
        Self { decoder: Decoder::new(admin, topic), required, optional, types, failed_records: 0, was_denied: false }
    }

    /// Call this between fetches, because a missing schema may have arrived since.
    pub(super) fn forget_failures(&mut self) {
        self.decoder.forget_failures();
    }

    /// Fails if the registry is off or unreachable, because the record may be sound.
    pub(super) async fn decode(&mut self, record: &ConsumedRecord) -> Result<DecodedParts, AdminError> {
        let mut parts = DecodedParts::default();
        let mut failed = false;
        for part in [Part::Key, Part::Value] {
            let mut error = None;
            if let Some((data_type, bytes)) = self.types.of(part).zip(part.of(record)) {
                let typed = Typed::new(data_type, bytes);
                error.clone_from(&typed.error);
                parts.by_type.push((part, typed));
            } else if let Some(decoded) = self.decode_part(record, part).await {
                error.clone_from(&decoded.error);
                if let Some(error) = error.take_if(|error| decoded.lacks_registry() || error.is_transient()) {
                    return Err(error);
                }
                parts.by_schema.push((part, decoded));
            }
            if let Some(error) = error {
                let hint = likely_flag(record, part).map(|flag| format!("; it may need {flag}")).unwrap_or_default();
                let ConsumedRecord { partition, offset, .. } = record;
                eprintln!("goatq: partition {partition}, offset {offset}, {part}: {}{hint}", escape(&error.message));
                self.was_denied |= error.kind == ErrorKind::Denied;
                failed = true;
            }
        }
        self.failed_records += usize::from(failed);
        Ok(parts)
    }

    async fn decode_part(&mut self, record: &ConsumedRecord, part: Part) -> Option<Decoded> {
        let is_required = self.required.contains(&part) && part.of(record).is_some();
        if !is_required && self.optional != Some(part) {
            return None;
        }
        let unframed = || Decoded::new(None, Err(AdminError::new(ErrorKind::Invalid, "it has no schema id")));
        self.decoder.decode(record, part).await.or_else(|| is_required.then(unframed))
    }

    /// Fails if any record did not decode.
    pub(super) fn finish(&self) -> Result<(), AdminError> {
        if self.failed_records == 0 {
            return Ok(());
        }
        let kind = if self.was_denied { ErrorKind::Denied } else { ErrorKind::Failed };
        let records = count(self.failed_records, "record");
        Err(AdminError::new(kind, format!("{records} did not decode; the output has the original bytes")))
    }
}
