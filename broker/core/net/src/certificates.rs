//! The keys and trusted certificates of TLS listeners, and their rotation. Open connections keep the old ones.

use std::fmt;
use std::sync::Arc;

use futures_util::future::join_all;
use goatq_auth::tls::TlsError;
use goatq_config::LiveConfig;
use goatq_config::http::tls_listener;
use goatq_config::layers::{Dynamic, Layers};
use goatq_config::listener::Listener;
use goatq_runtime::telemetry::metrics::encode::Metric;
use goatq_runtime::telemetry::metrics::topics::Count;
use goatq_security::Properties;
use goatq_security::tls::{self, ClientTls, ServerTls};
use prometheus_client::collector::Collector;
use prometheus_client::encoding::DescriptorEncoder;

use super::reloads::{Name, Reload, Reloads, Watch};

/// A read-only broker config for `goatq cluster doctor`, which DescribeConfigs returns only when a request names it.
pub const CERTIFICATE_EXPIRY: &str = "ssl.certificate.expiry";

/// The TLS state of one listener.
#[derive(Debug)]
pub struct ListenerTls {
    listener: Listener,
    /// For the HTTP port, the Kafka listener whose settings it inherits.
    inherits: Option<Listener>,
    pub context: ServerTls,
    pub(crate) failed_handshakes: Count,
}

/// The TLS state of all listeners.
#[derive(Debug)]
pub struct Certificates {
    config: Arc<LiveConfig>,
    listeners: Vec<Arc<ListenerTls>>,
    reloads: Arc<Reloads>,
    _watches: Vec<Watch>,
}

/// Loads the stores of every TLS listener. Blocks.
pub fn load(live: &LiveConfig) -> Result<Vec<Arc<ListenerTls>>, TlsError> {
    let config = live.current();
    let load = |listener: &Listener, inherits: Option<Listener>| {
        let context = ServerTls::new(&live.with_layers(|layers| properties(layers, listener, inherits.as_ref())))
            .map_err(|cause| TlsError { listener: listener.name.clone(), cause })?;
        let failed_handshakes = Count::default();
        Ok(Arc::new(ListenerTls { listener: listener.clone(), inherits, context, failed_handshakes }))
    };
    let listeners = config.network.listeners.iter().chain(&config.quorum.listeners);
    let http = live.http().filter(|http| http.has_tls).map(|http| load(&tls_listener(), Some(http.login_listener)));
    listeners.filter(|listener| listener.security.has_tls()).map(|listener| load(listener, None)).chain(http).collect()
}

fn properties(layers: &Layers<'_>, listener: &Listener, inherits: Option<&Listener>) -> Properties {
    inherits.map_or_else(|| layers.tls_properties(listener), |login| layers.http_tls_properties(login))
}

impl Certificates {
    /// Starts to reload the `listeners` that [`load`] has returned.
    pub fn new(config: Arc<LiveConfig>, listeners: Vec<Arc<ListenerTls>>, reloads: Arc<Reloads>) -> Arc<Self> {
        let watches = listeners.iter().map(|tls| reloads.watch(tls.name(), tls.reloader(&config))).collect();
        Arc::new(Self { config, listeners, reloads, _watches: watches })
    }

    /// Returns the state of a listener that uses TLS.
    pub fn of(&self, listener: &str) -> Option<Arc<ListenerTls>> {
        self.listeners.iter().find(|tls| tls.listener.name == listener).cloned()
    }

    /// Applies the current settings without delay. The periodic reload reports failures.
    pub async fn reload(&self) {
        let reloads = self.listeners.iter().map(|tls| async move {
            self.reloads.reload(&tls.name(), tls.reloader(&self.config)).await.ok();
        });
        join_all(reloads).await;
    }

    /// Returns the work that applies the dynamic settings at a start, if a listener has any. The work blocks.
    pub fn dynamic_load(&self) -> Option<impl FnOnce() + Send + use<>> {
        let dynamic = self.config.dynamic();
        let changed = self.listeners.iter().filter(|tls| tls.differs(&self.config, &Dynamic::default(), &dynamic));
        let reloaders: Vec<_> = changed.map(|tls| tls.reloader(&self.config)).collect();
        // The periodic reload reports failures.
        (!reloaders.is_empty()).then_some(move || reloaders.iter().for_each(|reloader| drop(reloader.reload())))
    }

