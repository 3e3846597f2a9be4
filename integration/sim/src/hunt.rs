//! Judges a run with a planted defect. Only the violation that the defect is meant to cause counts as finding it.

use std::process::Output;

use crate::defect::Defect;

/// Returns the line in which a run reports a violation that is expected of the defect.
pub fn expected_violation(defect: Defect, run: &Output) -> Option<String> {
    // A panic exits with 101, and a killed process has no code.
    if run.status.code() != Some(1) {
        return None;
    }
    let text = String::from_utf8_lossy(&run.stdout);
    let mut violations = text.lines().filter(|line| line.starts_with("VIOLATION"));
    violations.find(|line| symptoms(defect).iter().any(|symptom| line.contains(symptom))).map(str::to_owned)
}

/// Returns parts of the messages of the checks that the defect breaks.
fn symptoms(defect: Defect) -> &'static [&'static str] {
    match defect.name() {
        "ack-before-sync" | "handover-to-lagging-follower" => &["record lost"],
        // The history keeps an acknowledgement with acks=1 as a read of that offset.
        "ack-before-receipt" => &["non-repeatable read"],
        "high-watermark-before-isr" | "truncation-to-high-watermark" => {
            &["member lacks committed records", "record lost", "non-repeatable read"]
        }
        "one-sync-commits" => &["committed without a majority of syncs"],
        "isr-without-epoch" | "lead-without-comparison" | "restart-clears-crash-mark" | "unfenced-comparison" => {
            &["member lacks committed records"]
        }
        "stale-controller" => {
            &["is not in the ISR", "member lacks committed records", "two leaders", "metadata diverged"]
        }
        "delete-unknown-logs" => &["no copy is deleted"],
        "form-without-proof" => &["one history"],
        "delete-before-upload-recorded" => &["deleted before their upload was recorded"],
        "forget-queue-locks" => &["while its lock lasts", "holds its key", "single active consumer"],
        "unreachable-controller" => &["a healthy broker is fenced", "took no write", "made no metadata change"],
        "retry-storm" => &["a cluster without clients is busy"],
        "incomplete-backup" => &["the backup lacks records"],
        "foreign-clean-up" => &["every replica has been read from its start"],
        "shared-follower-budget" => &["beside the neighbors"],
        "spreading-log-start" => &["damage became a deletion"],
        "cut-overlapping-segment" => &["the last copy is destroyed"],
        "unbounded-pipeline" => &["without a fault, a replica left the ISR"],
        "refusal-when-behind" => &["records out of order"],
        "aborts-after-retention" => &["an aborted record was delivered"],
        "empty-read-after-move" => &["never reached a worker", "neither accepted nor dead-lettered"],
        "split-coordinator-batch" => &["a coordinator cannot load an intact log"],
        _ => &[],
    }
}
