//! Exit codes of the commands that connect to a cluster (docs/reference/cli.md).

use std::process::ExitCode;

use super::table::escape;
pub(crate) use goatq_admin::queue_setup::Usage;
use goatq_admin::{AdminError, ErrorKind};

const FAILED: u8 = 1;
const USAGE: u8 = 2;
const UNREACHABLE: u8 = 3;
const DENIED: u8 = 4;
const NOT_FOUND: u8 = 5;
const ALREADY_EXISTS: u8 = 6;
pub(crate) const RISKS_FOUND: u8 = 7;

pub(crate) fn usage(message: impl Into<String>) -> anyhow::Error {
    Usage(message.into()).into()
}

pub(crate) fn success_if(succeeded: bool) -> ExitCode {
    if succeeded { ExitCode::SUCCESS } else { ExitCode::FAILURE }
}

/// Prints an error and returns its exit code.
pub(crate) fn report(error: &anyhow::Error) -> ExitCode {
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

/// Formats an error and its causes, skipping causes the message already includes.
pub fn format_error_chain(error: &anyhow::Error) -> String {
    let mut text = String::new();
    for cause in error.chain().map(ToString::to_string) {
        if text.contains(&cause) {
            continue;
        }
        if !text.is_empty() {
            // Start a multi-line cause on its own line.
            text.push_str(if cause.contains('\n') { ":\n" } else { ": " });
        }
        text.push_str(&cause);
    }
    text
}

#[cfg(test)]
mod tests {
    use anyhow::Context;

    use super::*;

    #[test]
    fn error_chain_omits_repeated_causes() {
        #[derive(Debug, thiserror::Error)]
        #[error("cannot open: {source}")]
        struct Outer {
            source: std::io::Error,
        }
        let error = || Outer { source: std::io::Error::other("no disk") };
        assert_eq!(format_error_chain(&anyhow::Error::new(error())), "cannot open: no disk");
        let with_context = Err::<(), _>(error()).context("start").unwrap_err();
        assert_eq!(format_error_chain(&with_context), "start: cannot open: no disk");
        let several = Err::<(), _>(anyhow::anyhow!("one\ntwo")).context("not usable").unwrap_err();
        assert_eq!(format_error_chain(&several), "not usable:\none\ntwo");
    }
}
