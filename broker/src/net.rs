//! Listeners, connections and framing. This layer is independent of the APIs: a [`Service`] handles the frames.

pub(crate) mod certificates;
pub(crate) mod client;
pub mod close;
pub mod connection;
pub mod deadlines;
pub(crate) mod dialer;
pub mod frames;
pub(crate) mod handshakes;
pub mod info;
pub mod limits;
pub mod outbox;
pub(crate) mod policy;
pub(crate) mod sasl;
pub mod server;
pub mod service;
pub mod timer;
pub mod transport;

pub use close::CloseReason;
pub use connection::ConnectionConfig;
pub use deadlines::DeadlineConfig;
pub use info::{ConnectionInfo, DisconnectGuard};
pub use limits::LimitConfig;
pub use server::{BindError, BoundListeners, ListenerSecurity, NetConfig, Server};
pub use service::{Chunk, Outcome, Reply, Service, Started};
pub use transport::{SocketConfig, Transport};

// Names of the last release.
#[doc(hidden)]
pub use self::DisconnectGuard as Keepsake;
#[doc(hidden)]
pub use self::ListenerSecurity as Entrance;

#[doc(hidden)]
pub use crate::runtime::budget;
