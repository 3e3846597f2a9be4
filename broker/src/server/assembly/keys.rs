//! Loads the keys and credentials without which a node cannot serve.

use std::sync::Arc;

use goatq_cluster::dialer::NodeDialer;
use goatq_config::ConfiguredUsers;
use goatq_config::LiveConfig;
use goatq_config::settings::ConfigErrors;
use goatq_net::certificates::{self, Certificates};
use goatq_net::reloads::Reloads;
use goatq_runtime::threads::outside::await_at_start;

use super::error::StartError;
use super::start::{NodeOptions, StartupContext};

/// What a node has read from its keystores and its JAAS file.
pub(super) struct Keys {
    pub(super) certificates: Arc<Certificates>,
    pub(super) dialer: NodeDialer,
    pub(super) users: ConfiguredUsers,
}

pub(super) async fn load(
    options: &NodeOptions,
    config: &Arc<LiveConfig>,
    reloads: &Arc<Reloads>,
) -> Result<Keys, StartError> {
    let dialer = NodeDialer::of_node(options.transport.clone(), config.clone(), reloads.clone());
    let config = config.clone();
    let reloads = reloads.clone();
    let load = move || {
        let listeners = certificates::load(&config)?;
        let problems = dialer.load_credentials();
        if !problems.is_empty() {
            return Err(ConfigErrors(problems).into());
        }
        let users = config.configured_users();
        Ok(Keys { certificates: Certificates::new(config, listeners, reloads), dialer, users })
    };
    await_at_start(options.offload, "the node's keys and credentials", load).await
}

/// Loads the stores that dynamic configs name. The static ones may trust a CA that these no longer do.
pub(super) async fn load_dynamic(starting: &StartupContext) {
    if let Some(load) = starting.certificates.dynamic_load() {
        await_at_start(starting.offload, "the stores that dynamic configs name", load).await;
    }
}
