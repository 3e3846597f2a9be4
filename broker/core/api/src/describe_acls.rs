//! DescribeAcls (key 29, versions 1-3): lists the ACLs that match a filter (KIP-140, KIP-290).

use goatq_metadata::image::AclOperation;
use goatq_protocol::message::describe_acls::{
    AclDescription, DescribeAclsRequest, DescribeAclsResource, DescribeAclsResponse,
};

use super::RequestContext;
use super::common::acls::{check, filter, permission};

pub(crate) async fn handle(cx: &RequestContext, request: DescribeAclsRequest) -> DescribeAclsResponse {
    let resource = (request.resource_type_filter, request.resource_name_filter, request.pattern_type_filter);
    let principal_and_host = (request.principal_filter, request.host_filter);
    let acl_filter = check(cx, AclOperation::Describe)
        .and_then(|()| filter(resource, principal_and_host, (request.operation, request.permission_type)));
    let acl_filter = match acl_filter {
        Ok(acl_filter) => acl_filter,
        Err((code, message)) => {
            let error_code = code.code();
            let error_message = Some(message);
            return DescribeAclsResponse { error_code, error_message, ..DescribeAclsResponse::default() };
        }
    };
    let image = cx.node.image();
    let mut resources: Vec<DescribeAclsResource> = Vec::new();
    for acl in acl_filter.find(&image.acls) {
        let description = AclDescription {
            principal: acl.principal.clone(),
            host: acl.host.clone(),
            operation: acl.operation.id(),
            permission_type: permission(acl),
        };
        let kind = acl.resource_type.id();
        let pattern = acl.pattern_type.id();
        let is_same = |last: &&mut DescribeAclsResource| {
            (last.resource_type, last.pattern_type, &last.resource_name) == (kind, pattern, &acl.resource_name)
        };
        match resources.last_mut().filter(is_same) {
            Some(last) => last.acls.push(description),
            None => resources.push(DescribeAclsResource {
                resource_type: kind,
                resource_name: acl.resource_name.clone(),
                pattern_type: pattern,
                acls: vec![description],
            }),
        }
    }
    DescribeAclsResponse { resources, ..DescribeAclsResponse::default() }
}
