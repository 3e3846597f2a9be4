//! Reaches a provider directly, or else through the proxy that the environment names.
//!
//! The direct route comes first, because a machine's proxy often cannot reach a provider inside the company.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use hyper_util::client::proxy::matcher::{Intercept, Matcher};
use reqwest::header::AUTHORIZATION;
use reqwest::redirect::Policy;
use reqwest::{Client, ClientBuilder, Proxy, Request, Response};
use rustls::ClientConfig;

use super::{Failure, Server, describe};

/// The routes of one request.
pub(super) struct Routes<'a> {
    settings: Settings,
    direct: Client,
    proxies: Matcher,
    prefers_proxy: &'a AtomicBool,
}

struct Settings {
    tls: ClientConfig,
    https_only: bool,
    connect_timeout: Duration,
}

impl Settings {
    fn builder(&self) -> ClientBuilder {
        // Each request has its own runtime, which its connection cannot outlive.
        let builder = Client::builder().no_proxy().pool_max_idle_per_host(0);
        let builder = builder.user_agent("goatq").redirect(Policy::none()).connect_timeout(self.connect_timeout);
        builder.https_only(self.https_only).tls_backend_preconfigured(self.tls.clone())
    }

    fn through(&self, intercept: &Intercept) -> reqwest::Result<Client> {
        let mut proxy = Proxy::all(intercept.uri().to_string())?;
        if let Some(credentials) = intercept.basic_auth() {
            proxy = proxy.custom_http_auth(credentials.clone());
        }
        self.builder().proxy(proxy).build()
    }
}

/// Reads the usual variables. As in Java, loopback is excluded unless the list of exclusions is set and empty.
fn proxies_of_environment() -> Matcher {
    let variable = |name: &str| std::env::var(name).or_else(|_| std::env::var(name.to_lowercase())).ok();
    let excluded = match variable("NO_PROXY") {
        Some(hosts) if hosts.is_empty() => hosts,
        hosts => format!("localhost,127.0.0.0/8,::1,{}", hosts.unwrap_or_default()),
    };
    let [all, http, https] = ["ALL_PROXY", "HTTP_PROXY", "HTTPS_PROXY"].map(|name| variable(name).unwrap_or_default());
    Matcher::builder().all(all).http(http).https(https).no(excluded).build_lossy()
}

impl<'a> Routes<'a> {
    pub(super) fn new(tls: ClientConfig, server: &'a Server) -> reqwest::Result<Self> {
        let proxies = proxies_of_environment();
        let settings = Settings { tls, https_only: server.is_https, connect_timeout: server.connect_timeout };
        Ok(Self { direct: settings.builder().build()?, settings, proxies, prefers_proxy: &server.prefers_proxy })
    }

    pub(super) fn direct(&self) -> &Client {
        &self.direct
    }

    fn proxy_for(&self, request: &Request) -> Option<Intercept> {
        // The provider may only be down. Its client secret must not then reach a proxy in plain text.
        if request.url().scheme() != "https" && request.headers().contains_key(AUTHORIZATION) {
            return None;
        }
        self.proxies.intercept(&request.url().as_str().parse().ok()?)
    }

    /// Sends the request on the first route that connects. Errors leave out the URL and the proxy's credentials.
    pub(super) async fn execute(&self, request: Request) -> Result<Response, Failure> {
        let Some(intercept) = self.proxy_for(&request) else {
            return Ok(self.direct.execute(request).await.map_err(reqwest::Error::without_url)?);
        };
        let prefers_proxy = self.prefers_proxy.swap(false, Ordering::Relaxed);
        let mut reasons = Vec::new();
        for is_proxied in [prefers_proxy, !prefers_proxy] {
            let client = if is_proxied { self.settings.through(&intercept) } else { Ok(self.direct.clone()) };
            let request = request.try_clone().ok_or("the request cannot be repeated")?;
            let error = match async { client?.execute(request).await }.await {
                Ok(response) => {
                    let has_succeeded = response.error_for_status_ref().is_ok();
                    self.prefers_proxy.store(is_proxied && has_succeeded, Ordering::Relaxed);
                    return Ok(response);
                }
                Err(error) => error.without_url(),
            };
            let route = if is_proxied { format!("through the proxy {}", intercept.uri()) } else { "directly".into() };
            reasons.push(format!("{route}: {}", describe(&error)));
        }
        Err(reasons.join("; ").into())
    }
}
