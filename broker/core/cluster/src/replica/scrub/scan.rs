//! Checks a replica chunk by chunk, and compares each chunk with the other replicas.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use goatq_partition::Partition;
use goatq_rpc::scrub::{BatchDigest, Listing, Operation, ScrubRequest, Tie, VERSION};
use goatq_runtime::telemetry::log_limiter::log_limited;

use super::compare::{Verdict, judge};
use super::read::{MAX_CHUNK_BYTES, ScrubError};
use super::run::Run;
use super::{Finding, FindingKind, ReplicaId, Scrubber};

/// Bytes per read in the background. A write may have to wait for one.
const PACED_CHUNK_BYTES: u64 = 256 << 10;
/// The most batches of a peer that one chunk is compared with. Only a chunk that was cleaned spans as many.
const MAX_PEER_BATCHES: usize = 1 << 18;
/// How long a scanner does without a broker that has not responded.
const PEER_BACKOFF: Duration = Duration::from_secs(60);

/// The progress in one replica.
pub(super) struct Scan {
    id: ReplicaId,
    /// What is left. The first read fixes the end, so that producers cannot keep a scan from ending.
    pub(super) offsets: Range<i64>,
    pub(super) finding: Option<Finding>,
    /// The last batch of the previous chunk.
    previous: Option<BatchDigest>,
    /// Whether the scan has asked for a copy. Later chunks may be in the same segment.
    is_replacing: bool,
    /// The peers whose batches are not the same as the local ones, if only through compaction.
    unequal_peers: BTreeSet<i32>,
}

impl Scan {
    pub(super) fn new(id: ReplicaId, offsets: Range<i64>) -> Self {
        Self { id, offsets, finding: None, previous: None, is_replacing: false, unequal_peers: BTreeSet::new() }
    }
}

/// Counts the differences that the scrubber has found, which a log does not count as damage.
#[derive(Default)]
pub(super) struct Replacements {
    /// The offset for which each replica has last asked for a copy, until a comparison confirms it.
    pending: BTreeMap<ReplicaId, i64>,
    pub(super) found: u64,
    pub(super) repaired: u64,
}

impl Replacements {
    fn on_request(&mut self, id: ReplicaId, offset: i64) {
        let earlier = self.pending.insert(id, offset);
        self.found += u64::from(earlier != Some(offset));
    }

    fn on_agreement(&mut self, id: ReplicaId, offsets: &Range<i64>) {
        if self.pending.get(&id).is_some_and(|offset| offsets.contains(offset)) {
            self.pending.remove(&id);
            self.repaired += 1;
        }
    }
}

/// Scans replicas, one after the other.
pub(super) struct Scanner<'a> {
    scrubber: &'a Scrubber,
    /// `None` in the background.
    run: Option<&'a Run>,
    /// When a request to each broker last failed.
    failures: BTreeMap<i32, Duration>,
}

impl<'a> Scanner<'a> {
    pub(super) fn new(scrubber: &'a Scrubber, run: Option<&'a Run>) -> Self {
        Self { scrubber, run, failures: BTreeMap::new() }
    }

    /// Checks the next chunk, and returns whether more follow.
    pub(super) async fn step(&mut self, scan: &mut Scan) -> bool {
        let Some(partition) = self.scrubber.partition(scan.id) else {
            scan.finding = None;
            return false;
        };
        let offset = scan.previous.map_or(scan.offsets.start, |batch| batch.base_offset);
        let found = self.check_chunk(&partition, scan).await.unwrap_or_else(|error| {
            scan.offsets.start = scan.offsets.end;
            Some(FindingKind::Unchecked(error.to_string()))
        });
        if let Some(kind) = found {
            scan.finding.get_or_insert(Finding { offset, kind, since: self.scrubber.now() });
        }
        if scan.offsets.is_empty() && scan.finding.is_none() && has_latest_values(&partition) {
            let compared = Box::pin(self.compare_keys(&partition, scan)).await;
            let found = compared.unwrap_or_else(|reason| Some(FindingKind::Unchecked(reason)));
            scan.finding = found.map(|kind| Finding { offset: 0, kind, since: self.scrubber.now() });
        }
        !scan.offsets.is_empty()
    }

