//! Checks and renews the cluster's claim to its object store. [`super::ledger`] has the rule.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::TryStreamExt;
use goatq_metadata::decide::remote::{STORE_SUBJECT, SwapStoreAnnotation};
use goatq_metadata::planted::Planted;
use goatq_objects::{Key, Layout};
use tokio::time::{sleep, timeout};

use super::ledger::{Claim, Ledger, Listing, Proposal, Verdict, dispute_name};
use super::{Result, TierError, Tiering};

const LEDGER_KEY: &str = "claims";
/// The claim is renewed three times per task interval, but within these bounds.
const MIN_PERIOD: Duration = Duration::from_millis(200);
const MAX_PERIOD: Duration = Duration::from_secs(10);
/// After a start or a takeover, deletions wait for this many renewals, and for those of at least this time. A rival
/// that runs disputes the claim meanwhile.
const QUIET_RENEWALS: u64 = 6;
const MIN_QUIET: Duration = Duration::from_secs(5);

/// What a node has learned about the store.
#[derive(Debug, Default)]
pub(super) struct Ownership {
    /// The last conclusive verdict.
    pub(super) verdict: Option<Verdict>,
    /// Why the last check or renewal failed.
    pub(super) error: Option<String>,
    /// This node deletes objects once a claim with this number is confirmed.
    quiet_until: Option<u64>,
    /// Set while this node has a sign of a copy that is not yet a dispute in the store. Holds [`Ledger::settled`].
    suspicion: Option<u64>,
}

/// How far a replica's uploads are known to every copy of the metadata that can pass for the original.
#[derive(Debug, Default)]
pub(super) struct Covered {
    end: i64,
    /// An end of the remote log, and the highest claim number when it was recorded.
    waiting: Option<(i64, u64)>,
}

fn parse(value: Option<&str>) -> Result<Ledger> {
    value.map_or(Ok(Ledger::default()), |json| serde_json::from_str(json).map_err(|_| TierError::InvalidLedger))
}

fn encode(ledger: &Ledger) -> Option<String> {
    (*ledger != Ledger::default()).then(|| serde_json::json!(ledger).to_string())
}

impl Tiering {
    pub(super) fn layout(&self) -> Layout {
        Layout::tiered(&self.applied.image().cluster_id)
    }

    pub(super) fn random(&self) -> u64 {
        self.entropy.lock().uuid().to_u128() as u64
    }

    fn ignores_rivals(&self) -> bool {
        self.planted.is_some_and(Planted::cleans_up_foreign_objects)
    }

    fn period(&self) -> Duration {
        (self.state.task_interval / 3).clamp(MIN_PERIOD, MAX_PERIOD)
    }

    fn quiet_renewals(&self) -> u64 {
        QUIET_RENEWALS.max(MIN_QUIET.div_duration_f64(self.period()) as u64)
    }

    pub(super) fn local_ledger(&self) -> Result<Ledger> {
        parse(self.controller.image().annotations().get(STORE_SUBJECT, LEDGER_KEY))
    }

    /// Replaces a value if it is `expected`, and returns the current one. This node has then applied all earlier changes.
    async fn swap(&self, key: &str, expected: Option<String>, value: Option<String>) -> Result<Option<String>> {
        let swapped = self.controller.submit(SwapStoreAnnotation { key: key.to_owned(), expected, value }).await?;
        self.applied.wait_for(swapped.based_on).await;
        Ok(swapped.value)
    }

    /// Replaces the ledger, unless another broker has changed it.
    pub(super) async fn swap_ledger(&self, expected: &Ledger, new: Ledger) -> Result<Ledger> {
        let current = parse(self.swap(LEDGER_KEY, encode(expected), encode(&new)).await?.as_deref())?;
        if current == new { Ok(new) } else { Err(TierError::Raced) }
    }

    /// Waits until this node has applied all that the controller has committed, and returns the ledger.
    pub(super) async fn catch_up(&self) -> Result<Ledger> {
        parse(self.swap(LEDGER_KEY, None, None).await?.as_deref())
    }

    fn claims_folder(&self) -> Key {
        self.layout().folder("claims")
    }

    pub(super) async fn list_claims(&self) -> Result<Listing> {
        let mut objects = self.store.bucket().await?.list(&self.claims_folder());
        let mut listing = Listing::default();
        while let Some(object) = objects.try_next().await? {
            listing.add(object.key.filename().unwrap_or_default());
        }
        Ok(listing)
    }

    async fn put_name(&self, name: String) -> Result<()> {
        Ok(self.store.bucket().await?.put(&self.claims_folder().join(name), Bytes::new()).await?)
    }

