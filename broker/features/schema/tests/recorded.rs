//! Replays what Confluent's registry said about generated pairs of schemas.
//!
//! `integration/suites/schemas/oracle/record_pairs.py` writes the files. `RECORDED_PAIRS=FILE` replays another file in
//! place of the committed one, and `SHOW=N` shows that many differences.

use std::collections::BTreeMap;
use std::io::{BufRead, BufReader};

use flate2::read::GzDecoder;
use goatq_schema::framing::Guid;
use goatq_schema::{Dependency, InvalidSchema, Schema, SchemaType};
use md5::{Digest, Md5};
use serde::Deserialize;

/// Valid Protobuf that Confluent refuses, as it is printed.
const ONLY_IN_PROTOC: [&str; 3] = ["edition = \"2023\";", "bytes a = 1 [default = \"", "reserved 1 to 16;"];

#[derive(Deserialize)]
struct Pair {
    label: String,
    first: Recorded,
    second: Recorded,
    /// `None` if a schema is invalid, or if the registry failed instead of giving a verdict.
    second_reads_first: Option<bool>,
    first_reads_second: Option<bool>,
}

#[derive(Deserialize)]
struct Recorded {
    text: String,
    #[serde(default)]
    references: Vec<Reference>,
    #[serde(default)]
    dependencies: Vec<NamedText>,
    /// `None` if the registry refused the schema.
    stored: Option<Stored>,
    /// The printed text of a schema that is refused only if it is new.
    unchecked: Option<String>,
}

#[derive(Deserialize)]
struct Reference {
    name: String,
    subject: String,
    version: i32,
}

#[derive(Deserialize)]
struct NamedText {
    name: String,
    text: String,
}

#[derive(Deserialize)]
struct Stored {
    printed: String,
    guid: String,
    /// `None` if the registry refused the schema with `normalize=true`.
    normalized: Option<String>,
    formats: BTreeMap<String, String>,
}

/// A schema as a client sent it, and as the registry reads it back.
struct Parsed {
    sent: Schema,
    stored: Schema,
}

impl Recorded {
    fn parse(&self, kind: SchemaType, text: &str) -> Result<Schema, InvalidSchema> {
        let dependencies: Vec<_> =
            self.dependencies.iter().map(|each| Dependency { name: &each.name, text: &each.text }).collect();
        Schema::parse(kind, text, &dependencies)
    }

    fn guid(&self, printed: &str) -> Guid {
        let mut digest = Md5::new_with_prefix(printed);
        for reference in &self.references {
            digest.update(&reference.name);
            digest.update(&reference.subject);
            digest.update(reference.version.to_be_bytes());
        }
        Guid(digest.finalize().into())
    }

    /// Returns the schema if it is valid, or else the first difference from the recording.
    fn check(&self, kind: SchemaType) -> Result<Option<Parsed>, String> {
        // Confluent reads this field number as ten, and protoc as eight.
        if kind == SchemaType::Protobuf && self.text.contains("b = 010;") {
            return Ok(None);
        }
        // protoc judges new Protobuf schemas, in `test_protoc.py`. What Confluent stored must load even if it fails there.
        let is_stored = kind == SchemaType::Protobuf && self.stored.is_some();
        let check_new = |schema: Schema| if is_stored { Ok(schema) } else { schema.check_new().map(|()| schema) };
        let new = self.parse(kind, &self.text).and_then(check_new);
        let (sent, expected) = match (new, &self.stored) {
            (Ok(sent), Some(expected)) => (sent, expected),
            // Only IMPORT mode skips Protobuf's checks, and the recorder does not use it.
            (Err(_), None) if kind == SchemaType::Protobuf => return Ok(None),
            (Err(_), None) => {
                let ours = self.parse(kind, &self.text).map(|schema| schema.print()).unwrap_or_default();
                compare("the text of an import", &ours, self.unchecked.as_deref().unwrap_or_default())?;
                return Ok(None);
            }
            (Ok(_), None) if self.has_tuple_of_draft_2019() => return Ok(None),
            (Ok(sent), None) if ONLY_IN_PROTOC.iter().any(|form| sent.print().contains(form)) => return Ok(None),
            (Ok(_), None) => return Err("we accept a schema that Confluent refuses".into()),
            (Err(error), Some(_)) => return Err(format!("we refuse a schema that Confluent accepts: {error}")),
        };
        let printed = sent.print();
        compare("the printed text", &printed, &expected.printed)?;
        compare("the GUID", &self.guid(&printed).to_string(), &expected.guid)?;
        match (sent.normalize(), &expected.normalized) {
            (Ok(ours), Some(theirs)) => compare("the normalized text", &ours, theirs)?,
            (Err(_), None) => {}
            (Ok(_), None) => return Err("we normalize a schema that Confluent refuses to normalize".into()),
            (Err(error), Some(_)) => return Err(format!("we cannot normalize the schema: {error}")),
        }
        let stored = self.parse(kind, &printed).map_err(|error| format!("we refuse the printed text: {error}"))?;
        for (name, theirs) in &expected.formats {
            compare(&format!("format={name}"), &stored.format(name).unwrap_or_default(), theirs)?;
        }
        Ok(Some(Parsed { sent, stored }))
    }

