//! Applies a CA's name constraints (RFC 5280, section 4.2.1.10) to the certificates below it.

use std::mem::discriminant;
use std::net::IpAddr;

use x509_parser::asn1_rs::{Any, FromDer};
use x509_parser::certificate::X509Certificate;
use x509_parser::extensions::{GeneralName, GeneralSubtree};
use x509_parser::oid_registry::OID_X509_EXT_NAME_CONSTRAINTS;
use x509_parser::x509::{RelativeDistinguishedName, X509Name};

use super::distinguished_name::text;

/// The most pairs of a name and a subtree for one certificate and one CA.
const MAX_COMPARISONS: usize = 16_384;

/// The names of a certificate to which constraints apply.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Names {
    /// The subject and the alternative names.
    Declared,
    /// Also the common name and email address in the subject, where they stand in for alternative names.
    All,
}

/// Returns whether the names of all these certificates satisfy the issuer's constraints. Malformed ones permit nothing.
pub(super) fn permits(issuer: &X509Certificate<'_>, below: &[&X509Certificate<'_>], names: Names) -> bool {
    let constraints = match issuer.name_constraints() {
        _ if below.is_empty() => return true,
        Ok(None) => return true,
        Ok(Some(constraints)) => constraints.value,
        Err(_) => return false,
    };
    let lists = [&constraints.permitted_subtrees, &constraints.excluded_subtrees];
    // The parser leaves out a list that it cannot read.
    if encoded_lists(issuer) != Some(lists.into_iter().flatten().count()) {
        return false;
    }
    let [permitted, excluded] = lists.map(|list| list.as_deref().unwrap_or_default());
    below.iter().all(|certificate| satisfies(certificate, permitted, excluded, names))
}

fn encoded_lists(issuer: &X509Certificate<'_>) -> Option<usize> {
    let extension = issuer.get_extension_unique(&OID_X509_EXT_NAME_CONSTRAINTS).ok()??;
    let mut rest = Any::from_der(extension.value).ok()?.1.data;
    let mut count = 0;
    while !rest.is_empty() {
        (rest, count) = (Any::from_der(rest).ok()?.0, count + 1);
    }
    Some(count)
}

fn satisfies(
    certificate: &X509Certificate<'_>,
    permitted: &[GeneralSubtree<'_>],
    excluded: &[GeneralSubtree<'_>],
    which: Names,
) -> bool {
    let Ok(alternative) = certificate.subject_alternative_name() else { return false };
    let mut names = alternative.as_ref().map_or_else(Vec::new, |it| it.value.general_names.clone());
    let subject = certificate.subject();
    let common_name = subject.iter_common_name().last().and_then(|name| text(name.attr_value())).unwrap_or_default();
    let address = common_name.parse().ok().map(|address| match address {
        IpAddr::V4(address) => address.octets().to_vec(),
        IpAddr::V6(address) => address.octets().to_vec(),
    });
    if which == Names::All {
        if alternative.is_none() {
            names.extend(subject.iter_email().filter_map(|it| it.as_str().ok()).map(GeneralName::RFC822Name));
        }
        let host = address.as_deref().map(GeneralName::IPAddress);
        let host = host.or_else(|| is_host_name(&common_name).then_some(GeneralName::DNSName(&common_name)));
        names.extend(host.filter(|host| !names.iter().any(|name| discriminant(name) == discriminant(host))));
    }
    names.extend(subject.iter().next().map(|_| GeneralName::DirectoryName(subject.clone())));
    let is_allowed = |name: &GeneralName<'_>| {
        let is_same_form = |subtree: &&GeneralSubtree<'_>| discriminant(&subtree.base) == discriminant(name);
        let mut permitted = permitted.iter().filter(is_same_form).peekable();
        !matches!(name, GeneralName::Invalid(..))
            && excluded.iter().filter(is_same_form).all(|subtree| contains(&subtree.base, name) == Some(false))
            && (permitted.peek().is_none() || permitted.any(|subtree| contains(&subtree.base, name) == Some(true)))
    };
    names.len().saturating_mul(permitted.len() + excluded.len()) <= MAX_COMPARISONS
        && !permitted.iter().chain(excluded).any(|subtree| matches!(subtree.base, GeneralName::Invalid(..)))
        && names.iter().all(is_allowed)
}

fn is_host_name(name: &str) -> bool {
    name.split('.').all(|label| {
        label.starts_with(|first: char| first.is_ascii_alphanumeric())
            && label.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'-')
    })
}

/// Returns whether a subtree contains a name of its form, or `None` if they cannot be compared.
fn contains(subtree: &GeneralName<'_>, name: &GeneralName<'_>) -> Option<bool> {
    Some(match (subtree, name) {
        (GeneralName::DNSName(domain), GeneralName::DNSName(host)) => {
            domain.is_empty() || is_host_in(host, domain) || is_host_in(host, &format!(".{domain}"))
        }
        (GeneralName::RFC822Name(base), GeneralName::RFC822Name(address)) => match base.contains('@') {
            true => address.eq_ignore_ascii_case(base),
            false => is_host_in(address.rsplit_once('@')?.1, base),
        },
        (GeneralName::URI(domain), GeneralName::URI(uri)) => is_host_in(host_of(uri)?, domain),
        (GeneralName::IPAddress(network), GeneralName::IPAddress(address)) => {
            let (prefix, mask) = network.split_at(network.len() / 2);
            let mut bytes = prefix.iter().zip(mask).zip(*address);
            address.len() * 2 == network.len() && bytes.all(|((prefix, mask), byte)| (prefix ^ byte) & mask == 0)
        }
        (GeneralName::DirectoryName(base), GeneralName::DirectoryName(name)) => starts_with(name, base),
        _ => return None,
    })
}

/// A pattern is one host, or with a leading dot all hosts below a domain.
fn is_host_in(host: &str, pattern: &str) -> bool {
    let host = host.to_ascii_lowercase();
    let pattern = pattern.to_ascii_lowercase();
    if pattern.starts_with('.') { host.ends_with(&pattern) } else { host == pattern }
}

fn host_of(uri: &str) -> Option<&str> {
    let authority = uri.split_once("://")?.1.split(['/', '?', '#']).next()?;
    authority.rsplit('@').next()?.split(':').next().filter(|host| is_host_name(host))
}

fn starts_with(name: &X509Name<'_>, base: &X509Name<'_>) -> bool {
    let mut parts = name.iter();
    base.iter().all(|wanted| parts.next().is_some_and(|part| canonical(part) == canonical(wanted)))
}

/// Disregards case, spacing, string types and the order of attributes.
fn canonical(part: &RelativeDistinguishedName<'_>) -> Vec<(Vec<u8>, Vec<u8>)> {
    let attributes = part.iter().map(|attribute| {
        let folded = text(attribute.attr_value()).map(|it| Vec::from_iter(it.split_whitespace()).join(" "));
        let value = folded.map_or_else(|| attribute.as_slice().to_vec(), |it| it.to_lowercase().into_bytes());
        (attribute.attr_type().as_bytes().to_vec(), value)
    });
    let mut attributes: Vec<_> = attributes.collect();
    attributes.sort();
    attributes
}
