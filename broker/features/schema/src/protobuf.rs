//! Protobuf schemas, from `.proto` text or from a base64 `FileDescriptorProto`.
//!
//! Both become a [`syntax`] tree. The stored text keeps what a descriptor loses: the order and spelling of options, and
//! names as their author wrote them. Confluent also accepts files that `protoc` refuses, and a mirrored `_schemas` may
//! hold them. So this module has its own parser, and builds descriptors only to serve them and to read payloads.
//! Only a new schema must also follow the [`rules`] of `protoc`.

mod builtin;
mod compatibility;
mod descriptor;
mod features;
mod names;
mod normalize;
mod number;
mod parse;
mod payload;
mod print;
mod rules;
mod syntax;
#[cfg(test)]
mod tests;
mod wire;

use std::sync::OnceLock;

use self::names::{Names, Source};
use self::payload::Codec;
use self::print::Style;
use crate::limits::MAX_PRINTED_PROTOBUF_BYTES;
use crate::{Dependency, InvalidSchema, InvalidValue, View};

pub(crate) struct ProtobufSchema {
    root: Source,
    dependencies: Vec<Source>,
    /// Whether it came as serializers send it: as a descriptor, or in its printed form.
    is_generated: bool,
    /// Built for the first payload. A registry serves most schemas without reading one.
    codec: OnceLock<Result<Codec, InvalidSchema>>,
    /// An estimate: twice the parsed schema.
    codec_bytes: usize,
}

impl ProtobufSchema {
    pub(crate) fn parse(text: &str, dependencies: &[Dependency<'_>]) -> Result<Self, InvalidSchema> {
        let read_dependency = |&Dependency { name, text }: &Dependency<'_>| {
            read(name, text).map_err(|error| InvalidSchema(format!("in the reference {name:?}: {error}")))
        };
        let mut schema = Self {
            is_generated: false,
            root: read("", text)?,
            dependencies: dependencies.iter().map(read_dependency).collect::<Result<_, _>>()?,
            codec: OnceLock::new(),
            codec_bytes: 2 * crate::parsed_bytes(crate::SchemaType::Protobuf, text, dependencies),
        };
        let printed = schema.print();
        if printed != text {
            check_printed(&printed)?;
        }
        // Unlike base64, every statement has a semicolon or a brace.
        schema.is_generated = printed.trim() == text.trim() || !text.contains([';', '{']);
        Ok(schema)
    }

    pub(crate) fn check_new(&self) -> Result<(), InvalidSchema> {
        if self.print().is_empty() {
            return Err(InvalidSchema("the schema declares nothing; add a message".to_owned()));
        }
        self.normalize()?;
        rules::check(&self.names()?, self.is_generated)
    }

    pub(crate) fn print(&self) -> String {
        print::file(&self.root.file, Style::Plain)
    }

    pub(crate) fn normalize(&self) -> Result<String, InvalidSchema> {
        let normalized = print::file(&normalize::file(&self.root.file, &self.names()?)?, Style::Normalized);
        check_printed(&normalized)?;
        Ok(normalized)
    }

    pub(crate) fn format(&self, format: &str) -> Option<String> {
        match format.to_ascii_lowercase().as_str() {
            "serialized" => {
                // An imported schema can have unknown types, or take too many steps to resolve.
                let names = self.names().ok().filter(|names| normalize::file(&self.root.file, names).is_ok())?;
                Some(descriptor::write(&self.root.file, &names))
            }
            "ignore_extensions" => Some(print::file(&self.root.file, Style::WithoutExtensions)),
            _ => None,
        }
    }

    pub(crate) fn problems_reading(&self, writer: &Self) -> Vec<String> {
        let problems = || compatibility::problems(&self.names()?, &writer.names()?);
        problems().unwrap_or_else(|error| vec![error.0])
    }

    pub(crate) fn record_name(&self, payload: &[u8]) -> Option<String> {
        payload::indexes::read(&self.root.file, payload).ok().map(|(name, _)| name)
    }

    pub(crate) fn validate(&self, payload: &[u8]) -> Result<(), InvalidValue> {
        let (name, body) = payload::indexes::read(&self.root.file, payload)?;
        self.codec()?.validate(&name, body)
    }

    pub(crate) fn decode(&self, payload: &[u8], view: Option<&dyn View>) -> Result<String, InvalidValue> {
        let (name, body) = payload::indexes::read(&self.root.file, payload)?;
        self.codec()?.decode(&name, body, view)
    }

    pub(crate) fn encode(&self, json: &str, message: Option<&str>) -> Result<Vec<u8>, InvalidValue> {
        let (name, indexes) = payload::indexes::write(&self.root.file, message)?;
        Ok([indexes, self.codec()?.encode(&name, json)?].concat())
    }

    fn names(&self) -> Result<Names<'_>, InvalidSchema> {
        Names::new(&self.root, &self.dependencies)
    }

    pub(crate) fn compile(&self) {
        let _ = self.codec();
    }

    fn codec(&self) -> Result<&Codec, InvalidValue> {
        if self.codec.get().is_none() {
            crate::memory::reserve(self.codec_bytes)?;
        }
        let codec = self.codec.get_or_init(|| Codec::new(&self.names()?));
        codec.as_ref().map_err(|error| {
            payload::invalid(format!("the schema breaks Protobuf's rules ({error}); register a corrected version"))
        })
    }
}

fn read(name: &str, text: &str) -> Result<Source, InvalidSchema> {
    let file = parse::file(text).or_else(|error| descriptor::read(text).unwrap_or(Err(error)))?;
    Ok(Source { name: name.to_owned(), file })
}

/// A registry stores the printed text, and must be able to read it again.
fn check_printed(text: &str) -> Result<(), InvalidSchema> {
    if text.len() > MAX_PRINTED_PROTOBUF_BYTES {
        return Err(InvalidSchema(format!(
            "the printed schema exceeds the limit of {MAX_PRINTED_PROTOBUF_BYTES} bytes; move parts of it to other \
             subjects and refer to them"
        )));
    }
    parse::file(text)
        .map(drop)
        .map_err(|error| InvalidSchema(format!("the printed schema is not valid ({error}); check its names")))
}
