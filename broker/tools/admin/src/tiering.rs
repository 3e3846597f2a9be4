//! Tiered storage (docs/operate/tiered-storage.md).

use std::collections::BTreeMap;
use std::slice;

use goatq_metadata::format::Gate;
use goatq_rpc::tiered_store::{CLAIM, SIZES, TieredStoreRequest, VERSION};

use super::topics::{Topic, by_leader};
use super::{Admin, AdminError, ErrorKind, Result, Target, check};

impl Admin {
    /// Kafka and older releases would close the connection.
    async fn has_tiered_store_request(&self) -> Result<bool> {
        Ok(self.format_levels().await?.0 >= Gate::Annotations.level())
    }

    /// Returns the remote bytes of each tiered partition whose leader responds.
    pub(crate) async fn remote_sizes(&self, topic: &Topic) -> BTreeMap<i32, u64> {
        if !self.has_tiered_store_request().await.unwrap_or(false) {
            return BTreeMap::new();
        }
        let request = TieredStoreRequest { operation: SIZES, topic: topic.name.as_str().into(), force: false };
        let requests = by_leader(slice::from_ref(topic)).into_keys().map(|id| (id, request.clone())).collect();
        let responses = self.query_each(requests, VERSION).await.into_iter().filter_map(|(_, response)| response.ok());
        let mut sizes = BTreeMap::new();
        sizes.extend(responses.flat_map(|it| it.sizes).map(|size| (size.partition, size.bytes.unsigned_abs())));
        sizes
    }

    /// Makes the store of one broker the cluster's own. Returns the number of objects that were found missing.
    pub async fn claim_store(&self, broker: Option<i32>, force: bool) -> Result<i64> {
        if !self.has_tiered_store_request().await? {
            let message = format!(
                "a claim needs format level {level}. Run `goatq cluster upgrade`",
                level = Gate::Annotations.level()
            );
            return Err(AdminError::new(ErrorKind::Conflict, message));
        }
        let request = TieredStoreRequest { operation: CLAIM, force, ..Default::default() };
        self.call(broker.map_or(Target::Any, Target::Broker), &request, VERSION, |response| {
            check(response.error_code, response.error_message.as_deref()).map(|()| response.missing_objects)
        })
        .await
    }
}
