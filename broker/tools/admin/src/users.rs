//! SCRAM users. The password is salted here and never sent to the broker.

use std::fmt;
use std::num::NonZeroU32;
use std::ops::RangeInclusive;

use aws_lc_rs::{digest, pbkdf2};
use goatq_auth::pairs::{SALT_BYTES, paired_salt};
use goatq_protocol::ErrorCode;
use goatq_protocol::message::alter_user_scram_credentials::{ScramCredentialDeletion, ScramCredentialUpsertion};
use goatq_protocol::message::{AlterUserScramCredentialsRequest, DescribeUserScramCredentialsRequest};
use serde::{Deserialize, Serialize};

use super::{Admin, AdminError, ErrorKind, Result, Target, check, single};

/// The iteration counts that brokers accept.
const ITERATIONS: RangeInclusive<i32> = 4_096..=16_384;

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum ScramMechanism {
    #[serde(rename = "SCRAM-SHA-256")]
    Sha256 = 1,
    #[serde(rename = "SCRAM-SHA-512")]
    Sha512 = 2,
}

#[derive(Debug, Clone, Serialize)]
pub struct User {
    pub name: String,
    pub credentials: Vec<CredentialInfo>,
}

#[derive(Debug, Clone, Serialize)]
pub struct CredentialInfo {
    pub mechanism: ScramMechanism,
    pub iterations: i32,
}

impl ScramMechanism {
    pub const ALL: [Self; 2] = [Self::Sha256, Self::Sha512];

    fn upsertion(self, name: &str, password: &str, salt: &[u8], iterations: i32) -> Result<ScramCredentialUpsertion> {
        let rounds = NonZeroU32::new(iterations.unsigned_abs()).filter(|_| ITERATIONS.contains(&iterations));
        let rounds = rounds.ok_or_else(|| {
            let (min, max) = ITERATIONS.into_inner();
            AdminError::new(ErrorKind::Invalid, format!("{iterations} iterations; use {min} to {max}"))
        })?;
        let (algorithm, length) = match self {
            Self::Sha256 => (pbkdf2::PBKDF2_HMAC_SHA256, digest::SHA256_OUTPUT_LEN),
            Self::Sha512 => (pbkdf2::PBKDF2_HMAC_SHA512, digest::SHA512_OUTPUT_LEN),
        };
        let mut salted = vec![0; length];
        pbkdf2::derive(algorithm, rounds, salt, password.as_bytes(), &mut salted);
        Ok(ScramCredentialUpsertion {
            name: name.into(),
            mechanism: self as i8,
            iterations,
            salt: salt.to_vec().into(),
            salted_password: salted.into(),
        })
    }
}

impl fmt::Display for ScramMechanism {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.serialize(f)
    }
}

impl Admin {
    /// Lists the users in the cluster metadata, sorted by name. Users from a broker's configuration are not included.
    pub async fn users(&self) -> Result<Vec<User>> {
        self.call(Target::Any, &DescribeUserScramCredentialsRequest { users: None }, 0, |response| {
            check(response.error_code, response.error_message.as_deref())?;
            let users = response.results.iter().map(|user| {
                let credentials = ScramMechanism::ALL.into_iter().filter_map(|mechanism| {
                    let info = user.credential_infos.iter().find(|info| info.mechanism == mechanism as i8)?;
                    Some(CredentialInfo { mechanism, iterations: info.iterations })
                });
                User { name: user.user.to_string(), credentials: credentials.collect() }
            });
            let mut users: Vec<_> = users.collect();
            users.sort_by(|a, b| a.name.cmp(&b.name));
            Ok(users)
        })
        .await
    }

    pub async fn user(&self, name: &str) -> Result<User> {
        let user = self.users().await?.into_iter().find(|user| user.name == name);
        user.ok_or_else(|| AdminError::from(ErrorCode::ResourceNotFound).about(format_args!("user {name}")))
    }

    /// Creates a user or replaces its password. Deletes its credentials for other mechanisms, which would keep the old
    /// password valid. With both mechanisms, the credentials are a [pair](goatq_auth::pairs).
    pub async fn set_password(
        &self,
        name: &str,
        password: &str,
        mechanisms: &[ScramMechanism],
        iterations: i32,
    ) -> Result<()> {
        if password.is_empty() || mechanisms.is_empty() {
            return Err(AdminError::new(ErrorKind::Invalid, "a user needs a password and a mechanism"));
        }
        let (set, unset): (Vec<_>, Vec<_>) = ScramMechanism::ALL.into_iter().partition(|it| mechanisms.contains(it));
        let mut random = [0; SALT_BYTES];
        aws_lc_rs::rand::fill(&mut random).map_err(|_| AdminError::new(ErrorKind::Failed, "cannot generate a salt"))?;
        let salt = if unset.is_empty() { paired_salt(&random) } else { random.to_vec() };
        let upsertions = set.into_iter().map(|mechanism| mechanism.upsertion(name, password, &salt, iterations));
        let upsertions = upsertions.collect::<Result<Vec<_>>>()?;
        let request = AlterUserScramCredentialsRequest { upsertions, deletions: Vec::new() };
        match self.alter_credential(&request).await {
            // Kafka allows only one change per user in a request.
            Err(error) if error.code == Some(ErrorCode::DuplicateResource) => {
                for upsertion in &request.upsertions {
                    let upsertions = vec![upsertion.clone()];
                    self.alter_credential(&AlterUserScramCredentialsRequest { upsertions, deletions: Vec::new() })
                        .await?;
                }
            }
            result => result?,
        }
        self.delete_credentials(name, &unset).await
    }

    pub async fn delete_user(&self, name: &str) -> Result<()> {
        self.user(name).await?;
        self.delete_credentials(name, &ScramMechanism::ALL).await
    }

    async fn delete_credentials(&self, name: &str, mechanisms: &[ScramMechanism]) -> Result<()> {
        let deletion =
            |mechanism: &ScramMechanism| ScramCredentialDeletion { name: name.into(), mechanism: *mechanism as i8 };
        // One request cannot stop halfway, but Kafka refuses two changes in a request.
        if mechanisms.len() > 1 {
            let deletions = mechanisms.iter().map(deletion).collect();
            match self.alter_credential(&AlterUserScramCredentialsRequest { deletions, upsertions: Vec::new() }).await {
                Err(error)
                    if matches!(error.code, Some(ErrorCode::DuplicateResource | ErrorCode::ResourceNotFound)) => {}
                result => return result,
            }
        }
        for mechanism in mechanisms {
            let deletions = vec![deletion(mechanism)];
            match self.alter_credential(&AlterUserScramCredentialsRequest { deletions, upsertions: Vec::new() }).await {
                Err(error) if error.kind == ErrorKind::NotFound => {}
                result => result?,
            }
        }
        Ok(())
    }

    async fn alter_credential(&self, request: &AlterUserScramCredentialsRequest) -> Result<()> {
        self.call(Target::Any, request, 0, |response| {
            let result = single(response.results)?;
            check(result.error_code, result.error_message.as_deref())
        })
        .await
    }
}
