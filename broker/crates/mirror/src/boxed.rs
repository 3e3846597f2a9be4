//! Boxed forms of large operations, so that they compile in this crate and not in the one that awaits them.

use futures_util::future::BoxFuture;
use goatq_controller::decide::mirrors::CreateMirror;
use goatq_rpc::mirror::{MirrorError, Survey};
use goatq_rpc::restore::{BeginRestore, Begun};

use super::{Mirrors, Requester};

impl Mirrors {
    /// See [`Self::create`].
    pub fn create_boxed<'a>(
        &'a self,
        command: CreateMirror,
        caller: &'a str,
        requester: &'a dyn Requester,
    ) -> BoxFuture<'a, Result<Survey, MirrorError>> {
        Box::pin(self.create(command, caller, requester))
    }

    /// See [`Self::begin_restore`].
    pub fn begin_restore_boxed<'a>(
        &'a self,
        restore: &'a BeginRestore,
        requester: &'a dyn Requester,
    ) -> BoxFuture<'a, Result<Begun, MirrorError>> {
        Box::pin(self.begin_restore(restore, requester))
    }
}
