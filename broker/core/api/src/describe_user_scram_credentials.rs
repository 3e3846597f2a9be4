//! DescribeUserScramCredentials (key 50, version 0; KIP-554): lists users' SCRAM mechanisms and iterations, never their
//! salts or keys.

use std::collections::BTreeMap;

use bytestring::ByteString;
use goatq_auth::scram::Hash;
use goatq_auth::users::credential;
use goatq_metadata::image::{AclOperation, ConfigKind, MetadataImage};
use goatq_protocol::ErrorCode;
use goatq_protocol::message::describe_user_scram_credentials::{
    DescribeUserScramCredentialsRequest, DescribeUserScramCredentialsResponse, ScramCredentialInfo, ScramUserResult,
};

use super::RequestContext;

pub(crate) async fn handle(
    cx: &RequestContext,
    request: DescribeUserScramCredentialsRequest,
) -> DescribeUserScramCredentialsResponse {
    if let Err(error) = cx.check_cluster(AclOperation::Describe) {
        let denied = |_| ScramUserResult { error_code: error.code(), ..Default::default() };
        let results = request.users.iter().flatten().map(denied).collect();
        return DescribeUserScramCredentialsResponse { error_code: error.code(), results, ..Default::default() };
    }
    let image = cx.node.image();
    let mut requested: BTreeMap<ByteString, usize> = BTreeMap::new();
    for user in request.users.into_iter().flatten() {
        *requested.entry(user.name).or_default() += 1;
    }
    if requested.is_empty() {
        let known = image.configs.of_kind(ConfigKind::ScramUser);
        let known =
            known.filter(|(user, _)| Hash::ALL.iter().any(|hash| credential(&image, *hash, &user.name).is_some()));
        requested = known.map(|(resource, _)| (resource.name.as_str().into(), 1)).collect();
    }
    let results = requested.into_iter().map(|(user, occurrences)| describe(&image, user, occurrences)).collect();
    DescribeUserScramCredentialsResponse { results, ..Default::default() }
}

fn describe(image: &MetadataImage, user: ByteString, occurrences: usize) -> ScramUserResult {
    let info = |hash: Hash| {
        let iterations = credential(image, hash, &user)?.iterations;
        Some(ScramCredentialInfo { mechanism: hash.id(), iterations })
    };
    let credential_infos: Vec<_> = Hash::ALL.into_iter().filter_map(info).collect();
    let error = match (occurrences, credential_infos.is_empty()) {
        (1, false) => return ScramUserResult { user, credential_infos, ..Default::default() },
        (1, true) => (ErrorCode::ResourceNotFound, "Attempt to describe a user credential that does not exist"),
        _ => (
            ErrorCode::DuplicateResource,
            "Cannot describe SCRAM credentials for the same user twice in a single request",
        ),
    };
    let error_message = Some(format!("{}: {user:.255}", error.1).into());
    ScramUserResult { user, error_code: error.0.code(), error_message, ..Default::default() }
}