    /// Looks for a key whose latest value a replica lacks. Only a run does, because it transfers the peer's whole log.
    async fn compare_keys(&self, partition: &Arc<Partition>, scan: &Scan) -> Result<Option<FindingKind>, String> {
        let Some(run) = self.run else { return Ok(None) };
        let mut peers = self.peers_of(scan.id);
        peers.retain(|peer| run.source.map_or(scan.unequal_peers.contains(peer), |source| source == *peer));
        for peer in peers {
            let failure = |error: ScrubError| format!("no comparison of keys with broker {peer}: {error}");
            let shared_epoch =
                || self.scrubber.in_sync_epoch(partition).and(self.scrubber.in_sync_epoch_of(partition, peer));
            let epoch = shared_epoch();
            let Some(offset) = self.scrubber.unmatched_value(partition, peer).await.map_err(failure)? else { continue };
            if epoch.is_none() || epoch != shared_epoch() {
                return Err(failure(ScrubError::NotInSync));
            }
            if run.source.is_none() {
                log_limited!(
                    partition.log_limiter,
                    error,
                    ?partition,
                    offset,
                    peer,
                    "only one of two replicas has the latest value of a key; run `goatq cluster doctor` for the remedy"
                );
                return Ok(Some(FindingKind::Tie(Tie { offset, brokers: vec![peer] })));
            }
            self.scrubber.replacements.lock().on_request(scan.id, offset);
            // All segments, and the newest first, so that no value arrives without its tombstone.
            for (offsets, _) in partition.log().segment_spans().iter().rev() {
                let start = offsets.start.max(partition.log().log_start_offset());
                if start < offsets.end {
                    partition.replace_from(peer, start);
                }
            }
            return Ok(Some(FindingKind::Outvoted));
        }
        Ok(None)
    }

    /// Returns whether a difference that [`Self::compare_keys`] has found may remain.
    async fn keys_still_differ(&self, partition: &Arc<Partition>, finding: &Finding) -> bool {
        let FindingKind::Tie(Tie { offset, brokers }) = &finding.kind else { return false };
        let peers = self.peers_of(ReplicaId::of(partition));
        let Some(peer) = peers.into_iter().find(|peer| brokers.contains(peer)) else { return false };
        has_latest_values(partition) && self.scrubber.is_unmatched(partition, peer, *offset).await.unwrap_or(true)
    }

    /// Scans from a finding up to the next, and returns that.
    pub(super) async fn revisit(&mut self, id: ReplicaId, finding: &Finding) -> Option<Finding> {
        let partition = self.scrubber.partition(id)?;
        if partition.is_under_repair() {
            return Some(finding.clone());
        }
        let mut scan = Scan::new(id, finding.offset..i64::MAX);
        scan.finding = self.scrubber.check_files(id).await.map(|found| Finding { offset: finding.offset, ..found });
        while scan.finding.is_none() && self.step(&mut scan).await {}
        if scan.finding.is_none() && self.run.is_none() && Box::pin(self.keys_still_differ(&partition, finding)).await {
            return Some(finding.clone());
        }
        scan.finding
            .map(|next| if next.offset == finding.offset { Finding { since: finding.since, ..next } } else { next })
    }

    async fn pause(&self, listing: &Listing) {
        if self.run.is_none() {
            self.scrubber.pause(listing.bytes.cast_unsigned()).await;
        }
    }

    fn chunk_bytes(&self) -> u64 {
        if self.run.is_some() { MAX_CHUNK_BYTES } else { PACED_CHUNK_BYTES }
    }

