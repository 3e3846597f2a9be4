//! The access keys of the SQS API (docs/use/sqs.md).

use std::time::Duration;

use goatq_metadata::format::Gate;
use goatq_rpc::access_keys::{
    AccessKeysRequest, AccessKeysResponse, CREATE, DescribedKey, ENCRYPT, LIST, REVOKE, VERSION,
};
use serde::Serialize;

use super::{Admin, AdminError, ErrorKind, Result, Target, check, known, single};

/// It has no `Debug`, because of the secret.
#[derive(Serialize)]
pub struct AccessKey {
    pub access_key_id: String,
    /// Only a new key shows its secret.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub secret_access_key: Option<String>,
    pub principal: String,
    pub created_ms: i64,
    pub expires_ms: Option<i64>,
}

fn keys(response: AccessKeysResponse) -> Result<Vec<AccessKey>> {
    check(response.error_code, response.error_message.as_deref())?;
    let key = |key: DescribedKey| AccessKey {
        access_key_id: key.id.into(),
        secret_access_key: response.secret.clone().map(String::from),
        principal: key.principal.into(),
        created_ms: key.created_ms,
        expires_ms: known(key.expires_ms),
    };
    Ok(response.keys.into_iter().map(key).collect())
}

impl Admin {
    /// Lists the keys of one user, or of all. A cluster that cannot store keys has none.
    pub async fn access_keys(&self, user: Option<&str>) -> Result<Vec<AccessKey>> {
        if !self.stores_access_keys().await? {
            return Ok(Vec::new());
        }
        let request = AccessKeysRequest { operation: LIST, ..Default::default() };
        let mut all = self.call(Target::Any, &request, VERSION, keys).await?;
        all.retain(|key| user.is_none_or(|user| key.principal.strip_prefix("User:") == Some(user)));
        Ok(all)
    }

    pub async fn create_access_key(&self, user: &str, lifetime: Option<Duration>) -> Result<AccessKey> {
        let lifetime_ms = lifetime.map_or(0, |it| i64::try_from(it.as_millis()).unwrap_or(i64::MAX).max(1));
        self.change_access_key(AccessKeysRequest { operation: CREATE, name: user.into(), lifetime_ms }).await
    }

    pub async fn revoke_access_key(&self, id: &str) -> Result<AccessKey> {
        self.change_access_key(AccessKeysRequest { operation: REVOKE, name: id.into(), lifetime_ms: 0 }).await
    }

    /// Has all secrets in the metadata encrypted with the first of the brokers' keys.
    pub async fn encrypt_secrets(&self) -> Result<AccessKeysResponse> {
        if self.format_levels().await?.0 < Gate::EncryptedSecrets.level() {
            let message = "encrypted secrets need a goatQ cluster at format level 4: run `goatq cluster upgrade`";
            return Err(AdminError::new(ErrorKind::Conflict, message));
        }
        let request = AccessKeysRequest { operation: ENCRYPT, ..Default::default() };
        let response = self.send(Target::Any, &request, VERSION).await?;
        check(response.error_code, response.error_message.as_deref()).map(|()| response)
    }

    /// Sends the request once, because a retry could create a second key that nobody knows of.
    async fn change_access_key(&self, request: AccessKeysRequest) -> Result<AccessKey> {
        if !self.stores_access_keys().await? {
            let message = "access keys need a goatQ cluster at format level 3: run `goatq cluster upgrade`";
            return Err(AdminError::new(ErrorKind::Conflict, message));
        }
        single(keys(self.send(Target::Any, &request, VERSION).await?)?)
    }

    /// Kafka and older releases would close the connection.
    async fn stores_access_keys(&self) -> Result<bool> {
        Ok(self.format_levels().await?.0 >= Gate::Annotations.level())
    }
}
