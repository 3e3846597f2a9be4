//! Decides whether `goatq queue work` ends a job with a line feed.
//!
//! A shell's `while read` skips a line without one and succeeds, while a checksum needs the exact bytes. Both read the
//! whole input, so only the command's text can tell them apart. If it does not, the job stays exact and the worker warns.

use std::cell::Cell;
use std::ffi::OsString;
use std::fs::File;
use std::io::Read;
use std::path::Path;

use regex::Regex;

const SHELLS: [&str; 6] = ["sh", "ash", "bash", "dash", "ksh", "zsh"];
/// A longer script is not examined.
const MAX_SCRIPT_BYTES: u64 = 1 << 20;
const WARNING: &str = "the job does not end with a line feed, so a shell's `read` fails on its last line. Pass \
                       --line-feed to add one, or --raw if the command needs none";

#[derive(Debug)]
pub(super) enum LineFeed {
    Always,
    Never,
    /// The command is a `while read` script.
    AfterText,
    /// The command's needs are unknown.
    Unknown {
        has_warned: Cell<bool>,
    },
}

impl LineFeed {
    pub(super) fn for_command(program: &Path, args: &[OsString]) -> Self {
        if shell_script(program, args).is_some_and(|script| loops_over_input(&script)) {
            return Self::AfterText;
        }
        Self::Unknown { has_warned: Cell::new(false) }
    }

    pub(super) fn is_added_to(&self, value: &[u8]) -> bool {
        match self {
            Self::Always => is_unterminated(value),
            Self::AfterText => is_unterminated(value) && !value.contains(&0) && std::str::from_utf8(value).is_ok(),
            Self::Never | Self::Unknown { .. } => false,
        }
    }

    /// Returns what the user must know after the command has read this job.
    pub(super) fn warning_after(&self, value: &[u8]) -> Option<&'static str> {
        if !is_unterminated(value) || self.is_added_to(value) {
            return None;
        }
        match self {
            Self::Always | Self::Never => None,
            Self::AfterText => Some(WARNING),
            Self::Unknown { has_warned } => (!has_warned.replace(true)).then_some(WARNING),
        }
    }
}

fn is_unterminated(value: &[u8]) -> bool {
    value.last().is_some_and(|byte| *byte != b'\n')
}

fn is_shell(program: &Path) -> bool {
    SHELLS.iter().any(|shell| program.ends_with(shell))
}

/// Returns the script of `./FILE`, `sh FILE` or `sh -c TEXT`.
fn shell_script(program: &Path, args: &[OsString]) -> Option<String> {
    if !is_shell(program) {
        let script = read_script(program)?;
        let interpreter = script.lines().next()?.strip_prefix("#!")?;
        let is_for_shell = interpreter.split_whitespace().any(|word| is_shell(Path::new(word)));
        return is_for_shell.then_some(script);
    }
    let mut is_inline = false;
    let mut args = args.iter();
    loop {
        let arg = args.next()?.to_str()?;
        match arg.strip_prefix('-') {
            Some(flags) if flags.starts_with('-') => {}
            Some(flags) => {
                is_inline |= flags.contains('c');
                if flags.contains('o') {
                    args.next();
                }
            }
            None if is_inline => return Some(arg.to_owned()),
            None => return read_script(Path::new(arg)),
        }
    }
}

#[expect(clippy::disallowed_methods, reason = "the user's script is on no data disk")]
fn read_script(path: &Path) -> Option<String> {
    // Reading a pipe would take the script away from the shell.
    if !path.metadata().is_ok_and(|file| file.is_file() && file.len() <= MAX_SCRIPT_BYTES) {
        return None;
    }
    std::io::read_to_string(File::open(path).ok()?.take(MAX_SCRIPT_BYTES)).ok()
}

/// Whether a script has a `while read` loop at its top level, and neither a pipe nor a redirection feeds it.
fn loops_over_input(script: &str) -> bool {
    // These contain characters that would otherwise look like the end of a command, or like nesting.
    let words = Regex::new(r#"\bIFS=\$?('[^']*'|"[^"]*"|\\.)|\$\{[^}]*\}|\$\([^)]*\)"#).expect("a valid pattern");
    let script = words.replace_all(&script.replace("\\\n", " ").replace("||", ";"), "").into_owned();
    let lines = Vec::from_iter(script.lines().filter(|line| line.trim().chars().next().is_some_and(|c| c != '#')));
    let redirects = |command: &str| {
        let may_feed_loop = ["done", "exec", "}", ")"].iter().any(|word| command.trim_start().starts_with(word));
        may_feed_loop && command.contains('<') && !command.contains("/dev/stdin")
    };
    // After a `break`, another command may read the rest of the job.
    let breaks = |command: &str| command.split_whitespace().any(|word| word == "break");
    if lines.iter().flat_map(|line| line.split(';')).any(|command| redirects(command) || breaks(command)) {
        return false;
    }
    let indent = |line: &str| line.len() - line.trim_start().len();
    let top_level = lines.first().map_or(0, |line| indent(line));
    let mut is_piped = false;
    for line in lines {
        let unnested = line.split(['|', '{', '(']).next().unwrap_or_default();
        if !is_piped && indent(line) <= top_level && unnested.split([';', '&']).any(is_line_loop) {
            return true;
        }
        is_piped = line.trim_end_matches([' ', '\t', '{', '(']).ends_with('|');
    }
    false
}

/// Recognizes `while [IFS=...] read [-r] [-a] NAME...`. Other options change the source or the delimiter.
fn is_line_loop(command: &str) -> bool {
    let mut words = command.split_whitespace().filter(|word| !word.starts_with("IFS="));
    words.next() == Some("while")
        && words.next() == Some("read")
        && words.all(|word| matches!(word, "-r" | "-a" | "-ra") || !word.contains(['-', '<']))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_loop_over_the_lines_of_standard_input_counts() {
        for script in [
            "while read job; do echo $job; done",
            "d=$(date); cd ${HOME} || exit; while IFS='|' read a b; do :; done",
            "cd /tmp && while IFS=, read -r a b; do echo $a | wc; done >>log",
            "#!/bin/sh\nset -e\n\nwhile read -r job\ndo\n  ssh $job </dev/null\ndone </dev/stdin\n",
        ] {
            assert!(loops_over_input(script), "{script}");
        }
        for script in [
            "sha256sum",
            "while read header; do [ -z $header ] && break; done; cat",
            "# once; while read job\ncat",
            "cat >job; ls | while read name; do :; done",
            "cat >job; ls |\nwhile read name; do :; done",
            "cat >job; ls | { :; while read name; do :; done; }",
            "cat >job; while read host; do :; done <hosts",
            "cat >job; while read host <&3; do :; done",
            "each() {\n  while read name; do :; done\n}\ncat >job; ls | each",
            "while read -d '' part; do :; done",
        ] {
            assert!(!loops_over_input(script), "{script}");
        }
    }
}
