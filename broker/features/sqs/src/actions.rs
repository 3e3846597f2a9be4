//! SQS's actions. Each takes its parsed request and returns the JSON of its response.

mod attributes;
mod create;
mod delete;
mod list;
mod move_tasks;
mod permissions;
mod receive;
mod send;
mod settle;
mod tags;

use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use serde::Deserialize;
use tokio::sync::oneshot;

use crate::call::Call;
use crate::error::{Result, UNAVAILABLE};
use crate::input::Input;

/// JSON can take six bytes for a byte of a message.
pub(crate) const MAX_SEND_BYTES: usize = 8 << 20;
const MAX_OTHER_BYTES: usize = 256 << 10;

/// The response of an action without a result.
fn done() -> Result<Vec<u8>> {
    Ok(b"{}".to_vec())
}

/// A request that only names a queue.
#[derive(Default, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
struct OnQueue {
    queue_url: String,
}

macro_rules! actions {
    ($($name:ident => $handler:path;)*) => {
        #[derive(Debug, Clone, Copy, PartialEq, Eq)]
        pub(crate) enum Action {
            $($name,)*
        }

        impl Action {
            pub(crate) const ALL: &[Self] = &[$(Self::$name,)*];

            pub(crate) fn name(self) -> &'static str {
                match self {
                    $(Self::$name => stringify!($name),)*
                }
            }

            /// Each action has a future of its own size, so that a waiting long poll stays small.
            fn start(self, call: Call, mut input: Input) -> BoxFuture<'static, Result<Vec<u8>>> {
                match self {
                    $(Self::$name => async move { $handler(&call, input.take()?).await }.boxed(),)*
                }
            }
        }
    };
}

actions! {
    AddPermission => permissions::add;
    CancelMessageMoveTask => move_tasks::cancel;
    ChangeMessageVisibility => settle::change_visibility;
    ChangeMessageVisibilityBatch => settle::change_visibility_batch;
    CreateQueue => create::create;
    DeleteMessage => settle::delete;
    DeleteMessageBatch => settle::delete_batch;
    DeleteQueue => delete::delete;
    GetQueueAttributes => attributes::get;
    GetQueueUrl => list::url;
    ListDeadLetterSourceQueues => list::sources;
    ListMessageMoveTasks => move_tasks::list;
    ListQueueTags => tags::list;
    ListQueues => list::queues;
    PurgeQueue => delete::purge;
    ReceiveMessage => receive::receive;
    RemovePermission => permissions::remove;
    SendMessage => send::send;
    SendMessageBatch => send::send_batch;
    SetQueueAttributes => attributes::set;
    StartMessageMoveTask => move_tasks::start;
    TagQueue => tags::tag;
    UntagQueue => tags::untag;
}

impl Action {
    pub(crate) fn from_target(target: &str) -> Option<Self> {
        Self::named(target.strip_prefix("AmazonSQS.")?)
    }

    pub(crate) fn named(name: &str) -> Option<Self> {
        Self::ALL.iter().copied().find(|action| action.name() == name)
    }

    pub(crate) fn is_send(self) -> bool {
        matches!(self, Self::SendMessage | Self::SendMessageBatch)
    }

    pub(crate) fn max_body_bytes(self) -> usize {
        if self.is_send() { MAX_SEND_BYTES } else { MAX_OTHER_BYTES }
    }

    /// A user who has exceeded a byte rate can still delete the messages that it has received.
    pub(crate) fn quota_channel(self) -> &'static str {
        match self {
            Self::ReceiveMessage => "receive",
            _ if self.is_send() => "send",
            _ => "other",
        }
    }

    /// An action of several steps runs to its end, even if its client leaves.
    pub(crate) fn run(self, call: Call, input: Input) -> BoxFuture<'static, Result<Vec<u8>>> {
        if !matches!(self, Self::CreateQueue | Self::DeleteQueue | Self::SetQueueAttributes | Self::TagQueue) {
            return self.start(call, input);
        }
        let (sqs, (sender, finished)) = (call.sqs.clone(), oneshot::channel());
        sqs.spawn(self.start(call, input).map(|result| drop(sender.send(result))));
        finished.map(|result| result.unwrap_or_else(|_| Err(UNAVAILABLE.because("The broker is stopping.")))).boxed()
    }
}
