//! Asks replicas which offsets they have on their disks, before a change that depends on it.

use std::collections::BTreeMap;

use futures_util::future::join_all;
use goatq_protocol::{ErrorCode, Uuid};
use goatq_rpc::read_replica::{ReadReplicaRequest, VERSION};

use crate::RequestContext;

/// A topic id, a partition and a broker.
pub(crate) type Replica = (Uuid, i32, i32);

/// What a replica has on its disk.
pub(crate) struct LocalLog {
    pub(crate) start: i64,
    pub(crate) end: i64,
    pub(crate) last_epoch: i32,
}

/// Returns the local offsets of those replicas that are online and respond.
pub(crate) async fn of(cx: &RequestContext, replicas: Vec<Replica>) -> BTreeMap<Replica, LocalLog> {
    let mut by_broker: BTreeMap<i32, Vec<Replica>> = BTreeMap::new();
    for replica @ (_, _, broker) in replicas {
        by_broker.entry(broker).or_default().push(replica);
    }
    let requests: Vec<_> = by_broker.into_values().map(|replicas| of_one_broker(cx, replicas)).collect();
    join_all(requests).await.into_iter().flatten().collect()
}

async fn of_one_broker(cx: &RequestContext, replicas: Vec<Replica>) -> Vec<(Replica, LocalLog)> {
    let mut found = Vec::new();
    for replica @ (topic_id, partition, broker) in replicas {
        if broker == cx.node.id() {
            let local = cx.node.partitions.any_by_id(topic_id, partition).filter(|it| it.check_replica(-1).is_ok());
            found.extend(local.map(|local| {
                let last_epoch = local.log().latest_epoch().unwrap_or(-1);
                (replica, LocalLog { start: local.local_start_offset(), end: local.log_end_offset(), last_epoch })
            }));
            continue;
        }
        // No log has this offset, so the response names the first local one.
        let request = ReadReplicaRequest { topic_id, partition, offset: -1 };
        let Ok(response) = cx.node.inter_broker.send(broker, &request, VERSION).await else { break };
        if response.error_code == ErrorCode::None.code() {
            found.push((
                replica,
                LocalLog {
                    start: response.missing_until,
                    end: response.log_end_offset,
                    last_epoch: response.last_epoch,
                },
            ));
        }
    }
    found
}
