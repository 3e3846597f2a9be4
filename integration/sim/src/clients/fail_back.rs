//! The operator who moves back to the primary, after both clusters have changed since the promotion.

use std::cell::Cell;
use std::collections::BTreeMap;
use std::rc::Rc;

use goatq_metadata::decide::mirrors::CreateMirror;
use goatq_metadata::record::MirrorRecord;
use goatq_protocol::ErrorCode;
use goatq_protocol::message::alter_user_scram_credentials::{
    AlterUserScramCredentialsRequest, ScramCredentialDeletion, ScramCredentialUpsertion,
};
use goatq_traffic::client::Client;
use goatq_traffic::group::{Committer, commit, coordinator};
use goatq_traffic::history::Value;
use goatq_traffic::{LOAD, Shared, random_sleep};
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};
use serde_json::{Value as Json, json};

use super::combined::schemas;
use super::mirror::{MirrorOperator, call, group_offset, try_produce};
use crate::machine::{PORT, host};

/// The primary creates this user, and the standby deletes it.
pub(crate) const REVOKED_USER: &str = "revoked";
/// Only the standby creates this user.
pub(crate) const NEW_USER: &str = "newcomer";
/// The first commits in both clusters, and the second only in the primary.
const GROUPS: [&str; 2] = ["returning", "left-behind"];

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Phase {
    Diverging,
    Reversing,
    Following,
    Checked,
}

pub(crate) struct FailBack {
    pub(crate) shared: Rc<Shared>,
    pub(crate) standby: Vec<i32>,
    pub(crate) has_schemas: bool,
    /// Promotes the reversed mirror.
    pub(crate) operator: MirrorOperator,
    pub(crate) phase: Cell<Phase>,
}

impl FailBack {
    pub(crate) async fn run(&self) -> Result<(), String> {
        let shared = &*self.shared;
        let mut primary = Client::new(shared, StdRng::seed_from_u64(shared.seed));
        let mut standby = Client::new(shared, StdRng::seed_from_u64(!shared.seed)).with_nodes(self.standby.clone());
        if primary.rng.random_bool(0.7) {
            self.change(&mut primary, 3_000, &GROUPS, 1_000_000).await;
        }
        let schemas = self.change(&mut standby, 3_001, &GROUPS[..1], 0).await;
        set_user(&mut standby, REVOKED_USER, false).await;
        set_user(&mut standby, NEW_USER, true).await;

        self.phase.set(Phase::Reversing);
        let source = Vec::from_iter(self.standby.iter().map(|id| format!("{}:{PORT}", host(*id)))).join(",");
        let mirror = MirrorRecord { name: "m".into(), source: source.into(), ..MirrorRecord::default() };
        let reverse = json!({ "reverse": CreateMirror { mirror, replace: false, validate_only: false } });
        let is_done =
            |result: Json| result["Ok"].is_object() || result["Err"]["code"] == ErrorCode::DuplicateResource.code();
        while !is_done(call(shared, &mut primary, &reverse).await) {}
        self.phase.set(Phase::Following);
        self.operator.promote_now(shared, false).await;

        let offsets = [group_offset(&mut primary, GROUPS[0]).await, group_offset(&mut primary, GROUPS[1]).await];
        if offsets != [0, -1] {
            return Err(format!("after the fail-back, the groups {GROUPS:?} have the offsets {offsets:?}"));
        }
        for (id, schema) in schemas {
            let found = registry(&mut primary, "GET", &format!("/schemas/ids/{id}"), &Json::Null).await;
            let next = register(&mut primary, 3_002).await.0;
            if found["schema"] != schema || next <= id {
                return Err(format!("after the fail-back, id {id} is {found}, not {schema}, and the next is {next}"));
            }
        }
        self.phase.set(Phase::Checked);
        Ok(())
    }

    /// Writes records, offsets and a schema. Returns that by its id.
    async fn change(
        &self,
        client: &mut Client,
        producer: u32,
        groups: &[&'static str],
        offset: i64,
    ) -> BTreeMap<i64, String> {
        for number in 0..client.rng.random_range(1..6) {
            let target = (LOAD.to_owned(), client.rng.random_range(0..2));
            try_produce(&self.shared, client, &target, &Value { producer, number }.to_bytes()).await;
        }
        for &group in groups {
            let committer = Committer { group, member: "".into(), generation: -1 };
            loop {
                let node = coordinator(client, group).await;
                if commit(client, node, &committer, (LOAD, 0, offset)).await == Some(ErrorCode::None) {
                    break;
                }
                random_sleep(&mut client.rng, 200).await;
            }
        }
        if self.has_schemas { [register(client, producer).await].into() } else { BTreeMap::new() }
    }
}

async fn register(client: &mut Client, size: u32) -> (i64, String) {
    let schema = format!(r#"{{"type":"fixed","name":"F","size":{size}}}"#);
    let response =
        registry(client, "POST", &format!("/subjects/f-{size}/versions"), &json!({ "schema": schema })).await;
    (response["id"].as_i64().unwrap_or(-1), schema)
}

async fn registry(client: &mut Client, method: &str, target: &str, body: &Json) -> Json {
    loop {
        let node = client.random_node();
        match schemas::call(client, node, method, target, body).await {
            Some(response) => return response,
            None => random_sleep(&mut client.rng, 200).await,
        }
    }
}

/// Creates or deletes a SCRAM user.
pub(super) async fn set_user(client: &mut Client, name: &str, exists: bool) {
    let mut request = AlterUserScramCredentialsRequest::default();
    let (name, mechanism) = (name.into(), 1);
    if exists {
        let [salt, salted_password] = [1, 2].map(|byte| vec![byte; 32].into());
        request.upsertions.push(ScramCredentialUpsertion { name, mechanism, iterations: 4_096, salt, salted_password });
    } else {
        request.deletions.push(ScramCredentialDeletion { name, mechanism });
    }
    loop {
        let node = client.random_node();
        let results = client.request(node, &request, 0).await.map(|response| response.results).unwrap_or_default();
        if results.iter().any(|result| [0, ErrorCode::ResourceNotFound.code()].contains(&result.error_code)) {
            return;
        }
        random_sleep(&mut client.rng, 200).await;
    }
}
