//! `goatq queue alter`.

use std::process::ExitCode;

use clap::Args;
use goatq_admin::Admin;
use goatq_admin::queue_setup::QueueChange;

use super::finish;
use super::settings::Settings;
use crate::connect::ClientArgs;

#[derive(Debug, Args)]
pub struct Alter {
    /// Name of the share group.
    queue: String,
    /// The topic that topic settings apply to [default: all that the queue reads]
    #[arg(long, short)]
    topic: Option<String>,
    /// Return a group or topic config to its default. Repeatable.
    #[arg(long, value_name = "KEY", value_delimiter = ',')]
    delete_config: Vec<String>,
    #[command(flatten)]
    settings: Settings,
}

impl Alter {
    pub(super) async fn run(&self, admin: &Admin, args: &ClientArgs) -> anyhow::Result<ExitCode> {
        args.check_target()?;
        let queue = &self.queue;
        let mut settings = self.settings.changes(admin.keeps_jobs().await?);
        settings.extend(self.delete_config.iter().map(|key| (key.clone(), None)));
        QueueChange { queue: queue.clone(), topic: self.topic.clone(), settings }.apply(admin, args).await?;
        finish(args, queue, "updated", &format!("Updated queue {queue}."))
    }
}
