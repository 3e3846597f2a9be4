//! Searches the audit trail, from its newest event backwards. It reads the trail's topic as a consumer does.

use std::collections::BTreeSet;
use std::ops::Range;
use std::time::Duration;

use goatq_auth::audit::{Event, EventKind};
use goatq_metadata::format::Gate;
use goatq_metadata::topic_name::AUDIT_TOPIC;
use serde::Serialize;

use super::consume::{Cursor, FetchLimits};
use super::offsets::Position;
use super::plan::{invalid, typed_principal};
use super::{Admin, AdminError, ErrorKind, Result};

pub const DEFAULT_LIMIT: usize = 50;
/// The most events that one search returns.
pub const MAX_LIMIT: usize = 10_000;
/// The most records that one search reads.
const MAX_SEARCHED: i64 = 200_000;
/// The records that are read at a time.
const WINDOW: i64 = 2_000;
/// A record has its leader's time, which may be behind that of the event's node.
const CLOCK_SKEW_MS: i64 = 300_000;

/// A search, as it was typed.
#[derive(Debug, Clone, Default)]
pub struct AuditQuery {
    pub since_ms: Option<i64>,
    pub until_ms: Option<i64>,
    pub principal: Option<String>,
    /// A part of the event's resource or details.
    pub resource: Option<String>,
    pub limit: usize,
    /// Continues a search from its [`AuditPage::older`].
    pub before: Option<i64>,
}

#[derive(Debug, Default, Serialize)]
pub struct AuditPage {
    /// The newest first. Gaps and dropped events that may concern the search are included.
    pub events: Vec<Event>,
    /// Where the search continues, unless it has covered its whole time.
    pub older: Option<i64>,
    /// When the oldest event of the trail happened, if the search has come that far.
    pub begins_ms: Option<i64>,
    pub warnings: Vec<String>,
}

impl AuditQuery {
    fn parse(&self) -> Result<Self> {
        if !(1..=MAX_LIMIT).contains(&self.limit) {
            return Err(invalid(format!("the limit must be between 1 and {MAX_LIMIT}")));
        }
        if self.until_ms.is_some_and(|until_ms| Some(until_ms) < self.since_ms) {
            return Err(invalid("the search ends before it begins"));
        }
        Ok(Self {
            principal: self.principal.as_deref().map(str::trim).map(typed_principal).transpose()?,
            resource: self.resource.as_deref().map(|resource| resource.trim().to_lowercase()),
            ..*self
        })
    }

    fn matches(&self, event: &Event) -> bool {
        let is_change = event.kind == EventKind::Change;
        let mentions = |part: &str| [&event.resource, &event.details].iter().any(|it| it.to_lowercase().contains(part));
        (self.since_ms.unwrap_or(i64::MIN)..=self.until_ms.unwrap_or(i64::MAX)).contains(&event.time_ms)
            && self.principal.as_ref().is_none_or(|wanted| *wanted == event.principal || event.principal.is_empty())
            && self.resource.as_deref().is_none_or(|part| !is_change || mentions(part))
    }
}

impl Admin {
    pub async fn search_audit(&self, query: &AuditQuery) -> Result<AuditPage> {
        let query = query.parse()?;
        self.require_trail().await?;
        let mut page = AuditPage::default();
        for broker in self.cluster().await?.brokers.iter().filter(|broker| broker.fenced) {
            page.warnings
                .push(format!("Broker {} is offline. If it has crashed, its last events may be missing.", broker.id));
        }
        let whole = match self.seek(AUDIT_TOPIC, &[0], Position::Start, false).await {
            Err(error) if error.kind == ErrorKind::NotFound => return Ok(page),
            Err(error) if error.kind == ErrorKind::Denied => {
                return Err(AdminError::new(ErrorKind::Denied, "the audit trail needs Alter on the cluster"));
            }
            whole => whole?,
        };
        let first = match query.since_ms {
            Some(since_ms) => {
                let position = Position::Timestamp(since_ms.saturating_sub(CLOCK_SKEW_MS).max(0));
                self.seek(AUDIT_TOPIC, &[0], position, false).await?.next[&0]
            }
            None => whole.next[&0],
        };
        let mut end = query.before.unwrap_or(i64::MAX).min(whole.end[&0]);
        let last = first.max(end.saturating_sub(MAX_SEARCHED));
        let mut ids = BTreeSet::new();
        while end > last {
            let start = last.max(end - WINDOW);
            for (offset, event) in self.read_events(&whole, start..end).await?.into_iter().rev() {
                page.begins_ms = (offset == whole.next[&0]).then_some(event.time_ms);
                if !query.matches(&event) || !ids.insert(event.id.clone()) {
                    continue;
                }
                if page.events.len() == query.limit {
                    return Ok(AuditPage { older: Some(offset + 1), begins_ms: None, ..page });
                }
                page.events.push(event);
            }
            end = start;
        }
        Ok(AuditPage { older: (last > first).then_some(last), ..page })
    }

    async fn require_trail(&self) -> Result<()> {
        let refuse = |message| Err(AdminError::new(ErrorKind::Conflict, message));
        if !self.own_access().await?.has_authorizer {
            return refuse("only a cluster with an authorizer keeps an audit trail; set authorizer.class.name");
        }
        if self.format_levels().await?.0 < Gate::AuditTrail.level() {
            return refuse("the audit trail begins at format level 6; run `goatq cluster upgrade`");
        }
        Ok(())
    }

    /// Returns the events at these offsets, the oldest first.
    async fn read_events(&self, trail: &Cursor, offsets: Range<i64>) -> Result<Vec<(i64, Event)>> {
        let mut cursor = Cursor { next: [(0, offsets.start)].into(), ..trail.clone() };
        let mut events = Vec::new();
        while cursor.next[&0] < offsets.end && !cursor.at_end() {
            let max_records = offsets.end.abs_diff(cursor.next[&0]) as usize;
            let limits = FetchLimits { max_records, max_bytes: 1 << 20, wait: Duration::ZERO };
            for record in self.fetch(&mut cursor, limits).await? {
                let unreadable = || {
                    let message = format!("record {} of {AUDIT_TOPIC} is not an audit event", record.offset);
                    AdminError::new(ErrorKind::Failed, message)
                };
                events.push((record.offset, record.value.as_deref().and_then(Event::decode).ok_or_else(unreadable)?));
            }
        }
        events.retain(|(offset, _)| offsets.contains(offset));
        Ok(events)
    }
}
