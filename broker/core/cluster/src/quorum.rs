//! The network layer of the metadata quorum.
//!
//! Requests between nodes use Kafka's framing (size, header, body) on the listener named in
//! `controller.listener.names`, with private API keys ([`frame`]). After the listener's TLS and SASL handshakes, each
//! connection starts with a mutual identity check ([`identity`]), and every request is authorized ([`access`]). The
//! client side is [`transport`], built on [`lane`]s; the server side is [`service`]. Broker-only nodes
//! [poll](poller) for the requests that controllers would otherwise connect to send.

pub mod access;
pub mod frame;
mod handler;
pub mod identity;
pub(crate) mod lane;
mod mailbox;
pub mod poller;
pub mod service;
pub mod transport;

#[cfg(test)]
mod tests;
