//! Questions on the terminal. Without one they fail, so that a script never hangs.

use std::io::{self, IsTerminal};

use rustix::termios::{LocalModes, OptionalActions, tcgetattr, tcsetattr};

use super::exit::usage;

pub(crate) fn has_terminal() -> bool {
    io::stdin().is_terminal() && io::stderr().is_terminal()
}

fn read_line(prompt: &str) -> io::Result<String> {
    eprint!("{prompt} ");
    io::stdin().lines().next().transpose().map(Option::unwrap_or_default)
}

pub(crate) fn confirm(question: &str) -> anyhow::Result<()> {
    if !has_terminal() {
        return Err(usage(format!("{question} Pass --yes to confirm.")));
    }
    match read_line(&format!("{question} [y/N]"))?.trim().to_lowercase().as_str() {
        "y" | "yes" => Ok(()),
        _ => Err(usage("cancelled")),
    }
}

/// Reads a new password twice, without echo.
pub(crate) fn new_password() -> anyhow::Result<String> {
    if !has_terminal() {
        return Err(usage("no terminal to ask for the password; pass --password-file or --password-env"));
    }
    let original = tcgetattr(io::stdin())?;
    let mut silent = original.clone();
    silent.local_modes = (silent.local_modes - LocalModes::ECHO) | LocalModes::ECHONL;
    tcsetattr(io::stdin(), OptionalActions::Now, &silent)?;
    let typed = read_line("Password:").and_then(|first| Ok((first, read_line("Repeat the password:")?)));
    tcsetattr(io::stdin(), OptionalActions::Now, &original)?;
    let (password, repeated) = typed?;
    if password == repeated { Ok(password) } else { Err(usage("the passwords differ")) }
}
