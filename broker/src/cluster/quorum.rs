//! The network layer of the metadata quorum.
//!
//! Requests between nodes use Kafka's framing (size, header, body) on the listener named in
//! `controller.listener.names`, with private API keys ([`frame`]). Each connection starts with a mutual identity check
//! ([`identity`]); requests sent before it are rejected. The client side is [`transport`], built on [`lane`]s; the
//! server side is [`service`].

pub(crate) mod backoff;
pub(crate) mod frame;
pub(crate) mod identity;
pub(crate) mod lane;
pub(crate) mod service;
pub(crate) mod transport;

#[cfg(test)]
mod tests;
