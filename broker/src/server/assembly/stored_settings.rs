//! Reports this node's values of the settings that all nodes share, and warns if the stored ones overrule them.

use std::time::Duration;

use goatq_controller::Controller;
use goatq_metadata::SubmitError;
use goatq_metadata::decide::settings::{FileSettings, Role, SETTINGS, Setting};
use goatq_runtime::backoff::ExponentialBackoff;
use tokio::time::sleep;

use super::start::StartupContext;

/// The least time between two looks at the metadata.
const INTERVAL: Duration = Duration::from_millis(250);
const BACKOFF: ExponentialBackoff = ExponentialBackoff::from_millis(250, 5_000);

/// Starts the reports. A broker waits for its first, so that it serves with the values that follow from it.
pub(super) async fn start(starting: &StartupContext, controller: &Controller) {
    let config = starting.config.current();
    let reporter = Reporter {
        controller: controller.clone(),
        node_id: config.identity.node_id,
        is_broker: config.quorum.is_broker,
        is_controller: config.quorum.is_controller,
        file: starting.config.file_settings(),
    };
    if reporter.is_broker {
        reporter.report().await;
    }
    starting.spawn_until_cancelled(reporter.run());
}

struct Reporter {
    controller: Controller,
    node_id: i32,
    is_broker: bool,
    is_controller: bool,
    file: FileSettings,
}

impl Reporter {
    /// Follows the metadata, because a higher format level or a node's departure can make a report due.
    async fn run(self) {
        let mut images = self.controller.watch();
        let mut logged = Vec::new();
        loop {
            self.report().await;
            let warnings = self.warnings();
            for warning in warnings.iter().filter(|warning| !logged.contains(*warning)) {
                tracing::warn!("{warning}");
            }
            logged = warnings;
            sleep(INTERVAL).await;
            if images.changed().await.is_err() {
                return;
            }
        }
    }

    async fn report(&self) {
        let mut backoff = BACKOFF;
        loop {
            match self.controller.report_settings(self.node_id, self.file.clone()).await {
                Ok(()) | Err(SubmitError::Stopped) => return,
                Err(error) => tracing::info!(%error, "cannot report this node's settings to the controller; retrying"),
            }
            sleep(backoff.next_delay()).await;
        }
    }

    fn warnings(&self) -> Vec<String> {
        let image = self.controller.image();
        let warnings = SETTINGS.into_iter().filter_map(|setting| {
            let key = setting.key;
            let own = setting.in_file(&self.file, image.features.format_level());
            let stored = setting.stored(&image)?;
            let (has_role, role) = match setting.decided_by {
                Role::Broker => (self.is_broker, "registered broker"),
                Role::Voter => (self.is_controller, "voter"),
            };
            let applies = (has_role || self.file.contains_key(key)) && setting.dynamic(&image).is_none();
            (applies && own != stored).then(|| {
                let meanwhile = if Setting::retention(key).is_some() {
                    " Until then, a broker with the line in its file deletes only the records that both values delete."
                } else {
                    ""
                };
                format!(
                    "{key} is {own} on this node, but the cluster keeps it {stored} until every {role} has \
                     started with the same new value.{meanwhile} `goatq cluster doctor` names the nodes that differ, \
                     and `goatq cluster config set` changes the value at once"
                )
            })
        });
        warnings.collect()
    }
}
