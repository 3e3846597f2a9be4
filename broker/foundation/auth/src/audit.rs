//! The audit log: logins, denials and administrative changes, as lines with the log target `audit`.
//!
//! Each kind of event has its own rate limit, and each client a share of it, so one client cannot hide other events.
//! Every text is a string field, which both log formats escape. No argument may contain a secret.
//!
//! With an authorizer, a change also becomes an [`Event`] of the audit trail. It waits in the [`outbox`] until the node
//! has stored it, so it never delays the change.

mod event;
mod outbox;
pub mod shares;

use std::collections::BTreeMap;
use std::fmt::{self, Display};
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use goatq_runtime::clock::Clock;
use goatq_runtime::telemetry::metrics::encode::Metric;
use parking_lot::Mutex;
use prometheus_client::collector::Collector;
use prometheus_client::encoding::DescriptorEncoder;
use tokio::sync::Notify;

pub use event::{ConfigValues, Event, EventKind};
use outbox::Outbox;

/// Longer fields are truncated.
const MAX_FIELD_BYTES: usize = 1024;
/// The period of the rate limits.
const WINDOW: Duration = Duration::from_secs(10);
/// The limit for all clients together, as a multiple of the limit for one.
const CLIENT_SHARES: u32 = 10;

/// The client behind an event.
#[derive(Debug, Clone, Copy)]
pub struct Actor<'a> {
    /// `Type:name`. For a failed login, what the client claimed, or empty.
    pub principal: &'a str,
    pub peer: SocketAddr,
    pub listener: &'a str,
}

/// The rate limit of one kind of event.
#[derive(Debug, Default)]
struct Limiter {
    lines_per_client: u32,
    window_start: Duration,
    lines: u32,
    /// Lines in this window. An entry needs a line, which bounds the map.
    by_client: BTreeMap<(IpAddr, String), u32>,
    events: u64,
    suppressed: u64,
    /// Suppressed since the last line.
    unreported: u64,
}

impl Limiter {
    /// Returns `None` to suppress the line, or else the number of lines suppressed since the last one.
    fn admit(&mut self, client: (IpAddr, String), now: Duration) -> Option<u64> {
        if now.saturating_sub(self.window_start) >= WINDOW {
            (self.window_start, self.lines) = (now, 0);
            self.by_client.clear();
        }
        self.events += 1;
        let own = self.by_client.get(&client).copied().unwrap_or(0);
        if own >= self.lines_per_client || self.lines >= self.lines_per_client * CLIENT_SHARES {
            self.suppressed += 1;
            self.unreported += 1;
            return None;
        }
        self.lines += 1;
        self.by_client.insert(client, own + 1);
        Some(std::mem::take(&mut self.unreported))
    }
}

/// A node's audit log. The limiters are named after the `event` field.
pub struct AuditLog {
    clock: Arc<dyn Clock>,
    login: Mutex<Limiter>,
    login_failed: Mutex<Limiter>,
    denied: Mutex<Limiter>,
    change: Mutex<Limiter>,
    /// `None` if the node keeps no trail.
    outbox: Option<Mutex<Outbox>>,
    has_events: Notify,
}

/// Writes a line with the common fields, unless `$user` at the actor's address is over the limit.
macro_rules! write_event {
    ($log:ident.$event:ident, $level:ident, $actor:ident, $user:expr, $($fields:tt)*) => {
        let admitted = $log.$event.lock().admit(($actor.peer.ip(), bounded($user)), $log.clock.monotonic());
        if let Some(suppressed) = admitted {
            tracing::$level!(
                target: "audit",
                event = stringify!($event),
                principal = optional($actor.principal),
                peer = %$actor.peer,
                listener = $actor.listener,
                suppressed = (suppressed > 0).then_some(suppressed),
                $($fields)*
            );
        }
    };
}

