//! A partition as a group has it, on the node that leads it: the rules of `partition` with their way to the share coordinator.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use bytestring::ByteString;
use parking_lot::Mutex;
use tokio::sync::oneshot;

use super::Shares;
use super::partition::{Got, SharePartition, Verdict, VerdictError, Wish};
use super::runs::Run;
use crate::config::group::{ShareRules, ShareStart};
use crate::coordinator::share::error::ShareStateError;
use crate::coordinator::share::state::ShareKey;
use crate::partition::Partition;
use crate::purgatory::OffsetGate;

/// Whether what a member said is remembered.
type Remembered = Result<(), ShareStateError>;

/// See the module.
pub(crate) struct Led {
    key: ShareKey,
    partition: Arc<Partition>,
    state: Mutex<State>,
    /// Grows whenever somebody who found nothing may find something.
    news: Arc<OffsetGate>,
    /// Somebody reads for the group: what two would read at the same time only one could have.
    is_read: AtomicBool,
    /// Somebody wanted to meanwhile.
    passed_by: AtomicBool,
    /// Another leader has come, or the group has begun anew: what is known here does not count any more.
    is_fenced: AtomicBool,
}

struct State {
    rules: SharePartition,
    /// The group's configuration at the latest request. It applies when a connection closes.
    config: ShareRules,
    /// Members who wait for a save. As many as requests are under way.
    waiting: BTreeMap<u64, Vec<oneshot::Sender<Remembered>>>,
}

/// Nobody else reads for the group as long as this is there.
pub(crate) struct Reading<'a>(&'a Led);

impl Drop for Reading<'_> {
    fn drop(&mut self) {
        self.0.is_read.store(false, Ordering::SeqCst);
        if self.0.passed_by.swap(false, Ordering::SeqCst) {
            self.0.tell();
        }
    }
}

/// Why what a member said does not count.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum SettleError {
    /// It was not for the member to say.
    Refused(VerdictError),
    /// It could not be remembered: the member still has the records.
    Forgotten(ShareStateError),
}

impl Led {
    /// Asks what is known of a partition that this node leads.
    pub(super) async fn load(
        shares: &Arc<Shares>,
        key: ShareKey,
        partition: &Arc<Partition>,
        rules: &ShareRules,
    ) -> Result<Arc<Self>, ShareStateError> {
        let epoch = partition.leader_epoch();
        let known = shares.coordinator.lead(key.clone(), epoch).await?;
        let begin = if known.start_offset < 0 { begin(shares, partition, rules).await } else { known.start_offset };
        let state =
            State { rules: SharePartition::new(&known, begin, epoch), config: *rules, waiting: BTreeMap::new() };
        let led = Arc::new(Self {
            key,
            partition: partition.clone(),
            state: Mutex::new(state),
            news: OffsetGate::new(0),
            is_read: AtomicBool::new(false),
            passed_by: AtomicBool::new(false),
            is_fenced: AtomicBool::new(false),
        });
        led.save(shares, *rules);
        Ok(led)
    }

    /// Whether it is about this partition, in the epoch in which this node leads it now.
    pub(super) fn is_current(&self, partition: &Arc<Partition>) -> bool {
        let same = Arc::ptr_eq(&self.partition, partition);
        same && !self.is_fenced.load(Ordering::Acquire)
            && self.state.lock().rules.leader_epoch() == partition.leader_epoch()
    }

