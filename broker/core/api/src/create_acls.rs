//! CreateAcls (key 30, versions 1-3): creates allow and deny ACLs (KIP-140, KIP-290, KIP-1276).

use goatq_metadata::decide::acls::CreateAcls;
use goatq_metadata::image::AclOperation;
use goatq_protocol::ErrorCode;
use goatq_protocol::message::create_acls::{AclCreationResult, CreateAclsRequest, CreateAclsResponse};

use super::RequestContext;
use super::common::acls::{check, parse_acl, submit_acl_change};

pub(crate) async fn handle(cx: &RequestContext, request: CreateAclsRequest) -> CreateAclsResponse {
    let allowed = check(cx, AclOperation::Alter);
    let rules: Vec<_> = request.creations.iter().map(|new| allowed.clone().and_then(|()| parse_acl(cx, new))).collect();
    let acls = rules.iter().flatten().cloned().collect();
    let created = submit_acl_change(cx, allowed, CreateAcls { acls }, ErrorCode::PolicyViolation).await;
    if created.is_ok() {
        rules.iter().flatten().for_each(|acl| cx.log_acl_change(acl, true));
    }
    let results = rules.into_iter().map(|rule| match rule.and_then(|_| created.clone()) {
        Ok(()) => AclCreationResult::default(),
        Err((code, message)) => AclCreationResult { error_code: code.code(), error_message: Some(message) },
    });
    CreateAclsResponse { throttle_time_ms: 0, results: results.collect() }
}
