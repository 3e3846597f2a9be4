//! `goatq transaction`: the transactional ids that coordinators know.

use std::process::ExitCode;

use clap::Subcommand;
use goatq_admin::transactional_ids::Transaction;
use goatq_admin::{Admin, AdminError, ErrorKind};
use goatq_runtime::clock::{Clock, SystemClock};
use serde_json::json;

use crate::connect::ClientArgs;
use crate::table::{Table, age, escape, list};

#[derive(Debug, Subcommand)]
pub enum TransactionCommand {
    /// List transactional ids with their state.
    #[command(alias = "ls")]
    List {
        /// Only those with an open transaction.
        #[arg(long)]
        open: bool,
    },
    /// Show a transactional id's producer, and the partitions of its open transaction.
    Describe {
        /// The producer's transactional.id.
        id: String,
    },
    /// Abort an open transaction, and fence its producer.
    Abort {
        /// The producer's transactional.id.
        id: String,
    },
}

pub(crate) async fn run(admin: &Admin, args: &ClientArgs, command: &TransactionCommand) -> anyhow::Result<ExitCode> {
    match command {
        TransactionCommand::List { open } => {
            let mut all = admin.transactions().await?;
            all.retain(|transaction| !open || transaction.is_open());
            args.finish(&all, || summaries(&all))
        }
        TransactionCommand::Describe { id } => {
            let transaction = admin.transaction(id).await?;
            let mut table = Table::new(&["TOPIC", "PARTITIONS"]);
            transaction.partitions.iter().for_each(|(topic, partitions)| table.row(&[topic, &list(partitions)]));
            let summary = summaries(std::slice::from_ref(&transaction));
            args.finish(&transaction, || format!("{summary}\n{}", table.or("No partition is in a transaction.")))
        }
        TransactionCommand::Abort { id } => abort(admin, args, id).await,
    }
}

fn summaries(all: &[Transaction]) -> String {
    let now_ms = SystemClock::new().wall_ms();
    let mut table = Table::new(&["ID", "STATE", "OPEN-FOR", "TIMEOUT", "PRODUCER", "EPOCH", "COORDINATOR"]);
    for transaction in all {
        let Transaction { transactional_id, state, producer_id, producer_epoch, coordinator, .. } = transaction;
        let start_ms = transaction.start_time.filter(|_| transaction.is_open());
        let open_for = age(start_ms.map(|start_ms| now_ms.saturating_sub(start_ms).max(0)));
        let timeout = age(Some(transaction.timeout_ms.into()));
        table.row(&[transactional_id, state, &open_for, &timeout, producer_id, producer_epoch, coordinator]);
    }
    table.or("No transactions.")
}

async fn abort(admin: &Admin, args: &ClientArgs, id: &str) -> anyhow::Result<ExitCode> {
    let transaction = admin.transaction(id).await?;
    if !transaction.is_ongoing() {
        let text = format!("{id} has no transaction to abort; its state is {}.", transaction.state);
        return args.finish(&json!({ "name": id, "status": "unchanged" }), || escape(&text));
    }
    args.confirm(format!("Abort the transaction of {id}? Its producer will be fenced, and must be restarted."))?;
    let current = admin.transaction(id).await?;
    if !current.is_ongoing() || current.start_time != transaction.start_time {
        let message = format!("the producer of {id} has ended that transaction meanwhile; nothing was aborted");
        return Err(AdminError::new(ErrorKind::Conflict, message).into());
    }
    admin.fence_producer(&transaction).await?;
    args.finish(&json!({ "name": id, "status": "aborted" }), || escape(&format!("Aborted the transaction of {id}.")))
}
