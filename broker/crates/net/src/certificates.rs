//! The keys and trusted certificates of TLS listeners, and their rotation. Open connections keep the old ones.

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use goatq_auth::tls::TlsError;
use goatq_config::LiveConfig;
use goatq_config::http::tls_listener;
use goatq_config::layers::{Dynamic, Layers};
use goatq_config::listener::Listener;
use goatq_runtime::telemetry::metrics::encode::Metric;
use goatq_runtime::telemetry::metrics::topics::Count;
use goatq_runtime::threads::offload::Offload;
use goatq_security::Properties;
use goatq_security::tls::{self, ClientTls, ServerTls};
use parking_lot::Mutex;
use prometheus_client::collector::Collector;
use prometheus_client::encoding::DescriptorEncoder;
use tokio_util::sync::CancellationToken;

/// A read-only broker config for `goatq cluster doctor`, which DescribeConfigs returns only when a request names it.
pub const CERTIFICATE_EXPIRY: &str = "ssl.certificate.expiry";
/// How often the files are compared with their loaded content.
const RELOAD_INTERVAL: Duration = Duration::from_secs(2);

/// The TLS state of one listener.
#[derive(Debug)]
pub struct ListenerTls {
    listener: Listener,
    /// For the HTTP port, the Kafka listener whose settings it inherits.
    inherits: Option<Listener>,
    pub context: ServerTls,
    pub failed_handshakes: Count,
    reload_error: Mutex<Option<tls::TlsError>>,
}

/// The TLS state of all listeners.
#[derive(Debug)]
pub struct Certificates {
    config: Arc<LiveConfig>,
    listeners: Vec<Arc<ListenerTls>>,
    /// Keeps a slow reload from restoring older settings.
    reloading: Mutex<()>,
}

/// Loads the stores of every TLS listener. Blocks.
pub fn load(live: &LiveConfig) -> Result<Vec<Arc<ListenerTls>>, TlsError> {
    let config = live.current();
    let load = |listener: &Listener, inherits: Option<Listener>| {
        let context = ServerTls::new(&live.with_layers(|layers| properties(layers, listener, inherits.as_ref())))
            .map_err(|cause| TlsError { listener: listener.name.clone(), cause })?;
        let (failed_handshakes, reload_error) = Default::default();
        Ok(Arc::new(ListenerTls { listener: listener.clone(), inherits, context, failed_handshakes, reload_error }))
    };
    let listeners = config.network.listeners.iter().chain(&config.quorum.listeners);
    let http = live.http().filter(|http| http.has_tls).map(|http| load(&tls_listener(), Some(http.login_listener)));
    listeners.filter(|listener| listener.security.has_tls()).map(|listener| load(listener, None)).chain(http).collect()
}

fn properties(layers: &Layers<'_>, listener: &Listener, inherits: Option<&Listener>) -> Properties {
    inherits.map_or_else(|| layers.tls_properties(listener), |login| layers.http_tls_properties(login))
}

impl Certificates {
    /// See [`load`].
    pub fn new(config: Arc<LiveConfig>) -> Result<Arc<Self>, TlsError> {
        Ok(Arc::new(Self { listeners: load(&config)?, config, reloading: Mutex::default() }))
    }

    /// Returns the state of a listener that uses TLS.
    pub fn of(&self, listener: &str) -> Option<Arc<ListenerTls>> {
        self.listeners.iter().find(|tls| tls.listener.name == listener).cloned()
    }

    /// Reloads periodically, until cancelled.
    pub async fn watch(self: Arc<Self>, offload: Offload, cancel: CancellationToken) {
        while !self.listeners.is_empty()
            && cancel.run_until_cancelled(tokio::time::sleep(RELOAD_INTERVAL)).await.is_some()
        {
            self.reload(offload).await;
        }
    }

    /// Applies the current settings and files.
    pub async fn reload(self: &Arc<Self>, offload: Offload) {
        let this = Arc::clone(self);
        let work = move || {
            let _exclusive = this.reloading.lock();
            this.config.with_layers(|layers| this.listeners.iter().for_each(|tls| tls.reload(layers)));
        };
        if !self.listeners.is_empty() {
            offload.run(work).await;
        }
    }

