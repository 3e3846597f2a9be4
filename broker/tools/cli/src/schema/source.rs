//! Reads a schema from a file or from standard input.

use std::fs::File;
use std::io::{self, Read};
use std::path::Path;

use anyhow::{Context, ensure};
use clap::Args;
use goatq_schema::SchemaType;
use goatq_schema::limits::max_text_bytes;

use super::version_number;
use crate::exit::usage;
use goatq_admin::schemas::{Definition, Reference};

#[derive(Debug, Args)]
pub(super) struct Source {
    /// avro, protobuf or json [default: by the file's extension, .avsc, .proto or .json]
    #[arg(long = "type", short = 't', value_name = "TYPE")]
    schema_type: Option<SchemaType>,
    /// A schema that this one uses. NAME is the Avro type, the Protobuf import or the $ref. Repeatable.
    #[arg(long, short, value_name = "NAME=SUBJECT:VERSION", value_parser = reference)]
    reference: Vec<Reference>,
    /// Normalize the schema, so that equivalent texts are one schema.
    #[arg(long)]
    pub(super) normalize: bool,
}

fn reference(text: &str) -> Result<Reference, &'static str> {
    let parts = text.split_once('=').and_then(|(name, rest)| Some((name, rest.rsplit_once(':')?)));
    let (name, (subject, version)) = parts.ok_or("expected NAME=SUBJECT:VERSION")?;
    Ok(Reference { name: name.to_owned(), subject: subject.to_owned(), version: version_number(version)? })
}

impl Source {
    pub(super) fn read(&self, path: &Path) -> anyhow::Result<Definition> {
        let schema_type = self.schema_type.or_else(|| type_by_extension(path));
        let schema_type = schema_type.ok_or_else(|| usage("name the schema's type: --type avro, protobuf or json"))?;
        let schema = read_text(path, max_text_bytes(schema_type))
            .with_context(|| format!("cannot read the schema in {}", path.display()))?;
        Ok(Definition { schema_type, schema, references: self.reference.clone(), ..Definition::default() })
    }
}

fn type_by_extension(path: &Path) -> Option<SchemaType> {
    match path.extension()?.to_str()?.to_ascii_lowercase().as_str() {
        "avsc" | "avro" => Some(SchemaType::Avro),
        "proto" => Some(SchemaType::Protobuf),
        "json" => Some(SchemaType::Json),
        _ => None,
    }
}

#[expect(clippy::disallowed_methods, reason = "the command reads a file that the user names")]
fn read_text(path: &Path, limit: usize) -> anyhow::Result<String> {
    let source: Box<dyn Read> = if path == "-" { Box::new(io::stdin()) } else { Box::new(File::open(path)?) };
    let mut content = Vec::new();
    source.take(limit as u64 + 1).read_to_end(&mut content)?;
    ensure!(
        content.len() <= limit,
        "it is longer than {limit} bytes; move parts of it to other subjects and refer to them"
    );
    Ok(goatq_text::encoding::decode(&content)?)
}
