//! Decides whether `goatq queue work` ends a job with a line feed.
//!
//! A shell's `while read` skips a line without one and succeeds, while a checksum needs the exact bytes. Both read the
//! whole input, so only the command's text can tell them apart. A skipped job is lost, so a loop gets the line feed
//! unless it plainly reads something else.

use std::cell::Cell;
use std::ffi::OsString;
use std::fs::File;
use std::io::Read;
use std::path::Path;

use regex::Regex;

use super::work::find;

const SHELLS: [&str; 7] = ["sh", "ash", "bash", "dash", "ksh", "mksh", "zsh"];
/// A longer script is not examined.
const MAX_SCRIPT_BYTES: u64 = 1 << 20;
const WARNING: &str = "the job does not end with a line feed, so a shell's `read` fails on its last line. Pass \
                       --line-feed to add one, or --raw if the command needs none";
/// A command that prints something other than its input, and the pipe after it. Captures a file's name.
const LISTING: &str = r"[;&(\n]\s*(?:ls|find|seq|cat +([\w./]*\w))\b(?:[^;&|\n]*\| *\w)*[^;&|\n]*\|\s*";
/// What shows, after its `while`, that a loop does not read the job's last line. Captures a file's name.
const OTHER_INPUT: &str = r#"(?x)
      ^[^;\n]* \bread\b [^;&|\n]* \s (?: -r?u\ *[3-9] | <&[3-9] )              # another descriptor
    | ^[^;\n]* \bread\b [^;&|\n]* \s -r? (?: d\ *(?:''|"") | N | n\ ?1\b )     # no lines
    | \bdone\ * (?: << | <\ +<\((?:ls|find|seq)\b | <\ *"?([\w./~-]+)"?[\s;] ) # a text, a listing or a file
    | \bbreak\b (?s:.*) \bdone [;\s]+ (?:cat|base64|wc|\w+sum) (?:\ -\w+)* \ * (?: [;|\n] | >[^<\n]*\n )"#;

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
        if scripts(program, args).iter().any(|script| loops_over_input(script)) {
            return Self::AfterText;
        }
        Self::Unknown { has_warned: Cell::new(false) }
    }

    /// Returns what the worker has chosen, unless the user has.
    pub(super) fn choice(&self) -> Option<&'static str> {
        match self {
            Self::Always | Self::Never => None,
            Self::AfterText => Some("Text jobs get a line feed for the `read` loop. Pass --raw for the exact bytes."),
            Self::Unknown { .. } => Some("Jobs keep their exact bytes. Pass --line-feed if the command reads lines."),
        }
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

fn names_shell(text: &str) -> bool {
    text.split_whitespace().any(|word| SHELLS.iter().any(|shell| Path::new(word).ends_with(shell)))
}

/// Returns the arguments, and the shell scripts that the command names. A wrapper such as `timeout` may run any.
fn scripts(program: &Path, args: &[OsString]) -> Vec<String> {
    let mut texts = Vec::from_iter(args.iter().map(|arg| arg.to_string_lossy().into_owned()));
    let line = format!("{} {}", program.display(), texts.join(" "));
    let mut paths = vec![program.to_owned()];
    paths.extend(
        args.iter().map(|arg| if Path::new(arg).exists() { arg.into() } else { find(arg).unwrap_or_default() }),
    );
    paths.extend(line.split([' ', '\n', ';', '"', '\'']).map(Into::into));
    for path in paths {
        texts.extend(read_script(&path).filter(|script| match script.strip_prefix("#!") {
            Some(rest) => rest.lines().next().is_some_and(names_shell),
            None => !script.contains('\0') && (path == program || names_shell(&line)),
        }));
    }
    texts
}

#[expect(clippy::disallowed_methods, reason = "the user's script is on no data disk")]
fn read_script(path: &Path) -> Option<String> {
    // Reading a pipe would take the script away from the shell.
    if !path.metadata().is_ok_and(|file| file.is_file() && file.len() <= MAX_SCRIPT_BYTES) {
        return None;
    }
    let mut content = Vec::new();
    File::open(path).ok()?.take(MAX_SCRIPT_BYTES).read_to_end(&mut content).ok()?;
    Some(String::from_utf8_lossy(&content).into_owned())
}