    async fn check_chunk(
        &mut self,
        partition: &Arc<Partition>,
        scan: &mut Scan,
    ) -> Result<Option<FindingKind>, ScrubError> {
        let epoch = self.scrubber.in_sync_epoch(partition);
        let chunk = self.scrubber.read(partition, scan.offsets.clone(), self.chunk_bytes()).await?;
        let mut local = chunk.listing;
        let previous = scan.previous.take();
        // A batch before a gap may belong in that gap.
        let has_gap = local.batches.first().is_none_or(|first| first.base_offset > local.start_offset);
        if let Some(previous) = previous.filter(|_| has_gap && local.start_offset == scan.offsets.start) {
            local.start_offset = previous.base_offset;
            local.batches.insert(0, previous);
        }
        scan.offsets.end = scan.offsets.end.min(chunk.log_end_offset);
        scan.offsets.start = chunk.next_offset.unwrap_or(scan.offsets.end);
        if let Some(run) = self.run {
            run.progress.lock().checked_bytes += local.bytes.cast_unsigned();
        }
        let found = match epoch {
            _ if chunk.is_damaged => Some(FindingKind::Damaged),
            _ if !partition.is_replicated() || local.bytes == 0 => None,
            None => Some(FindingKind::Unchecked(ScrubError::NotInSync.to_string())),
            Some(epoch) => self.compare(partition, epoch, &local, scan).await,
        };
        if found.is_none() {
            self.scrubber.replacements.lock().on_agreement(scan.id, &(local.start_offset..local.end_offset));
            scan.previous = local.batches.last().copied().filter(|last| last.last_offset == scan.offsets.start - 1);
        }
        self.pause(&local).await;
        Ok(found)
    }

    /// Returns the other replicas, starting after this one so that all get the same share of the reads.
    fn peers_of(&self, id: ReplicaId) -> Vec<i32> {
        let parts = &self.scrubber.parts;
        let image = parts.applied.image();
        let assigned = image.topics.any_by_id(&id.topic_id).and_then(|topic| topic.partition(id.index));
        let mut peers = assigned.map(|assigned| assigned.replicas.to_vec()).unwrap_or_default();
        peers.retain(|peer| *peer != parts.node_id);
        peers.sort_by_key(|peer| (*peer < parts.node_id, *peer));
        peers
    }

    async fn compare(
        &mut self,
        partition: &Partition,
        leader_epoch: i32,
        local: &Listing,
        scan: &mut Scan,
    ) -> Option<FindingKind> {
        let peers = self.peers_of(scan.id);
        let request = ScrubRequest {
            topic_id: scan.id.topic_id,
            partition: scan.id.index,
            leader_epoch,
            start_offset: local.start_offset,
            end_offset: local.end_offset,
            max_bytes: self.chunk_bytes().cast_signed(),
            ..ScrubRequest::new(Operation::ListBatches)
        };
        let mut listings = BTreeMap::new();
        let mut failure = None;
        let mut is_confirmed = false;
        for peer in &peers {
            match self.fetch_listing(*peer, request.clone()).await {
                Ok(listing) => {
                    if listing.batches != local.batches {
                        scan.unequal_peers.insert(*peer);
                    }
                    listings.insert(*peer, listing);
                }
                Err(reason) => failure = Some(format!("no comparison with broker {peer}: {reason}")),
            }
            let equal = listings.values().filter(|listing| listing.batches == local.batches).count();
            is_confirmed = 2 * equal >= peers.len();
            if is_confirmed && !has_unexplained_gap(local) {
                return None;
            }
        }
        if self.scrubber.in_sync_epoch(partition) != Some(leader_epoch) {
            return Some(FindingKind::Unchecked(ScrubError::NotInSync.to_string()));
        }
        let (source, offset) = match (
            judge(local, &listings, peers.len() - listings.len()),
            self.run.and_then(|run| run.source),
        ) {
            (Verdict::Keep, _) => return failure.filter(|_| !is_confirmed).map(FindingKind::Unchecked),
            (Verdict::Replace { source, offset }, _) => (source, offset),
            (Verdict::Tie(tie), Some(source)) if tie.brokers.contains(&source) => (source, tie.offset),
            (Verdict::Tie(tie), _) => {
                log_limited!(partition.log_limiter, error, ?partition, offset = tie.offset, brokers = ?tie.brokers, "replicas differ and no version has a majority; run `goatq cluster doctor` for the remedy");
                return Some(FindingKind::Tie(tie));
            }
        };
        if !std::mem::replace(&mut scan.is_replacing, true) && !partition.is_under_repair() {
            log_limited!(
                partition.log_limiter,
                warn,
                ?partition,
                offset,
                source,
                "this replica differs from the others; copying the segment again"
            );
            self.scrubber.replacements.lock().on_request(scan.id, offset);
            partition.replace_from(source, offset);
        }
        Some(FindingKind::Outvoted)
    }

