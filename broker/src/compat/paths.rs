//! The items of the inner crates that releases made public, at the paths that they had.

#![allow(missing_docs, reason = "the modules only hold re-exports")]

pub mod api {
    pub use goatq_api::{Dispatcher, RequestContext};
}

pub mod config {
    pub use goatq_config::{BrokerConfig, GroupSettings, LiveConfig, Settings, TopicConfig};

    pub mod broker {
        pub use goatq_config::broker::{
            BrokerConfig, CleanerConfig, ConsumerGroupConfig, FetchConfig, GroupConfig, IdentityConfig, LogConfig,
            NetworkConfig, OffsetsConfig, ProducerConfig, QuorumConfig, ReplicationConfig, ShareGroupConfig,
            ShareStateConfig, TopicDefaults, TransactionConfig,
        };
    }

    pub mod check {
        pub use goatq_config::check::{InvalidValue, check, is_default, list_items};
    }

    pub mod describe {
        pub use goatq_config::describe::{Described, Synonym, all_brokers, broker, documentation, group, topic};
    }

    pub mod group {
        pub use goatq_config::group::{GroupSettings, MemberTimes, ShareRules, ShareStart};
    }

    pub mod key {
        pub use goatq_config::key::{Importance, Key, Kind, Scope, Status, Valid};
    }

    pub mod layers {
        pub use goatq_config::layers::{Dynamic, Layered, Layers, Source};
    }

    pub mod listener {
        pub use goatq_config::listener::{Listener, ListenerError, SecurityMap, SecurityProtocol};
    }

    pub mod live {
        pub use goatq_config::live::LiveConfig;
    }

    pub mod machine {
        pub use goatq_config::machine::Machine;
    }

    pub mod security {
        pub use goatq_auth::SecurityConfig;
    }

    pub mod settings {
        pub use goatq_config::settings::{ConfigErrors, Entry, Origin, Problem, Setting, Settings};

        pub mod environment {
            pub use goatq_config::settings::environment::{Environment, read};
        }

        pub mod properties {
            pub use goatq_config::settings::properties::parse;
        }

        pub mod yaml {
            pub use goatq_config::settings::yaml::{YamlError, parse};
        }
    }

    pub mod table {
        pub use goatq_config::table::{
            broker_key, broker_keys, broker_synonyms, former_key, group_key, group_keys, nearest, topic_key,
            topic_keys, topic_synonyms,
        };
    }

    pub mod throttled {
        pub use goatq_config::throttled::ThrottledReplicas;
    }

    pub mod topic {
        pub use goatq_config::topic::{TopicCompression, TopicConfig};
    }

    pub mod validator {
        pub use goatq_config::validator::TableValidator;
    }
}

pub mod fetch {
    pub use goatq_partition::fetch::{FetchLimits, FetchState};

    pub mod planner {
        pub use goatq_partition::fetch::planner::{Isolation, Planner, ReadBounds};
    }

    pub mod session {
        pub use goatq_partition::fetch::session::FetchContext as Begun;
        pub use goatq_partition::fetch::session::ReadSummary as Told;
        pub use goatq_partition::fetch::session::SessionPartition as Asked;
        pub use goatq_partition::fetch::session::{
            FINAL_EPOCH, FetchContext, Finished, INITIAL_EPOCH, Kind, NO_SESSION, PartitionKey, Position, ReadSummary,
            SessionCache, SessionConfig, SessionError, SessionPartition, SessionRequest, SessionStats, TopicKey,
            Watches, next_epoch,
        };
    }
}

pub mod net {
    pub use super::runtime::budget;
    pub use goatq_net::DisconnectGuard as Keepsake;
    pub use goatq_net::ListenerSecurity as Entrance;
    pub use goatq_net::{
        BindError, BoundListeners, Chunk, CloseReason, ConnectionConfig, ConnectionInfo, DeadlineConfig,
        DisconnectGuard, LimitConfig, ListenerSecurity, NetConfig, Outcome, Reply, Server, Service, SocketConfig,
        Started, Transport,
    };

    pub mod close {
        pub use goatq_net::close::{CloseReason, Fault};
        pub use goatq_runtime::telemetry::log_limiter::LogLimiter;
    }

    pub mod connection {
        pub use goatq_net::connection::ConnectionConfig;
    }

    pub mod deadlines {
        pub use goatq_net::deadlines::{DeadlineConfig, Deadlines, Observation};
    }

    pub mod frames {
        pub use goatq_net::frames::Frames;
    }

    pub mod info {
        pub use goatq_net::info::DisconnectGuard as Keepsake;
        pub use goatq_net::info::ThrottleTime as Rest;
        pub use goatq_net::info::{ConnectionInfo, DisconnectGuard, ThrottleTime};
    }

    pub mod limits {
        pub use goatq_net::limits::{Accepting, Admission, ConnectionLimits, LimitConfig};
    }

    pub mod outbox {}

    pub mod server {
        pub use goatq_net::server::ListenerSecurity as Entrance;
        pub use goatq_net::server::{BindError, BoundListeners, ListenerSecurity, NetConfig, Server};
    }

