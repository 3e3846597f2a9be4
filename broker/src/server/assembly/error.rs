//! Node startup errors.

use std::io;

use goatq_auth::tls::TlsError;
use goatq_cluster::lifecycle::RegisterFailure;
use goatq_config::settings::ConfigErrors;
use goatq_controller::raft::admission::Refusal;
use goatq_metadata::SubmitError;
use goatq_metadata::decide::brokers::RegisterBrokerError;
use goatq_net::server::BindError;
use goatq_protocol::Uuid;
use goatq_storage::log_dir::LogDirError;

/// The reason a node failed to start.
#[derive(Debug, thiserror::Error)]
pub enum StartError {
    /// The configuration is invalid.
    #[error(transparent)]
    Config(#[from] ConfigErrors),
    /// A directory cannot be used.
    #[error(transparent)]
    LogDir(#[from] LogDirError),
    /// These directories, which have no data yet, would not outlast the process.
    #[error(
        "systemd would delete {0} whenever the node stops, because its unit has PrivateTmp. Keep data outside /tmp \
         and /var/tmp, such as in /var/lib/goatq"
    )]
    PrivateTmp(String),
    /// The controller did not start.
    #[error(transparent)]
    Controller(#[from] goatq_controller::service::StartError),
    /// A listener's host name could not be resolved.
    #[error("listener {listener}: cannot resolve host {host:?}: {source}")]
    Resolve {
        /// Name of the listener.
        listener: String,
        /// The host.
        host: String,
        /// The resolver error.
        source: io::Error,
    },
    /// A listener could not be bound.
    #[error(transparent)]
    Bind(#[from] BindError),
    /// The HTTP listener could not be bound.
    #[error(
        "cannot bind {address}: {source}. Another node may be running here: stop it, or set that config to a different \
         address (empty to disable)"
    )]
    Http {
        /// The address, and the config that names it.
        address: String,
        /// The OS error.
        source: io::Error,
    },
    /// The controller rejected the broker's registration.
    #[error(transparent)]
    Register(#[from] RegisterBrokerError),
    /// Another process has registered with this broker's id.
    #[error("another process has registered as broker {id}. Two nodes have the same node.id: assign each a unique one")]
    Replaced {
        /// The id.
        id: i32,
    },
    /// The quorum refused the node.
    #[error(transparent)]
    Refused(#[from] Refusal),
    /// A multi-node cluster has no `cluster.id`.
    #[error(
        "cluster.id must be set in a multi-node cluster, to the same value on every \
         node. For a new cluster you can use: {0}"
    )]
    NoClusterId(Uuid),
    /// A request to the controller failed.
    #[error(transparent)]
    Submit(#[from] SubmitError),
    /// The TLS certificates could not be loaded.
    #[error(transparent)]
    Tls(#[from] TlsError),
    /// The initial SCRAM user could not be created.
    #[error("failed to create user {0:?} from sasl.jaas.config: {1}")]
    FirstUser(String, String),
}

impl From<RegisterFailure> for StartError {
    fn from(failure: RegisterFailure) -> Self {
        match failure {
            RegisterFailure::Refused(refused) => refused.into(),
            RegisterFailure::Stopped(error) => error.into(),
            RegisterFailure::Replaced { id, .. } => Self::Replaced { id },
        }
    }
}
