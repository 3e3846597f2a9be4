//! Whether a reader's schema accepts what a writer's schema accepted, by the rules of Confluent's default policy.
//!
//! Those rules compare nodes of the same kind, keyword by keyword. They refuse some safe changes and miss some unsafe
//! ones, such as a new `format`.

mod collections;
mod combined;
mod scalars;

use std::collections::{BTreeMap, BTreeSet};

use super::brief;
use super::model::{Combiner, Graph, Kind, Node, Shape, Typed};
use crate::limits::{MAX_DEPTH, MAX_STEPS};

const MAX_PROBLEMS: usize = 100;
/// One level of a document can be three nodes: its keywords, its list of types and one type.
const MAX_NESTED_NODES: usize = 4 * MAX_DEPTH;

/// The error says why the check has no verdict.
type Checked<T = ()> = Result<T, String>;

pub(super) fn problems(writer: &Graph, reader: &Graph) -> Vec<String> {
    if writer == reader {
        return Vec::new();
    }
    let mut check = Check {
        writer,
        reader,
        path: Vec::new(),
        problems: Vec::new(),
        failures: 0,
        on_trial: false,
        entered: Vec::new(),
        assumptions: 0,
        compatible: BTreeSet::new(),
        patterns: BTreeMap::new(),
        depth: 0,
        steps: 0,
    };
    if let Err(reason) = check.compare(&writer.root, &reader.root) {
        check.problems.push(format!("{reason}; simplify the schemas, or set the compatibility level to NONE"));
    }
    check.problems
}

#[derive(Clone, Copy)]
enum Segment<'a> {
    Key(&'a str),
    Index(usize),
}

struct Check<'a> {
    writer: &'a Graph,
    reader: &'a Graph,
    path: Vec<Segment<'a>>,
    problems: Vec<String>,
    /// Counts problems, including those that get no message.
    failures: usize,
    /// Whether [`Self::fits`] is running, which needs no messages.
    on_trial: bool,
    /// The writer's nodes that are being compared. One that recurs is assumed to be compatible.
    entered: Vec<&'a Node>,
    assumptions: usize,
    /// Targets of `$ref` that were compatible without an assumption.
    compatible: BTreeSet<[*const Node; 2]>,
    patterns: BTreeMap<&'a str, jsonschema::Validator>,
    depth: usize,
    steps: usize,
}

impl<'a> Check<'a> {
    fn spend(&mut self, steps: usize) -> Checked {
        self.steps += steps;
        if self.steps > MAX_STEPS {
            return Err(format!("the compatibility check needs more than the limit of {MAX_STEPS} steps"));
        }
        Ok(())
    }

