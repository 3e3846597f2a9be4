//! Finds what a `$ref` names, within the schema and its references. Nothing here can read a file or a URL.

use std::collections::BTreeMap;

use super::brief;
use super::place::{Draft, MAX_URI_BYTES, Place, join, split_fragment};
use crate::document::{Document, Syntax};
use crate::{Dependency, InvalidSchema};

/// The base URI of a schema without `$id`.
const DEFAULT_BASE: &str = "schema:///";

/// A schema's document, and those of its references by name.
pub(super) struct Sources {
    pub(super) root: Document,
    references: Vec<(String, Document)>,
}

impl Sources {
    pub(super) fn parse(text: &str, dependencies: &[Dependency<'_>]) -> Result<Self, InvalidSchema> {
        let root = Document::parse(text, Syntax::JsonSchema).map_err(|error| InvalidSchema(error.to_string()))?;
        let references = dependencies.iter().map(|&Dependency { name, text }| {
            let document = Document::parse(text, Syntax::JsonSchema)
                .map_err(|error| InvalidSchema(format!("the reference {name:?} is no JSON schema: {error}")))?;
            Ok((name.to_owned(), document))
        });
        Ok(Self { root, references: references.collect::<Result<_, InvalidSchema>>()? })
    }
}

/// Numbers the targets of `$ref`s. Callers work through the targets in a loop, so a chain of them needs no stack.
pub(super) struct Resolver<'a> {
    pub(super) root: Place<'a>,
    references: BTreeMap<&'a str, Place<'a>>,
    /// Documents, `$id`s and anchors, by absolute URI and fragment.
    named: BTreeMap<(String, &'a str), Place<'a>>,
    targets: Vec<Place<'a>>,
    numbers: BTreeMap<*const Document, usize>,
}

impl<'a> Resolver<'a> {
    pub(super) fn new(sources: &'a Sources) -> Self {
        let root = Place::root(&sources.root, "", Draft::V7, DEFAULT_BASE);
        let mut resolver = Self {
            root: root.clone(),
            references: BTreeMap::new(),
            named: BTreeMap::from([((root.base.to_string(), ""), root.clone())]),
            targets: Vec::new(),
            numbers: BTreeMap::new(),
        };
        resolver.index(&root);
        for (name, document) in &sources.references {
            let address = split_fragment(name).0;
            let uri = join(&root.base, address);
            let place = Place::root(document, name, root.draft, &uri);
            resolver.named.entry((uri, "")).or_insert_with(|| place.clone());
            resolver.references.insert(address, place);
        }
        for place in resolver.references.clone().values() {
            resolver.index(place);
        }
        resolver
    }

    fn index(&mut self, place: &Place<'a>) {
        let anchor = |keyword| place.value.get(keyword)?.as_str().filter(|_| place.draft == Draft::Modern);
        let id = place.id().map(|id| split_fragment(id).1);
        for fragment in [id, anchor("$anchor"), anchor("$dynamicAnchor")].into_iter().flatten() {
            self.named.entry((place.base.to_string(), fragment)).or_insert_with(|| place.clone());
        }
        match place.value {
            Document::Array(_) => place.items().iter().flatten().for_each(|item| self.index(item)),
            Document::Object(_) => place.members().iter().flatten().for_each(|(_, member)| self.index(member)),
            _ => {}
        }
    }

    pub(super) fn target(&self, number: usize) -> Option<Place<'a>> {
        self.targets.get(number).cloned()
    }

    fn number(&mut self, target: &Place<'a>) -> usize {
        *self.numbers.entry(target.value).or_insert_with(|| {
            self.targets.push(target.clone());
            self.targets.len() - 1
        })
    }

    /// Returns the number of the target that the value of a `$ref` names.
    pub(super) fn resolve(&mut self, reference: &Place<'a>) -> Result<usize, InvalidSchema> {
        let target = self.find(reference)?;
        Ok(self.number(&target))
    }

    /// Returns the schema that the value of a `$ref` names.
    pub(super) fn find(&self, reference: &Place<'a>) -> Result<Place<'a>, InvalidSchema> {
        let uri = checked_uri(reference)?;
        let (address, fragment) = split_fragment(uri);
        let Some(resource) = self.resource(reference, address) else {
            let remedy = "register that schema, and list it under this name in \"references\"";
            return Err(reference.error(format!("{address:?} is not among the schema's references; {remedy}")));
        };
        let named = [&resource.base, &reference.base].map(|base| self.named.get(&(base.to_string(), fragment)));
        let target = match named {
            _ if fragment.is_empty() => Some(resource),
            [Some(target), _] => Some(target.clone()),
            [None, Some(target)] if address.is_empty() => Some(target.clone()),
            _ => follow_pointer(&resource, fragment),
        };
        target.ok_or_else(|| reference.error(format!("no schema is at {:?}", brief(uri))))
    }

    /// Returns the schemas that a `$dynamicRef` or `$recursiveRef` can select, with their anchors' names.
    pub(super) fn dynamic_anchors(&self) -> impl Iterator<Item = (&'a str, &Place<'a>)> {
        self.named
            .iter()
            .map(|((_, name), place)| (*name, place))
            .filter(|(name, place)| place.has_dynamic_anchor(name))
    }

    fn resource(&self, from: &Place<'a>, address: &str) -> Option<Place<'a>> {
        // In the older drafts, Confluent starts a pointer at the document, even below a nested `$id`.
        if address.is_empty() && from.draft != Draft::Modern {
            return Some(self.references.get(split_fragment(from.reference).0).unwrap_or(&self.root).clone());
        }
        let by_uri = self.named.get(&(join(&from.base, address), ""));
        by_uri.or_else(|| self.references.get(address)).cloned()
    }
}

/// Returns the value of a `$ref` or `$id`, if Java's `URI` accepts its characters.
pub(super) fn checked_uri<'a>(place: &Place<'a>) -> Result<&'a str, InvalidSchema> {
    let uri = place.string()?;
    if uri.len() > MAX_URI_BYTES {
        return Err(place.error(format!("the URI has {} bytes, and the limit is {MAX_URI_BYTES}", uri.len())));
    }
    let illegal = |next: &char| next.is_whitespace() || next.is_control() || "\"<>\\^`{|}".contains(*next);
    match uri.chars().find(illegal) {
        Some(character) => Err(place.error(format!("a URI cannot contain {character:?}; percent-encode it"))),
        None => Ok(uri),
    }
}

fn follow_pointer<'a>(resource: &Place<'a>, fragment: &str) -> Option<Place<'a>> {
    let follow = |pointer: &str| {
        pointer.split('/').skip(1).try_fold(resource.clone(), |place, segment| {
            place.step(&percent_decode(segment)?.replace("~1", "/").replace("~0", "~"))
        })
    };
    if resource.draft == Draft::Modern {
        return follow(fragment).filter(|_| fragment.starts_with('/'));
    }
    // In the older drafts, Confluent ignores slashes at the end, and takes an unknown anchor for the document.
    let exact = follow(fragment).filter(|place| matches!(place.value, Document::Object(_) | Document::Bool(_)));
    exact.or_else(|| follow(fragment.trim_end_matches('/')))
}

/// Refuses a malformed escape, which the `percent-encoding` crate would keep as text.
fn percent_decode(text: &str) -> Option<String> {
    let mut chunks = text.split('%');
    let mut bytes = Vec::from(chunks.next()?);
    for chunk in chunks {
        let (digits, rest) = chunk.split_at_checked(2)?;
        bytes.push(u8::from_str_radix(digits, 16).ok()?);
        bytes.extend(rest.bytes());
    }
    String::from_utf8(bytes).ok()
}