    /// Returns what a peer has committed of the requested range.
    async fn fetch_listing(&mut self, peer: i32, mut request: ScrubRequest) -> Result<Listing, String> {
        const SILENT: &str = "it is unreachable, or runs release 0.3 or earlier";
        let scrubber = self.scrubber;
        let is_fenced = scrubber.parts.applied.image().brokers.get(peer).is_none_or(|broker| broker.fenced);
        if is_fenced || self.failures.get(&peer).is_some_and(|at| scrubber.now() < *at + PEER_BACKOFF) {
            return Err(SILENT.to_owned());
        }
        let mut whole = Listing::default();
        while request.start_offset < request.end_offset && whole.batches.len() < MAX_PEER_BATCHES {
            let Ok(response) = scrubber.parts.peers.send(peer, &request, VERSION).await else {
                self.failures.insert(peer, scrubber.now());
                return Err(SILENT.to_owned());
            };
            if response.error_code != 0 {
                return Err(response.error_message.unwrap_or_default().to_string());
            }
            let page = response.listing;
            self.pause(&page).await;
            if page.end_offset <= request.start_offset {
                break;
            }
            request.start_offset = page.end_offset;
            if page.start_offset == whole.end_offset {
                whole.batches.extend(&page.batches);
                whole = Listing { start_offset: whole.start_offset, batches: whole.batches, ..page };
            } else {
                whole = page;
            }
        }
        Ok(whole)
    }
}

/// Returns whether the log is compacted, and must keep the latest value of each key.
fn has_latest_values(partition: &Partition) -> bool {
    partition.config().log.cleanup_policy.compact && partition.queue_config().is_none()
}

/// Returns whether offsets are missing where no cleaner has been. Any one replica may have them.
fn has_unexplained_gap(listing: &Listing) -> bool {
    let starts = listing.batches.iter().map(|batch| batch.last_offset.saturating_add(1));
    let ends = listing.batches.iter().map(|batch| batch.base_offset).chain([listing.end_offset]);
    [listing.start_offset]
        .into_iter()
        .chain(starts)
        .zip(ends)
        .any(|(start, end)| start.max(listing.cleaned_end_offset) < end)
}

impl Scrubber {
    /// Checks that a replica's segments exist and end where they should. Returns a finding if it cannot.
    pub(super) async fn check_files(&self, id: ReplicaId) -> Option<Finding> {
        let partition = self.partition(id)?;
        let log = partition.log();
        let checked = async { Ok(self.directory_of(&partition)?.run(move || log.verify_files()).await??) };
        let error: ScrubError = checked.await.err()?;
        Some(Finding { offset: 0, kind: FindingKind::Unchecked(error.to_string()), since: self.now() })
    }

    /// Replaces a replica's finding.
    pub(super) fn record(&self, id: ReplicaId, finding: Option<Finding>) {
        let mut findings = self.findings.lock();
        let earlier = findings.remove(&id);
        findings.extend(finding.map(|it| (id, Finding { since: earlier.map_or(it.since, |old| old.since), ..it })));
    }
}
