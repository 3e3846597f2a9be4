//! The SQS API (docs/use/sqs.md): a front for goatQ's queues that holds no messages of its own.
//!
//! Each call becomes Kafka requests in its user's name, which go to the brokers that lead the queue. They authorize,
//! throttle and audit them as they do for any client.
//!
//! - [`listener`] accepts connections, and [`http`] authenticates their requests with [`signature`].
//! - [`query`] and [`xml`] translate the query protocol's requests and responses to and from JSON.
//! - [`actions`] has SQS's operations. Each gets a [`call::Call`], which finds a [`queue`] and reaches its [`leaders`].
//! - [`record`] and [`attributes`] map messages to records, and queue attributes to group configs.
//! - [`waiting`] holds the long polls, and [`parked`] their connections. [`mover`] runs move tasks.

mod actions;
mod attributes;
mod call;
mod error;
mod http;
mod input;
mod leaders;
mod listener;
mod message_attributes;
mod metrics;
mod move_task;
mod mover;
mod parked;
mod query;
mod queue;
mod receipt;
mod record;
mod redrive;
mod retention;
mod service;
mod signature;
mod task_handle;
#[cfg(test)]
mod tests;
mod text;
mod waiting;
mod xml;

pub use listener::Port;
pub use move_task::unreadable_move_tasks;
pub use service::{Sqs, SqsParts};
