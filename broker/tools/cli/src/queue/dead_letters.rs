//! `goatq queue dead-letters`.

use std::process::ExitCode;

use clap::Args;
use goatq_admin::Admin;
use goatq_admin::dead_letters::{DeadLetter, DeadLetterPage};

use crate::connect::{ClientArgs, warn};
use crate::table::{Table, optional};

/// The most characters of a value in the table.
const VALUE_WIDTH: usize = 40;

#[derive(Debug, Args)]
pub struct DeadLetters {
    /// Name of the queue.
    queue: String,
    /// List those below this offset of the dead-letter topic [default: its end]
    #[arg(long, value_name = "OFFSET")]
    before: Option<i64>,
}

impl DeadLetters {
    pub(super) async fn run(&self, admin: &Admin, args: &ClientArgs) -> anyhow::Result<ExitCode> {
        let mut page = admin.dead_letters(&self.queue, self.before).await?;
        for DeadLetter { record, transaction, .. } in &mut page.letters {
            // The mark stays out of the output that scripts read.
            if let Some(transaction) = transaction.take() {
                let place = format!("partition {}, offset {}", record.partition, record.offset);
                warn(&format!("the job in the dead letter at {place} {}", transaction.predicate()));
            }
        }
        args.finish(&page, || table(&page))
    }
}

fn table(page: &DeadLetterPage) -> String {
    let mut table = Table::new(&["PARTITION", "OFFSET", "DELIVERIES", "REDRIVEN", "REASON", "VALUE"]);
    for DeadLetter { record, reason, deliveries, redriven, .. } in &page.letters {
        let value = record.value.as_deref().map(String::from_utf8_lossy);
        table.row(&[
            &record.partition,
            &record.offset,
            &optional(*deliveries),
            &optional(redriven.map(|redriven| if redriven { "yes" } else { "no" })),
            &optional(reason.as_ref()),
            &optional(value.map(|value| value.chars().take(VALUE_WIDTH).collect::<String>())),
        ]);
    }
    let older = page.older.map(|offset| format!("For older ones, pass --before {offset}.\n"));
    table.or("No dead letters.") + &older.unwrap_or_default()
}
