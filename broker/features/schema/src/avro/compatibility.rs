//! Avro's schema resolution: whether one schema can read all that another writes.

use std::collections::BTreeMap;
use std::fmt::Display;
use std::mem::discriminant;

use super::AvroSchema;
use super::steps::{Steps, TooManySteps};
use super::types::{Enum, Field, Id, Record, Shape, Type, Types};
use crate::limits::{MAX_DEPTH, MAX_STEPS};

/// The problems in one result, and the symbols in one problem.
const MAX_LISTED: usize = 50;

pub(super) fn problems(reader: &AvroSchema, writer: &AvroSchema) -> Vec<String> {
    let mut checker = Checker {
        readers: &reader.types,
        writers: &writer.types,
        verdicts: BTreeMap::new(),
        path: Vec::new(),
        problems: Vec::new(),
        steps: Steps::new(MAX_STEPS),
    };
    let outcome = checker.compare(reader.root, writer.root);
    let mut problems = checker.problems;
    if problems.len() > MAX_LISTED {
        let omitted = problems.drain(MAX_LISTED..).count();
        problems.push(format!("and {omitted} more problems"));
    }
    problems.extend(outcome.err().map(|stopped| stopped.to_string()));
    problems
}

/// Ends the check. No other branch of a union can make up for it.
#[derive(Debug, thiserror::Error)]
enum Stopped {
    #[error("the schemas are too complex to compare: {0}")]
    Steps(#[from] TooManySteps),
    #[error("the schemas are too complex to compare: their types nest deeper than the limit of {MAX_DEPTH} levels")]
    Depth,
    #[error("{0}")]
    Ambiguous(String),
}

type Checked = Result<(), Stopped>;

#[derive(Clone, Copy)]
enum Segment<'a> {
    Field(&'a str),
    /// The items of an array or the values of a map.
    Items,
}

struct Checker<'a> {
    readers: &'a Types,
    writers: &'a Types,
    /// Whether each pair of named types is compatible. A pair counts as compatible during its own check.
    verdicts: BTreeMap<(Id, Id), bool>,
    path: Vec<Segment<'a>>,
    problems: Vec<String>,
    steps: Steps,
}

impl<'a> Checker<'a> {
    fn compare(&mut self, reader_id: Id, writer_id: Id) -> Checked {
        self.steps.take(1)?;
        let readers = self.readers;
        let writers = self.writers;
        let reader = &readers[reader_id];
        let writer = &writers[writer_id];
        match (&reader.shape, &writer.shape) {
            (_, Shape::Union(branches)) => branches.iter().try_for_each(|&branch| self.compare(reader_id, branch)),
            (Shape::Union(branches), _) => self.any_branch(branches, writer_id),
            _ if !self.corresponds(reader, writer)? => {
                let renamed = discriminant(&reader.shape) == discriminant(&writer.shape);
                let remedy = if renamed { "; add the writer's full name to the reader's aliases" } else { "" };
                self.report(format_args!("the reader's {reader} cannot read the writer's {writer}{remedy}"))
            }
            (Shape::Array(reader), Shape::Array(writer)) | (Shape::Map(reader), Shape::Map(writer)) => {
                self.within(Segment::Items, |checker| checker.compare(*reader, *writer))
            }
            _ if reader.named.is_some() => self.named(reader_id, writer_id),
            _ => Ok(()),
        }
    }

    /// Whether the types match, apart from their content. Namespaces matter only in aliases.
    fn corresponds(&mut self, reader: &Type, writer: &Type) -> Result<bool, Stopped> {
        let same_shape = discriminant(&reader.shape) == discriminant(&writer.shape);
        if let (Some(reader), Some(writer)) = (&reader.named, &writer.named) {
            self.steps.take(reader.aliases.len())?;
            // Java compares an alias without a namespace only in a type without one.
            let aliases_count = writer.name.namespace().is_some() || reader.name.namespace().is_none();
            let is_alias = aliases_count && reader.aliases.contains(&writer.name);
            return Ok(same_shape && (reader.name.simple() == writer.name.simple() || is_alias));
        }
        let promotes = matches!(
            (&writer.shape, &reader.shape),
            (Shape::Int, Shape::Long | Shape::Float | Shape::Double)
                | (Shape::Long, Shape::Float | Shape::Double)
                | (Shape::Float, Shape::Double)
                | (Shape::String, Shape::Bytes)
                | (Shape::Bytes, Shape::String)
        );
        Ok(same_shape || promotes)
    }

