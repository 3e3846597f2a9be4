//! Keeps one principal from filling the trail, whose size limit would then delete the events of the others.
//!
//! A principal may write an eighth of the size limit per retention time, and an eighth of that at once. The leader of
//! the trail keeps these accounts in memory.

use std::collections::BTreeMap;
use std::time::Duration;

const PARTS: u32 = 8;
/// Further principals share one account.
const MAX_ACCOUNTS: usize = 10_000;

#[derive(Debug, Clone, Copy)]
pub struct Retention {
    pub time: Duration,
    pub bytes: u64,
}

#[derive(Debug, Clone, Default)]
pub struct Shares {
    /// The time by which each principal has earned the bytes that it wrote.
    earned_at: BTreeMap<String, Duration>,
}

impl Shares {
    /// Returns whether the principal may store an event, and charges it if so.
    pub fn admit(&mut self, principal: &str, bytes: usize, retention: Retention, now: Duration) -> bool {
        let has_room = |accounts: &BTreeMap<_, _>| accounts.len() < MAX_ACCOUNTS || accounts.contains_key(principal);
        if !has_room(&self.earned_at) {
            self.earned_at.retain(|_, earned_at| *earned_at > now);
        }
        let account = if has_room(&self.earned_at) { principal } else { "" };
        let earned_at = self.earned_at.entry(account.to_owned()).or_default();
        let share = (retention.bytes / u64::from(PARTS)).max(1);
        let cost = retention.time.mul_f64((bytes as f64 / share as f64).min(1.0));
        let debt = earned_at.saturating_sub(now).saturating_add(cost);
        if debt > retention.time / PARTS {
            return false;
        }
        *earned_at = now.saturating_add(debt);
        true
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_principal_that_never_stops_takes_a_seventh_of_the_trail() {
        let retention = Retention { time: Duration::from_secs(8000), bytes: 64_000 };
        let mut shares = Shares::default();
        let mut flood = |second| {
            let now = Duration::from_secs(second);
            let bytes = 10 * (0..).take_while(|_| shares.admit("User:flood", 10, retention, now)).count();
            assert!(second % 100 > 0 || shares.admit("User:ada", 10, retention, now));
            bytes
        };
        assert_eq!(flood(0), 1000);
        assert_eq!((1..=8000).map(flood).sum::<usize>(), 8000);
    }
}
