//! Counts stored schemas and the cache in the pool for schemas. The cache gets what the stored ones leave.

use goatq_registry::{Record, Registry};
use goatq_runtime::resources::{Exhausted, Resource, Shortage};

use super::Schemas;

/// Stored schemas leave a quarter of the pool to the cache.
fn stored_limit(limit: usize) -> usize {
    limit - limit / 4
}

impl Schemas {
    /// Shrinks the cache if need be, and updates the lease.
    pub fn count_memory(&self) {
        let stored = self.snapshot().map_or(0, |snapshot| snapshot.registry.bytes());
        let pool = self.parts.resources.pool(Resource::Schemas);
        let limit = pool.limits().cache;
        self.cache.set_limit(limit - stored.min(stored_limit(limit)));
        pool.record(Shortage::Evicted, self.cache.take_evictions());
        self.lease.lock().resize(stored + self.cache.bytes());
    }

    /// Refuses a change that grows the state beyond its share. Deletions always pass.
    pub(super) fn admit_change(&self, registry: &Registry, records: &[Record]) -> Result<(), Exhausted> {
        let pool = self.parts.resources.pool(Resource::Schemas);
        let growth = registry.growth(records);
        if growth > 0 && registry.bytes() + growth > stored_limit(pool.limit()) {
            return Err(pool.refuse(growth));
        }
        Ok(())
    }
}
