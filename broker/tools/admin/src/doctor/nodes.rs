//! Rules about the quorum, disks and certificates.

use std::collections::BTreeSet;

use goatq_protocol::message::describe_log_dirs::DescribeLogDirsResult;
use goatq_storage::health::Reserve;
use goatq_storage::io::Space;
use jiff::Timestamp;

use super::Finding;
use super::Severity::{Critical, Warning};
use crate::cluster::{Cluster, Quorum};
use crate::configs::{ConfigEntry, value_of};

pub(crate) const RESERVE_KEYS: [&str; 2] = ["log.dir.reserve.bytes", "log.dir.reserve.percent"];
const LOW_SPACE_PERCENT: u64 = 15;
const CERTIFICATE_WARNING_DAYS: i64 = 30;
const CERTIFICATE_CRITICAL_DAYS: i64 = 7;
const SECONDS_PER_DAY: i64 = 86_400;

pub(super) fn quorum(quorum: &Quorum) -> Option<Finding> {
    let silent = quorum.voters.iter().filter(|voter| !voter.responsive).map(|voter| voter.id);
    if quorum.has_majority {
        let remedy = "Start them, or check that their controller ports are reachable. Run `goatq cluster remove-voter \
                      ID` for one that will not return.";
        return Finding::new(Warning, "quorum", "voters do not respond", remedy).affecting(silent);
    }
    let summary = "no metadata quorum: no broker that responds can reach a majority of the voters";
    let remedy = "Start the voters that are down, and check the network between them. Run `goatq cluster recover` only \
                  if most of them have lost their disks.";
    let named = Finding::new(Critical, "quorum", format!("{summary}; these voters do not respond"), remedy);
    named.affecting(silent).or_else(|| Some(Finding::new(Critical, "quorum", summary, remedy)))
}

pub(super) fn maintenance(brokers: &BTreeSet<i32>) -> Option<Finding> {
    let summary = "brokers are in maintenance, so the balancer does not replace their replicas";
    let remedy = "Run `goatq cluster maintenance ID --end` when the work is done.";
    Finding::new(Warning, "brokers", summary, remedy).affecting(brokers.iter())
}

pub(super) fn few_voters(quorum: &Quorum, cluster: &Cluster) -> Option<Finding> {
    let summary = "with fewer than three voters, the quorum survives no failure";
    let remedy = "Start more controllers and run `goatq cluster add-voter` for each.";
    let is_fragile = quorum.has_majority && quorum.voters.len() < 3 && cluster.brokers.len() > 1;
    is_fragile.then(|| Finding::new(Warning, "quorum", summary, remedy))
}

pub(crate) fn reserve(configs: &[ConfigEntry]) -> Reserve {
    let [bytes, percent] = RESERVE_KEYS;
    Reserve {
        bytes: value_of(configs, bytes).unwrap_or_default(),
        percent: value_of(configs, percent).unwrap_or_default(),
    }
}

pub(super) fn disks(id: i32, dirs: &[DescribeLogDirsResult], configs: &[ConfigEntry]) -> Vec<Finding> {
    let reserve = reserve(configs);
    let findings = dirs.iter().filter_map(|dir| {
        let path = &dir.log_dir;
        if dir.error_code != 0 {
            let summary = format!("node {id}: log directory {path} is offline");
            let remedy = "Repair or replace its disk and restart the node. Keep the old disk until every partition has \
                          a leader: it may hold the only copy of some.";
            return Some(Finding::new(Critical, "disks", summary, remedy));
        }
        let space = Space { total: dir.total_bytes.try_into().ok()?, available: dir.usable_bytes.try_into().ok()? };
        let remedy = "Add space, or move replicas with `goatq cluster move`. Lower retention only for records that nobody needs.";
        if !reserve.leaves_space(space, false) {
            let state = if reserve.leaves_space(space, true) { "disk nearly full" } else { "disk full" };
            let free = space.available;
            let limit = reserve.on(space);
            let summary =
                format!("node {id}: {state}: {path} has {free} bytes free, and produce requests fail below {limit}");
            return Some(Finding::new(Critical, "disks", summary, remedy));
        }
        let free = space.available.checked_div(space.total / 100).filter(|free| *free < LOW_SPACE_PERCENT)?;
        Some(Finding::new(Warning, "disks", format!("node {id}: {path} has {free}% of its space free"), remedy))
    });
    findings.collect()
}

/// Checks a broker's list of `LISTENER:STORE:UNIX_SECONDS`.
pub(super) fn certificates(id: i32, expiries: &str, now_seconds: i64) -> Vec<Finding> {
    let findings = expiries.split(',').filter_map(|entry| {
        let (name, expiry) = entry.rsplit_once(':')?;
        let ((listener, store), expiry) = (name.rsplit_once(':')?, Timestamp::from_second(expiry.parse().ok()?).ok()?);
        let (severity, verb) = match (expiry.as_second() - now_seconds).div_euclid(SECONDS_PER_DAY) {
            ..0 => (Critical, "expired"),
            0..CERTIFICATE_CRITICAL_DAYS => (Critical, "expires"),
            CERTIFICATE_CRITICAL_DAYS..CERTIFICATE_WARNING_DAYS => (Warning, "expires"),
            _ => return None,
        };
        let summary = format!("node {id}: a certificate in the {store} of listener {listener} {verb} at {expiry}");
        let remedy = "Renew it and replace the file; the node reloads it without a restart.";
        Some(Finding::new(severity, "certificates", summary, remedy))
    });
    findings.collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn certificates_grow_more_urgent_as_they_expire() {
        for (days_left, expected) in [(30, None), (29, Some(Warning)), (6, Some(Critical)), (-1, Some(Critical))] {
            let found = certificates(1, "SSL:keystore:1000000000", 1_000_000_000 - days_left * SECONDS_PER_DAY).pop();
            assert_eq!(found.as_ref().map(|finding| finding.severity), expected);
            assert_eq!(found.is_some_and(|finding| finding.summary.contains("expired at 2001-09-09")), days_left < 0);
        }
    }

    #[test]
    fn low_space_warns_and_an_offline_directory_is_critical() {
        for (usable_bytes, error_code, expected) in [(150, 0, None), (149, 0, Some(Warning)), (-1, 56, Some(Critical))]
        {
            let dir = DescribeLogDirsResult { total_bytes: 1000, usable_bytes, error_code, ..Default::default() };
            assert_eq!(disks(1, &[dir], &[]).pop().map(|finding| finding.severity), expected);
        }
    }
}
