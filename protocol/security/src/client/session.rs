//! When a client authenticates again on an open connection (KIP-368).

use std::io;
use std::time::Duration;

use tokio::time::{Instant, sleep_until};

use super::{ClientSecurity, RequestChannel};

/// Brokers refuse a re-authentication that follows the last one sooner.
const MIN_INTERVAL: Duration = Duration::from_secs(1);

/// The schedule for renewing a SASL session.
#[derive(Debug, Clone, Copy)]
pub struct Renewal {
    due: Instant,
    allowed: Instant,
}

impl Renewal {
    /// Whether half of the session has passed. The broker checks a request once it has read all of it, so the other
    /// half is for requests that a slow link, a quota or earlier requests delay.
    pub fn is_due(&self) -> bool {
        self.due <= Instant::now()
    }
}

impl ClientSecurity {
    /// Like [`Self::authenticate`], but returns when to repeat the call. A renewal passes the `previous` result.
    pub async fn open_session(
        &self,
        channel: &mut impl RequestChannel,
        host: &str,
        previous: Option<Renewal>,
    ) -> io::Result<Option<Renewal>> {
        if let Some(previous) = previous {
            // A token that is about to expire gives ever shorter sessions.
            sleep_until(previous.allowed).await;
        }
        let started = Instant::now();
        let lifetime = self.authenticate(channel, host).await?;
        let due = lifetime.and_then(|lifetime| started.checked_add(lifetime / 2));
        Ok(due.map(|due| Renewal { due, allowed: Instant::now() + MIN_INTERVAL }))
    }
}

#[cfg(test)]
mod tests {
    use goatq_protocol::ApiKey;
    use goatq_protocol::message::{SaslAuthenticateResponse, SaslHandshakeResponse};
    use goatq_protocol::wire::{Request, Versioned};

    use super::*;

    /// Grants sessions of 2 ms, and records when each handshake arrives.
    struct Handshakes(Vec<Instant>);

    impl RequestChannel for Handshakes {
        async fn round_trip<R: Request + Sync>(&mut self, _: &R, version: i16) -> io::Result<R::Response> {
            let response = if R::KEY == ApiKey::SaslHandshake {
                self.0.push(Instant::now());
                SaslHandshakeResponse::default().to_bytes(version)
            } else {
                SaslAuthenticateResponse { session_lifetime_ms: 2, ..Default::default() }.to_bytes(version)
            };
            Ok(R::Response::from_bytes(response.unwrap(), version).unwrap())
        }
    }

    #[tokio::test]
    async fn a_short_session_is_renewed_no_sooner_than_brokers_allow() {
        let text = b"security.protocol=SASL_PLAINTEXT\nsasl.mechanism=PLAIN\nsasl.username=a\nsasl.password=b";
        let security = ClientSecurity::new(&crate::properties::parse(text).unwrap()).unwrap();
        let mut handshakes = Handshakes(Vec::new());
        let first = security.open_session(&mut handshakes, "", None).await.unwrap().unwrap();
        assert!(first.due <= handshakes.0[0] + Duration::from_millis(1));
        security.open_session(&mut handshakes, "", Some(first)).await.unwrap();
        assert!(handshakes.0[1] - handshakes.0[0] >= Duration::from_secs(1));
    }
}
