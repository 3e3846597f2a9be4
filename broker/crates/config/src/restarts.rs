//! The settings for rolling restarts and slow nodes.

use std::time::Duration;

use super::LiveConfig;

impl LiveConfig {
    /// Returns how long a broker that was told to stop waits for its turn.
    pub fn max_stop_wait(&self) -> Duration {
        self.duration_of("controlled.shutdown.max.wait.ms")
    }

    /// Returns how long after its restart a broker still counts as unreachable for clients.
    pub fn dns_cache_time(&self) -> Duration {
        self.duration_of("controlled.shutdown.dns.cache.ms")
    }

    /// Returns how long a listener allows for TLS and SASL, if that exceeds the default.
    pub fn connection_setup_timeout(&self) -> Duration {
        self.duration_of("socket.connection.setup.timeout.ms")
    }

    fn duration_of(&self, key: &'static str) -> Duration {
        Duration::from_millis(self.setting_or_default(key))
    }
}
