//! Runs a request. Each handler checks the user's rights before it reveals whether something exists.

mod compatibility;
mod config;
mod delete;
mod draft;
mod ids;
mod lists;
mod lookup;
mod mode;
mod register;
mod versions;
mod view;

use goatq_schema::{InvalidSchema, SchemaType, memory};
use serde_json::json;

use crate::access::Right;
use crate::outcome::{Code, Refusal};
use crate::request::{Query, Route};
use crate::subject::Subject;
use crate::{Access, Cache, Outcome, Record, Registry, Request};

/// The records of one request, which the driver appends as one batch.
const MAX_OUTCOME_BYTES: usize = 3 << 20;
/// What a batch needs for each record, beside its key and value.
const RECORD_OVERHEAD_BYTES: usize = 16;
/// The release of Confluent's registry whose API this is.
const API_VERSION: &str = "8.2.1";

pub struct Context<'a> {
    pub access: &'a dyn Access,
    pub cache: &'a Cache,
    pub cluster_id: &'a str,
}

type Handled = Result<Outcome, Refusal>;

impl Registry {
    pub fn handle(&self, request: &Request, cx: &Context<'_>) -> Outcome {
        if let Err(shortfall) = memory::reserve(memory::json_bytes(&request.body)) {
            return Refusal::from(InvalidSchema::from(shortfall)).into();
        }
        let call = Call { registry: self, cx, query: &request.query, body: &request.body };
        call.dispatch(&request.route).and_then(|outcome| self.finish(outcome)).unwrap_or_else(Outcome::from)
    }

    /// Settles conflicts, repeats each tombstone for the other spellings of its key, and bounds the batch.
    fn finish(&self, mut outcome: Outcome) -> Handled {
        let mut records = self.settle_conflicts(&mut outcome);
        let tombstones = outcome.records.iter().filter(|record| record.value.is_none());
        let spellings = tombstones.filter_map(|record| self.spellings.get(&record.key)).flatten();
        records.extend(spellings.map(|key| Record { key: key.clone(), value: None }));
        records.append(&mut outcome.records);

        let size = |record: &Record| record.key.len() + record.value.as_ref().map_or(0, |value| value.len());
        let bytes: usize = records.iter().map(|record| size(record) + RECORD_OVERHEAD_BYTES).sum();
        if bytes > MAX_OUTCOME_BYTES {
            let message = format!(
                "The request would write {bytes} bytes, and the limit is {MAX_OUTCOME_BYTES}; send a smaller schema or \
                 config, or delete versions one by one"
            );
            return Err(Refusal::new(Code::TooLarge, message));
        }
        Ok(Outcome { records, ..outcome })
    }
}

/// One request on one snapshot.
struct Call<'a> {
    registry: &'a Registry,
    cx: &'a Context<'a>,
    query: &'a Query,
    body: &'a [u8],
}

impl Call<'_> {
    fn dispatch(&self, route: &Route) -> Handled {
        match route {
            Route::Root => Ok(Outcome::json(&json!({}))),
            Route::ClusterId => {
                let clusters =
                    json!({ "kafka-cluster": self.cx.cluster_id, "schema-registry-cluster": "schema-registry" });
                Ok(Outcome::json(&json!({ "scope": { "path": [], "clusters": clusters } })))
            }
            Route::ServerVersion => {
                let build = concat!("goatq-", env!("CARGO_PKG_VERSION"));
                Ok(Outcome::json(&json!({ "version": API_VERSION, "commitId": build })))
            }
            Route::Types => Ok(Outcome::json(&SchemaType::ALL)),
            Route::Associations => Ok(Outcome::json(&json!([]))),
            Route::Contexts => self.list_contexts(),
            Route::DeleteContext(context) => self.delete_context(context),
            Route::Subjects(prefix) => self.list_subjects(prefix),
            Route::Schemas(prefix) => self.list_schemas(prefix),
            Route::ById(id, hint, shape) => self.get_by_id(*id, hint, *shape),
            Route::SubjectsOfId(id, hint) => self.subjects_of_id(*id, hint),
            Route::VersionsOfId(id, hint) => self.versions_of_id(*id, hint),
            Route::ByGuid(guid) => self.get_by_guid(*guid),
            Route::IdsOfGuid(guid) => self.ids_of_guid(*guid),
            Route::Versions(subject) => self.list_versions(subject),
            Route::Version(subject, version, shape) => self.get_version(subject, *version, *shape),
            Route::ReferencedBy(subject, version) => self.referenced_by(subject, *version),
            Route::WithMetadata(subject) => self.latest_with_metadata(subject),
            Route::LookUp(subject) => self.look_up(subject),
            Route::Register(subject) => self.register(subject),
            Route::Check(subject, version) => self.check_compatibility(subject, *version),
            Route::DeleteSubject(subject) => self.delete_subject(subject),
            Route::DeleteVersion(subject, version) => self.delete_version(subject, *version),
            Route::GetConfig(scope) => self.get_config(scope),
            Route::SetConfig(scope) => self.set_config(scope),
            Route::DeleteConfig(scope) => self.delete_config(scope),
            Route::GetMode(scope) => self.get_mode(scope),
            Route::SetMode(scope) => self.set_mode(scope),
            Route::DeleteMode(scope) => self.delete_mode(scope),
        }
    }

    fn may(&self, right: Right, subject: &Subject) -> bool {
        right.is_granted(self.cx.access, Some(subject))
    }

    fn require(&self, right: Right, subject: &Subject) -> Result<(), Refusal> {
        if self.may(right, subject) { Ok(()) } else { Err(right.denial(Some(subject), &describe(subject))) }
    }

    /// Requires a right on a subject, or on the whole registry if `scope` is a context.
    fn require_on_scope(&self, right: Right, scope: &Subject) -> Result<(), Refusal> {
        if !scope.is_context() {
            return self.require(right, scope);
        }
        if right.is_granted(self.cx.access, None) { Ok(()) } else { Err(right.denial(None, "the whole registry")) }
    }

    /// Returns the subject that a path means. An alias needs the right on its target too.
    fn open(&self, right: Right, subject: &Subject) -> Result<Subject, Refusal> {
        self.require(right, subject)?;
        let target = self.registry.unalias(subject.clone());
        if target != *subject && !self.may(right, &target) {
            return Err(right.denial(Some(&target), &format!("the target of alias '{subject}'")));
        }
        Ok(target)
    }

    fn require_writable(&self, scope: &Subject) -> Result<(), Refusal> {
        if !self.registry.effective_mode(scope).is_read_only() {
            return Ok(());
        }
        let message = format!("Read-only mode applies to {}; set the mode to READWRITE first", describe(scope));
        Err(Refusal::new(Code::NotPermitted, message))
    }
}

fn describe(scope: &Subject) -> String {
    if scope.is_context() { format!("context '{}'", scope.context()) } else { format!("subject '{scope}'") }
}
