//! `goatq cluster claim-store`.

use std::process::ExitCode;

use clap::Args;
use serde_json::json;

use crate::connect::ClientArgs;
use goatq_admin::Admin;

#[derive(Debug, Args)]
pub struct ClaimStore {
    /// The broker whose store to claim, if the brokers see different ones.
    #[arg(long, value_name = "ID")]
    broker: Option<i32>,
    /// Claim the store even if it lacks objects. Replicas upload again what they still have.
    #[arg(long)]
    force: bool,
    #[command(flatten)]
    pub(super) args: ClientArgs,
}

impl ClaimStore {
    pub(super) async fn run(&self, admin: &Admin) -> anyhow::Result<ExitCode> {
        self.args.confirm(
            "Claim the object store? This cluster will delete every object of its cluster id that it does not need, \
             even if a copy of the cluster or its original does.",
        )?;
        let missing = admin.claim_store(self.broker, self.force).await?;
        if missing > 0 {
            self.args.note(format!("At least {missing} objects are missing. `goatq cluster doctor` will name them."));
        }
        self.args.finish(&json!({ "status": "claimed", "missing_objects": missing }), || "Claimed the object store.")
    }
}
