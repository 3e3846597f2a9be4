//! Findings about tiered storage.

use goatq_rpc::describe_tiering::TieringStatus;

use super::{Finding, Severity};

pub(super) const CHECK: &str = "tiered-storage";
/// A store that takes longer to write and read a small object is slow.
const SLOW_PROBE_SECONDS: f64 = 2.0;

pub(super) fn findings(node: i32, status: &TieringStatus) -> Vec<Finding> {
    let finding =
        |severity, summary: &str, remedy| Finding::new(severity, CHECK, format!("node {node} {summary}"), remedy);
    let check_store = "Check the store, remote.log.storage.url and the credentials. Local logs grow meanwhile.";
    let restore = "Restore the object from a copy of the bucket. Until then, consumers can seek past the offsets with a \
        wrong checksum, or else past the object's end.";
    let catch_up = "Check the store's throughput, remote.log.manager.copy.max.bytes.per.second and open transactions.";
    let is_up = status.store_error.is_none();
    let slow = (is_up && status.probe_seconds > SLOW_PROBE_SECONDS)
        .then(|| format!("a probe took {:.1} s", status.probe_seconds));
    let findings = [
        finding(Severity::Critical, "cannot use the object store", check_store).affecting(status.store_error.iter()),
        finding(Severity::Critical, "found missing or corrupt objects", restore).affecting(status.damage.iter()),
        finding(Severity::Warning, "has a slow object store", check_store).affecting(slow.iter()),
        finding(Severity::Warning, "has failing tiered partitions", check_store)
            .affecting(status.failures.iter().filter(|_| is_up)),
        finding(Severity::Warning, "is behind with uploads", catch_up).affecting(status.lagging.iter()),
    ];
    findings.into_iter().flatten().collect()
}
