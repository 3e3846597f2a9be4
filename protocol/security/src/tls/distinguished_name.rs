//! The names in a certificate. Subjects are written as by Java's `X500Principal.getName()`, which existing ACLs and
//! mapping rules rely on.

use x509_parser::asn1_rs::{Any, Tag, ToDer};
use x509_parser::certificate::X509Certificate;
use x509_parser::extensions::GeneralName;
use x509_parser::x509::AttributeTypeAndValue;

use super::store::parse;

/// The attribute types that RFC 2253 names. Others, such as the email address, appear as `OID=#hex`.
const KEYWORDS: &[(&str, &str)] = &[
    ("2.5.4.3", "CN"),
    ("2.5.4.6", "C"),
    ("2.5.4.7", "L"),
    ("2.5.4.8", "ST"),
    ("2.5.4.9", "STREET"),
    ("2.5.4.10", "O"),
    ("2.5.4.11", "OU"),
    ("0.9.2342.19200300.100.1.1", "UID"),
    ("0.9.2342.19200300.100.1.25", "DC"),
];

/// Returns a certificate's subject, or `None` if it is malformed.
pub(super) fn subject(der: &[u8]) -> Option<String> {
    let mut names = Vec::new();
    for name in parse(der)?.subject().iter() {
        names.push(name.iter().map(attribute).collect::<Option<Vec<_>>>()?.join("+"));
    }
    names.reverse();
    Some(names.join(","))
}

fn attribute(attribute: &AttributeTypeAndValue<'_>) -> Option<String> {
    let oid = attribute.attr_type().to_id_string();
    let value = attribute.attr_value();
    let keyword = KEYWORDS.iter().find(|(known, _)| *known == oid).map(|(_, keyword)| *keyword);
    if let Some((keyword, text)) = keyword.zip(text(value)) {
        return Some(format!("{keyword}={}", escape(&text)));
    }
    Some(format!("{}=#{}", keyword.unwrap_or(&oid), hex::encode(value.to_der_vec().ok()?)))
}

pub(super) fn text(value: &Any<'_>) -> Option<String> {
    let utf8 = || String::from_utf8(value.data.to_vec()).ok();
    match (value.tag(), value.data.as_chunks()) {
        (Tag::Utf8String | Tag::PrintableString | Tag::Ia5String | Tag::GeneralString, _) => utf8(),
        (Tag::TeletexString, _) => utf8().or_else(|| Some(value.data.iter().copied().map(char::from).collect())),
        (Tag::BmpString, (units, [])) => {
            char::decode_utf16(units.iter().copied().map(u16::from_be_bytes)).map(Result::ok).collect()
        }
        _ => None,
    }
}

fn escape(text: &str) -> String {
    const BLANKS: [char; 2] = [' ', '\r'];
    let inner = text.len() - text.trim_start_matches(BLANKS).len()..text.trim_end_matches(BLANKS).len();
    let mut escaped = String::new();
    for (at, character) in text.char_indices() {
        match character {
            '\0' => escaped.push_str("\\00"),
            _ if ",=+<>#;\"\\".contains(character) || !inner.contains(&at) => escaped.extend(['\\', character]),
            _ => escaped.push(character),
        }
    }
    escaped
}

pub(super) fn alternative_names<'a>(certificate: &'a X509Certificate<'_>) -> &'a [GeneralName<'a>] {
    certificate.subject_alternative_name().ok().flatten().map_or(&[], |extension| &extension.value.general_names)
}

pub(super) fn has_dns_name(certificate: &X509Certificate<'_>) -> bool {
    alternative_names(certificate).iter().any(|name| matches!(name, GeneralName::DNSName(_)))
}
