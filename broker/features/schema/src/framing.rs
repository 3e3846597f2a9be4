//! How a record names its schema: in a prefix of the key or value, or in a header.

use std::fmt;

/// The header that names the key's schema. The key then has no prefix.
pub const KEY_HEADER: &str = "__key_schema_id";
/// The same for the value.
pub const VALUE_HEADER: &str = "__value_schema_id";

/// The magic byte and a 32-bit id.
pub const ID_PREFIX_LEN: usize = 5;

const ID_MAGIC: u8 = 0;
const GUID_MAGIC: u8 = 1;

/// The MD5 digest of a schema with its references, metadata and rules. It prints as a UUID.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct Guid(pub [u8; 16]);

impl Guid {
    pub fn parse(text: &str) -> Option<Self> {
        let guid = Self(u128::from_str_radix(&text.replace('-', ""), 16).ok()?.to_be_bytes());
        guid.to_string().eq_ignore_ascii_case(text).then_some(guid)
    }
}

impl fmt::Display for Guid {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let hex = format!("{:032x}", u128::from_be_bytes(self.0));
        write!(f, "{}-{}-{}-{}-{}", &hex[..8], &hex[8..12], &hex[12..16], &hex[16..20], &hex[20..])
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum SchemaId {
    /// Unique within a context.
    Number(i32),
    Guid(Guid),
}

impl fmt::Display for SchemaId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Number(id) => id.fmt(f),
            Self::Guid(guid) => guid.fmt(f),
        }
    }
}

/// A key or value that names a schema.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Framed<'a> {
    pub id: SchemaId,
    /// The payload in two parts. A header carries Protobuf's message indexes, so they are apart from the rest.
    parts: [&'a [u8]; 2],
}

impl<'a> Framed<'a> {
    /// Reads the id from the record's last [`KEY_HEADER`] or [`VALUE_HEADER`], or else from the start of `data`.
    pub fn read(data: &'a [u8], header: Option<&'a [u8]>) -> Option<Self> {
        let (id, rest) = match header.unwrap_or(data).split_first()? {
            (&ID_MAGIC, rest) => {
                rest.split_first_chunk().map(|(id, rest)| (SchemaId::Number(i32::from_be_bytes(*id)), rest))?
            }
            (&GUID_MAGIC, rest) => rest.split_first_chunk().map(|(guid, rest)| (SchemaId::Guid(Guid(*guid)), rest))?,
            _ => return None,
        };
        Some(Self { id, parts: if header.is_some() { [rest, data] } else { [&[], rest] } })
    }

    pub fn payload(&self) -> std::borrow::Cow<'a, [u8]> {
        if self.parts[0].is_empty() { self.parts[1].into() } else { self.parts.concat().into() }
    }
}

/// Returns the prefix of a key or value, if it names a schema by number.
pub fn id_prefix(data: &[u8]) -> Option<[u8; ID_PREFIX_LEN]> {
    data.first_chunk().copied().filter(|prefix| prefix[0] == ID_MAGIC)
}

/// Returns a key or value with the prefix that names schema `id`.
pub fn frame(id: i32, payload: &[u8]) -> Vec<u8> {
    [&[ID_MAGIC], &id.to_be_bytes()[..], payload].concat()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_header_takes_precedence_and_carries_the_message_indexes() {
        let data = frame(7, b"x");
        let prefixed = Framed::read(&data, None).unwrap();
        assert_eq!((prefixed.id, &*prefixed.payload()), (SchemaId::Number(7), &b"x"[..]));
        let header = [&[1][..], &[0xab; 16], &[2, 4]].concat();
        let framed = Framed::read(b"x", Some(&header)).unwrap();
        assert_eq!(framed.id, SchemaId::Guid(Guid::parse("ABABABAB-abab-abab-abab-abababababab").unwrap()));
        assert_eq!(&*framed.payload(), [2, 4, b'x']);
    }

    #[test]
    fn short_and_unknown_prefixes_name_no_schema() {
        for data in [&b""[..], &[0, 0, 0, 1], &[1; 16], b"{\"a\":1}"] {
            assert_eq!((Framed::read(data, None), id_prefix(data)), (None, None));
        }
    }
}
