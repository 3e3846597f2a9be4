//! The HTTP client of a cloud store. It has the options of `object_store`'s own, and the TLS of goatQ's Kafka client.

use std::time::Duration;

use goatq_security::Properties;
use goatq_security::tls::{STORE_SOURCES, https_config, trusted_certificates};
use object_store::client::{HttpClient, HttpConnector};
use object_store::{ClientConfigKey as Name, ClientOptions};
use rand::seq::SliceRandom;
use reqwest::{ClientBuilder, NoProxy, Proxy, dns};

use super::options::{Cloud, Options, parse_flag};
use super::transfer::TransferClient;

type Failure = Box<dyn std::error::Error + Send + Sync>;

/// Builds the clients for a store and for its credentials.
pub(super) struct Connector {
    /// The `ssl.*` options.
    pub(super) ssl: Options,
    /// A file of CAs that are trusted beside the system's.
    pub(super) ca_bundle: Option<String>,
    /// How long a failed request is repeated.
    pub(super) retry: Duration,
}

impl std::fmt::Debug for Connector {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_list().entries(self.ssl.keys()).finish()
    }
}

impl HttpConnector for Connector {
    fn connect(&self, options: &ClientOptions) -> object_store::Result<HttpClient> {
        let client = self.build(&Values(options));
        client.map(HttpClient::new).map_err(|source| object_store::Error::Generic { store: "HTTP client", source })
    }
}

impl Connector {
    pub(super) fn new(cloud: Cloud, ssl: Options, retry: Duration) -> Self {
        let ca_bundle = std::env::var("AWS_CA_BUNDLE").ok().filter(|path| cloud == Cloud::S3 && !path.is_empty());
        Self { ssl, ca_bundle, retry }
    }

    fn build(&self, values: &Values<'_>) -> Result<TransferClient, Failure> {
        let mut builder = self.secure(ClientBuilder::new(), values)?;
        builder = builder.user_agent(values.text(Name::UserAgent).unwrap_or_else(|| "goatq".to_owned()));
        // Without this option, the client takes its proxy from the environment.
        if let Some(url) = values.text(Name::ProxyUrl) {
            let excluded = values.text(Name::ProxyExcludes).and_then(|hosts| NoProxy::from_string(&hosts));
            builder = builder.proxy(Proxy::all(url)?.no_proxy(excluded));
        }
        type Setter = fn(ClientBuilder, Duration) -> ClientBuilder;
        let durations: [(Name, Setter); 5] = [
            (Name::ConnectTimeout, ClientBuilder::connect_timeout),
            (Name::ReadTimeout, ClientBuilder::read_timeout),
            (Name::PoolIdleTimeout, ClientBuilder::pool_idle_timeout),
            (Name::Http2KeepAliveInterval, ClientBuilder::http2_keep_alive_interval),
            (Name::Http2KeepAliveTimeout, ClientBuilder::http2_keep_alive_timeout),
        ];
        for (name, set) in durations {
            if let Some(duration) = values.parse(name, |text| humantime::parse_duration(text).ok())? {
                builder = set(builder, duration);
            }
        }
        if let Some(count) = values.parse(Name::PoolMaxIdlePerHost, |text| text.parse().ok())? {
            builder = builder.pool_max_idle_per_host(count);
        }
        builder = builder
            .dns_resolver(Resolver { shuffles: values.flag(Name::RandomizeAddresses)? })
            .http2_max_frame_size(values.parse(Name::Http2MaxFrameSize, |text| text.parse::<u32>().ok())?)
            .http2_keep_alive_while_idle(values.flag(Name::Http2KeepAliveWhileIdle)?);
        // A decompressed response would not have the object's size.
        let client = builder.no_gzip().no_brotli().no_zstd().no_deflate().build()?;
        let timeout = values.parse(Name::Timeout, |text| humantime::parse_duration(text).ok())?;
        Ok(TransferClient { client, timeout: timeout.unwrap_or(Duration::MAX), retry: self.retry })
    }

    /// Sets TLS, and the versions of HTTP that it negotiates.
    fn secure(&self, builder: ClientBuilder, values: &Values<'_>) -> Result<ClientBuilder, Failure> {
        let [.., trust_sources] = STORE_SOURCES;
        let has_truststore = trust_sources.iter().any(|name| self.ssl.contains_key(*name));
        let read = |name: &str, value| trusted_certificates(&Properties::from([(name.to_owned(), value)]));
        let mut trusted = Vec::new();
        if has_truststore || !values.flag(Name::NoSystemCertificates)? {
            trusted = trusted_certificates(&self.ssl)?;
        }
        let bundle = self.ca_bundle.clone().filter(|_| !has_truststore);
        let bundle = bundle.map(|path| ("AWS_CA_BUNDLE", read("ssl.ca.location", path)));
        let proxy = values.text(Name::ProxyCaCertificate).map(|pem| ("proxy_ca_certificate", read("ssl.ca.pem", pem)));
        for (source, certificates) in bundle.into_iter().chain(proxy) {
            match certificates {
                Ok(certificates) => trusted.extend(certificates),
                Err(error) => tracing::warn!("ignoring the CAs in {source}: {}", error.reason),
            }
        }
        let mut ssl = self.ssl.clone();
        if values.flag(Name::AllowInvalidCertificates)? {
            ssl.insert("enable.ssl.certificate.verification".to_owned(), "false".to_owned());
        }
        let (builder, protocols) = match (values.flag(Name::Http2Only)?, values.flag(Name::Http1Only)?) {
            (true, _) => (builder.http2_prior_knowledge(), &["h2"][..]),
            (false, true) => (builder.http1_only(), &["http/1.1"][..]),
            (false, false) => (builder, &["h2", "http/1.1"][..]),
        };
        let mut tls = https_config(&ssl, trusted)?;
        tls.alpn_protocols = protocols.iter().map(|name| name.as_bytes().to_vec()).collect();
        Ok(builder.https_only(!values.flag(Name::AllowHttp)?).tls_backend_preconfigured(tls))
    }
}

struct Values<'a>(&'a ClientOptions);

impl Values<'_> {
    fn text(&self, name: Name) -> Option<String> {
        self.0.get_config_value(&name)
    }

    fn parse<T>(&self, name: Name, parse: impl Fn(&str) -> Option<T>) -> Result<Option<T>, Failure> {
        let invalid = |text| format!("option {} cannot be \"{text:.100}\"", name.as_ref()).into();
        self.text(name).map(|text| parse(&text).ok_or_else(|| invalid(text))).transpose()
    }

    fn flag(&self, name: Name) -> Result<bool, Failure> {
        Ok(self.parse(name, parse_flag)? == Some(true))
    }
}

/// Looks names up on the process's threads for that. The client's own resolver would take a thread for each attempt.
struct Resolver {
    /// Whether to spread connections over a store's addresses.
    shuffles: bool,
}

impl dns::Resolve for Resolver {
    fn resolve(&self, name: dns::Name) -> dns::Resolving {
        let shuffles = self.shuffles;
        Box::pin(async move {
            let mut addresses = goatq_security::names::resolve(name.as_str(), 0).await?;
            if shuffles {
                addresses.shuffle(&mut rand::rng());
            }
            Ok(Box::new(addresses.into_iter()) as dns::Addrs)
        })
    }
}