    /// Confluent refuses these, although they are valid.
    fn has_tuple_of_draft_2019(&self) -> bool {
        let text: String = self.show().split_whitespace().collect();
        text.contains("/draft/2019-09/") && text.contains(r#""items":["#)
    }

    fn show(&self) -> String {
        let dependencies = self.dependencies.iter().map(|each| format!("\n--- with {}\n{}", each.name, each.text));
        self.text.clone() + &dependencies.collect::<String>()
    }
}

fn compare(what: &str, ours: &str, theirs: &str) -> Result<(), String> {
    if ours == theirs {
        return Ok(());
    }
    let same = ours.chars().zip(theirs.chars()).take_while(|(a, b)| a == b).count();
    let excerpt = |text: &str| text.chars().skip(same.saturating_sub(60)).take(160).collect::<String>();
    Err(format!("{what} differs at character {same}\n  ours:   {:?}\n  theirs: {:?}", excerpt(ours), excerpt(theirs)))
}

impl Pair {
    fn check(&self, kind: SchemaType) -> Result<(), String> {
        let check = |schema: &Recorded| schema.check(kind).map_err(|error| format!("{error}\n{}", schema.show()));
        let (Some(first), Some(second)) = (check(&self.first)?, check(&self.second)?) else { return Ok(()) };
        let verdicts = [
            ("the second reads the first", &second, &first, self.second_reads_first),
            ("the first reads the second", &first, &second, self.first_reads_second),
        ];
        for (what, reader, writer, expected) in verdicts {
            let problems = reader.sent.problems_reading(&writer.stored);
            if expected == Some(!problems.is_empty()) {
                let schemas = format!("--- first\n{}\n--- second\n{}", self.first.show(), self.second.show());
                return Err(format!("{what}: Confluent says {expected:?}, and we find {problems:?}\n{schemas}"));
            }
        }
        Ok(())
    }
}

#[expect(clippy::disallowed_methods, reason = "a developer can name another recording")]
fn replay(kind: SchemaType, committed: &[u8], count: usize) {
    let other = std::env::var_os("RECORDED_PAIRS").map(|path| std::fs::read(path).expect("RECORDED_PAIRS is a file"));
    let pairs: Vec<Pair> = BufReader::new(GzDecoder::new(other.as_deref().unwrap_or(committed)))
        .lines()
        .map(|line| serde_json::from_str(&line.expect("the file is gzip")).expect("each line is a pair"))
        .collect();
    if other.is_none() {
        assert_eq!(pairs.len(), count, "the number of recorded pairs");
    }
    let differences: Vec<_> = (1..)
        .zip(&pairs)
        .filter_map(|(line, pair)| Some(format!("=== line {line}, {}: {}", pair.label, pair.check(kind).err()?)))
        .collect();
    let show = std::env::var("SHOW").map_or(5, |show| show.parse().expect("SHOW is a number"));
    let shown = differences[..differences.len().min(show)].join("\n\n");
    assert!(differences.is_empty(), "{shown}\n\n{} of {} pairs differ", differences.len(), pairs.len());
}

#[test]
fn avro() {
    replay(SchemaType::Avro, include_bytes!("../testdata/avro.jsonl.gz"), 800);
}

#[test]
fn json() {
    replay(SchemaType::Json, include_bytes!("../testdata/json.jsonl.gz"), 1200);
}

#[test]
fn protobuf() {
    replay(SchemaType::Protobuf, include_bytes!("../testdata/protobuf.jsonl.gz"), 700);
}
