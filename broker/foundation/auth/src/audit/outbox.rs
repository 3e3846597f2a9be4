//! The events that a node has yet to store in the trail, and the counts of those that were dropped.
//!
//! Every event leaves once, either as itself or in the count of a [`EventKind::Dropped`] event.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use super::event::{Event, EventKind};

/// The memory for waiting events.
const MAX_BYTES: usize = 8 << 20;
/// The most principals with a count of their own in one report.
const MAX_COUNTED_PRINCIPALS: usize = 10;
/// The time between two reports of dropped events, which would otherwise fill the trail.
const REPORT_INTERVAL: Duration = Duration::from_secs(60);

struct Waiting {
    principal: String,
    json: String,
}

pub(super) struct Outbox {
    node: i32,
    /// Tells the ids of this run from those of earlier ones.
    started_ms: i64,
    next_number: u64,
    events: VecDeque<Waiting>,
    bytes: usize,
    bytes_by_principal: BTreeMap<String, usize>,
    dropped: BTreeMap<String, u64>,
    pub(super) dropped_total: u64,
    next_report: Duration,
}

impl Outbox {
    pub(super) fn new(node: i32, started_ms: i64) -> Self {
        Self {
            node,
            started_ms,
            next_number: 0,
            events: VecDeque::new(),
            bytes: 0,
            bytes_by_principal: BTreeMap::new(),
            dropped: BTreeMap::new(),
            dropped_total: 0,
            next_report: Duration::ZERO,
        }
    }

    fn stamp(&mut self, event: Event, time_ms: i64) -> Waiting {
        let id = format!("{}-{}-{}", self.node, self.started_ms, self.next_number);
        self.next_number += 1;
        let event = Event { id, time_ms, node: self.node, ..event };
        Waiting { json: event.encode(), principal: event.principal }
    }

    /// If there is no room, the principal with the most waiting bytes loses its newest events.
    pub(super) fn push(&mut self, event: Event, time_ms: i64) {
        let event = self.stamp(event, time_ms);
        self.add(event);
    }

    /// Takes another node's events, unless this one is behind with its own.
    pub(super) fn adopt(&mut self, events: &[String]) -> bool {
        let waiting =
            |json: &String| Some(Waiting { principal: Event::decode(json.as_bytes())?.principal, json: json.clone() });
        let Some(events) = events.iter().map(waiting).collect::<Option<Vec<_>>>() else { return false };
        let has_room = self.bytes < MAX_BYTES / 2;
        if has_room {
            events.into_iter().for_each(|event| self.add(event));
        }
        has_room
    }

    fn add(&mut self, event: Waiting) {
        self.bytes += event.json.len();
        *self.bytes_by_principal.entry(event.principal.clone()).or_default() += event.json.len();
        self.events.push_back(event);
        while self.bytes > MAX_BYTES
            && let Some((largest, _)) = self.bytes_by_principal.iter().max_by_key(|(_, bytes)| **bytes)
            && let Some(newest) = self.events.iter().rposition(|event| event.principal == *largest)
            && let Some(event) = self.remove(newest)
        {
            self.count_dropped(&event.principal);
        }
    }

    fn remove(&mut self, index: usize) -> Option<Waiting> {
        let event = self.events.remove(index)?;
        self.bytes -= event.json.len();
        let own = self.bytes_by_principal.get_mut(&event.principal)?;
        *own -= event.json.len();
        if *own == 0 {
            self.bytes_by_principal.remove(&event.principal);
        }
        debug_assert_eq!(self.events.is_empty(), self.bytes == 0);
        Some(event)
    }

    pub(super) fn count_dropped(&mut self, principal: &str) {
        let fits = self.dropped.len() < MAX_COUNTED_PRINCIPALS || self.dropped.contains_key(principal);
        *self.dropped.entry(if fits { principal } else { "" }.to_owned()).or_default() += 1;
        self.dropped_total += 1;
    }

    /// Returns when the dropped events are to be reported, if there are any.
    pub(super) fn report_time(&self) -> Option<Duration> {
        (!self.dropped.is_empty()).then_some(self.next_report)
    }

    /// Takes the oldest events, up to about `max_bytes`, and the report if it is due.
    pub(super) fn take(&mut self, max_bytes: usize, now: Duration, time_ms: i64) -> Vec<String> {
        let mut taken = Vec::new();
        let before = self.bytes;
        while before - self.bytes < max_bytes
            && let Some(event) = self.remove(0)
        {
            taken.push(event.json);
        }
        if self.report_time().is_some_and(|due| due <= now) {
            self.next_report = now.saturating_add(REPORT_INTERVAL);
            for (principal, count) in std::mem::take(&mut self.dropped) {
                let report = Event {
                    kind: EventKind::Dropped,
                    principal,
                    action: "dropped events".to_owned(),
                    details: format!("The trail had no room for {count} of them. The nodes' logs may have them."),
                    dropped: Some(count),
                    ..Event::default()
                };
                taken.push(self.stamp(report, time_ms).json);
            }
        }
        taken
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn change(principal: &str, bytes: usize) -> Event {
        Event { principal: principal.to_owned(), details: "x".repeat(bytes), ..Event::default() }
    }

    fn decoded(taken: Vec<String>) -> impl Iterator<Item = Event> {
        taken.into_iter().map(|json| Event::decode(json.as_bytes()).unwrap())
    }

    #[test]
    fn a_flood_displaces_only_its_own_events_and_is_reported_once_a_minute() {
        let mut outbox = Outbox::new(1, 0);
        outbox.push(change("User:ada", 10), 0);
        (0..100).for_each(|_| outbox.push(change("User:flood", MAX_BYTES / 64), 0));
        outbox.push(change("User:bob", MAX_BYTES / 32), 0);
        let events: Vec<_> = decoded(outbox.take(usize::MAX, Duration::ZERO, 0)).collect();
        let of = |name| events.iter().filter(|it| it.principal == name && it.kind == EventKind::Change).count();
        assert_eq!(["User:ada", "User:flood", "User:bob"].map(of), [1, 61, 1]);
        let report = events.last().unwrap();
        assert_eq!((&*report.principal, report.dropped), ("User:flood", Some(39)));

        outbox.count_dropped("User:flood");
        assert!(outbox.take(usize::MAX, REPORT_INTERVAL / 2, 0).is_empty());
        assert_eq!(outbox.take(usize::MAX, REPORT_INTERVAL, 0).len(), 1);
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(4))]

        #[test]
        fn every_event_leaves_once_or_is_counted(steps in prop::collection::vec((0..30, 0..MAX_BYTES / 16), 80)) {
            let mut outbox = Outbox::new(1, 0);
            let mut events = Vec::new();
            for (second, &(user, bytes)) in (0..).zip(&steps) {
                outbox.push(change(&format!("User:{user}"), bytes), 0);
                prop_assert!(outbox.bytes <= MAX_BYTES);
                if user == 0 {
                    events.extend(decoded(outbox.take(bytes, Duration::from_secs(second), 0)));
                }
            }
            events.extend(decoded(outbox.take(usize::MAX, Duration::MAX, 0)));
            prop_assert!(outbox.dropped_total > 0);
            prop_assert_eq!(events.iter().map(|it| it.dropped.unwrap_or(1)).sum::<u64>(), steps.len() as u64);
            let ids: std::collections::BTreeSet<_> = events.iter().map(|it| &it.id).collect();
            prop_assert_eq!(ids.len(), events.len());
        }
    }
}
