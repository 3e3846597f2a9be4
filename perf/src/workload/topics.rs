//! The topics of one run. The cluster may be in production, so a run uses and deletes only what it has created.

use std::time::Duration;

use anyhow::{Context, Result};
use goatq_protocol::ErrorCode;
use goatq_protocol::message::create_topics::CreatableTopicResult;

use crate::clock::{Clock, within};
use crate::cluster::{self, TopicSpec};
use crate::signals::Signals;
use crate::wire::Connection;

/// How long a creation or deletion may take, also of 10,000 partitions.
const TIMEOUT: Duration = Duration::from_secs(180);
/// The pause before a request is repeated.
const BACKOFF: Duration = Duration::from_millis(500);
/// How often a failed deletion is repeated, each time after twice the pause.
const DELETE_RETRIES: u32 = 3;

/// The topics that a run has created, or may have, because its request got no clear response.
pub(super) struct CreatedTopics<'a> {
    bootstrap: &'a str,
    names: Vec<String>,
}

impl<'a> CreatedTopics<'a> {
    pub(super) fn new(bootstrap: &'a str) -> Self {
        Self { bootstrap, names: Vec::new() }
    }

    /// Creates topics, and fails if one exists. Waits up to `brokers_timeout` for enough brokers.
    pub(super) async fn create(
        &mut self,
        names: &[String],
        spec: &TopicSpec,
        brokers_timeout: Duration,
        signals: &mut Signals,
    ) -> Result<Vec<CreatableTopicResult>> {
        let request = cluster::create_request(names, spec);
        let clock = Clock::start();
        loop {
            let mut connection = signals.interruptible(within(TIMEOUT, Connection::open(self.bootstrap))).await?;
            self.names = names.to_vec();
            // If a signal ended this call, the deletion could overtake the creation.
            let creating = Box::pin(cluster::send_create(&mut connection, &request));
            let response = signals.with_grace_period(within(TIMEOUT, creating)).await;
            let results = response.context("creating topics")?.topics;
            self.names.retain(|name| !results.iter().any(|topic| topic.name == *name && is_refused(topic)));
            if !results.iter().all(cluster::lacks_brokers) || clock.now() >= brokers_timeout {
                results.iter().try_for_each(cluster::check_created)?;
                return Ok(results);
            }
            tokio::time::sleep(BACKOFF).await;
        }
    }

    /// Deletes the topics. An error names them.
    pub(super) async fn delete(self, signals: &mut Signals) -> Result<()> {
        if self.names.is_empty() {
            return Ok(());
        }
        let deleting = async {
            for retry in 0..DELETE_RETRIES {
                if cluster::delete(self.bootstrap, &self.names).await.is_ok() {
                    return Ok(());
                }
                tokio::time::sleep(BACKOFF * (1 << retry)).await;
            }
            cluster::delete(self.bootstrap, &self.names).await
        };
        let deleted = signals.with_grace_period(within(TIMEOUT, deleting)).await;
        deleted.with_context(|| {
            format!("delete {} on {} yourself, because this run could not", self.names.join(","), self.bootstrap)
        })
    }
}

/// Whether the request certainly did not create the topic.
fn is_refused(topic: &CreatableTopicResult) -> bool {
    let may_exist =
        [ErrorCode::None, ErrorCode::RequestTimedOut, ErrorCode::NotController, ErrorCode::UnknownServerError];
    !may_exist.iter().any(|error| error.code() == topic.error_code)
}
