//! Turns a pool's shortages into a problem for the log and `cluster doctor`.

use std::time::Duration;

use super::{Pool, Resource, Shortage};

/// How long a report outlasts the last shortage, and how long its text stays the same.
const LIFETIME: Duration = Duration::from_secs(60);
/// As in the alert `GoatQMemoryLow`. The largest client is refused at about 80 %.
const WARNING_PERCENT: usize = 60;

/// Watches one pool.
#[derive(Debug, Default)]
pub struct ShortageReport {
    evicted: u64,
    refused: u64,
    had_waiters: bool,
    last_shortage: Duration,
    /// How grave the text is; 0 is a refusal.
    rank: usize,
    /// With the time at which it was written.
    text: Option<(String, Duration)>,
}

impl ShortageReport {
    /// Returns the pool's current problem. A brief wait is none, so waiters count only in two samples in a row.
    pub fn on_sample(&mut self, pool: &Pool, now: Duration) -> Option<&str> {
        let has_grown = |seen: &mut u64, count| std::mem::replace(seen, count) < count;
        let has_waiters = pool.waiting() > 0;
        // A consumer works without a fetch session.
        let may_refuse = pool.resource().is_state() && pool.resource() != Resource::FetchSessions;
        let actions = [
            (has_grown(&mut self.refused, pool.shortages(Shortage::Refused)), "is exhausted, so the node refuses more"),
            (has_grown(&mut self.evicted, pool.shortages(Shortage::Evicted)), "is short, so the node evicts some"),
            (
                std::mem::replace(&mut self.had_waiters, has_waiters) && has_waiters,
                "is short, so the node makes clients wait",
            ),
            (may_refuse && pool.used() > pool.limit() / 100 * WARNING_PERCENT, "is running low"),
        ];
        if let Some(rank) = actions.iter().position(|(has_happened, _)| *has_happened) {
            self.last_shortage = now;
            if rank < self.rank || self.text.as_ref().is_none_or(|(_, written)| now >= *written + LIFETIME) {
                self.rank = rank;
                self.text = Some((describe(pool, actions[rank].1), now));
            }
        } else if now >= self.last_shortage + LIFETIME {
            self.text = None;
        }
        self.text.as_ref().map(|(text, _)| text.as_str())
    }
}

fn describe(pool: &Pool, action: &str) -> String {
    let name = pool.resource().name();
    let limit = pool.limit();
    let percent = |bytes: usize| bytes.saturating_mul(100) / limit.max(1);
    // The doctor splits a problem into sentences, so a client's text gets no spaces.
    let quoted = |text: &str| format!("{text:?}").replace(' ', "\\x20");
    let holder = match pool.largest().zip(pool.top_principals(1).pop()) {
        Some((holder, (_, total))) if holder.is_client() => format!(
            "; principal {} holds {}%, and its largest client id is {} with {}%",
            quoted(holder.principal()),
            percent(total),
            quoted(holder.client_id()),
            percent(pool.held_by(&holder))
        ),
        Some((loaded, (_, total))) => {
            let largest = pool.top_clients(2).into_iter().find(|(holder, _)| holder.is_client());
            let largest = largest.map(|(holder, bytes)| {
                let id = quoted(holder.client_id());
                let principal = quoted(holder.principal());
                format!(", and client id {id} of principal {principal} holds {}%", percent(bytes))
            });
            format!("; {loaded} holds {}%{}", percent(total), largest.unwrap_or_default())
        }
        None => String::new(),
    };
    format!(
        "the memory for {name} ({limit} bytes) {action}{holder}. Correct the client that \
         causes it, add memory, or raise {name} in memory.limits if it has a cap"
    )
}
