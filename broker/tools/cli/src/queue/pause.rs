//! `goatq queue pause` and `resume`.

use std::process::ExitCode;

use clap::Args;
use goatq_admin::Admin;
use goatq_admin::plan::Plan;
use serde_json::json;

use crate::connect::ClientArgs;
use crate::table::escape;

#[derive(Debug, Args)]
pub struct Switch {
    /// Name of the share group.
    queue: String,
    /// Print the change and its warnings, without making it.
    #[arg(long)]
    dry_run: bool,
}

impl Switch {
    pub(super) async fn pause(&self, admin: &Admin, args: &ClientArgs) -> anyhow::Result<ExitCode> {
        let done = format!("Paused queue {}. Its workers can finish the jobs that they hold.", self.queue);
        self.apply(admin, args, &admin.plan_pause(&self.queue).await?, "paused", &done).await
    }

    pub(super) async fn resume(&self, admin: &Admin, args: &ClientArgs) -> anyhow::Result<ExitCode> {
        let done = format!("Resumed queue {}.", self.queue);
        self.apply(admin, args, &admin.plan_resume(&self.queue).await?, "resumed", &done).await
    }

    async fn apply(
        &self,
        admin: &Admin,
        args: &ClientArgs,
        plan: &Plan,
        status: &str,
        done: &str,
    ) -> anyhow::Result<ExitCode> {
        if self.dry_run {
            return args.preview(plan);
        }
        args.review(plan)?;
        plan.apply(admin).await?;
        args.finish(&json!({ "name": self.queue, "status": status, "warnings": plan.warnings }), || escape(done))
    }
}
