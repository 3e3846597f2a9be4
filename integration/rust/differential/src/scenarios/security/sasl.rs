//! SaslHandshake and SaslAuthenticate: both framings, invalid tokens and steps out of order.

use anyhow::Result;
use aws_lc_rs::{digest, hmac};
use base64::prelude::{BASE64_STANDARD, Engine};
use goatq_protocol::message::*;

use crate::principal::SALTED_PASSWORD;
use crate::{ADMIN, Connection, PASSWORD, Sequence};

const PLAIN: &str = "PLAIN";
const SCRAM: &str = "SCRAM-SHA-256";

#[derive(Debug, Clone)]
enum Step {
    ApiVersions,
    Handshake(&'static str),
    Token(String),
    /// SCRAM's final message, for the previous token and its challenge.
    Proof {
        salted_password: &'static [u8],
        nonce_prefix: &'static str,
    },
    /// A request whose error code depends on the principal.
    Request,
}

pub(super) fn run(s: &Sequence) -> Result<()> {
    let user = s.user_name(s.user(&[])?);
    for _ in 0..40 {
        let (case, mut steps) = if s.chance(85) { ("SASL", common_steps(s, &user)) } else { differing_steps(s, &user) };
        steps.push(Step::Request);
        let handshake = if case == "SASL" { s.version::<SaslHandshakeRequest>() } else { 1 };
        let versions = (handshake, s.version::<SaslAuthenticateRequest>());
        s.trace(|| format!("{steps:?}"));
        s.compare_dialogue(case, |connection| perform(connection, &steps, versions))?;
    }
    s.check(ADMIN, &SaslHandshakeRequest { mechanism: PLAIN.into() })?;
    s.check(ADMIN, &SaslAuthenticateRequest::default())
}

fn common_steps(s: &Sequence, user: &str) -> Vec<Step> {
    use Step::{ApiVersions, Handshake, Proof, Token};
    let identity =
        s.pick(&["\0admin", "\0guest", "guest\0guest", "admin\0guest", "\0nobody", "\0", "admin", "\0\0admin"]);
    let plain = Token(format!("{identity}\0{}", s.mostly(PASSWORD, &["", "wrong"])));
    let first =
        Token(format!("{},n={user},r=nonce{}", s.mostly("n,", &["n,a=admin", "p=tls,", "n"]), s.pick(&["", ",x=y"])));
    let proof =
        Proof { salted_password: s.mostly(SALTED_PASSWORD, &[&b"wrong"[..]]), nonce_prefix: s.mostly("", &["x"]) };
    let mut steps = match s.range(0..12) {
        0..4 => vec![Handshake(PLAIN), plain],
        4..8 => vec![Handshake(SCRAM), first, proof],
        8 => vec![Handshake(s.pick(&["", "plain", "GSSAPI", "SCRAM-SHA-1"])), Handshake(PLAIN)],
        9 => {
            vec![Handshake(s.pick(&[PLAIN, SCRAM, "SCRAM-SHA-512"])), s.pick(&[Token(String::new()), Handshake(PLAIN)])]
        }
        10 => vec![Handshake(SCRAM), first.clone(), first],
        _ => s.several(0..2, || plain.clone()),
    };
    if s.chance(50) {
        steps.insert(0, ApiVersions);
    }
    steps
}

fn differing_steps(s: &Sequence, user: &str) -> (&'static str, Vec<Step>) {
    use Step::{ApiVersions, Handshake, Proof, Token};
    let scram = |flag: &str, user: &str, nonce_prefix| {
        let first = Token(format!("{flag},,n={user},r=nonce"));
        vec![Handshake(SCRAM), first, Proof { salted_password: SALTED_PASSWORD, nonce_prefix }]
    };
    s.pick(&[
        ("second ApiVersions", vec![ApiVersions, ApiVersions]),
        ("request instead of token", vec![Handshake(PLAIN)]),
        ("unknown SCRAM user", scram("n", "nobody", "")),
        ("repeated client nonce", scram("n", user, "nonce")),
        ("channel binding flag y", scram("y", user, "")),
    ])
}

/// Returns the error code of each step, until the server closes the connection.
fn perform(connection: &mut Connection, steps: &[Step], (handshake, authenticate): (i16, i16)) -> Result<Vec<i16>> {
    let (mut codes, mut raw) = (Vec::new(), false);
    let (mut token, mut challenge) = (String::new(), String::new());
    for step in steps {
        match step {
            Step::Token(next) => token.clone_from(next),
            Step::Proof { salted_password, nonce_prefix } => {
                token = proof(&token, &challenge, salted_password, nonce_prefix)
            }
            _ => {}
        }
        let code = match step {
            Step::ApiVersions => {
                connection.try_call(0, &ApiVersionsRequest::default())?.map(|response| response.error_code)
            }
            Step::Request => {
                connection.try_call(0, &DescribeClientQuotasRequest::default())?.map(|response| response.error_code)
            }
            Step::Handshake(mechanism) => {
                raw = handshake == 0;
                let request = SaslHandshakeRequest { mechanism: (*mechanism).into() };
                connection.try_call(handshake, &request)?.map(|response| response.error_code)
            }
            Step::Token(_) | Step::Proof { .. } => {
                let response = if raw {
                    connection.write_frame(token.as_bytes())?;
                    connection
                        .read_frame()?
                        .map(|auth_bytes| SaslAuthenticateResponse { auth_bytes, ..Default::default() })
                } else {
                    connection.try_call(authenticate, &SaslAuthenticateRequest { auth_bytes: token.clone().into() })?
                };
                let Some(response) = response else { break };
                challenge = String::from_utf8(response.auth_bytes.into())?;
                Some(response.error_code)
            }
        };
        let Some(code) = code else { break };
        codes.push(code);
    }
    Ok(codes)
}

fn proof(client_first: &str, server_first: &str, salted_password: &[u8], nonce_prefix: &str) -> String {
    let sign = |key: &[u8], text: &str| hmac::sign(&hmac::Key::new(hmac::HMAC_SHA256, key), text.as_bytes());
    let (header, bare) = client_first.split_at(client_first.find("n=").unwrap_or(0));
    let nonce = server_first.trim_start_matches("r=").split(',').next().unwrap_or_default();
    let client_final = format!("c={},r={nonce_prefix}{nonce}", BASE64_STANDARD.encode(header));
    let client_key = sign(salted_password, "Client Key");
    let stored_key = digest::digest(&digest::SHA256, client_key.as_ref());
    let signature = sign(stored_key.as_ref(), &format!("{bare},{server_first},{client_final}"));
    let proof: Vec<_> = client_key.as_ref().iter().zip(signature.as_ref()).map(|(a, b)| a ^ b).collect();
    format!("{client_final},p={}", BASE64_STANDARD.encode(proof))
}
