//! `goatq topic produce --encode`, `--key-type` and `--value-type`.

use anyhow::Context;
use bytes::Bytes;
use clap::Args;

use super::data_types::TypeArgs;
use crate::exit::usage;
use crate::schema::{subject_name, version_number};
use goatq_admin::Admin;
use goatq_admin::schemas::codec::{Encoder, Part};
use goatq_filter::data_type::DataType;

#[derive(Debug, Clone, Args)]
pub(super) struct EncodeArgs {
    #[command(flatten)]
    pub(super) types: TypeArgs,
    /// Read JSON and encode it with a schema: value, key or key,value [default: value]
    #[arg(long, value_name = "PARTS", num_args = 0..=1, require_equals = true, value_delimiter = ',')]
    #[arg(default_missing_value = "value", help_heading = HEADING)]
    encode: Vec<Part>,
    /// Encode values with a schema of this subject [default: TOPIC-value]
    #[arg(long, value_parser = subject_name(), help_heading = HEADING)]
    subject: Option<String>,
    /// Encode values with this version of the subject [default: the latest]
    #[arg(long, value_name = "N", value_parser = version_number, help_heading = HEADING)]
    schema_version: Option<i32>,
    /// Encode values with the schema of this id.
    #[arg(long, value_name = "ID", conflicts_with = "schema_version", help_heading = HEADING)]
    schema_id: Option<i32>,
    /// Encode values as this Protobuf message [default: the schema's first]
    #[arg(long, value_name = "NAME", help_heading = HEADING)]
    message: Option<String>,
    /// As --subject, for keys [default: TOPIC-key]
    #[arg(long, value_name = "SUBJECT", value_parser = subject_name(), help_heading = HEADING)]
    key_subject: Option<String>,
    /// As --schema-version, for keys.
    #[arg(long, value_name = "N", value_parser = version_number, help_heading = HEADING)]
    key_schema_version: Option<i32>,
    /// As --schema-id, for keys.
    #[arg(long, value_name = "ID", conflicts_with = "key_schema_version", help_heading = HEADING)]
    key_schema_id: Option<i32>,
    /// As --message, for keys.
    #[arg(long, value_name = "NAME", help_heading = HEADING)]
    key_message: Option<String>,
}

const HEADING: &str = "Schemas";

impl EncodeArgs {
    /// Fetches the part's schema if any flag asks to encode that part.
    pub(super) async fn encoding(&self, admin: &Admin, topic: &str, part: Part) -> anyhow::Result<Encoding> {
        let (subject, version, id, message) = match part {
            Part::Key => (&self.key_subject, self.key_schema_version, self.key_schema_id, &self.key_message),
            Part::Value => (&self.subject, self.schema_version, self.schema_id, &self.message),
        };
        let mut encoding =
            Encoding { part, data_type: self.types.get().of(part), encoder: None, message: message.clone() };
        if self.encode.contains(&part) || subject.is_some() || version.is_some() || id.is_some() || message.is_some() {
            if encoding.data_type.is_some() {
                return Err(usage(format!("encode {part}s either with a schema or with --{part}-type")));
            }
            let subject = subject.clone().unwrap_or_else(|| part.subject(topic));
            let encoder = Encoder::fetch(admin, subject, version, id).await;
            encoding.encoder = Some(encoder.with_context(|| format!("cannot get the schema for {part}s"))?);
        }
        Ok(encoding)
    }
}

/// What happens to the keys, or to the values.
pub(super) struct Encoding {
    part: Part,
    data_type: Option<DataType>,
    encoder: Option<Encoder>,
    message: Option<String>,
}

impl Encoding {
    pub(super) fn is_on(&self) -> bool {
        self.encoder.is_some()
    }

    /// Whether the part has a type without an empty value, such as a number.
    pub(super) fn refuses_empty_text(&self) -> bool {
        self.data_type.is_some_and(|data_type| data_type.encode("").is_err())
    }

    /// Null stays null.
    pub(super) fn apply(&self, input: Option<Bytes>) -> anyhow::Result<Option<Bytes>> {
        let Some(bytes) = &input else { return Ok(None) };
        let text = || str::from_utf8(bytes).with_context(|| format!("the {} is not UTF-8", self.part));
        let encoded = match (&self.encoder, self.data_type) {
            (Some(encoder), _) => encoder.encode(text()?, self.message.as_deref()),
            (None, Some(data_type)) => data_type.encode(text()?),
            (None, None) => return Ok(input),
        };
        encoded.map(Some).with_context(|| format!("cannot encode the {}", self.part))
    }
}