    /// Checks that the listeners would work with these dynamic configs. Blocks.
    pub fn check_update(&self, dynamic: &Dynamic) -> Result<(), TlsError> {
        let layers = Layers { settings: self.config.settings(), dynamic };
        let config = self.config.current();
        self.listeners.iter().try_for_each(|tls| {
            let name = &tls.listener.name;
            let serves_nodes = !config.quorum.is_standalone(config.identity.node_id)
                && (*name == config.network.inter_broker_listener || config.quorum.listener_names.contains(name));
            tls.check_update(&layers, serves_nodes).map_err(|cause| TlsError { listener: name.clone(), cause })
        })
    }

    /// Returns the value of [`CERTIFICATE_EXPIRY`]: a list of `LISTENER:STORE:UNIX_SECONDS`.
    pub fn describe_expiry(&self) -> String {
        let entries = self.listeners.iter().flat_map(|tls| {
            let expiry = tls.context.expiry();
            let stores = [("keystore", expiry.key_store), ("truststore", expiry.trust_store)];
            stores.into_iter().filter_map(|(store, time)| Some(format!("{}:{store}:{}", tls.listener.name, time?)))
        });
        entries.collect::<Vec<_>>().join(",")
    }
}

impl ListenerTls {
    fn reload(&self, layers: &Layers<'_>) {
        let listener = &self.listener.name;
        let reloaded = self.context.update(&properties(layers, &self.listener, self.inherits.as_ref()));
        let previous = std::mem::replace(&mut *self.reload_error.lock(), reloaded.clone().err());
        match reloaded {
            Ok(true) => tracing::info!(listener, subject = self.context.subject(), "reloaded TLS certificates"),
            Err(error) if previous.as_ref() != Some(&error) => {
                let error = error.to_string();
                tracing::error!(listener, error, "failed to reload TLS certificates; keeping the previous ones");
            }
            Ok(false) | Err(_) => {}
        }
    }

    /// Applies Kafka's checks for a dynamic update (KIP-226, KIP-978).
    fn check_update(&self, layers: &Layers<'_>, serves_nodes: bool) -> Result<(), tls::TlsError> {
        let mut properties = properties(layers, &self.listener, self.inherits.as_ref());
        let old = &self.context;
        let new = ServerTls::new(&properties)?;
        let require = |key: &'static str, change: String| match properties.get(key) {
            Some(value) if value.trim().eq_ignore_ascii_case("true") => Ok(()),
            _ => Err(tls::TlsError { key, reason: format!("must be true to {change}") }),
        };
        if let Some((from, to)) = old.subject().zip(new.subject()).filter(|(from, to)| from != to) {
            require("ssl.allow.dn.changes", format!("change the certificate's subject from {from} to {to}"))?;
        }
        if let Some(name) = old.alternative_names().difference(&new.alternative_names()).next() {
            require("ssl.allow.san.changes", format!("use a certificate without {name}"))?;
        }
        if serves_nodes {
            properties.insert("ssl.endpoint.identification.algorithm".to_owned(), String::new());
            let client = ClientTls::new(&properties)?;
            old.try_handshake(&client, "node").and_then(|_| new.try_handshake(&client, "node")).map_err(|error| {
                let reason = format!("nodes would reject each other ({error}); trust both CAs before changing the key");
                tls::TlsError { key: "ssl.truststore.location", reason }
            })?;
        }
        Ok(())
    }
}

impl Collector for Certificates {
    fn encode(&self, mut encoder: DescriptorEncoder<'_>) -> fmt::Result {
        let name = "goatq_tls_certificate_expiry_timestamp_seconds";
        let mut metric = Metric::gauge(&mut encoder, name, "When the first certificate in a store expires.")?;
        for tls in &self.listeners {
            let expiry = tls.context.expiry();
            for (store, time) in [("keystore", expiry.key_store), ("truststore", expiry.trust_store)] {
                time.map_or(Ok(()), |time| {
                    metric.integer(&[("listener", &tls.listener.name), ("store", store)], time)
                })?;
            }
        }
        let help = "1 while a listener cannot load its stores and uses the previous ones.";
        let mut metric = Metric::gauge(&mut encoder, "goatq_tls_reload_failed", help)?;
        for tls in &self.listeners {
            metric.integer(&[("listener", &tls.listener.name)], tls.reload_error.lock().is_some().into())?;
        }
        let help = "TLS handshakes that failed or timed out.";
        let mut metric = Metric::counter(&mut encoder, "goatq_tls_handshake_failures", help)?;
        self.listeners
            .iter()
            .try_for_each(|tls| metric.count(&[("listener", &tls.listener.name)], tls.failed_handshakes.get()))
    }
}