    /// Spends the steps of comparing names or values.
    fn spend_on<'t>(&mut self, texts: impl IntoIterator<Item = &'t String>) -> Checked {
        const BYTES_PER_STEP: usize = 1024;
        self.spend(texts.into_iter().map(|text| 1 + text.len() / BYTES_PER_STEP).sum())
    }

    fn wants_messages(&self) -> bool {
        !self.on_trial && self.problems.len() < MAX_PROBLEMS
    }

    fn report(&mut self, reason: impl FnOnce() -> String) {
        self.failures += 1;
        if self.wants_messages() {
            let segments = self.path.iter().map(|segment| match segment {
                Segment::Key(key) => format!("/{}", brief(key)),
                Segment::Index(index) => format!("/{index}"),
            });
            self.problems.push(format!("at #{}: {}", segments.collect::<String>(), reason()));
        }
    }

    fn within(&mut self, segments: &[Segment<'a>], check: impl FnOnce(&mut Self) -> Checked) -> Checked {
        self.path.extend(segments);
        check(self)?;
        self.path.truncate(self.path.len() - segments.len());
        Ok(())
    }

    /// Compares two nodes without reporting their problems.
    fn fits(&mut self, writer: &'a Node, reader: &'a Node) -> Checked<bool> {
        let on_trial = std::mem::replace(&mut self.on_trial, true);
        let failures = self.failures;
        self.compare(writer, reader)?;
        self.on_trial = on_trial;
        Ok(std::mem::replace(&mut self.failures, failures) == failures)
    }

    fn compare(&mut self, writer: &'a Node, reader: &'a Node) -> Checked {
        self.spend(1)?;
        if self.depth == MAX_NESTED_NODES {
            return Err(format!("the schemas and their $refs nest deeper than the limit of {MAX_NESTED_NODES} levels"));
        }
        let is_shared = matches!(writer.shape, Shape::Ref(_)) || matches!(reader.shape, Shape::Ref(_));
        let writer = self.writer.follow(writer);
        let reader = self.reader.follow(reader);
        let pair = [writer, reader].map(std::ptr::from_ref);
        if is_shared && self.compatible.contains(&pair) {
            return Ok(());
        }
        let before = (self.failures, self.assumptions);
        self.depth += 1;
        if !writer.shape.is_same_kind(&reader.shape) {
            self.compare_different_kinds(writer, reader)?;
        } else if self.entered.iter().any(|&entered| std::ptr::eq(entered, writer)) {
            self.assumptions += 1;
        } else {
            self.entered.push(writer);
            self.compare_same_kind(&writer.shape, &reader.shape)?;
            self.entered.pop();
        }
        self.depth -= 1;
        if is_shared && before == (self.failures, self.assumptions) {
            self.compatible.insert(pair);
        }
        Ok(())
    }

    fn compare_different_kinds(&mut self, writer: &'a Node, reader: &'a Node) -> Checked {
        if writer.shape == Shape::Nothing || reader.shape == Shape::Any || writer.connect_bytes && reader.connect_bytes
        {
            return Ok(());
        }
        // One compatible pair among these is enough.
        let candidates: Vec<_> = match (&writer.shape, &reader.shape) {
            (_, Shape::Combined(union)) if union.single || union.combiner != Combiner::All => {
                union.members.iter().map(|member| (writer, member)).collect()
            }
            (Shape::Combined(parts), _) if parts.single || parts.combiner == Combiner::All => {
                parts.members.iter().map(|part| (part, reader)).collect()
            }
            _ => Vec::new(),
        };
        self.spend(candidates.len())?;
        for &(writer, reader) in &candidates {
            if self.fits(writer, reader)? {
                return Ok(());
            }
        }
        self.explain(candidates, || {
            format!("the writer has {}, and the reader has {}", describe(&writer.shape), describe(&reader.shape))
        })
    }

    /// Reports the problems of the first of these incompatible pairs that has one kind, or else the general reason.
    fn explain(
        &mut self,
        pairs: impl IntoIterator<Item = (&'a Node, &'a Node)>,
        general: impl FnOnce() -> String,
    ) -> Checked {
        let failures = self.failures;
        if self.wants_messages() {
            let alike = |&(writer, reader): &(&'a Node, &'a Node)| {
                self.writer.follow(writer).shape.is_same_kind(&self.reader.follow(reader).shape)
            };
            if let Some((writer, reader)) = pairs.into_iter().find(alike) {
                self.compare(writer, reader)?;
            }
        }
        if self.failures == failures {
            self.report(general);
        }
        Ok(())
    }

    fn compare_same_kind(&mut self, writer: &'a Shape, reader: &'a Shape) -> Checked {
        match (writer, reader) {
            (Shape::Typed(writer), Shape::Typed(reader)) => {
                self.compare_scalar_keywords(writer, reader)?;
                match writer.kind {
                    Kind::Object => self.compare_objects(writer, reader),
                    Kind::Array => self.compare_arrays(writer, reader),
                    _ => Ok(()),
                }
            }
            (Shape::Enum(writer), Shape::Enum(reader)) => self.compare_enums(writer, reader),
            (Shape::Const(writer), Shape::Const(reader)) => self.compare_consts(writer, reader),
            (Shape::Combined(writer), Shape::Combined(reader)) => self.compare_combined(writer, reader),
            (Shape::Not(writer), Shape::Not(reader)) => self.compare_negated(writer, reader),
            _ => Ok(()),
        }
    }

    /// The writer must have excluded all that the reader excludes, so the two change roles.
    fn compare_negated(&mut self, writer: &'a Node, reader: &'a Node) -> Checked {
        std::mem::swap(&mut self.writer, &mut self.reader);
        let fits = self.fits(reader, writer)?;
        std::mem::swap(&mut self.writer, &mut self.reader);
        if !fits {
            self.report(|| "the reader's \"not\" excludes values that the writer's does not".into());
        }
        Ok(())
    }
}

fn describe(shape: &Shape) -> String {
    const MAX_LISTED: usize = 7;
    match shape {
        Shape::Combined(combined) if combined.implicit && (1..=MAX_LISTED).contains(&combined.members.len()) => {
            let members: Vec<_> = combined.members.iter().map(|member| describe(&member.shape)).collect();
            members.join(if combined.combiner == Combiner::All { " with " } else { " or " })
        }
        Shape::Combined(combined) => combined.combiner.keyword().into(),
        Shape::Typed(typed) if typed.declared => format!("the type {}", type_name(typed)),
        Shape::Typed(typed) => format!("keywords for the type {}", type_name(typed)),
        Shape::Any => "a schema that allows any value".into(),
        Shape::Nothing => "the schema false".into(),
        Shape::Enum(_) => "an enum".into(),
        Shape::Const(value) => format!("the const {}", brief(value)),
        Shape::Not(_) => "a \"not\"".into(),
        Shape::Conditional => "an \"if\"".into(),
        Shape::Ref(_) => "a $ref".into(),
    }
}

fn type_name(typed: &Typed) -> &'static str {
    match typed.kind {
        Kind::Null => "null",
        Kind::Boolean => "boolean",
        Kind::Number if typed.integer => "integer",
        Kind::Number => "number",
        Kind::String => "string",
        Kind::Array => "array",
        Kind::Object => "object",
    }
}
