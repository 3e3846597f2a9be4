//! Every broker ends with each delegation token whose creation was acknowledged, with its HMAC and renewed expiry time,
//! and with none whose deletion was acknowledged. The controller never loses a token in between.

use std::io;
use std::rc::Rc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::FutureExt;
use futures_util::future::LocalBoxFuture;
use goatq_protocol::ErrorCode;
use goatq_protocol::message::{
    CreateDelegationTokenRequest, DescribeDelegationTokenRequest, ExpireDelegationTokenRequest,
    RenewDelegationTokenRequest, SaslAuthenticateRequest, SaslHandshakeRequest,
};
use goatq_protocol::wire::Request;
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};
use tokio::time::sleep;
use turmoil::Sim;
use turmoil::net::TcpStream;

use crate::machine::host;
use crate::net::SimClientEnv;
use goatq_traffic::client::Client;
use goatq_traffic::client_env::{ClientEnv, Socket};
use goatq_traffic::{Shared, Stage};

/// The port of the SASL listener.
pub(crate) const SASL_PORT: u16 = 9094;
/// How long brokers may lag behind the controller after the faults.
const CATCH_UP: Duration = Duration::from_secs(30);

struct SaslListener;

impl ClientEnv for SaslListener {
    fn connect(&self, node: i32) -> LocalBoxFuture<'_, io::Result<Box<dyn Socket>>> {
        async move { Ok(Box::new(TcpStream::connect((host(node), SASL_PORT)).await?) as Box<dyn Socket>) }.boxed_local()
    }

    fn now(&self) -> Duration {
        SimClientEnv.now()
    }

    fn wall_ms(&self) -> i64 {
        SimClientEnv.wall_ms()
    }
}

/// A client that owns tokens. It forgets a token when a change to it has an unknown outcome.
struct Owner {
    shared: Rc<Shared>,
    client: Client,
    /// Each token's HMAC, and its expiry time unless it is deleted.
    tokens: Vec<(Bytes, Option<i64>)>,
}

/// Adds the client that changes tokens and checks the invariant.
pub(crate) fn add_client(sim: &mut Sim<'_>, shared: &Rc<Shared>) {
    let on_sasl_listener = Shared::new(shared.config.clone(), Rc::new(SaslListener), shared.seed);
    let client = Client::new(&on_sasl_listener, StdRng::seed_from_u64(!shared.seed));
    let mut owner = Owner { shared: shared.clone(), client, tokens: Vec::new() };
    shared.working.update(|count| count + 1);
    sim.client("token-owner", async move {
        while owner.shared.stage.get() == Stage::Load || owner.tokens.is_empty() {
            sleep(Duration::from_millis(owner.client.rng.random_range(1..800))).await;
            owner.change_a_token().await;
        }
        owner.check_brokers().await;
        owner.shared.working.update(|count| count - 1);
        Ok(())
    });
}

impl Owner {
    async fn call<R: Request>(&mut self, node: i32, request: R) -> Option<R::Response> {
        // On a connection that has logged in, the broker rejects the handshake and keeps the session.
        let handshake = self.client.request(node, &SaslHandshakeRequest { mechanism: "PLAIN".into() }, 1).await.ok()?;
        if handshake.error_code == 0 {
            self.client.request(node, &SaslAuthenticateRequest { auth_bytes: "\0ada\0secret".into() }, 2).await.ok()?;
        }
        self.client.request(node, &request, 2).await.ok()
    }

    async fn change_a_token(&mut self) -> Option<()> {
        let (node, index) = (self.client.random_node(), self.client.rng.random_range(0..=self.tokens.len()));
        if !matches!(self.tokens.get(index), Some((_, Some(_)))) {
            let created = self.call(node, CreateDelegationTokenRequest::default()).await?;
            return (created.error_code == 0)
                .then(|| self.tokens.push((created.hmac, Some(created.expiry_timestamp_ms))));
        }
        let (hmac, _) = self.tokens.swap_remove(index);
        let (error_code, expiry_ms) = if self.client.rng.random() {
            let renewed =
                self.call(node, RenewDelegationTokenRequest { hmac: hmac.clone(), renew_period_ms: -1 }).await?;
            (renewed.error_code, Some(renewed.expiry_timestamp_ms))
        } else {
            let request = ExpireDelegationTokenRequest { hmac: hmac.clone(), expiry_time_period_ms: -1 };
            (self.call(node, request).await?.error_code, None)
        };
        if error_code == ErrorCode::DelegationTokenNotFound.code() {
            self.violation(format!("node {node} reports an acknowledged delegation token as unknown"));
        }
        (error_code == 0).then(|| self.tokens.push((hmac, expiry_ms)))
    }

    async fn check_brokers(&mut self) {
        let deadline = self.shared.now() + CATCH_UP;
        for node in self.shared.config.nodes.clone() {
            loop {
                if let Some(listed) = self.call(node, DescribeDelegationTokenRequest { owners: None }).await {
                    let find = |hmac: &Bytes| listed.tokens.iter().find(|token| token.hmac == hmac);
                    if self
                        .tokens
                        .iter()
                        .all(|(hmac, expiry)| find(hmac).map(|token| token.expiry_timestamp) == *expiry)
                    {
                        break;
                    }
                    if self.shared.now() > deadline {
                        return self
                            .violation(format!("node {node} lacks an acknowledged change of a delegation token"));
                    }
                }
                sleep(Duration::from_millis(100)).await;
            }
        }
    }

    fn violation(&self, message: String) {
        self.shared.history.borrow_mut().violation(self.shared.now(), message);
    }
}
