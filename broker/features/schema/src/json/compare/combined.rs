//! Compares `allOf`, `anyOf` and `oneOf`. Each member of the shorter list needs a compatible partner of its own.

use std::collections::{BTreeMap, VecDeque};

use super::Segment::{Index, Key};
use super::{Check, Checked, describe};
use crate::json::model::{Combined, Combiner, Node};

/// A matching between the writer's members and the reader's.
struct Matching<'a> {
    writers: &'a [Node],
    readers: &'a [Node],
    /// For each of the reader's members, the writer's member that it reads.
    partners: Vec<Option<usize>>,
    verdicts: BTreeMap<(usize, usize), bool>,
    /// Where the next search starts. Most lists keep their order, so the first try usually fits.
    next_reader: usize,
}

impl<'a> Matching<'a> {
    /// Finds a partner for a writer's member, and moves others to new partners if that helps.
    fn add(&mut self, check: &mut Check<'a>, new_writer: usize) -> Checked<bool> {
        // Each reader's member that the search has reached, with the reader's member whose partner wants it.
        let mut reached: BTreeMap<usize, Option<usize>> = BTreeMap::new();
        let mut queue = VecDeque::from([(new_writer, None)]);
        while let Some((writer, its_partner)) = queue.pop_front() {
            for reader in (self.next_reader..self.readers.len()).chain(0..self.next_reader) {
                check.spend(1)?;
                if reached.contains_key(&reader) || !self.fits(check, writer, reader)? {
                    continue;
                }
                reached.insert(reader, its_partner);
                if let Some(rival) = self.partners[reader] {
                    queue.push_back((rival, Some(reader)));
                    continue;
                }
                let mut free = reader;
                while let Some(previous) = reached[&free] {
                    self.partners[free] = self.partners[previous];
                    free = previous;
                }
                self.partners[free] = Some(new_writer);
                self.next_reader = reader + 1;
                return Ok(true);
            }
        }
        Ok(false)
    }

    fn fits(&mut self, check: &mut Check<'a>, writer: usize, reader: usize) -> Checked<bool> {
        if let Some(&verdict) = self.verdicts.get(&(writer, reader)) {
            return Ok(verdict);
        }
        let verdict = check.fits(&self.writers[writer], &self.readers[reader])?;
        self.verdicts.insert((writer, reader), verdict);
        Ok(verdict)
    }
}

impl<'a> Check<'a> {
    pub(super) fn compare_combined(&mut self, writer: &'a Combined, reader: &'a Combined) -> Checked {
        let old = writer.combiner;
        let new = reader.combiner;
        let is_as_wide = old == new
            || new == Combiner::Any
            || writer.single && (reader.single || new == Combiner::One)
            || reader.single && old == Combiner::All;
        if !is_as_wide {
            self.report(|| format!("the reader's {} cannot replace the writer's {}", name(reader), name(writer)));
            return Ok(());
        }
        let writers = writer.members.as_slice();
        let readers = reader.members.as_slice();
        if new == Combiner::All && readers.len() > writers.len() {
            self.report(|| format!("the reader's {} has more constraints than the writer's", name(reader)));
            return Ok(());
        }
        self.spend(readers.len())?;
        let partners = vec![None; readers.len()];
        let mut matching = Matching { writers, readers, partners, verdicts: BTreeMap::new(), next_reader: 0 };
        let mut unmatched = Vec::new();
        for index in 0..writers.len() {
            if !matching.add(self, index)? {
                unmatched.push(index);
            }
        }
        // The reader may drop constraints of `allOf`, but no alternative of the others.
        let droppable = if old == Combiner::All { writers.len().saturating_sub(readers.len()) } else { 0 };
        if unmatched.len() > droppable {
            self.report_unmatched(writer, &unmatched, &matching)?;
        }
        Ok(())
    }

    fn report_unmatched(&mut self, writer: &'a Combined, unmatched: &[usize], matching: &Matching<'a>) -> Checked {
        for &index in unmatched {
            let member = &writer.members[index];
            let segments = [Key(writer.combiner.keyword()), Index(index)];
            let free = matching.readers.iter().zip(&matching.partners).filter(|(_, partner)| partner.is_none());
            let shape = &self.writer.follow(member).shape;
            self.within(if writer.implicit { &[] } else { &segments }, |check| {
                check.explain(free.map(|(reader, _)| (member, reader)), || {
                    format!("the writer has {}, and the reader has no counterpart for it", describe(shape))
                })
            })?;
        }
        Ok(())
    }
}

fn name(combined: &Combined) -> &'static str {
    match combined.combiner {
        Combiner::All if combined.implicit => "combination of keywords",
        Combiner::Any if combined.implicit => "list of types",
        combiner => combiner.keyword(),
    }
}
