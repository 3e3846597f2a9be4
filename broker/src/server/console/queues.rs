//! Creates, changes and purges queues, and lists and redrives their dead letters.

use std::cell::RefCell;

use axum::response::Response;
use goatq_admin::offsets::Position;
use goatq_admin::plan::configs::values;
use goatq_admin::queue_setup::configs::Changes;
use goatq_admin::queue_setup::{self, NewQueue, Operator, QueueChange, Usage};
use goatq_admin::{AdminError, ErrorKind};
use goatq_filter::{Filter, Verdict};
use serde::{Deserialize, Serialize};

use super::call::{Call, invalid, json};
use super::changes::{DRY_RUN, preview};
use crate::server::http::error::Result;

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Create {
    name: String,
    topic: Option<String>,
    partitions: Option<i32>,
    replication_factor: Option<i16>,
    #[serde(default)]
    configs: Changes,
    confirmed: Option<bool>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Alter {
    configs: Changes,
    confirmed: Option<bool>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Purge {
    confirmed: Option<bool>,
}

#[derive(Default, Serialize)]
struct Outcome {
    /// If set, nothing has changed, and the call must be repeated with `confirmed`.
    question: Option<String>,
    notes: Vec<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    purged: Option<i64>,
}

struct Browser {
    /// The console always sends it. A script that leaves it out gets warnings as notes.
    confirmed: Option<bool>,
    now_ms: i64,
    outcome: RefCell<Outcome>,
}

impl Operator for Browser {
    fn note(&self, text: &str) {
        self.outcome.borrow_mut().notes.push(text.to_owned());
    }

    fn warn(&self, text: &str) -> anyhow::Result<()> {
        if self.confirmed.is_some() {
            return self.confirm(&format!("{text} Apply it?"));
        }
        self.note(text);
        Ok(())
    }

    fn proceed(&self) -> anyhow::Result<()> {
        let has_notes = !self.outcome.borrow().notes.is_empty();
        if has_notes && self.confirmed.is_some() { self.confirm("Apply it?") } else { Ok(()) }
    }

    fn now_ms(&self) -> i64 {
        self.now_ms
    }

    fn confirm(&self, question: &str) -> anyhow::Result<()> {
        if self.confirmed != Some(true) {
            self.outcome.borrow_mut().question = Some(question.to_owned());
            anyhow::bail!("not confirmed");
        }
        Ok(())
    }
}

impl Browser {
    fn new(call: &Call, confirmed: Option<bool>) -> Self {
        Self { confirmed, now_ms: call.user.node.clock.wall_ms(), outcome: RefCell::default() }
    }

    fn respond(&self, result: anyhow::Result<Option<i64>>) -> Result<Response> {
        let outcome = self.outcome.take();
        json(match result {
            Ok(purged) => Ok(Outcome { purged, ..outcome }),
            Err(_) if outcome.question.is_some() => Ok(outcome),
            Err(error) => Err(match error.downcast_ref::<AdminError>() {
                Some(cause) if error.chain().count() > 1 => cause.clone().about(&error),
                Some(cause) => cause.clone(),
                None if error.is::<Usage>() => AdminError::new(ErrorKind::Invalid, error.to_string()),
                None => AdminError::new(ErrorKind::Failed, format!("{error:#}")),
            }),
        })
    }
}

pub(super) async fn create(call: &Call) -> Result<Response> {
    let Create { name: queue, topic, partitions, replication_factor, configs, confirmed } = call.body()?;
    let settings = values(configs)?;
    let new = NewQueue {
        queue,
        topic,
        partitions,
        replication_factor,
        from: Position::Start,
        if_not_exists: false,
        settings,
    };
    let browser = Browser::new(call, confirmed);
    browser.respond(new.create(&call.admin, &browser).await.map(|_| None))
}

pub(super) async fn alter(call: &Call) -> Result<Response> {
    let Alter { configs, confirmed } = call.body()?;
    let settings = values(configs)?;
    let change = QueueChange { queue: call.parameter("name")?.to_owned(), topic: None, settings };
    let browser = Browser::new(call, confirmed);
    // The form removes a config when its line is gone, which is easy to overlook.
    let removed = Vec::from_iter(change.settings.iter().filter(|(_, value)| value.is_none()).map(|(key, _)| &**key));
    if confirmed.is_some() && !removed.is_empty() {
        browser.note(&format!("This removes {}.", removed.join(", ")));
    }
    browser.respond(change.apply(&call.admin, &browser).await.map(|()| None))
}

pub(super) async fn purge(call: &Call) -> Result<Response> {
    let Purge { confirmed } = call.body()?;
    let is_preview = call.flag(DRY_RUN)?;
    let browser = Browser::new(call, if is_preview { None } else { confirmed });
    let purged = queue_setup::purge(&call.admin, &browser, call.parameter("name")?).await;
    if is_preview && let Outcome { question: Some(question), notes, .. } = browser.outcome.take() {
        return preview(question, notes);
    }
    browser.respond(purged.map(Some))
}

pub(super) async fn dead_letters(call: &Call) -> Result<Response> {
    let before = call.query.get("before").map(|offset| offset.parse()).transpose();
    let before = before.map_err(|_| invalid("query parameter before is not an offset"))?;
    let queue = call.parameter("name")?;
    let Some(text) = call.query.get("filter") else { return json(call.admin.dead_letters(queue, before).await) };
    let filter = Filter::new(text, "")?;
    let matches = async |letter: &_| filter.judge(letter, &mut None).await == Verdict::Match;
    json(call.admin.search_dead_letters(queue, before, matches).await)
}

pub(super) async fn redrive(call: &Call) -> Result<Response> {
    let (chosen, now_ms): (Vec<_>, _) = (call.body()?, call.user.node.clock.wall_ms());
    json(call.admin.redrive_chosen(call.parameter("name")?, &chosen, now_ms).await)
}
