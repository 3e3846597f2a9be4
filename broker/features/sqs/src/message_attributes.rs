//! The attributes of a message: their JSON, their rules and their digest.

use std::collections::BTreeMap;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use bytes::{BufMut, Bytes};
use serde::{Deserialize, Serialize};

use crate::error::{INVALID_PARAMETER, Result};
use crate::text::{is_allowed, md5_hex};

pub(crate) const STRING: &str = "String";
pub(crate) const BINARY: &str = "Binary";
const NUMBER: &str = "Number";
const MAX_SENT: usize = 10;

/// An attribute as requests and responses have it.
#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub(crate) struct JsonAttribute {
    data_type: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    string_value: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    binary_value: Option<String>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Attribute {
    /// Satisfies [`base_type`].
    pub(crate) data_type: String,
    /// Text, unless the type is binary.
    pub(crate) value: Bytes,
}

pub(crate) type Attributes = BTreeMap<String, Attribute>;

/// Returns the type that a custom one, such as `Number.float`, extends.
pub(crate) fn base_type(data_type: &str) -> Option<&str> {
    let base = data_type.split('.').next().filter(|base| [STRING, NUMBER, BINARY].contains(base));
    base.filter(|_| data_type.len() <= 256 && is_allowed(data_type))
}

pub(crate) fn is_name(name: &str) -> bool {
    (1..=256).contains(&name.len()) && name.chars().all(|char| char.is_alphanumeric() || "_-.".contains(char))
}

pub(crate) fn parse(sent: BTreeMap<String, JsonAttribute>) -> Result<Attributes> {
    if sent.len() > MAX_SENT {
        let message =
            format!("Number of message attributes [{}] exceeds the allowed maximum [{MAX_SENT}].", sent.len());
        return Err(INVALID_PARAMETER.because(message));
    }
    sent.into_iter().map(|(name, sent)| Attribute::parse(&name, sent).map(|attribute| (name, attribute))).collect()
}

/// Returns the bytes that the attributes count towards a message's size.
pub(crate) fn size(attributes: &Attributes) -> usize {
    attributes.iter().map(|(name, it)| name.len() + it.data_type.len() + it.value.len()).sum()
}

/// Returns the digest by which SDKs check the attributes, if there are any.
pub(crate) fn digest(attributes: &Attributes) -> Option<String> {
    fn put_field(encoded: &mut Vec<u8>, field: &[u8]) {
        encoded.put_u32(u32::try_from(field.len()).unwrap_or(u32::MAX));
        encoded.put_slice(field);
    }
    let mut encoded = Vec::new();
    for (name, attribute) in attributes {
        put_field(&mut encoded, name.as_bytes());
        put_field(&mut encoded, attribute.data_type.as_bytes());
        encoded.put_u8(if attribute.is_binary() { 2 } else { 1 });
        put_field(&mut encoded, &attribute.value);
    }
    (!encoded.is_empty()).then(|| md5_hex(&encoded))
}

impl Attribute {
    fn parse(name: &str, JsonAttribute { data_type, string_value, binary_value }: JsonAttribute) -> Result<Self> {
        let refuse = |problem: &str| INVALID_PARAMETER.because(format!("The message attribute '{name}' {problem}."));
        if !is_name(name) {
            return Err(INVALID_PARAMETER.because(format!(
                "The message attribute name '{name:.300}' is invalid. Attribute name can contain A-Z, a-z, 0-9, \
                 underscore (_), hyphen (-), and period (.) characters."
            )));
        }
        let value = match (base_type(&data_type), string_value) {
            (None, _) => {
                return Err(refuse(
                    "has an invalid message attribute type, the set of supported type prefixes is Binary, Number, and \
                     String",
                ));
            }
            (Some(BINARY), _) => {
                STANDARD.decode(binary_value.unwrap_or_default()).map_err(|_| refuse("is not valid Base64"))?
            }
            (Some(NUMBER), Some(text)) if !text.trim().parse::<f64>().is_ok_and(f64::is_finite) => {
                return Err(refuse("is not a number"));
            }
            (_, Some(text)) if !is_allowed(&text) => {
                return Err(refuse("has a character that XML forbids; use the type Binary"));
            }
            (_, text) => text.unwrap_or_default().into_bytes(),
        };
        if value.is_empty() {
            return Err(INVALID_PARAMETER.because(format!(
                "Message (user) attribute '{name}' must contain a non-empty value of type '{data_type}'."
            )));
        }
        Ok(Self { data_type, value: value.into() })
    }

    fn is_binary(&self) -> bool {
        self.data_type.starts_with(BINARY)
    }

    pub(crate) fn into_json(self) -> JsonAttribute {
        let binary_value = self.is_binary().then(|| STANDARD.encode(&self.value));
        let string_value = (!self.is_binary()).then(|| String::from_utf8_lossy(&self.value).into_owned());
        JsonAttribute { data_type: self.data_type, string_value, binary_value }
    }
}
