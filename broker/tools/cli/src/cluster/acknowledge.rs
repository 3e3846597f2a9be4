//! `goatq cluster acknowledge-loss`: clears the reports of possible losses.

use std::process::ExitCode;

use clap::Args;
use goatq_admin::Admin;
use goatq_admin::doctor::integrity::replica_holders;
use goatq_rpc::scrub::{Operation, ScrubRequest};
use serde_json::json;

use super::verify::permitted;
use crate::connect::ClientArgs;
use crate::exit;
use crate::table::count;

#[derive(Debug, Args)]
pub struct AcknowledgeLoss {
    /// The topics whose reports to clear. Without any, all topics.
    #[arg(value_name = "TOPIC")]
    topics: Vec<String>,
    #[command(flatten)]
    pub(super) args: ClientArgs,
}

impl AcknowledgeLoss {
    fn request(&self, operation: Operation) -> ScrubRequest {
        let topics = self.topics.iter().map(|name| name.as_str().into()).collect();
        ScrubRequest { topics, ..ScrubRequest::new(operation) }
    }

    pub(super) async fn run(&self, admin: &Admin) -> anyhow::Result<ExitCode> {
        let topics = admin.topics(Some(&self.topics[..]).filter(|names| !names.is_empty())).await?;
        let brokers = Vec::from_iter(replica_holders(&topics));
        let mut reports = Vec::new();
        let mut reporting = Vec::new();
        let mut unreachable = Vec::new();
        for (broker, status) in permitted(admin.scrub_each(&brokers, &self.request(Operation::Status)).await)? {
            if let Err(error) = &status {
                eprintln!("Warning: broker {broker} keeps its reports, because it cannot be asked: {error}");
                unreachable.push(broker);
            }
            for replica in status.iter().flat_map(|status| &status.replicas) {
                for report in &replica.reports {
                    self.args.note(format!("{}-{} on node {broker}: {report}", replica.topic, replica.partition));
                    reports.push(json!({
                        "broker": broker, "topic": replica.topic, "partition": replica.partition, "report": report,
                    }));
                    reporting.push(broker);
                }
            }
        }
        reporting.dedup();
        let amount = count(reports.len(), "report");
        if !reports.is_empty() {
            self.args.confirm(format!("Clear {amount}?"))?;
        }
        let request = self.request(Operation::AcknowledgeLoss);
        for broker in reporting {
            admin.retrying(|| admin.scrub(broker, &request)).await?;
        }
        self.args
            .print(&json!({ "acknowledged": reports, "unreachable": unreachable }), || format!("Cleared {amount}."))?;
        Ok(exit::success_if(unreachable.is_empty()))
    }
}