    fn any_branch(&mut self, branches: &[Id], writer_id: Id) -> Checked {
        let readers = self.readers;
        let writers = self.writers;
        let writer = &writers[writer_id];
        let before = self.problems.len();
        for &branch in branches {
            self.steps.take(1)?;
            if self.corresponds(&readers[branch], writer)? {
                let before_branch = self.problems.len();
                self.compare(branch, writer_id)?;
                if self.problems.len() == before_branch {
                    self.problems.truncate(before);
                    return Ok(());
                }
            }
        }
        if self.problems.len() == before {
            self.report(format_args!("the reader's union has no branch for the writer's {writer}"))?;
        }
        Ok(())
    }

    fn named(&mut self, reader_id: Id, writer_id: Id) -> Checked {
        let readers = self.readers;
        let writers = self.writers;
        let reader = &readers[reader_id];
        let writer = &writers[writer_id];
        match self.verdicts.get(&(reader_id, writer_id)) {
            Some(true) => return Ok(()),
            Some(false) => return self.report(format_args!("the reader's {reader} cannot read the writer's {writer}")),
            None => self.verdicts.insert((reader_id, writer_id), true),
        };
        let before = self.problems.len();
        match (&reader.shape, &writer.shape) {
            (Shape::Record(ours), Shape::Record(theirs)) => {
                for field in &ours.fields {
                    self.within(Segment::Field(&field.name), |checker| checker.field(field, theirs))?;
                }
            }
            (Shape::Enum(ours), Shape::Enum(theirs)) => self.symbols(reader, ours, theirs)?,
            (Shape::Fixed(ours), Shape::Fixed(theirs)) if ours != theirs => {
                self.report(format_args!("the reader's {reader} has {ours} bytes, and the writer's has {theirs}"))?;
            }
            _ => {}
        }
        self.verdicts.insert((reader_id, writer_id), self.problems.len() == before);
        Ok(())
    }

    fn field(&mut self, field: &Field, writer: &Record) -> Checked {
        self.steps.take(1 + field.aliases.len())?;
        let mut sources = [&field.name].into_iter().chain(&field.aliases).filter_map(|name| writer.field(name));
        match (sources.next(), sources.next()) {
            (Some(first), Some(second)) => Err(Stopped::Ambiguous(self.locate(format_args!(
                "the reader's name and aliases match the writer's fields {} and {}; remove an alias",
                first.name, second.name
            )))),
            (Some(source), None) => self.compare(field.type_id, source.type_id),
            (None, _) if field.default.is_some() => Ok(()),
            (None, _) => self.report("the writer lacks this field, and the reader has no default for it"),
        }
    }

    fn symbols(&mut self, name: &Type, reader: &Enum, writer: &Enum) -> Checked {
        self.steps.take(writer.symbols.len())?;
        let missing = writer.symbols.iter().filter(|&symbol| !reader.positions.contains_key(symbol));
        let missing: Vec<_> = missing.map(String::as_str).take(MAX_LISTED).collect();
        if missing.is_empty() || reader.default.is_some() {
            return Ok(());
        }
        self.report(format_args!("the reader's {name} has no default and lacks the writer's {}", missing.join(", ")))
    }

    fn within(&mut self, segment: Segment<'a>, check: impl FnOnce(&mut Self) -> Checked) -> Checked {
        if self.path.len() > MAX_DEPTH {
            return Err(Stopped::Depth);
        }
        self.path.push(segment);
        check(self)?;
        self.path.pop();
        Ok(())
    }

    fn report(&mut self, reason: impl Display) -> Checked {
        let problem = self.locate(reason);
        self.steps.take_bytes(problem.len())?;
        self.problems.push(problem);
        Ok(())
    }

    fn locate(&self, reason: impl Display) -> String {
        let mut path = String::new();
        for segment in &self.path {
            match segment {
                Segment::Field(name) if path.is_empty() => path.push_str(name),
                Segment::Field(name) => path.extend([".", name]),
                Segment::Items => path.push_str("[]"),
            }
        }
        if path.is_empty() { reason.to_string() } else { format!("field {path}: {reason}") }
    }
}