    pub mod service {
        pub use goatq_net::service::{Chunk, Outcome, Reply, Service, Started};
    }

    pub mod timer {
        pub use goatq_net::timer::LazyTimer;
    }

    pub mod transport {
        pub use goatq_net::transport::NetworkListener as Door;
        pub use goatq_net::transport::{
            Incoming, Listener, Network, NetworkListener, Pipe, ReadSide, SocketConfig, Stream, Transport, WriteSide,
        };
    }
}

pub mod node {
    pub use goatq_node::Node;
}

pub mod partition {
    pub use goatq_partition::{
        AppendError, Appended, Assignment, ClientAppend, CommitError, Corruption, InternalAppendError, LastAppend,
        LeaderError, LeaderRecords, Partition, PartitionContext, PartitionName, PartitionProposal, PartitionRead,
        PartitionReadError, PartitionRegistry, ReplicaAppendError, TopicPartitions,
    };
    pub use goatq_storage::transaction::VerificationGuard as Admission;
    pub use goatq_storage::transaction::{ProducerEpoch, TxnEnd, TxnWriter, VerificationGuard};

    pub mod registry {
        pub use goatq_partition::registry::{PartitionRegistry, TopicPartitions};
    }

    pub mod validate {
        pub use goatq_partition::validate::ValidationMode as Pace;
        pub use goatq_partition::validate::{Accepted, Refusal, RefusalKind, ValidationMode, single_batch, validate};
    }
}

pub mod replication {

    pub mod follower {
        pub use goatq_partition::replication::follower::FetchRejection as Objection;
        pub use goatq_partition::replication::follower::{
            BatchSpan, FetchPosition, FetchRejection, Follower, Halt, Progress, ReplicaLog, Step,
        };
    }

    pub mod leader {
        pub use goatq_partition::replication::leader::BrokerStatus as Standing;
        pub use goatq_partition::replication::leader::IsrResponse as IsrAnswer;
        pub use goatq_partition::replication::leader::{
            BrokerStatus, Effects, FollowerFetch, FollowerRefusal, FollowerState, IsrProposal, IsrResponse, Leader,
            LeaderStart, Replicas, has_diverged,
        };
    }

    pub mod returning {
        pub use goatq_partition::replication::returning::MissingRecords as Lack;
        pub use goatq_partition::replication::returning::missing_records as lack;
        pub use goatq_partition::replication::returning::{MissingRecords, Opened, missing_records};
    }

    pub mod throttle {
        pub use goatq_runtime::throttle::{Throttle, ThrottleConfig, Throttles, UNLIMITED};
    }
}

pub mod runtime {

    pub mod budget {
        pub use goatq_runtime::budget::{Charge, MemoryBudget};
    }

    pub mod clock {
        pub use goatq_runtime::clock::{Clock, SystemClock};
    }

    pub mod purgatory {
        pub use goatq_runtime::purgatory::Watcher as Place;
        pub use goatq_runtime::purgatory::{OffsetGate, Purgatory, Signal, Watch, Watched, Watcher};
    }

    pub mod threads {
        #[allow(deprecated, reason = "their released paths")]
        pub use crate::compat::{balance, pace};

        pub mod offload {
            pub use goatq_runtime::threads::offload::Offload;
        }

        pub mod workers {
            pub use goatq_runtime::threads::workers::{WorkerThreads, Workers};
        }
    }
}

pub mod security {
    pub use goatq_auth::{Mechanism, Secret, SecurityConfig, UnknownMechanism};

    pub mod login {
        pub use goatq_auth::login::Login;
    }
}

pub mod telemetry {

    pub mod health {
        pub use goatq_runtime::telemetry::health::{Health, Phase};
    }

    pub mod loggers {
        pub use goatq_runtime::telemetry::loggers::{Apply, LoggerError, Loggers, ROOT};
    }

    pub mod metrics {
        pub use goatq_runtime::telemetry::metrics::Metrics;

        pub mod coordinator {
            pub use goatq_runtime::telemetry::metrics::coordinator::GroupMetrics;
        }

        pub mod histogram {
            pub use goatq_runtime::telemetry::metrics::histogram::Histogram;
        }

        pub mod lag {
            pub use goatq_runtime::telemetry::metrics::lag::{GroupSnapshot, GroupSource};
        }

        pub mod network {
            pub use goatq_runtime::telemetry::metrics::network::{Level, ListenerCounts, NetworkMetrics};
        }

        pub mod replication {
            pub use goatq_runtime::telemetry::metrics::replication::ReplicationCounts;
        }

        pub mod requests {
            pub use goatq_runtime::telemetry::metrics::requests::RequestMetrics;
        }

        pub mod shares {
            pub use goatq_runtime::telemetry::metrics::shares::ShareMetrics;
        }

        pub mod topics {
            pub use goatq_runtime::telemetry::metrics::topics::{Count, TopicCounts, TopicMetrics};
        }
    }
}
