//! `goatq user`: SCRAM credentials and access keys. No flag takes a password, because other users can see a command
//! line.

mod keys;

use std::fs::File;
use std::io::{self, Read};
use std::path::{Path, PathBuf};
use std::process::ExitCode;

use anyhow::{Context, ensure};
use clap::{Args, Subcommand};
use serde_json::json;

use super::connect::{ClientArgs, warn};
use super::table::{Table, escape};
use super::{exit, prompt};
use goatq_admin::plan::Plan;
use goatq_admin::users::{ScramMechanism, User};
use goatq_admin::{Admin, AdminError, ErrorKind};

const MAX_PASSWORD_BYTES: usize = 4096;
const DEFAULT_ITERATIONS: i32 = 4096;

#[derive(Debug, Subcommand)]
pub enum UserCommand {
    /// List users and their mechanisms.
    #[command(alias = "ls")]
    List,
    /// Create a user. Asks for the password unless a flag names its source.
    Create {
        #[command(flatten)]
        credentials: Credentials,
        /// Leave an existing user as it is.
        #[arg(long)]
        if_not_exists: bool,
        /// Replace the password of an existing user.
        #[arg(long, conflicts_with = "if_not_exists")]
        update: bool,
    },
    /// Replace a user's password.
    #[command(alias = "alter")]
    Update(Credentials),
    /// Delete a user with its sessions, delegation tokens and access keys. It leaves its roles, except those with
    /// a DENY. Its ACLs and quotas remain.
    #[command(alias = "rm")]
    Delete {
        /// Name of the user.
        name: String,
        /// Succeed if the user does not exist.
        #[arg(long)]
        if_exists: bool,
        /// Print the changes and their warnings, without making them.
        #[arg(long)]
        dry_run: bool,
    },
    #[command(flatten)]
    Key(keys::KeyCommand),
}

#[derive(Debug, Args)]
pub struct Credentials {
    /// Name of the user.
    name: String,
    /// Read the password from this file, or from standard input for -. A final line break is ignored.
    #[arg(long, value_name = "FILE")]
    password_file: Option<PathBuf>,
    /// Read the password from this environment variable.
    #[arg(long, value_name = "VARIABLE", conflicts_with = "password_file")]
    password_env: Option<String>,
    /// SCRAM-SHA-256, SCRAM-SHA-512 or both [default: the user's current ones, or both]
    #[arg(long, short, value_delimiter = ',', value_parser = mechanism)]
    mechanism: Vec<ScramMechanism>,
    /// PBKDF2 iterations, up to 16384 [default: the user's current count, or 4096]
    #[arg(long, value_name = "N")]
    iterations: Option<i32>,
}

fn mechanism(text: &str) -> Result<ScramMechanism, &'static str> {
    let found = ScramMechanism::ALL.into_iter().find(|known| known.to_string().eq_ignore_ascii_case(text.trim()));
    found.ok_or("expected SCRAM-SHA-256 or SCRAM-SHA-512")
}

#[expect(clippy::disallowed_methods, reason = "the command reads a file that the user names")]
fn read_password(path: &Path) -> anyhow::Result<String> {
    let source: Box<dyn Read> = if path == "-" { Box::new(io::stdin()) } else { Box::new(File::open(path)?) };
    let mut content = Vec::new();
    source.take(MAX_PASSWORD_BYTES as u64 + 1).read_to_end(&mut content)?;
    ensure!(content.len() <= MAX_PASSWORD_BYTES, "it is longer than {MAX_PASSWORD_BYTES} bytes");
    let text = goatq_text::encoding::decode(&content)?;
    let password = text.trim_end_matches(['\r', '\n']);
    if password.trim() != password || password.contains('\n') {
        eprintln!(
            "goatq: warning: the password file has leading or trailing spaces, or several lines. They are part of the \
             password; if you did not mean that, correct the file and run `goatq user update`"
        );
    }
    Ok(password.to_owned())
}

