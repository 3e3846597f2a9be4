//! The interface between the network layer, which handles frames, and the layer that interprets them.

use std::sync::Arc;

use bytes::Bytes;
use futures_util::future::BoxFuture;
use goatq_runtime::budget::Charge;
use goatq_storage::log::FileRange;

use super::close::CloseReason;
use super::info::ConnectionInfo;

/// Handles request frames.
pub trait Service: Send + Sync + 'static {
    /// Returns whether this request may start while earlier pipelined ones are in flight. All other requests run
    /// strictly one at a time, as in Kafka.
    fn is_pipelined(&self, frame: &[u8]) -> bool;

    /// Returns whether this request needs room in the request budget even as the only one of its connection.
    fn waits_for_memory(&self, frame: &[u8]) -> bool {
        self.is_pipelined(frame)
    }

    /// Starts the request in `frame`. A pipelined request must do its order-sensitive work in this call or in the first
    /// poll of the returned future, which follows immediately.
    fn call(&self, connection: &Arc<ConnectionInfo>, frame: Bytes) -> Started;

    /// Learns of a connection before its first request.
    fn on_open(&self, _connection: &Arc<ConnectionInfo>) {}

    /// Returns who sends a frame that starts with these bytes. After `None`, the connection asks again later.
    fn identify(&self, _connection: &Arc<ConnectionInfo>, _frame: &[u8]) -> Option<Peer> {
        Some(Peer::Client)
    }
}

/// Whose share of the node a connection uses.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Peer {
    Client,
    /// The command line of a user who may change the limits. It can connect until the pool is completely full.
    Operator,
    /// Another node, for replication, the quorum or a coordinator.
    Node,
}

/// A request that was started.
pub enum Started {
    /// The request completed synchronously, without allocating a future.
    Done(Outcome),
    /// The request may have to wait.
    Running(BoxFuture<'static, Outcome>),
    /// Like `Running`, but later requests must not start until this one completes.
    Alone(BoxFuture<'static, Outcome>),
}

/// How a request ended.
#[derive(Debug)]
pub enum Outcome {
    /// Send this response.
    Reply(Reply),
    /// Send nothing (`acks=0`).
    NoReply,
    /// Close the connection without a response.
    Close(CloseReason),
}

/// A piece of a frame.
#[derive(Debug)]
pub enum Chunk {
    /// In-memory bytes; record payloads share the log's buffers.
    Memory(Bytes),
    /// A range of a segment file.
    File(FileRange),
}

impl Chunk {
    /// Returns the number of remaining bytes.
    pub fn len(&self) -> usize {
        match self {
            Self::Memory(bytes) => bytes.len(),
            Self::File(range) => usize::try_from(range.len()).unwrap_or(usize::MAX),
        }
    }

    /// Returns whether no bytes remain.
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }
}

impl From<Bytes> for Chunk {
    fn from(bytes: Bytes) -> Self {
        Self::Memory(bytes)
    }
}

/// A complete response frame.
#[derive(Debug, Default)]
pub struct Reply {
    /// The frame, including its size prefix.
    pub chunks: Vec<Chunk>,
    /// The charge against the response budget, held until the response is written.
    pub charge: Option<Charge>,
    /// Whether the records were read from disk for a catch-up consumer, which gives the response lower priority.
    pub cold: bool,
}
