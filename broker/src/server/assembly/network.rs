//! Derives the network layer's settings from the broker configuration.

use std::time::Duration;

use goatq_auth::quotas::ClientQuotas;
use goatq_config::LiveConfig;
use goatq_config::broker::NetworkConfig;
use goatq_net::connection::ConnectionConfig;
use goatq_net::deadlines::DeadlineConfig;
use goatq_net::limits::LimitConfig;
use goatq_net::server::NetConfig;
use goatq_net::transport::SocketConfig;
use goatq_runtime::budget::MemoryBudget;

/// Returns the connection limits, all of which can be updated dynamically.
pub(super) fn limits(config: &NetworkConfig) -> LimitConfig {
    LimitConfig {
        max_connections: config.max_connections,
        max_per_ip: config.max_connections_per_ip,
        per_ip_overrides: config.max_connections_per_ip_overrides.clone(),
        max_creation_rate: config.max_connection_creation_rate,
        exempt: (config.listeners.len() > 1).then(|| config.inter_broker_listener.clone()),
    }
}

/// Creates the quota meters with the configured windows.
pub(super) fn client_quotas(config: &LiveConfig) -> ClientQuotas {
    let keys = ["controller.quota.window.num", "controller.quota.window.size.seconds"];
    let burst = config.with_layers(|layers| keys.iter().filter_map(|key| layers.get::<u64>(key).ok()).product());
    ClientQuotas::new(config.current().network.quota_windows, Duration::from_secs(burst))
        .scaled_to(config.machine().memory)
}

/// Returns the socket options.
pub(super) fn sockets(config: &NetworkConfig) -> SocketConfig {
    SocketConfig { backlog: config.backlog, send_buffer: config.send_buffer, receive_buffer: config.receive_buffer }
}

/// Returns the complete network settings.
pub(super) fn net_config(live: &LiveConfig) -> NetConfig {
    let config = &live.current().network;
    let defaults = DeadlineConfig::default();
    let deadlines = DeadlineConfig {
        idle: config.idle_timeout,
        frame: config.frame_timeout,
        stalled: config.send_timeout,
        login: defaults.login.max(live.current().network.setup_timeout),
        ..defaults
    };
    NetConfig {
        connection: ConnectionConfig {
            max_frame: config.request_max_bytes,
            max_in_flight: config.max_in_flight,
            deadlines,
            ..ConnectionConfig::default()
        },
        limits: limits(config),
        request_budget: MemoryBudget::new(usize::try_from(config.request_memory_bytes).unwrap_or(usize::MAX)),
    }
}
