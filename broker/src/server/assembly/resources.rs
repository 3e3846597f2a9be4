//! Sizes the node's memory pools.

use std::sync::Arc;

use goatq_config::LiveConfig;
use goatq_runtime::resources::Resources;

/// Applies the limits at once. The future keeps them in step with `config`.
pub(super) fn follow_config(config: Arc<LiveConfig>, resources: Arc<Resources>) -> impl Future<Output = ()> {
    let mut changes = config.changes();
    let apply = move || resources.pools().iter().for_each(|pool| pool.set_limit(config.memory_limit(pool.resource())));
    apply();
    async move {
        while changes.changed().await.is_ok() {
            apply();
        }
    }
}
