//! When a cluster below [`MIN_FORMAT_LEVEL`] raises itself to that level.
//!
//! 1. No node of this release serves below that level, and as the active controller it changes no metadata.
//! 2. The level rises once every voter and every running broker has this release. Until then, each node can return to
//!    its former release.
//! 3. A broker counts as stopped once it has not responded for a session timeout. A voter counts as lost only if an
//!    operator says so.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use goatq_metadata::decide::features::raise_format_level;
use goatq_metadata::decide::{Command, Context, Decision};
use goatq_metadata::format::MIN_FORMAT_LEVEL;
use serde::{Deserialize, Serialize};

/// Why the migration waits for a node.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Obstacle {
    /// It runs a release that serves below [`MIN_FORMAT_LEVEL`].
    EarlierRelease,
    /// It is a voter, and does not respond.
    SilentVoter,
    /// It is a broker that does not respond, but may still be running.
    SilentBroker,
}

/// The nodes that a migration waits for, by id.
pub type Obstacles = BTreeMap<i32, Obstacle>;

/// The release with which a node has responded.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Release {
    Earlier,
    Current,
}

/// Another member of the quorum.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Peer {
    pub(crate) id: i32,
    pub(crate) is_voter: bool,
    /// `None` if it has not responded.
    pub(crate) release: Option<Release>,
}

/// What one node has heard from the others.
#[derive(Debug)]
pub(crate) struct Survey {
    session_timeout: Duration,
    last_response: BTreeMap<i32, Duration>,
}

impl Survey {
    pub(crate) fn new(session_timeout: Duration) -> Self {
        Self { session_timeout, last_response: BTreeMap::new() }
    }

    /// Takes one round of responses. `now` counts from the first round.
    pub(crate) fn obstacles(&mut self, peers: &[Peer], lost_voters: &BTreeSet<i32>, now: Duration) -> Obstacles {
        let mut obstacles = Obstacles::new();
        for peer in peers {
            let last_response = self.last_response.entry(peer.id).or_insert(now);
            if peer.release.is_some() {
                *last_response = now;
            }
            let obstacle = match peer.release {
                Some(Release::Current) => continue,
                Some(Release::Earlier) => Obstacle::EarlierRelease,
                None if peer.is_voter && lost_voters.contains(&peer.id) => continue,
                None if peer.is_voter => Obstacle::SilentVoter,
                None if now - *last_response < self.session_timeout => Obstacle::SilentBroker,
                None => continue,
            };
            obstacles.insert(peer.id, obstacle);
        }
        obstacles
    }
}

/// Raises the level to [`MIN_FORMAT_LEVEL`] in one entry, so a crash leaves either the former level or the new one.
#[derive(Clone, Debug)]
pub(crate) struct Migrate;

impl Command for Migrate {
    type Response = ();

    fn decide(self, cx: &mut Context<'_>) -> Decision<()> {
        if !cx.image.needs_migration() {
            return Decision::unchanged(());
        }
        Decision { records: raise_format_level(cx, MIN_FORMAT_LEVEL), response: () }
    }
}

#[cfg(test)]
mod tests {
    use super::Obstacle::{EarlierRelease, SilentBroker, SilentVoter};
    use super::*;

    const SESSION: Duration = Duration::from_secs(9);

    /// Returns why node 2 is awaited after the last of its responses, which come at the given seconds.
    fn after(is_voter: bool, is_declared_lost: bool, responses: &[(u64, Option<Release>)]) -> Option<Obstacle> {
        let lost_voters = BTreeSet::from_iter(is_declared_lost.then_some(2));
        let mut survey = Survey::new(SESSION);
        let mut obstacles = Obstacles::new();
        for &(second, release) in responses {
            obstacles =
                survey.obstacles(&[Peer { id: 2, is_voter, release }], &lost_voters, Duration::from_secs(second));
        }
        obstacles.remove(&2)
    }

    #[test]
    fn a_voter_is_awaited_until_it_is_upgraded_or_declared_lost() {
        assert_eq!(after(true, false, &[(0, None), (3_600, None)]), Some(SilentVoter));
        assert_eq!(after(true, false, &[(0, Some(Release::Current)), (1, None)]), Some(SilentVoter));
        assert_eq!(after(true, false, &[(0, Some(Release::Current))]), None);
        assert_eq!(after(true, true, &[(0, None)]), None);
        assert_eq!(after(true, true, &[(0, Some(Release::Earlier))]), Some(EarlierRelease));
    }

    #[test]
    fn a_broker_is_awaited_for_a_session_after_its_last_response() {
        let earlier = Some(Release::Earlier);
        assert_eq!(after(false, false, &[(0, None), (8, None)]), Some(SilentBroker));
        assert_eq!(after(false, false, &[(0, None), (9, None)]), None);
        assert_eq!(after(false, false, &[(0, None), (60, earlier)]), Some(EarlierRelease));
        assert_eq!(after(false, false, &[(0, None), (60, earlier), (68, None)]), Some(SilentBroker));
        assert_eq!(after(false, false, &[(0, None), (60, earlier), (69, None)]), None);
    }
}