impl AuditLog {
    pub fn new(clock: Arc<dyn Clock>) -> Self {
        let limit = |lines_per_client| Mutex::new(Limiter { lines_per_client, ..Limiter::default() });
        Self {
            clock,
            login: limit(100),
            login_failed: limit(20),
            denied: limit(100),
            change: limit(10_000),
            outbox: None,
            has_events: Notify::new(),
        }
    }

    /// Also keeps the changes for the trail.
    #[must_use]
    pub fn with_trail(self, node: i32) -> Self {
        Self { outbox: Some(Mutex::new(Outbox::new(node, self.clock.wall_ms()))), ..self }
    }

    /// Records a successful authentication.
    pub fn login(&self, actor: Actor<'_>, mechanism: &str) {
        write_event!(self.login, info, actor, actor.principal, mechanism, "authenticated");
    }

    /// Records a failed authentication. The limit is per address, because a client can claim any name.
    pub fn login_failed(&self, actor: Actor<'_>, mechanism: &str, reason: impl Display) {
        write_event!(
            self.login_failed,
            warn,
            actor,
            "",
            mechanism = optional(mechanism),
            reason = bounded(&reason),
            "authentication failed"
        );
    }

    /// Records that the client was not authorized for an operation.
    pub fn denied(&self, actor: Actor<'_>, operation: impl Display, resource: impl Display) {
        write_event!(
            self.denied,
            info,
            actor,
            actor.principal,
            operation = bounded(&operation),
            resource = bounded(&resource),
            "authorization denied"
        );
    }

    /// Records a successful administrative change.
    pub fn change(&self, actor: Actor<'_>, action: &'static str, resource: impl Display, details: impl Display) {
        self.log_change(actor, action, &resource, &details);
        self.keep(|| change(actor.principal, Some(actor.peer), action, &resource, &details));
    }

    /// Like [`Self::change`], but writes only the line.
    pub fn log_change(&self, actor: Actor<'_>, action: &'static str, resource: &dyn Display, details: &dyn Display) {
        write_event!(
            self.change,
            info,
            actor,
            actor.principal,
            resource = bounded(resource),
            details = optional(details),
            "{action}"
        );
    }

    /// Records a change that a mirror copied from its source. No client caused it, and the source bounds the rate.
    pub fn mirror_change(&self, mirror: &str, action: &'static str, resource: &str, details: &str) {
        self.change.lock().events += 1;
        let principal = format!("Mirror:{mirror}");
        let resource = bounded(resource);
        let details = optional(details);
        tracing::info!(target: "audit", event = "change", principal, resource, details, "{action}");
        self.keep(|| change(&principal, None, action, &resource, &details.unwrap_or_default()));
    }

    /// Adds a changed config to the trail. The caller logs the request that changed it.
    pub fn keep_config(&self, actor: Actor<'_>, resource: &dyn Display, values: ConfigValues) {
        self.keep(|| {
            let [old, new] = [&values.old, &values.new].map(|value| value.as_deref().unwrap_or("(unset)"));
            let details = format!("{}: {old} -> {new}", values.key);
            let config =
                ConfigValues { key: bounded(values.key), old: values.old.map(bounded), new: values.new.map(bounded) };
            Event {
                config: Some(config),
                ..change(actor.principal, Some(actor.peer), "altered config", resource, &details)
            }
        });
    }

    /// Marks in the trail that this node's previous run may have lost events.
    pub fn keep_gap(&self) {
        self.keep(|| Event {
            kind: EventKind::Gap,
            action: "possible gap".to_owned(),
            details: "This node had crashed, or stopped before it had stored its last events. Its log has them."
                .to_owned(),
            ..Event::default()
        });
    }

    fn keep(&self, event: impl FnOnce() -> Event) {
        if let Some(outbox) = &self.outbox {
            let event = event();
            outbox.lock().push(event, self.clock.wall_ms());
            self.has_events.notify_one();
        }
    }

    /// Takes the events of a dedicated controller, to store them with this node's own. Returns whether it had room.
    pub fn adopt(&self, events: &[String]) -> bool {
        let is_taken = self.outbox.as_ref().is_some_and(|outbox| outbox.lock().adopt(events));
        self.has_events.notify_one();
        is_taken
    }

