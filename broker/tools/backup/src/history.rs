//! Protects the backups of a history that the cluster has lost, as after a wipe, a rollback or an unclean election.
//!
//! The backup that notices the loss writes `protected/<id>.json` for the last backup before it. Pruning then applies its
//! rule to each history separately, until the operator releases the earlier one.

use std::collections::BTreeSet;

use futures_util::TryStreamExt;
use goatq_admin::Result;
use goatq_objects::Key;
use serde::{Deserialize, Serialize};

use super::repository::{Repository, if_intact};

/// The reason that is no loss of the cluster's.
pub(super) const LEFT_OUT: &str = "the next backup's selection leaves out";

#[derive(Serialize, Deserialize)]
struct Protection {
    reason: String,
}

impl Repository {
    pub(super) fn protection_key(&self, id: &str) -> Key {
        self.layout.folder("protected").join(format!("{id}.json"))
    }

    pub(super) async fn protect(&self, id: &str, reason: &str) -> Result<()> {
        Ok(self.bucket.put_document(&self.protection_key(id), &Protection { reason: reason.to_owned() }).await?)
    }

    /// Returns the backups that end a lost history.
    pub(super) async fn protected(&self) -> Result<BTreeSet<String>> {
        let listed: Vec<_> = self.bucket.list(&self.layout.folder("protected")).try_collect().await?;
        let ids = listed.iter().filter_map(|object| object.key.filename()?.strip_suffix(".json"));
        Ok(ids.filter(|id| self.backups.contains_key(*id)).map(str::to_owned).collect())
    }

    /// Says why a backup is protected.
    pub(super) async fn describe_loss(&self, id: &str) -> Result<String> {
        let protection: Option<Protection> = if_intact(self.bucket.get_document(&self.protection_key(id)).await)?;
        Ok(loss(id, protection.as_ref().map_or("the next backup has none of its topics", |it| &it.reason)))
    }
}

pub(super) fn loss(id: &str, reason: &str) -> String {
    match reason {
        LEFT_OUT => format!("backup {id} has topics that {reason}"),
        _ => format!("backup {id} has data that the cluster has lost: {reason}"),
    }
}
