//! Guardrails, a private request: lists and changes the rules for topics.
//!
//! A change needs ALTER on the cluster. Without DESCRIBE on the cluster, a user gets only the rules that bind it. A
//! topic appears only if the user may describe it.

use bytes::Bytes;
use goatq_cluster::auto_create::default_replication_factor;
use goatq_config::schemas::SUBJECT_ACL_PREFIX;
use goatq_config::validator::TableValidator;
use goatq_metadata::decide::TopicDefaults;
use goatq_metadata::decide::guardrails::{ChangeGuardrails, Guarded, Guardrail, GuardrailError, RuleStatus, Rules};
use goatq_metadata::image::AclOperation::{Alter, AlterConfigs, Create, Describe};
use goatq_metadata::image::ResourceType;
use goatq_net::{CloseReason, Outcome};
use goatq_protocol::ErrorCode;
use goatq_protocol::wire::Versioned;
use goatq_rpc::guardrails::{GuardrailsRequest, GuardrailsResponse, VERSION};
use goatq_rpc::inventory::guardrail_bounds;

use super::RequestContext;
use super::common::submit::{WireError, catch_up, error_fields, refusal, submit};

impl RequestContext {
    pub(crate) fn is_bound_by_guardrails(&self) -> bool {
        !self.may_on_cluster(Alter)
    }

    /// Has the controller judge a command by the guardrails, unless the client is exempt.
    pub(crate) fn guarded<C>(&self, command: C) -> Guarded<C> {
        Guarded { command, is_bound: self.is_bound_by_guardrails() }
    }
}

pub(super) async fn handle(cx: RequestContext, body: Bytes) -> Outcome {
    let request = match GuardrailsRequest::from_bytes(body, VERSION) {
        Ok(request) => request,
        Err(error) => return Outcome::Close(CloseReason::InvalidRequest(error.to_string())),
    };
    let result = respond(&cx, &request).await;
    let (error_code, error_message) = error_fields(result.as_ref().err().cloned());
    cx.reply(&GuardrailsResponse {
        error_code,
        error_message,
        rules: serde_json::json!(result.unwrap_or_default()).to_string().into(),
        is_exempt: !cx.is_bound_by_guardrails(),
        has_authorizer: cx.node.access.is_some(),
    })
}

async fn respond(cx: &RequestContext, request: &GuardrailsRequest) -> Result<Vec<RuleStatus>, WireError> {
    if request.change.is_empty() {
        return Ok(describe(cx, cx.node.image().guardrails()));
    }
    cx.check_cluster(Alter).map_err(refusal)?;
    let change: ChangeGuardrails = serde_json::from_slice(&request.change)
        .map_err(|error| (ErrorCode::InvalidRequest, format!("The change is malformed: {error:.200}.").into()))?;
    // The upgrade, or another change, may have gone through another broker a moment ago.
    catch_up(cx).await?;
    let image = cx.node.image();
    let before = image.guardrails();
    // This also keeps the command from a controller that does not know it.
    let after = change.outcome(&image).map_err(wire_error)?;
    if !request.validate_only && after != before {
        submit(cx, change, 0).await?.map_err(wire_error)?;
        log_changes(cx, &before, &after);
    }
    Ok(describe(cx, after))
}

fn log_changes(cx: &RequestContext, before: &[Guardrail], after: &[Guardrail]) {
    for rule in before.iter().filter(|old| after.iter().all(|new| new.prefix != old.prefix)) {
        cx.log_change("deleted guardrail", format_args!("{}*", rule.prefix), guardrail_bounds(&rule.bounds));
    }
    for rule in after.iter().filter(|new| !before.contains(new)) {
        let old = before.iter().find(|old| old.prefix == rule.prefix);
        let old = old.map_or_else(|| "(unset)".to_owned(), |old| guardrail_bounds(&old.bounds));
        let details = format_args!("{old} -> {}", guardrail_bounds(&rule.bounds));
        cx.log_change("set guardrail", format_args!("{}*", rule.prefix), details);
    }
}

fn describe(cx: &RequestContext, rules: Vec<Guardrail>) -> Vec<RuleStatus> {
    if rules.is_empty() {
        return Vec::new();
    }
    let image = cx.node.image();
    let config = cx.node.config.current();
    let validator = TableValidator::new(cx.node.config.clone());
    let defaults = TopicDefaults {
        num_partitions: config.topics.num_partitions,
        replication_factor: default_replication_factor(&config, &image),
        ..TopicDefaults::default()
    };
    let rules = Rules::new(rules, &image, &validator, &defaults);
    let mut statuses = rules.statuses(|topic| cx.may_list_topic(topic));
    // Create on the cluster allows every topic.
    if !cx.may_on_cluster(Describe) && !cx.may_on_cluster(Create) {
        let rights = [Create, Alter, AlterConfigs];
        let may_change = |name: &str| rights.iter().any(|it| cx.is_authorized(*it, ResourceType::Topic, name));
        let binding = rules.binding(|name| !name.starts_with(SUBJECT_ACL_PREFIX) && may_change(name));
        statuses.retain(|status| binding.contains(status.rule.prefix.as_str()));
    }
    statuses
}

fn wire_error(error: GuardrailError) -> WireError {
    let code = match error {
        GuardrailError::FormatLevel(_) | GuardrailError::Invalid(_) => ErrorCode::InvalidRequest,
        GuardrailError::TooMany => ErrorCode::PolicyViolation,
    };
    (code, error.to_string().into())
}