    /// Writes the claim of a proposal.
    pub(super) async fn put_claim(&self, Proposal { number, nonce }: Proposal) -> Result<Claim> {
        let claim = Claim { number, nonce, attempt: self.random() };
        self.put_name(claim.name()).await.map(|()| claim)
    }

    pub(super) async fn delete_obsolete(&self, listing: &Listing, ledger: &Ledger) -> Result<()> {
        for name in listing.obsolete(ledger) {
            self.store.bucket().await?.delete(&self.claims_folder().join(name)).await?;
        }
        Ok(())
    }

    /// Lists the claims and judges the store. Asks the controller only if something is amiss.
    async fn inspect(&self) -> Result<(Verdict, Ledger, Listing)> {
        let before = self.local_ledger()?;
        let listing = self.list_claims().await?;
        let mut after = self.local_ledger()?;
        if listing.judge(&before, &after) != Verdict::Owned {
            after = self.catch_up().await?;
        }
        Ok((listing.judge(&before, &after), after, listing))
    }

    /// Adds what this node knows by itself to the verdict of a listing.
    fn complete(&self, verdict: Verdict, ledger: &Ledger) -> Verdict {
        match verdict {
            Verdict::Disputed | Verdict::Displaced(_) if self.ignores_rivals() => Verdict::Owned,
            Verdict::Owned | Verdict::Disputed if self.has_copied_disk(ledger) => {
                Verdict::Displaced(ledger.confirmed_number())
            }
            Verdict::Owned if self.suspects(ledger) => Verdict::Disputed,
            verdict => verdict,
        }
    }

    fn suspects(&self, ledger: &Ledger) -> bool {
        self.state.ownership.lock().suspicion == Some(ledger.settled)
    }

    /// Notes a sign that another history uses the store. Deletions stop until the operator settles it.
    pub(super) fn suspect(&self, ledger: &Ledger, sign: &str) -> Result<()> {
        if self.ignores_rivals() {
            return Ok(());
        }
        if self.state.ownership.lock().suspicion.replace(ledger.settled) != Some(ledger.settled) {
            tracing::warn!("{sign}; the cluster may be a copy, so it deletes no object of tiered storage");
        }
        Err(TierError::NotOwner)
    }

    /// Returns whether the store is known to take no uploads until the operator claims it.
    pub async fn needs_claim(self: &Arc<Self>) -> bool {
        let this = self.clone();
        let check = async move {
            let Ok(Ok((verdict, ledger, _))) = timeout(MAX_PERIOD, Box::pin(this.inspect())).await else {
                return false;
            };
            matches!(this.complete(verdict, &ledger), Verdict::Displaced(_) | Verdict::Unknown)
        };
        self.store.background.run(check).await
    }

    /// Checks that this cluster may put records into the store, and rely on them there.
    pub(super) async fn check_store(&self) -> Result<()> {
        let (verdict, ledger, _) = self.inspect().await?;
        match self.complete(verdict, &ledger) {
            Verdict::Owned | Verdict::Disputed => Ok(()),
            _ => Err(TierError::NotOwner),
        }
    }

    /// Checks that no other cluster can need the objects that were listed before this call.
    pub(super) async fn check_sole_owner(&self) -> Result<()> {
        let (verdict, ledger, _) = self.inspect().await?;
        let is_owned = self.complete(verdict, &ledger) == Verdict::Owned && !self.is_quiet(&ledger);
        if is_owned { Ok(()) } else { Err(TierError::NotOwner) }
    }

    /// Returns whether deletions still wait for a rival's dispute.
    pub(super) fn is_quiet(&self, ledger: &Ledger) -> bool {
        let after_start = self.state.ownership.lock().quiet_until.unwrap_or(u64::MAX);
        let after_takeover = if ledger.settled > 0 { ledger.settled.saturating_add(self.quiet_renewals()) } else { 0 };
        !self.ignores_rivals() && ledger.confirmed_number() < after_start.max(after_takeover)
    }

    /// Returns the offset below which a replica may delete its copy of a remote log that ends at `end`. An older copy of
    /// the metadata would take those objects for orphans, so a claim that it does not know must be in the store first.
    pub(super) fn covered_end(&self, covered: &mut Covered, end: i64) -> Result<i64> {
        if self.ignores_rivals() {
            return Ok(end);
        }
        let ledger = self.local_ledger()?;
        if let Some((reached, _)) = covered.waiting.take_if(|(_, highest)| ledger.confirmed_number() > *highest) {
            covered.end = reached;
        }
        covered.end = covered.end.min(end);
        if covered.end < end {
            covered.waiting.get_or_insert((end, ledger.highest()));
        }
        Ok(covered.end)
    }

