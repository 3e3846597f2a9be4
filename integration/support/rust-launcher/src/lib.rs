//! Starts the real nodes of every Rust test, and connects to them.
//!
//! [`binary`] finds the `goatq` program, [`command`] configures it, and a [`Process`] runs it until it is dropped.
//! A [`peer::Peer`] sends it requests.

#![allow(clippy::disallowed_methods, reason = "a harness of real processes reads files and waits in real time")]

mod binary;
pub mod peer;
mod ports;
mod process;

use std::ffi::OsStr;
use std::path::Path;
use std::process::Command;

pub use binary::binary;
pub use ports::{free_port, free_ports};
pub use process::{Process, last_lines};

/// Builds a `goatq` command with these `key=value` settings. It inherits no settings from the test's environment.
pub fn command(binary: &Path, subcommand: &[&str], settings: impl IntoIterator<Item: AsRef<OsStr>>) -> Command {
    let mut command = Command::new(binary);
    command.args(subcommand);
    for setting in settings {
        command.arg("--set").arg(setting);
    }
    for (name, _) in std::env::vars_os() {
        if ["GOATQ_", "KAFKA_"].iter().any(|prefix| name.to_string_lossy().starts_with(prefix)) {
            command.env_remove(name);
        }
    }
    command
}

/// Runs `command`, with its environment, through a wrapper such as `nsenter`. An empty wrapper changes nothing.
pub fn wrap(wrapper: impl IntoIterator<Item: AsRef<OsStr>>, command: Command) -> Command {
    let mut wrapper = wrapper.into_iter();
    let Some(program) = wrapper.next() else { return command };
    let mut wrapped = Command::new(program);
    wrapped.args(wrapper).arg(command.get_program()).args(command.get_args());
    for (name, value) in command.get_envs() {
        match value {
            Some(value) => wrapped.env(name, value),
            None => wrapped.env_remove(name),
        };
    }
    wrapped
}
