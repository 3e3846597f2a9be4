//! The requests that guardrails judge. Each has one name on the wire, and is exempt unless it says that it is bound.

use futures_util::future::FutureExt;
use goatq_metadata::decide::{
    Command,
    configs::{AlterConfigs, IncrementalAlterConfigs},
    guardrails::Guarded,
    owners::ConfigureWithOwner,
    partitions::CreatePartitions,
    topics::CreateTopics,
    undelete::UndeleteWithGrace,
};

use super::{Controller, SubmitError, calls::LeaderRequest};

macro_rules! guarded {
    ($($command:ident => |$controller:ident, $request:ident| $submit:expr;)*) => {$(
        impl LeaderRequest for Guarded<$command> {
            const NAME: &'static str = stringify!($command);
            type Answer = <$command as Command>::Response;

            fn answer(self, $controller: &Controller) -> impl Future<Output = Result<Self::Answer, SubmitError>> + Send {
                let $request = self;
                // Boxed, so that it compiles here and not in each crate that submits the command.
                $submit.boxed()
            }
        }

        impl LeaderRequest for $command {
            const NAME: &'static str = stringify!($command);
            type Answer = <$command as Command>::Response;

            fn answer(self, controller: &Controller) -> impl Future<Output = Result<Self::Answer, SubmitError>> + Send {
                Guarded { command: self, is_bound: false }.answer(controller)
            }
        }
    )*};
}

guarded! {
    CreateTopics => |controller, request| {
        let is_automatic = request.command.topics.iter().all(|topic| topic.assignments.is_empty());
        controller.submit_placing(request, is_automatic)
    };
    CreatePartitions => |controller, request| {
        let is_automatic = request.command.topics.iter().all(|topic| topic.assignments.is_none());
        controller.submit_placing(request, is_automatic)
    };
    AlterConfigs => |controller, request| controller.submit_here(request.map(|it| controller.with_quorum(it)));
    IncrementalAlterConfigs => |controller, request| {
        controller.submit_here(request.map(|it| controller.with_quorum(it)))
    };
    ConfigureWithOwner => |controller, request| controller.submit_here(request);
    UndeleteWithGrace => |controller, request| controller.submit_here(request);
}
