//! Finds the source's topics that the user may not describe. Metadata responses leave them out, so neither a mirror nor
//! a comparison would notice them. The brokers' log directories name them to a user who may describe the cluster.

use std::collections::BTreeSet;

use goatq_admin::configs::MAX_TOPICS_PER_REQUEST;
use goatq_admin::{Admin, ErrorKind, Result, Target};
use goatq_config::internal_topic::is_brokers_own;
use goatq_protocol::message::DescribeLogDirsRequest;
use goatq_rpc::inventory::StateKind;

use super::State;
use crate::compare::{CompareOptions, Comparison, Difference, kind_of};
use crate::failed;

/// The newest version of Kafka 2.1. It reports a denial as no directories.
const LOG_DIRS_VERSION: i16 = 1;

pub(super) async fn add(source: &Admin, state: &State, options: &CompareOptions, comparison: &mut Comparison) {
    let is_wanted = |name: &str| options.selection.has_topic(name) && state.scope.includes(name, &options.selection);
    let listed: BTreeSet<_> = state.source.topic_names.iter().collect();
    let find = || async {
        let mut names = stored_topics(source).await?;
        names.retain(|name| !listed.contains(name) && !is_brokers_own(name) && is_wanted(name));
        denied_among(source, &Vec::from_iter(names)).await
    };
    let denied = source.retrying(find).await.unwrap_or_else(|error| {
        comparison.warnings.push(format!("cannot check for topics that Kafka hides from this user: {error}"));
        Vec::new()
    });
    for item in denied {
        let Some(kind) = [kind_of(&item), StateKind::Topics].into_iter().find(|it| options.kinds.contains(it)) else {
            continue;
        };
        let there = Some("a topic that this user may not describe".to_owned());
        *comparison.compared.entry(kind.name()).or_default() += 1;
        comparison.differences.push(Difference { kind: kind.name(), item, here: None, there });
    }
}

async fn stored_topics(admin: &Admin) -> Result<BTreeSet<String>> {
    let request = DescribeLogDirsRequest { topics: None };
    let mut names = BTreeSet::new();
    for broker in admin.cluster().await?.live_brokers() {
        let dirs = admin.send(Target::Broker(broker), &request, LOG_DIRS_VERSION).await?.results;
        if dirs.is_empty() {
            return Err(failed(format!("broker {broker} lists no log directory; grant Describe on the cluster")));
        }
        names.extend(dirs.iter().flat_map(|dir| &dir.topics).map(|topic| topic.name.to_string()));
    }
    Ok(names)
}

/// The others were created or deleted meanwhile. `names` are sorted, as the results are.
async fn denied_among(admin: &Admin, names: &[String]) -> Result<Vec<String>> {
    let mut denied = Vec::new();
    for names in names.chunks(MAX_TOPICS_PER_REQUEST) {
        for (name, topic) in names.iter().zip(admin.metadata(Some(names), false).await?) {
            if topic.is_err_and(|error| error.kind == ErrorKind::Denied) {
                denied.push(name.clone());
            }
        }
    }
    Ok(denied)
}
