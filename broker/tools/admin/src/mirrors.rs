//! Mirrors of other clusters (docs/start/migration.md).

use goatq_metadata::format::Gate;
use goatq_protocol::ErrorCode;
use goatq_rpc::mirror::{MirrorCall, MirrorError, MirrorRequest, MirrorStatus, Removal, Remove, UNKNOWN_CALL, VERSION};
use serde::de::DeserializeOwned;

use super::{Admin, AdminError, ErrorKind, Result, Target};

impl From<MirrorError> for AdminError {
    fn from(error: MirrorError) -> Self {
        let message = error.message.trim_end_matches('.').to_owned();
        match ErrorCode::from_code(error.code) {
            Some(ErrorCode::DuplicateResource) => Self::new(ErrorKind::AlreadyExists, message),
            Some(ErrorCode::BrokerNotAvailable) | None => Self::new(ErrorKind::Failed, message),
            Some(code) => Self { message, ..code.into() },
        }
    }
}

impl Admin {
    /// Kafka and older releases would close the connection on a mirror request.
    async fn supports_mirrors(&self) -> Result<bool> {
        Ok(self.format_levels().await?.0 >= Gate::Mirrors.level())
    }

    /// Makes one call. `T` is the result type that its variant names.
    pub async fn mirror<T: DeserializeOwned>(&self, call: &MirrorCall) -> Result<T> {
        if !self.supports_mirrors().await? {
            let message = "mirrors need a goatQ cluster at format level 2: name the destination with \
                           --bootstrap-server, or run `goatq cluster upgrade`";
            return Err(AdminError::new(ErrorKind::Conflict, message));
        }
        Ok(self.send(Target::Any, &call.request(), VERSION).await?.result()?)
    }

    /// Deletes a mirror. Release 0.2 knows only a simpler call.
    pub async fn remove_mirror(&self, options: Remove) -> Result<Removal> {
        match self.mirror(&MirrorCall::Remove(options.clone())).await {
            Err(error) if !options.dry_run && error.message == UNKNOWN_CALL.trim_end_matches('.') => {}
            removal => return removal,
        }
        let call = serde_json::json!({ "delete": { "name": options.name, "topics": options.topics } });
        self.send(Target::Any, &MirrorRequest { json: call.to_string().into() }, VERSION).await?.result::<()>()?;
        let kept = vec!["all ACLs, because the broker runs an earlier release".to_owned()];
        Ok(Removal { kept, ..Removal::default() })
    }

    /// Lists the mirrors with their status.
    pub async fn mirrors(&self) -> Result<Vec<MirrorStatus>> {
        if self.supports_mirrors().await? {
            self.mirror(&MirrorCall::Status { name: None }).await
        } else {
            Ok(Vec::new())
        }
    }
}
