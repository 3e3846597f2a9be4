//! Documents: a line with the format version and a checksum, followed by JSON.

use serde::Serialize;
use serde::de::DeserializeOwned;

use super::{Bucket, Key, ObjectError, Result};

pub(super) const MAX_BYTES: u64 = 256 << 20;

fn first_line(json: &[u8]) -> String {
    format!("{{\"version\":1,\"crc32c\":\"{:08x}\"}}\n", crc32c::crc32c(json))
}

impl Bucket {
    /// Creates or replaces a document atomically.
    pub async fn put_document(&self, key: &Key, document: &impl Serialize) -> Result<()> {
        let failed = |reason| ObjectError::Unavailable { key: key.to_string(), reason };
        let json = serde_json::to_vec(document).map_err(|error| failed(error.to_string()))?;
        let bytes = [first_line(&json).into_bytes(), json].concat();
        if bytes.len() as u64 > MAX_BYTES {
            return Err(failed(format!("the document has {} bytes; the limit is {MAX_BYTES}", bytes.len())));
        }
        self.put(key, bytes.into()).await
    }

    pub async fn get_document<T: DeserializeOwned>(&self, key: &Key) -> Result<T> {
        let bytes = self.get(key, MAX_BYTES).await?;
        match bytes.split_at_checked(first_line(&[]).len()) {
            Some((line, json)) if line == first_line(json).as_bytes() => {
                serde_json::from_slice(json).map_err(|error| ObjectError::corrupt(key, error))
            }
            _ => Err(ObjectError::corrupt(key, "its checksum is wrong, or a later goatQ version wrote it")),
        }
    }
}
