//! `goatq user create-key`, `list-keys` and `revoke-key`.

use std::process::ExitCode;
use std::time::Duration;

use clap::Subcommand;
use jiff::Timestamp;
use serde_json::json;

use crate::connect::ClientArgs;
use crate::table::{Table, escape};
use crate::{exit, parse};
use goatq_admin::Admin;
use goatq_admin::access_keys::AccessKey;

#[derive(Debug, Subcommand)]
pub enum KeyCommand {
    /// Create an access key for the SQS API, and print its secret once.
    CreateKey {
        /// Name of the user, who needs no password.
        name: String,
        /// How long the key lasts, such as 90d [default: until it is revoked]
        #[arg(long, value_name = "DURATION", value_parser = parse::duration)]
        expires_in: Option<Duration>,
    },
    /// List access keys, without their secrets.
    ListKeys {
        /// Only those of this user.
        name: Option<String>,
    },
    /// Revoke an access key.
    RevokeKey {
        /// The id of the key.
        id: String,
    },
}

pub(super) async fn run(admin: &Admin, args: &ClientArgs, command: &KeyCommand) -> anyhow::Result<ExitCode> {
    match command {
        KeyCommand::CreateKey { name, expires_in } => {
            let key = admin.create_access_key(user_name(name), *expires_in).await?;
            args.note(escape(&format!("Created an access key for {}. Its secret is shown only now.", key.principal)));
            let secret = key.secret_access_key.as_deref().unwrap_or_default();
            args.finish(&key, || format!("AWS_ACCESS_KEY_ID={}\nAWS_SECRET_ACCESS_KEY={secret}", key.access_key_id))
        }
        KeyCommand::ListKeys { name } => {
            let keys = admin.access_keys(name.as_deref().map(user_name)).await?;
            args.finish(&keys, || table(&keys))
        }
        KeyCommand::RevokeKey { id } => {
            if id.len() != 20 {
                return Err(exit::usage("an access key's id has 20 characters; `goatq user list-keys` shows them"));
            }
            args.confirm(format!("Revoke access key {id}?"))?;
            let key = admin.revoke_access_key(id).await?;
            let result = json!({ "access_key_id": id, "principal": key.principal, "status": "revoked" });
            args.finish(&result, || escape(&format!("Access key {id} of {} was revoked.", key.principal)))
        }
    }
}

/// Accepts a principal too, as ACLs name it.
fn user_name(name: &str) -> &str {
    name.strip_prefix("User:").unwrap_or(name)
}

fn table(keys: &[AccessKey]) -> String {
    let time = |ms: i64| Timestamp::from_second(ms / 1_000).map_or_else(|_| "never".to_owned(), |at| at.to_string());
    let mut table = Table::new(&["ID", "PRINCIPAL", "CREATED", "EXPIRES"]);
    for key in keys {
        table.row(&[
            &key.access_key_id,
            &key.principal,
            &time(key.created_ms),
            &time(key.expires_ms.unwrap_or(i64::MAX)),
        ]);
    }
    table.or("No access keys.")
}