impl Credentials {
    fn password(&self) -> anyhow::Result<String> {
        match (&self.password_file, &self.password_env) {
            (Some(path), _) => read_password(path).with_context(|| format!("password file {}", path.display())),
            // The message omits the name, which is the password itself after `--password-env $PASSWORD`.
            (_, Some(name)) => {
                std::env::var(name).map_err(|_| exit::usage("--password-env names no variable that is set"))
            }
            (None, None) => prompt::new_password(),
        }
    }

    async fn store(&self, admin: &Admin, current: Option<User>) -> anyhow::Result<&'static str> {
        let current = current.map(|user| user.credentials).unwrap_or_default();
        let mechanisms = match (self.mechanism.as_slice(), current.as_slice()) {
            ([], []) => ScramMechanism::ALL.to_vec(),
            ([], current) => current.iter().map(|credential| credential.mechanism).collect(),
            (given, _) => given.to_vec(),
        };
        let iterations = self.iterations.or(current.iter().map(|credential| credential.iterations).max());
        admin
            .set_password(&self.name, &self.password()?, &mechanisms, iterations.unwrap_or(DEFAULT_ITERATIONS))
            .await?;
        Ok(if current.is_empty() { "created" } else { "updated" })
    }
}

pub(crate) async fn run(admin: &Admin, args: &ClientArgs, command: &UserCommand) -> anyhow::Result<ExitCode> {
    let (name, status) = match command {
        UserCommand::Key(command) => return keys::run(admin, args, command).await,
        UserCommand::List => {
            let users = admin.users().await?;
            return args.finish(&users, || table(&users));
        }
        UserCommand::Create { credentials, if_not_exists, update } => {
            if *update {
                args.check_target()?;
            }
            let name = &credentials.name;
            match admin.users().await?.into_iter().find(|user| user.name == *name) {
                Some(_) if *if_not_exists => (name, "exists"),
                Some(_) if !update => {
                    let message = format!("user {name} already exists; `goatq user update` replaces its password");
                    return Err(AdminError::new(ErrorKind::AlreadyExists, message).into());
                }
                current => (name, credentials.store(admin, current).await?),
            }
        }
        UserCommand::Update(credentials) => {
            args.check_target()?;
            let current = admin.user(&credentials.name).await?;
            (&credentials.name, credentials.store(admin, Some(current)).await?)
        }
        UserCommand::Delete { name, if_exists, dry_run: true } => {
            return match admin.plan_user_deletion(name, args.logs_in_as(name)).await {
                Err(error) if *if_exists && error.kind == ErrorKind::NotFound => args.preview(&Plan::default()),
                plan => args.preview(&plan?),
            };
        }
        UserCommand::Delete { name, if_exists, .. } => (name, delete(admin, args, name, *if_exists).await?),
    };
    args.finish(&json!({ "name": name, "status": status }), || match (status, escape(name)) {
        ("exists", name) => format!("User {name} already exists."),
        ("absent", name) => format!("User {name} does not exist."),
        (_, name) => format!("User {name} was {status}."),
    })
}

async fn delete(admin: &Admin, args: &ClientArgs, name: &str, if_exists: bool) -> anyhow::Result<&'static str> {
    let missing = match admin.plan_user_deletion(name, args.logs_in_as(name)).await {
        Err(error) if error.kind == ErrorKind::NotFound => error,
        plan => {
            let plan = plan?;
            plan.warnings.iter().for_each(|warning| warn(warning));
            args.confirm(format!("Delete user {name}?"))?;
            // The broker revokes the user's keys.
            plan.apply(admin).await?;
            return Ok("deleted");
        }
    };
    let keys = admin.access_keys(Some(name)).await?;
    if keys.is_empty() {
        return if if_exists { Ok("absent") } else { Err(missing.into()) };
    }
    args.confirm(format!("Revoke the access keys of user {name}, who has no password?"))?;
    for key in keys {
        admin.revoke_access_key(&key.access_key_id).await?;
    }
    Ok("deleted")
}

fn table(users: &[User]) -> String {
    let mut table = Table::new(&["USER", "MECHANISMS"]);
    for user in users {
        let mechanisms: Vec<_> = user.credentials.iter().map(|credential| credential.mechanism.to_string()).collect();
        table.row(&[&user.name, &mechanisms.join(",")]);
    }
    table.or("No users. Those in a broker's configuration are not listed.")
}
