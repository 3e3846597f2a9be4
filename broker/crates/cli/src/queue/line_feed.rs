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
/// A `read` command, perhaps after assignments. Captures its arguments.
const READ: &str = r#"(?x) (?: \b(?:while|until|do|if|then|else|builtin|command)\s | [;&!({\n] ) \s*
    (?: \w+= (?: '[^']*' | "[^"]*" | \$\([^)]*\) | \\. | [^\s'"] )* \s+ )* read\b ( (?: <& | [^;&|\n] )* )"#;
/// A command that prints something other than its input.
const LISTING: &str = r"(?:ls|find|seq|cat +[\w./]*\w)\b";
/// A command that reads the rest of its input, because it names no file.
const READS_REST: &str = r"[;&(\n]\s*(?:cat|base64|wc|\w+sum)(?: +-\w*)* *(?:[;|)\n]|>[^<\n]*\n)";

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

/// Whether a `while` or `until` loop may `read` the lines of the job.
fn loops_over_input(script: &str) -> bool {
    let lines = Vec::from_iter(script.lines().filter(|line| !line.trim_start().starts_with('#')));
    let script = format!("\n{}\n", lines.join("\n").replace("\\\n", " "));
    regex(r"\b(while|until)\s").find_iter(&script).any(|keyword| {
        let (before, rest) = script.split_at(keyword.start());
        let (body, after) = rest.split_at(loop_length(rest));
        let reads_job = |arguments: &str| reads_lines(arguments) && !reads_elsewhere(before, arguments, after);
        let leaves_rest = || body.contains("break") && regex(READS_REST).is_match(after);
        regex(READ).captures_iter(body).any(|read| reads_job(&read[1])) && !leaves_rest()
    })
}

/// Returns where the loop's `done` ends, or the last one if they do not balance. Text without any is no loop.
fn loop_length(text: &str) -> usize {
    let mut depth = 0;
    let mut end = 0;
    for keyword in regex(r"([;&)}\n]|\b(fi|esac) )\s*(do|done)\b").find_iter(text) {
        if keyword.as_str().ends_with("do") {
            depth += 1;
            continue;
        }
        depth -= 1;
        end = keyword.end();
        if depth <= 0 {
            break;
        }
    }
    end
}

/// Whether these arguments of `read` leave the line feed as its delimiter.
fn reads_lines(arguments: &str) -> bool {
    arguments.contains(r"\n") || !regex(r" -[rs]*(d|N|n ?1\b)").is_match(arguments)
}

/// Whether a loop plainly reads a named file, a listing, a here-document or another descriptor.
fn reads_elsewhere(before: &str, arguments: &str, after: &str) -> bool {
    let redirections = format!("{arguments} {}", after.split([';', '|', '\n', '#']).next().unwrap_or_default());
    let redirections = redirections.split("&&").next().unwrap_or_default();
    if regex(r"<&0|/dev/stdin|/fd/0").is_match(&format!("{before}{redirections}")) {
        return false;
    }
    // The script may have saved the job in that file.
    let is_saved = |source: &str| {
        let mut written = before.split('>').skip(1).chain(before.split("tee ").skip(1));
        written.any(|rest| words(rest).next().is_some_and(|file| words(source).any(|word| word == file)))
    };
    // The pipe may also lead to a group or function around the loop.
    let function = regex(r"([A-Za-z0-9_]{1,64}) *\(\)\s*\{[^}]*$").captures(before);
    let called =
        function.and_then(|found| regex(&format!(r"[;&\n]\s*{LISTING}[^;&\n]*\| *{}\b", &found[1])).find(after));
    let piped = regex(&format!(r"[;&(\n]\s*{LISTING}[^;&\n]*\|\s*(\{{[^}}]*|\([^)]*)?$")).find(before);
    let redirected = format!(r#" (-r?u *[3-9]|<&[3-9]|<<|< +<\( *{LISTING}|< *["']?[\w./~-]+["']?(\s|$))"#);
    let sources = [called, piped, regex(&redirected).find(redirections)];
    sources.into_iter().flatten().any(|source| !source.as_str().contains("||") && !is_saved(source.as_str()))
}

fn words(text: &str) -> impl Iterator<Item = &str> {
    text.split([' ', '\n', ';', '<', '|', '"', '\'']).filter(|word| !word.is_empty())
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
            "cat > /tmp/job; cat /tmp/job | while read line; do :; done",
        ] {
            assert!(loops_over_input(script), "{script}");
        }
        for script in [
            "sha256sum",
            "read header; cat",
            "until curl -T - host; do echo cannot read it; done",
            "while read name; do :; done < <(find .); sha256sum",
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
