//! `goatq cluster encrypt-secrets`.

use std::process::ExitCode;

use serde_json::json;

use crate::connect::ClientArgs;
use crate::table::escape;
use goatq_admin::Admin;

pub(super) async fn encrypt(admin: &Admin, args: &ClientArgs) -> anyhow::Result<ExitCode> {
    let response = admin.encrypt_secrets().await?;
    args.print(&json!({ "encrypted": response.encrypted, "failures": response.failures }), || {
        let done = response.encrypted.iter().map(|what| format!("Encrypted {}", escape(what)));
        let failed = response.failures.iter().map(|failure| format!("Cannot encrypt {}", escape(failure)));
        let lines: Vec<_> = done.chain(failed).collect();
        if lines.is_empty() { "The metadata holds no secrets.".to_owned() } else { lines.join("\n") }
    })?;
    Ok(ExitCode::from(u8::from(!response.failures.is_empty())))
}