    /// Keeps checking the store. Whichever broker sees no renewal for a period makes the next one.
    pub(super) async fn watch_store(self: Arc<Self>) {
        let mut last_seen = None;
        loop {
            let error = match Box::pin(self.tend(&mut last_seen)).await {
                Ok(()) | Err(TierError::Raced | TierError::NotOwner) => None,
                Err(error) => Some(error.to_string()),
            };
            let before = std::mem::replace(&mut self.state.ownership.lock().error, error.clone());
            if let (None, Some(error)) = (before, error) {
                tracing::warn!(error, "failed to check or renew the claim to the object store; retrying");
            }
            sleep(self.period()).await;
        }
    }

    async fn tend(&self, last_seen: &mut Option<Claim>) -> Result<()> {
        let has_manifests = || self.applied.image().topics.remote_logs().iter().next().is_some();
        if self.state.ownership.lock().quiet_until.is_none() {
            let ledger = self.catch_up().await?;
            let until = if has_manifests() { ledger.highest().saturating_add(self.quiet_renewals()) } else { 0 };
            self.state.ownership.lock().quiet_until = Some(until);
        }
        if !has_manifests() && self.state.tasks.lock().is_empty() {
            self.state.ownership.lock().verdict = None;
            return Ok(());
        }
        let (mut verdict, ledger, listing) = self.inspect().await?;
        if verdict == Verdict::Unclaimed && !self.may_adopt().await? {
            verdict = Verdict::Unknown;
        }
        let verdict = self.complete(verdict, &ledger);
        if verdict != Verdict::Undecided {
            self.state.ownership.lock().verdict = Some(verdict);
        }
        match verdict {
            Verdict::Displaced(number) if listing.disputes.is_empty() => self.put_name(dispute_name(number)).await?,
            Verdict::Unclaimed => *last_seen = self.renew(ledger).await?.confirmed,
            Verdict::Owned | Verdict::Disputed => {
                // In the store, the suspicion reaches the other brokers and outlasts this process.
                if self.suspects(&ledger) && listing.disputes.is_empty() {
                    self.put_name(dispute_name(ledger.confirmed_number())).await?;
                }
                self.record_disk(&ledger).await?;
                if std::mem::replace(last_seen, ledger.confirmed) == ledger.confirmed {
                    *last_seen = self.renew(ledger).await?.confirmed;
                }
            }
            _ => {}
        }
        Ok(())
    }

    fn recorded_disk(&self) -> Option<String> {
        let key = SwapStoreAnnotation::disk_key(self.node_id);
        self.controller.image().annotations().get(STORE_SUBJECT, &key).map(str::to_owned)
    }

    /// The claims do not show a copy while the original is stopped, but the files do.
    fn has_copied_disk(&self, ledger: &Ledger) -> bool {
        self.disk.zip(self.recorded_disk()).is_some_and(|(disk, recorded)| disk.is_copy_of(&recorded, ledger.settled))
    }

    async fn record_disk(&self, ledger: &Ledger) -> Result<()> {
        let own = self.disk.map(|disk| disk.record(ledger.settled));
        let recorded = self.recorded_disk();
        if own.is_some() && own != recorded {
            self.swap(&SwapStoreAnnotation::disk_key(self.node_id), recorded, own).await?;
        }
        Ok(())
    }

    async fn renew(&self, ledger: Ledger) -> Result<Ledger> {
        let proposal = ledger.renewal(self.random());
        let proposed = self.swap_ledger(&ledger, Ledger { proposed: Some(proposal), ..ledger }).await?;
        let claim = self.put_claim(proposal).await?;
        // The store may have been swapped since the last listing.
        let listing = self.list_claims().await?;
        let is_own = match listing.judge(&proposed, &proposed) {
            Verdict::Owned | Verdict::Disputed => true,
            Verdict::Unclaimed => self.may_adopt().await?,
            _ => false,
        };
        if !is_own || !listing.claims.contains(&claim) {
            return Err(TierError::NotOwner);
        }
        let renewed = self.swap_ledger(&proposed, Ledger { confirmed: Some(claim), proposed: None, ..ledger }).await?;
        if ledger.confirmed.is_none() {
            tracing::info!("the cluster has adopted its object store");
        }
        self.delete_obsolete(&listing, &renewed).await.map(|()| renewed)
    }
}
