//! Runs the [migration](crate::migration): each waiting node asks the others for their release, and the leader acts.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use futures_util::future::join_all;
use goatq_metadata::backoff::ExponentialBackoff;
use goatq_metadata::format::MIN_FORMAT_LEVEL;
use tokio::sync::watch;
use tokio::time::{Instant, sleep};

use super::format::FormatSupport;
use super::{Controller, SubmitError};
use crate::migration::{Migrate, Obstacles, Peer, Release, Survey};

/// Between two rounds of requests.
const BACKOFF: ExponentialBackoff = ExponentialBackoff::from_millis(100, 1_000);

/// This node's part in a migration.
#[derive(Debug)]
pub(super) struct Migration {
    /// The voters that this node's config declares lost.
    pub(super) lost_voters: BTreeSet<i32>,
    /// `None` unless this node waits, and has asked the others.
    pub(super) obstacles: watch::Sender<Option<Obstacles>>,
}

impl Migration {
    pub(super) fn new(lost_voters: BTreeSet<i32>) -> Self {
        Self { lost_voters, obstacles: watch::Sender::new(None) }
    }
}

fn release(support: &Option<FormatSupport>) -> Release {
    match support {
        Some(support) if support.min >= MIN_FORMAT_LEVEL => Release::Current,
        _ => Release::Earlier,
    }
}

impl Controller {
    /// Subscribes to the nodes that the migration waits for. The value is `None` if no migration is pending.
    pub fn migration_obstacles(&self) -> watch::Receiver<Option<Obstacles>> {
        self.running.migration.obstacles.subscribe()
    }

    /// Returns once the cluster has formed and is at [`MIN_FORMAT_LEVEL`] or higher.
    pub async fn until_migrated(&self) {
        if self.watch().wait_for(|image| image.features.format_level() >= MIN_FORMAT_LEVEL).await.is_err() {
            std::future::pending().await
        }
    }

    pub(super) async fn migrate(self, session_timeout: Duration) {
        tokio::select! {
            biased;
            () = self.until_migrated() => {}
            () = self.survey_repeatedly(session_timeout) => {}
        }
        self.running.migration.obstacles.send_replace(None);
    }

    async fn survey_repeatedly(&self, session_timeout: Duration) {
        if self.watch().wait_for(|image| image.needs_migration()).await.is_err() {
            return;
        }
        let started = Instant::now();
        let mut survey = Survey::new(session_timeout);
        let mut backoff = BACKOFF;
        loop {
            if let Err(error) = self.survey_once(&mut survey, started).await {
                tracing::debug!(%error, "the format level was not raised; retrying");
            }
            sleep(backoff.next_delay()).await;
        }
    }

    async fn survey_once(&self, survey: &mut Survey, started: Instant) -> Result<(), SubmitError> {
        // On the leader, no node joins between the responses and the record.
        let _membership = self.running.membership_lock.lock().await;
        let was_leader = self.running.is_leader();
        let (mut peers, responses) = self.ask_peers().await;
        for peer in &mut peers {
            peer.release = responses.get(&peer.id).map(release);
        }
        let mut lost_voters = self.running.migration.lost_voters.clone();
        lost_voters.extend(responses.values().flatten().flat_map(|support| &support.lost_voters));
        let own = survey.obstacles(&peers, &lost_voters, started.elapsed());
        // The leader's view decides.
        let leader = self.status().leader.and_then(|id| responses.get(&id)?.as_ref());
        let shown = leader.and_then(|support| support.obstacles.clone()).unwrap_or_else(|| own.clone());
        self.running.migration.obstacles.send_replace(Some(shown));
        if !was_leader {
            return Ok(());
        }
        if own.is_empty() {
            return self.enqueue(Migrate).await;
        }
        self.yield_to_earlier_release(&peers).await
    }

    /// Returns the other members that this node can ask, and the responses by node id. Only voters reach all brokers.
    async fn ask_peers(&self) -> (Vec<Peer>, BTreeMap<i32, Option<FormatSupport>>) {
        let status = self.status();
        let mut members = status.voters.clone();
        if members.remove(&status.node_id).is_some() {
            members.extend(status.learners);
        }
        let timeout = self.running.election_timeout * 2;
        let requests = members.iter().map(async |(id, node)| {
            let response = self.ask_format(u64::from(id.unsigned_abs()), node, timeout).await;
            Some((*id, response.ok()?))
        });
        let responses = join_all(requests).await.into_iter().flatten().collect();
        let peers = members.keys().map(|id| Peer { id: *id, is_voter: status.voters.contains_key(id), release: None });
        (peers.collect(), responses)
    }

    /// Lets a voter of the earlier release lead, so that its cluster keeps working.
    async fn yield_to_earlier_release(&self, peers: &[Peer]) -> Result<(), SubmitError> {
        let replicated = self.status().replicated;
        let earlier = peers.iter().filter(|peer| peer.is_voter && peer.release == Some(Release::Earlier));
        let Some(successor) = earlier.max_by_key(|peer| replicated.get(&peer.id)) else { return Ok(()) };
        // The image of a new leader may lack the level.
        self.confirm_leadership().await?;
        if !self.image().needs_migration() {
            return Ok(());
        }
        let transfer = self.running.raft.trigger().transfer_leader(u64::from(successor.id.unsigned_abs())).await;
        transfer.map_err(|_| SubmitError::Stopped)
    }
}