    /// Counts an event that the trail has refused.
    pub fn count_dropped(&self, principal: &str) {
        if let Some(outbox) = &self.outbox {
            outbox.lock().count_dropped(principal);
            self.has_events.notify_one();
        }
    }

    /// Takes the next events to store, as JSON. `is_last` includes the counts of dropped events before they are due.
    pub fn take_events(&self, max_bytes: usize, is_last: bool) -> Vec<String> {
        let now = if is_last { Duration::MAX } else { self.clock.monotonic() };
        self.outbox.as_ref().map(|outbox| outbox.lock().take(max_bytes, now, self.clock.wall_ms())).unwrap_or_default()
    }

    /// Waits until [`Self::take_events`] may return more.
    pub async fn wait_for_events(&self) {
        match self.outbox.as_ref().and_then(|outbox| outbox.lock().report_time()) {
            Some(due) => {
                let _ =
                    tokio::time::timeout(due.saturating_sub(self.clock.monotonic()), self.has_events.notified()).await;
            }
            None => self.has_events.notified().await,
        }
    }
}

fn change(
    principal: &str,
    peer: Option<SocketAddr>,
    action: &str,
    resource: &dyn Display,
    details: &dyn Display,
) -> Event {
    Event {
        principal: bounded(principal),
        address: peer.map(|peer| peer.ip().to_canonical()),
        action: action.to_owned(),
        resource: bounded(resource),
        details: bounded(details),
        ..Event::default()
    }
}

fn bounded(value: impl Display) -> String {
    let mut text = value.to_string();
    if text.len() > MAX_FIELD_BYTES {
        text.truncate(text.floor_char_boundary(MAX_FIELD_BYTES));
        text.push_str("...");
    }
    text
}

fn optional(value: impl Display) -> Option<String> {
    Some(bounded(value)).filter(|text| !text.is_empty())
}

impl fmt::Debug for AuditLog {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("AuditLog").finish_non_exhaustive()
    }
}

impl Collector for AuditLog {
    fn encode(&self, mut encoder: DescriptorEncoder<'_>) -> fmt::Result {
        let Self { login, login_failed, denied, change, .. } = self;
        let kinds = [("login", login), ("login_failed", login_failed), ("denied", denied), ("change", change)];
        let mut metric = Metric::counter(&mut encoder, "goatq_audit_events", "Audit events, logged or not.")?;
        kinds.iter().try_for_each(|(event, kind)| metric.count(&[("event", event)], kind.lock().events))?;
        let help = "Audit events that the rate limit kept out of the log.";
        let mut metric = Metric::counter(&mut encoder, "goatq_audit_events_suppressed", help)?;
        kinds.iter().try_for_each(|(event, kind)| metric.count(&[("event", event)], kind.lock().suppressed))?;
        let help = "Changes for which the audit trail had no room.";
        let dropped = self.outbox.as_ref().map_or(0, |outbox| outbox.lock().dropped_total);
        Metric::counter(&mut encoder, "goatq_audit_trail_dropped_events", help)?.count(&[], dropped)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_client_cannot_hide_another_and_all_are_bounded() {
        let mut limiter = Limiter { lines_per_client: 2, ..Limiter::default() };
        let mut admit = |user: u32, now| limiter.admit(([10, 0, 0, 1].into(), user.to_string()), now);
        assert_eq!((0..50).filter_map(|_| admit(0, Duration::ZERO)).count(), 2);
        assert_eq!(admit(1, Duration::ZERO), Some(48));
        assert_eq!((2..100).filter_map(|user| admit(user, WINDOW / 2)).count(), 17);
        assert_eq!(admit(0, WINDOW), Some(81));
    }

    #[test]
    fn long_fields_are_truncated_between_characters() {
        assert_eq!(bounded("€".repeat(1000)), "€".repeat(341) + "...");
    }
}
