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

fn hash(state: &Simulation) -> u64 {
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
    let (mut state, mut text) = (start, String::new());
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
