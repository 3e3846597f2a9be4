//! Ends the sessions of deleted SCRAM users and delegation tokens.

use std::collections::BTreeMap;
use std::sync::{Arc, OnceLock};

use goatq_metadata::image::MetadataImage;
use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio::time::Instant;

use super::users::resource;

/// A credential in the metadata. A user keeps it while any of its passwords is left, whatever their values.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum StoredCredential {
    User(String),
    Token(String),
}

impl StoredCredential {
    fn exists(&self, image: &MetadataImage) -> bool {
        match self {
            Self::User(name) => image.config(&resource(name)).is_some(),
            Self::Token(id) => image.delegation_tokens().get(id.as_str()).is_some(),
        }
    }
}

/// Shared by the sessions of one credential. It stays revoked, also if the user is created again.
#[derive(Debug, Clone, Default)]
pub(crate) struct Revocation(Arc<OnceLock<Instant>>);

impl Revocation {
    pub(crate) fn time(&self) -> Option<Instant> {
        self.0.get().copied()
    }
}

/// The credentials of a node's sessions. It has at most one entry for each user and token of the cluster.
#[derive(Debug, Default)]
pub struct Revocations {
    in_use: Mutex<BTreeMap<StoredCredential, Revocation>>,
    added: Notify,
}

impl Revocations {
    pub(crate) fn follow(&self, credential: StoredCredential) -> Revocation {
        let mut in_use = self.in_use.lock();
        if !in_use.contains_key(&credential) {
            self.added.notify_one();
        }
        in_use.entry(credential).or_default().clone()
    }

    /// Ends when a credential has got its first session. It may have been deleted during the login.
    pub async fn added(&self) {
        self.added.notified().await;
    }

    /// Revokes the sessions whose credential the latest image lacks.
    pub fn update(&self, now: Instant, latest: impl FnOnce() -> Arc<MetadataImage>) {
        let mut in_use = self.in_use.lock();
        // Under the lock, so that no login has seen a later one.
        let image = latest();
        in_use.retain(|credential, revocation| {
            let exists = credential.exists(&image);
            if !exists {
                revocation.0.get_or_init(|| now);
            }
            exists && Arc::strong_count(&revocation.0) > 1
        });
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_session_ends_with_its_users_last_password_and_stays_ended() {
        let revocations = Revocations::default();
        let mut image = MetadataImage::default();
        let mut set = |mechanism, value| {
            image.configs.set(&resource("ada"), mechanism, value);
            revocations.update(Instant::now(), || Arc::new(image.clone()));
        };
        let log_in = || revocations.follow(StoredCredential::User("ada".to_owned()));
        set("SCRAM-SHA-256", Some("old"));
        let session = log_in();
        set("SCRAM-SHA-512", Some("new"));
        set("SCRAM-SHA-256", None);
        assert_eq!(session.time(), None);
        set("SCRAM-SHA-512", None);
        let late = log_in();
        set("SCRAM-SHA-512", None);
        set("SCRAM-SHA-512", Some("again"));
        assert_eq!([session, late, log_in()].map(|it| it.time().is_some()), [true, true, false]);
    }
}
