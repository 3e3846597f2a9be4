//! DeleteAcls (key 31, versions 1-3): deletes the ACLs that match the given filters (KIP-140, KIP-290).

use std::collections::BTreeSet;

use goatq_metadata::decide::acls::DeleteAcls;
use goatq_metadata::image::{Acl, AclOperation};
use goatq_protocol::ErrorCode;
use goatq_protocol::message::delete_acls::{
    DeleteAclsFilter, DeleteAclsFilterResult, DeleteAclsMatchingAcl, DeleteAclsRequest, DeleteAclsResponse,
};

use super::RequestContext;
use super::common::acls::{check, filter, permission, submit_acl_change};

pub(crate) async fn handle(cx: &RequestContext, request: DeleteAclsRequest) -> DeleteAclsResponse {
    let allowed = check(cx, AclOperation::Alter);
    let parse_filter = |requested: DeleteAclsFilter| {
        allowed.clone()?;
        let resource = (requested.resource_type_filter, requested.resource_name_filter, requested.pattern_type_filter);
        let principal_and_host = (requested.principal_filter, requested.host_filter);
        filter(resource, principal_and_host, (requested.operation, requested.permission_type))
    };
    let filters: Vec<_> = request.filters.into_iter().map(parse_filter).collect();
    let requested = filters.iter().flatten().cloned().collect();
    let deleted = submit_acl_change(cx, allowed, DeleteAcls { filters: requested }, ErrorCode::InvalidRequest).await;
    // Several filters may match the same ACL.
    for acl in deleted.iter().flatten().flatten().collect::<BTreeSet<_>>() {
        cx.log_acl_change(acl, false);
    }
    let mut found = deleted.as_ref().map(|deleted| deleted.iter()).map_err(Clone::clone);
    let results = filters.into_iter().map(|filter| {
        let acls = match &mut found {
            Ok(found) => filter.map(|_| found.next()),
            Err(error) => filter.and(Err(error.clone())),
        };
        match acls {
            Ok(acls) => DeleteAclsFilterResult {
                matching_acls: acls.into_iter().flatten().map(matching_acl).collect(),
                ..DeleteAclsFilterResult::default()
            },
            Err((code, message)) => DeleteAclsFilterResult {
                error_code: code.code(),
                error_message: Some(message),
                ..DeleteAclsFilterResult::default()
            },
        }
    });
    DeleteAclsResponse { throttle_time_ms: 0, filter_results: results.collect() }
}

fn matching_acl(acl: &Acl) -> DeleteAclsMatchingAcl {
    DeleteAclsMatchingAcl {
        error_code: ErrorCode::None.code(),
        error_message: None,
        resource_type: acl.resource_type.id(),
        resource_name: acl.resource_name.clone(),
        pattern_type: acl.pattern_type.id(),
        principal: acl.principal.clone(),
        host: acl.host.clone(),
        operation: acl.operation.id(),
        permission_type: permission(acl),
    }
}
