//! Exit codes of the commands that connect to a cluster (docs/cli.md).

use std::process::ExitCode;

use super::format_error_chain;
use super::table::escape;
use crate::admin::{AdminError, ErrorKind};

const FAILED: u8 = 1;
const USAGE: u8 = 2;
const UNREACHABLE: u8 = 3;
const DENIED: u8 = 4;
const NOT_FOUND: u8 = 5;
const ALREADY_EXISTS: u8 = 6;
pub(super) const RISKS_FOUND: u8 = 7;

/// Invalid arguments, or a missing confirmation.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub(super) struct Usage(pub(super) String);

pub(super) fn usage(message: impl Into<String>) -> anyhow::Error {
    Usage(message.into()).into()
}

pub(super) fn success_if(succeeded: bool) -> ExitCode {
    if succeeded { ExitCode::SUCCESS } else { ExitCode::FAILURE }
}

/// Prints an error and returns its exit code.
pub(super) fn report(error: &anyhow::Error) -> ExitCode {
    eprintln!("goatq: {}", format_error_chain(error).lines().map(escape).collect::<Vec<_>>().join("\n       "));
    ExitCode::from(match error.downcast_ref::<AdminError>().map(|error| error.kind) {
        Some(ErrorKind::Unreachable) => UNREACHABLE,
        Some(ErrorKind::Unauthenticated | ErrorKind::Denied) => DENIED,
        Some(ErrorKind::NotFound) => NOT_FOUND,
        Some(ErrorKind::AlreadyExists) => ALREADY_EXISTS,
        _ if error.is::<Usage>() => USAGE,
        _ => FAILED,
    })
}
