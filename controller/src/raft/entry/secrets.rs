//! Hides the secrets of an entry, for output that people pass on.

use bytes::{Bytes, BytesMut};
use goatq_metadata::decide::subjects::holds_secrets;
use goatq_metadata::image::ConfigKind;
use goatq_metadata::record::MetadataRecord;

use super::{EntryData, decode_data, encode_data};

const HIDDEN: &str = "[hidden]";

/// Returns a record's value with each secret replaced, or `None` unless it is a metadata entry with secrets. The
/// content decides, because a segment may have been copied out of its directory.
pub fn hide_secrets(value: &Bytes, is_sensitive: impl Fn(ConfigKind, &str) -> bool) -> Option<Bytes> {
    let EntryData { based_on, records } = decode_data(value.clone())?;
    let mut shown = BytesMut::new();
    let mut has_secret = false;
    for mut record in MetadataRecord::decode_all(records).ok()? {
        let secrets = match &mut record {
            MetadataRecord::Config(config) => {
                let is_secret = match ConfigKind::from_id(config.resource_type) {
                    Some(kind) => is_sensitive(kind, &config.key),
                    None => holds_secrets(&config.resource_name),
                };
                Vec::from_iter(config.value.as_mut().filter(|_| is_secret))
            }
            MetadataRecord::Mirror(mirror) => mirror.properties.iter_mut().map(|it| &mut it.value).collect(),
            _ => Vec::new(),
        };
        has_secret |= !secrets.is_empty();
        secrets.into_iter().for_each(|secret| *secret = HIDDEN.into());
        record.encode(&mut shown).ok()?;
    }
    has_secret.then(|| encode_data(&EntryData { based_on, records: shown.freeze() }))
}

#[cfg(test)]
mod tests {
    use goatq_metadata::record::{ConfigRecord, MirrorRecord, SourceProperty, annotation};

    use super::*;

    fn entry(secret: &str) -> Bytes {
        let config = |key: &str, value: &str| {
            let (resource_type, value) = (ConfigKind::Broker.id(), Some(value.into()));
            ConfigRecord { resource_type, resource_name: "1".into(), key: key.into(), value }.into()
        };
        let properties = vec![SourceProperty { key: "sasl.password".into(), value: secret.into() }];
        let mut records = BytesMut::new();
        for record in [
            config("ssl.key.password", secret),
            config("log.retention.ms", "1000"),
            annotation("access-key", "GQAK", Some(secret)),
            annotation("access-key", "revoked", None),
            annotation("sqs-receipt-key", "key", Some(secret)),
            annotation("sqs-move-tasks", "topic", Some("[]")),
            MirrorRecord { name: "old".into(), properties, ..Default::default() }.into(),
        ] {
            record.encode(&mut records).unwrap();
        }
        encode_data(&EntryData { based_on: 7, records: records.freeze() })
    }

    #[test]
    fn only_secrets_are_hidden() {
        let hide = |value: &Bytes| hide_secrets(value, |_, key| key.ends_with("password"));
        assert_eq!(hide(&entry("hunter2")), Some(entry(HIDDEN)));
        assert_eq!(hide(&Bytes::from_static(b"an ordinary record")), None);
    }
}
