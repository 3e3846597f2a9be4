//! The one-to-one map between ids that Kafka chose and ids that goatQ chose.

use bytes::Bytes;
use goatq_protocol::record::{BATCH_HEADER_LEN, BatchHeader, split};

use crate::value::Value;

/// Position in a batch of the first byte that its CRC covers.
const CRC_START: usize = 21;

/// Pairs of Kafka's id and goatQ's id, within one sequence.
#[derive(Debug, Clone, Default)]
pub(crate) struct IdMap(Vec<(Value, Value)>);

/// Returns whether a field holds an id that a server may choose. Placeholders such as -1 are not ids.
pub(crate) fn is_id(field: &str, value: &Value) -> bool {
    match value {
        Value::Uuid(id) => !id.is_reserved(),
        Value::Int(id) if matches!(field, "session_id" | "subscription_id") => *id != 0,
        Value::Int(id) => *id >= 0 && field.contains("producer_id"),
        Value::Text(id) => !id.is_empty() && matches!(field, "member_id" | "leader" | "log_dir" | "path" | "token_id"),
        Value::Bytes(id) => !id.is_empty() && field == "hmac",
        _ => false,
    }
}

impl IdMap {
    /// Pairs two ids if both are new. Returns false if either is already paired with another id.
    pub(crate) fn pair(&mut self, kafka: &Value, goatq: &Value) -> bool {
        if let Some(known) = self.0.iter().find(|known| known.0 == *kafka || known.1 == *goatq) {
            return known.0 == *kafka && known.1 == *goatq;
        }
        self.0.push((kafka.clone(), goatq.clone()));
        true
    }

    fn goatq_id(&self, kafka: &Value) -> Option<&Value> {
        self.0.iter().find(|known| known.0 == *kafka).map(|known| &known.1)
    }

    /// Replaces Kafka's ids in a request with goatQ's. Ids that the scenario made up stay as they are.
    pub(crate) fn translate(&self, field: &str, value: &mut Value) {
        match value {
            Value::Struct(fields) => fields.iter_mut().for_each(|(name, value)| self.translate(name, value)),
            Value::Array(elements) => elements.iter_mut().for_each(|element| self.translate(field, element)),
            Value::Records(records) => *records = self.translate_batches(records),
            _ if is_id(field, value) => *value = self.goatq_id(value).unwrap_or(value).clone(),
            _ => {}
        }
    }

    /// Replaces producer ids. A batch with a wrong CRC stays corrupt.
    fn translate_batches(&self, records: &Bytes) -> Bytes {
        let mut translated = records.to_vec();
        let mut position = 0;
        for batch in split(records).flatten() {
            if let Some(&Value::Int(producer_id)) = self.goatq_id(&Value::Int(batch.header().producer_id))
                && batch.verify_crc().is_ok()
            {
                let mut header = BatchHeader { producer_id, ..*batch.header() };
                header.crc = crc32c::crc32c_append(crc32c::crc32c(&header.to_bytes()[CRC_START..]), batch.body());
                translated[position..position + BATCH_HEADER_LEN].copy_from_slice(&header.to_bytes());
            }
            position += batch.size();
        }
        translated.into()
    }
}
