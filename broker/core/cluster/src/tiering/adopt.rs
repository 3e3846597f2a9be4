//! Recognizes a store by its objects: when the cluster adopts it, and for the operator's takeover.

use std::sync::Arc;

use futures_util::{FutureExt, StreamExt, TryStreamExt, stream};
use goatq_metadata::record::RemoteEntry;
use goatq_objects::ObjectError;
use goatq_partition::remote::RemoteLog;
use goatq_runtime::backoff::ExponentialBackoff;

use super::ledger::Ledger;
use super::{Result, TierError, Tiering};

/// Most objects that are looked up to recognize a store.
const MAX_SAMPLES: usize = 32;
/// Lookups in flight for a takeover.
const MAX_LOOKUPS: usize = 32;
/// How often a takeover starts again after a renewal got in its way.
const MAX_ATTEMPTS: usize = 5;

impl Tiering {
    /// Returns the remote logs that have objects, those of recoverable topics included.
    fn stored_logs(&self) -> Vec<RemoteLog> {
        let image = self.applied.image();
        let layout = self.layout();
        let manifests = image.topics.remote_logs().iter().filter(|manifest| !manifest.entries.is_empty()).cloned();
        let log = |manifest| RemoteLog { store: self.store.clone(), layout: layout.clone(), manifest, enabled: true };
        manifests.map(log).collect()
    }

    /// Returns whether the store has any of the newest objects in the manifests, or the manifests are empty.
    pub(super) async fn has_own_objects(&self) -> Result<bool> {
        let logs = self.stored_logs();
        let each = MAX_SAMPLES.div_ceil(logs.len().max(1));
        for log in logs.iter().take(MAX_SAMPLES) {
            for entry in log.manifest.entries.iter().rev().take(each) {
                if log.has_object(entry).await? {
                    return Ok(true);
                }
            }
        }
        Ok(logs.is_empty())
    }

    /// Returns whether a store without claims is the cluster's. While there are no objects, most brokers must use it.
    pub(super) async fn may_adopt(&self) -> Result<bool> {
        if !self.stored_logs().is_empty() {
            return self.has_own_objects().await;
        }
        let image = self.applied.image();
        let mut users = 0;
        let mut probes = self.store.bucket().await?.list(&self.layout().folder("nodes"));
        while let Some(probe) = probes.try_next().await? {
            let id = probe.key.filename().and_then(|name| name.parse().ok());
            users += usize::from(id.is_some_and(|id| image.brokers.get(id).is_some()));
        }
        Ok(2 * users > image.brokers.len())
    }

    /// Returns the keys of the oldest and newest object of each partition that the store lacks.
    async fn missing_objects(&self) -> Result<Vec<String>> {
        let lookup = |log: RemoteLog| async move {
            let mut ends: Vec<RemoteEntry> = log.manifest.entries.first().into_iter().copied().collect();
            ends.extend(log.manifest.entries.iter().skip(1).next_back());
            let mut missing = Vec::new();
            for entry in ends {
                if !log.has_object(&entry).await? {
                    missing.push(log.key(&entry).to_string());
                }
            }
            Ok::<_, ObjectError>(missing)
        };
        Ok(stream::iter(self.stored_logs()).map(lookup).buffered(MAX_LOOKUPS).try_concat().boxed().await?)
    }

    /// Makes this node's store the cluster's, and voids all other claims and all disputes. Returns the number of objects
    /// that were found missing, which only `force` accepts.
    pub async fn take_over(self: &Arc<Self>, force: bool) -> Result<usize> {
        let this = self.clone();
        self.store.background.run(async move { Box::pin(this.check_and_take_over(force)).await }).await
    }

    async fn check_and_take_over(&self, force: bool) -> Result<usize> {
        self.catch_up().await?;
        let missing = self.missing_objects().await?;
        if let Some(example) = missing.first().filter(|_| !force) {
            return Err(TierError::Incomplete { count: missing.len(), example: example.clone() });
        }
        let config = self.config.tiering();
        let mut backoff = ExponentialBackoff::new(config.retry_backoff, config.max_retry_backoff);
        for _ in 0..MAX_ATTEMPTS {
            match self.outrank_claims().await {
                Err(TierError::Raced) => tokio::time::sleep(backoff.next_delay()).await,
                result => return result.map(|()| missing.len()),
            }
        }
        Err(TierError::Raced)
    }

    async fn outrank_claims(&self) -> Result<()> {
        let listing = self.list_claims().await?;
        let ledger = self.catch_up().await?;
        let proposal = ledger.takeover(&listing, self.random());
        let proposed = self.swap_ledger(&ledger, Ledger { proposed: Some(proposal), ..ledger }).await?;
        let claim = self.put_claim(proposal).await?;
        let listing = self.list_claims().await?;
        if !listing.claims.contains(&claim) {
            return Err(TierError::Raced);
        }
        let settled = Ledger { confirmed: Some(claim), proposed: None, settled: claim.number };
        self.swap_ledger(&proposed, settled).await?;
        // The next renewal deletes what is left.
        self.delete_obsolete(&listing, &settled).await.ok();
        Ok(())
    }
}
