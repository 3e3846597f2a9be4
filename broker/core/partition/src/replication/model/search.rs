//! Exhaustive breadth-first search, and deep random walks.

use std::collections::{HashMap, VecDeque};
use std::fmt::Write;
use std::hash::{DefaultHasher, Hash, Hasher};

use super::simulation::{Event, Simulation, Violation};

/// The result of a search.
#[derive(Debug)]
pub(super) enum SearchResult {
    /// Every reachable state satisfies the invariants.
    NoViolation { states: usize },
    /// The shortest trace to a violation.
    Violation { what: Violation, trace: String },
    /// The search exceeded the state limit.
    TooMany,
}

fn hash(state: &impl Hash) -> u64 {
    let mut hasher = DefaultHasher::new();
    state.hash(&mut hasher);
    hasher.finish()
}

/// Explores every reachable state. States are identified by a 64-bit hash; with a million states, the odds of a
/// collision are one in thirty million.
pub(super) fn search(start: Simulation, limit: usize) -> SearchResult {
    let mut parents = HashMap::from([(hash(&start), None)]);
    let mut queue = VecDeque::from([(hash(&start), start.clone())]);
    while let Some((from, state)) = queue.pop_front() {
        for (number, event) in state.events().into_iter().enumerate() {
            let mut next = state.clone();
            let result = next.apply(&event);
            let to = hash(&next);
            if let Err(what) = result {
                let trace = trace(start, &parents, from, event, &next);
                return SearchResult::Violation { what, trace };
            }
            if let std::collections::hash_map::Entry::Vacant(entry) = parents.entry(to) {
                entry.insert(Some((from, u32::try_from(number).unwrap_or(u32::MAX))));
                queue.push_back((to, next));
            }
        }
        if parents.len() > limit {
            return SearchResult::TooMany;
        }
    }
    SearchResult::NoViolation { states: parents.len() }
}

type Parents = HashMap<u64, Option<(u64, u32)>>;

fn trace(start: Simulation, parents: &Parents, mut at: u64, last: Event, end: &Simulation) -> String {
    let mut numbers = Vec::new();
    while let Some(Some((parent, number))) = parents.get(&at) {
        numbers.push(*number);
        at = *parent;
    }
    let mut state = start;
    let mut text = String::new();
    for number in numbers.into_iter().rev() {
        let event = state.events().swap_remove(usize::try_from(number).unwrap_or(0));
        let _ = writeln!(text, "{event:?}");
        let _ = state.apply(&event);
    }
    let _ = writeln!(text, "{last:?}\n{end:?}");
    text
}

/// Runs a random walk. Returns the violation and its trace, if there is one.
pub(super) fn walk(mut state: Simulation, seed: u64, steps: usize) -> Option<(Violation, String)> {
    let mut random = seed.wrapping_mul(0x9E37_79B9_7F4A_7C15) | 1;
    let mut text = String::new();
    for _ in 0..steps {
        let mut events = state.events();
        if events.is_empty() {
            return None;
        }
        // xorshift
        random ^= random << 13;
        random ^= random >> 7;
        random ^= random << 17;
        let event = events.swap_remove(usize::try_from(random % events.len() as u64).unwrap_or(0));
        let _ = writeln!(text, "{event:?}");
        if let Err(what) = state.apply(&event) {
            let _ = writeln!(text, "{state:?}");
            return Some((what, text));
        }
    }
    None
}

/// Runs a random walk, and passes its last state to `finish`. In each phase, some kinds of events are rare or frequent
/// on each node. That gives slow disks, late metadata and crashes of many nodes, which an even choice hardly reaches.
pub(super) fn walk_in_phases(
    mut state: Simulation,
    seed: u64,
    steps: usize,
    finish: impl FnOnce(Simulation) -> Result<(), Violation>,
) -> Result<(), String> {
    const PHASE: usize = 30;
    let mut trace = Vec::new();
    let mut result = Ok(());
    for step in 0..steps {
        let phase = hash(&(seed, step / PHASE));
        let is_outage = phase.is_multiple_of(3) && step % PHASE >= PHASE - 4;
        let weight = |event: &Event| match event {
            Event::Crash { .. } if is_outage => 2_000,
            Event::Append { .. } => 30,
            _ if event.is_limited() => 1,
            Event::Sync { node } | Event::Learn { node, .. } | Event::Restart { node }
                if hash(&(phase, node, std::mem::discriminant(event))).is_multiple_of(3) =>
            {
                1
            }
            _ => 60,
        };
        let events = state.events();
        let mut left = hash(&(phase, step)) % events.iter().map(weight).sum::<u64>().max(1);
        let is_chosen = |event: &Event| left.checked_sub(weight(event)).map(|rest| left = rest).is_none();
        let Some(event) = events.into_iter().find(is_chosen) else { break };
        result = state.apply(&event).map_err(|what| format!("{what}\n{state:?}"));
        trace.push(event);
        if result.is_err() {
            break;
        }
    }
    let describe = |what| trace.iter().fold(what, |text, event| format!("{text}\n{event:?}"));
    result.and_then(|()| finish(state)).map_err(describe)
}