    /// `None` while somebody else reads: that is news when it is over.
    pub(crate) fn begin_reading(&self) -> Option<Reading<'_>> {
        if self.is_read.swap(true, Ordering::SeqCst) {
            self.passed_by.store(true, Ordering::SeqCst);
            // It may have been over before it was told of.
            if self.is_read.swap(true, Ordering::SeqCst) {
                return None;
            }
        }
        Some(Reading(self))
    }

    /// Moves when there may be more to be had.
    pub(crate) fn news(&self) -> &Arc<OffsetGate> {
        &self.news
    }

    /// Where to read for somebody, if there may be something to be had.
    pub(crate) fn next_offset(self: &Arc<Self>, shares: &Arc<Shares>, rules: &ShareRules) -> Option<i64> {
        let now = shares.clock.monotonic();
        let (locks_expired, offset) = {
            let mut state = self.state.lock();
            state.rules.fit(self.partition.log_start_offset(), self.partition.log_end_offset());
            (state.rules.next_expiry().is_some_and(|expiry| expiry <= now), state.rules.next_offset(rules, now))
        };
        // Records that reached the delivery limit are archived even if there is nothing else to fetch.
        if locks_expired {
            self.save(shares, *rules);
        }
        offset
    }

    /// When the next record that somebody has is free again, if nothing is heard of it.
    pub(crate) fn next_expiry(&self) -> Option<Duration> {
        self.state.lock().rules.next_expiry()
    }

    /// Gives a member records of what was found in the log.
    pub(crate) fn take(self: &Arc<Self>, shares: &Arc<Shares>, wish: &Wish<'_>, rules: &ShareRules) -> Vec<Got> {
        let got = self.state.lock().rules.take(wish, rules, shares.clock.monotonic());
        self.save(shares, *rules);
        got
    }

    /// A member says what became of records. Returns once that is remembered.
    pub(crate) async fn settle(
        self: &Arc<Self>,
        shares: &Arc<Shares>,
        member: &ByteString,
        verdicts: &[Run<Verdict>],
        rules: &ShareRules,
    ) -> Result<(), SettleError> {
        let remembered = {
            let mut state = self.state.lock();
            let settled = state.rules.settle(member, verdicts, rules, shares.clock.monotonic());
            settled.map_err(SettleError::Refused)?.map(|save| {
                let (tell, remembered) = oneshot::channel();
                state.waiting.entry(save).or_default().push(tell);
                remembered
            })
        };
        self.save(shares, *rules);
        match remembered {
            Some(remembered) => {
                let outcome = remembered.await.unwrap_or(Err(ShareStateError::NotAvailable));
                outcome.map_err(SettleError::Forgotten)
            }
            None => Ok(()),
        }
    }

    /// Releases the records that a member has acquired and persists their delivery counts.
    pub(super) fn release(self: &Arc<Self>, shares: &Arc<Shares>, member: &ByteString) {
        let config = self.state.lock().config;
        if self.state.lock().rules.release(member, &config) {
            self.tell();
        }
        // A connection that is dropped together with its runtime cannot start a task.
        if tokio::runtime::Handle::try_current().is_ok() {
            self.save(shares, config);
        }
    }

    /// Whether a write to the share coordinator is in flight.
    pub(super) fn is_saving(&self) -> bool {
        self.state.lock().rules.is_saving()
    }

    /// Somebody who waits is to look again.
    pub(crate) fn tell(&self) {
        self.news.advance(self.news.reached() + 1);
    }

    /// Has the share coordinator remember what has changed, as long as something has.
    fn save(self: &Arc<Self>, node: &Arc<Shares>, rules: ShareRules) {
        let next = {
            let mut state = self.state.lock();
            state.config = rules;
            state.rules.next_save()
        };
        let Some(mut next) = next else { return };
        let (led, shares) = (self.clone(), node.clone());
        let saving = async move {
            loop {
                let (save, change) = next;
                let saved = shares.coordinator.write(led.key.clone(), change).await;
                match led.on_saved(&shares, (save, saved), &rules) {
                    Some(more) => next = more,
                    None => break,
                }
            }
            shares.evict_if_unused(&led.key);
        };
        let cancel = node.cancel.clone();
        node.tasks.spawn(async move { cancel.run_until_cancelled(saving).await });
    }

    /// Takes note of a save; the next one, if there is something to be saved.
    fn on_saved(
        &self,
        shares: &Shares,
        (save, saved): (u64, Remembered),
        rules: &ShareRules,
    ) -> Option<(u64, crate::coordinator::share::state::StateChange)> {
        if let Err(error) = saved {
            tracing::debug!(partition = %self.key.text(), %error, "what members of a share group said is not remembered");
        }
        let is_over = matches!(
            saved,
            Err(ShareStateError::FencedLeader
                | ShareStateError::FencedState
                | ShareStateError::NotBegun
                | ShareStateError::UnknownPartition)
        );
        let (told, next) = {
            let mut state = self.state.lock();
            state.rules.on_saved(save, saved.is_ok(), rules, shares.clock.monotonic());
            let told = state.waiting.remove(&save).unwrap_or_default();
            // After a failure it is tried again when something happens, or for those who wait already.
            let goes_on = !is_over && (saved.is_ok() || !state.waiting.is_empty());
            (told, if goes_on { state.rules.next_save() } else { None })
        };
        // Who has gone away does not need to know.
        for waiting in told {
            let _ = waiting.send(saved);
        }
        if is_over {
            self.is_fenced.store(true, Ordering::Release);
            std::mem::take(&mut self.state.lock().waiting);
        }
        self.tell();
        next
    }
}

/// Where a group begins with a partition.
async fn begin(shares: &Shares, partition: &Partition, rules: &ShareRules) -> i64 {
    let latest = partition.high_watermark();
    match rules.start {
        ShareStart::Latest => latest,
        ShareStart::Earliest => partition.log_start_offset(),
        ShareStart::Since(age) => {
            let age = i64::try_from(age.as_millis()).unwrap_or(i64::MAX);
            let since = shares.clock.wall_ms().saturating_sub(age);
            match partition.log().offset_for_timestamp(since).await {
                Ok(found) => found.map_or(latest, |found| found.offset.min(latest)),
                Err(error) => {
                    tracing::warn!(?partition, %error, "looking up an offset failed: a share group begins at the start");
                    partition.log_start_offset()
                }
            }
        }
    }
}
