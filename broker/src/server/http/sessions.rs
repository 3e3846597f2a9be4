//! The logins that this node remembers. The caller passes in the time and the keys.

use std::collections::BTreeMap;
use std::time::Duration;

use goatq_auth::users::Identity;

const MAX_SESSIONS: usize = 4096;
/// Keeps one user from evicting the sessions of others.
const MAX_SESSIONS_PER_PRINCIPAL: usize = 64;

/// A keyed hash of the secret that identifies a session.
pub(super) type Key = Vec<u8>;

#[derive(Debug, Clone, PartialEq)]
pub(super) struct Session {
    pub(super) user: Identity,
    pub(super) expires_at: Duration,
    /// A keyed hash of the user's SCRAM credentials at login.
    pub(super) credentials: Key,
}

#[derive(Default)]
pub(super) struct Sessions(BTreeMap<Key, Session>);

impl Sessions {
    pub(super) fn get(&self, key: &Key, now: Duration) -> Option<Session> {
        self.0.get(key).filter(|session| now < session.expires_at).cloned()
    }

    /// Adds a session. At a limit, it replaces the session that would expire first.
    pub(super) fn insert(&mut self, key: Key, session: Session, now: Duration) {
        self.0.retain(|_, other| now < other.expires_at);
        self.make_room(MAX_SESSIONS_PER_PRINCIPAL, |other| other.user.principal == session.user.principal);
        self.make_room(MAX_SESSIONS, |_| true);
        self.0.insert(key, session);
    }

    pub(super) fn remove(&mut self, key: &Key) {
        self.0.remove(key);
    }

    fn make_room(&mut self, limit: usize, counts: impl Fn(&Session) -> bool) {
        let counted = || self.0.iter().filter(|(_, session)| counts(session));
        if counted().count() >= limit
            && let Some(key) = counted().min_by_key(|(_, session)| session.expires_at).map(|(key, _)| key.clone())
        {
            self.0.remove(&key);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sessions_expire_and_a_user_evicts_only_their_own() {
        let (mut sessions, seconds) = (Sessions::default(), Duration::from_secs);
        for id in 1..=200u8 {
            let user = Identity::user(if id == 1 { "quiet" } else { "busy" });
            let session = Session { user, expires_at: seconds(id.into()), credentials: Vec::new() };
            sessions.insert(vec![id], session, Duration::ZERO);
        }
        assert_eq!(sessions.0.len(), 1 + MAX_SESSIONS_PER_PRINCIPAL);
        let is_valid = |(id, now)| sessions.get(&vec![id], seconds(now)).is_some();
        assert_eq!([(1, 0), (2, 0), (200, 199), (200, 200)].map(is_valid), [true, false, true, false]);
    }
}
