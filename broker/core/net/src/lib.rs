//! Listeners, connections and framing. This layer is independent of the APIs: a [`Service`] handles the frames.

pub mod certificates;
pub mod client;
pub mod close;
pub mod connection;
pub mod credentials;
pub mod deadlines;
pub mod dialer;
pub mod frames;
pub mod handshakes;
pub mod http_port;
pub mod info;
pub mod limits;
mod memory;
pub mod open;
pub mod outbox;
pub mod pipelines;
pub mod policy;
pub mod pool;
pub mod reloads;
pub mod sasl;
pub mod server;
pub mod service;
pub mod timer;
pub mod transport;

pub use close::CloseReason;
pub use connection::ConnectionConfig;
pub use deadlines::DeadlineConfig;
pub use info::ConnectionInfo;
pub use limits::LimitConfig;
pub use memory::ALLOWANCE;
pub use server::{BindError, BoundListeners, ListenerSecurity, NetConfig, Server};
pub use service::{Chunk, Outcome, Reply, Service, Started};
pub use transport::{SocketConfig, Transport};