    /// Checks that the listeners would work with the configs `dynamic`, of which a request sets `changed`. Reads only
    /// the files of listeners that the request concerns, and fails if that hangs.
    pub async fn check_update(&self, mut dynamic: Dynamic, mut changed: Dynamic) -> Result<(), String> {
        self.config.settings().references.decrypt_dynamic(&mut changed).map_err(|error| error.to_string())?;
        dynamic.broker.extend(changed.broker.clone());
        let current = self.config.dynamic();
        // As in Kafka, setting a store to its present path checks the file.
        let is_concerned = |tls: &&Arc<ListenerTls>| {
            tls.differs(&self.config, &current, &dynamic)
                || changed.broker.keys().any(|key| key.starts_with(&tls.prefix()))
        };
        let listeners: Vec<_> = self.listeners.iter().filter(is_concerned).cloned().collect();
        let key = dynamic.broker.clone();
        let live = self.config.clone();
        let check = move || {
            let settings = live.settings();
            settings.references.resolve_dynamic(&mut changed).map_err(|error| error.to_string())?;
            let config = live.current();
            listeners.iter().try_for_each(|tls| {
                let name = &tls.listener.name;
                let serves_nodes = !config.quorum.is_standalone(config.identity.node_id)
                    && (*name == config.network.inter_broker_listener || config.quorum.listener_names.contains(name));
                let properties = tls.resolved_properties(&Layers { settings, dynamic: &dynamic })?;
                let checked = tls.check_update(properties, serves_nodes);
                checked.map_err(|cause| TlsError { listener: name.clone(), cause }.to_string())
            })
        };
        self.reloads.read(key, check).await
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

/// Reloads one listener.
struct ListenerReload {
    tls: Arc<ListenerTls>,
    config: Arc<LiveConfig>,
}

impl Reload for ListenerReload {
    fn reload(&self) -> Result<(), String> {
        let ListenerTls { listener, context, .. } = &*self.tls;
        let properties = self.config.with_layers(|layers| self.tls.resolved_properties(layers))?;
        if context.update(&properties).map_err(|error| error.to_string())? {
            tracing::info!(listener = listener.name, subject = context.subject(), "reloaded TLS certificates");
        }
        Ok(())
    }
}

impl ListenerTls {
    fn name(&self) -> Name {
        let label = self.listener.name.clone();
        Name { user: format!("listener {label}"), label, settings: Vec::new() }
    }

    /// Returns the start of the names of this listener's own settings.
    fn prefix(&self) -> String {
        format!("listener.name.{}.", self.listener.name.to_ascii_lowercase())
    }

    fn reloader(self: &Arc<Self>, config: &Arc<LiveConfig>) -> Arc<dyn Reload> {
        Arc::new(ListenerReload { tls: self.clone(), config: config.clone() })
    }

    /// Whether two sets of dynamic configs give this listener different settings.
    fn differs(&self, config: &LiveConfig, one: &Dynamic, other: &Dynamic) -> bool {
        let settings = config.settings();
        let with = |dynamic| properties(&Layers { settings, dynamic }, &self.listener, self.inherits.as_ref());
        with(one) != with(other)
    }

    /// Blocks.
    fn resolved_properties(&self, layers: &Layers<'_>) -> Result<Properties, String> {
        let mut properties = properties(layers, &self.listener, self.inherits.as_ref());
        layers.settings.references.resolve_tls(&mut properties, layers.dynamic).map_err(|error| error.to_string())?;
        Ok(properties)
    }

    /// Applies Kafka's checks for a dynamic update (KIP-226, KIP-978).
    fn check_update(&self, mut properties: Properties, serves_nodes: bool) -> Result<(), tls::TlsError> {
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
        let help = "1 while a listener or a mirror cannot load its stores and uses the previous ones.";
        let mut metric = Metric::gauge(&mut encoder, "goatq_tls_reload_failed", help)?;
        for (label, has_failed) in self.reloads.failures() {
            metric.integer(&[("listener", &label)], has_failed.into())?;
        }
        let help = "TLS handshakes that failed or timed out.";
        let mut metric = Metric::counter(&mut encoder, "goatq_tls_handshake_failures", help)?;
        self.listeners
            .iter()
            .try_for_each(|tls| metric.count(&[("listener", &tls.listener.name)], tls.failed_handshakes.get()))
    }
}