fn regex(pattern: &str) -> Regex {
    Regex::new(pattern).expect("a valid pattern")
}

/// Whether a `while` or `until` loop may `read` the lines of the job. A loop's text runs up to the next loop.
fn loops_over_input(script: &str) -> bool {
    let script = format!("\n{}\n", regex(r"(?m)^\s*#.*|\\\n").replace_all(script, " "));
    let parts = Vec::from_iter(regex(r"\b(while|until)\s").split(&script));
    // In the loop's condition, or as a command in its body.
    let read = regex(r"(^[^;\n]*|IFS=.*|[;&!({\n]|\b(do|if|then|else))\s*\bread[\s;]");
    let reads_job = |pair: &[&str]| read.is_match(pair[1]) && !reads_elsewhere(&script, pair[0], pair[1]);
    script.contains("done") && parts.windows(2).any(reads_job)
}

/// Whether the text before or after a `while` plainly gives the loop another input.
fn reads_elsewhere(script: &str, before: &str, after: &str) -> bool {
    let piped = match regex(r"([A-Za-z0-9_]{1,64}) *\(\)\s*\{\s*$").captures(before) {
        Some(function) => regex(&format!(r"{LISTING}{}\b", &function[1])).captures(after),
        None => regex(&format!(r"{LISTING}([({{][^)}}]*)?$")).captures(before),
    };
    let Some(source) = piped.or(regex(OTHER_INPUT).captures(after)) else { return false };
    // A script that names the file twice may have saved the job in it.
    let may_be_job = source.get(1).is_some_and(|file| script.matches(file.as_str()).count() > 1);
    !may_be_job && !regex(r"<&0|/dev/stdin|/fd/0").is_match(script)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_loop_counts_unless_it_plainly_reads_something_else() {
        for script in [
            "while read job; do echo $job; done",
            "d=$(date); cd ${HOME} || exit; while IFS='|' read a b; do :; done",
            "cd /tmp && while IFS=, read -r a b; do echo $a | wc; done >>log",
            "#!/bin/sh\nset -e\n\nwhile read -r job\ndo\n  ssh $job </dev/null\ndone </dev/stdin\n",
            "while read job; do :; done <\"${1:-/dev/stdin}\"",
            "while read job; do :; done <\"$input\"",
            "while read job; do :; done < <(cat)",
            "while read job; do :; done 3<hosts && mail root <log",
            "main() {\n  while read job; do :; done\n}\nmain \"$@\"",
            "if true; then\n  while LC_ALL=C IFS=$'\\t' read -t 5 a b; do :; done\nfi",
            "cat | while read job; do :; done",
            "cat -s | while read job; do :; done",
            "ls; cat \"$@\" | tr , ' ' | (while read a b; do :; done)",
            "ls out || while read job; do :; done",
            "while read job; do for i in 1 2; do curl $job && break; done; done; echo done; cat log",
            "while read job; do\n while read host; do :; done <hosts\ndone",
            "while read host; do :; done <hosts; while read job; do :; done",
            "while read job; do read a b <<<$job; done",
            "while true; do read job || break; done",
            "until ! read job; do if true; then :; fi done",
            "exec 3<&0; while read -u 3 job; do :; done",
            "cat >job; while read line; do :; done <job",
            "dd of=saved; while read line; do :; done <saved",
            "tee -a saved >/dev/null; while read line; do :; done <saved",
            "while IFS=';' read a b; do :; done",
            "while :; do\n  IFS= read -r job || break\ndone",
            "while read job # skips -d\ndo :; done",
            "cat > /tmp/job; cat /tmp/job | while read line; do :; done",
        ] {
            assert!(loops_over_input(script), "{script}");
        }
        for script in [
            "sha256sum",
            "read header; cat",
            "until curl -T - host; do echo cannot read it; done",
            "while read name; do :; done < <(find .); sha256sum",
            "find . 2>/dev/null | sort | while read name; do :; done; sha256sum",
            "cat /etc/hosts | while read host; do :; done; sha256sum",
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
