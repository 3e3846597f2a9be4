//! Prompts and output on a pseudo-terminal, which util-linux's `script` provides.

use std::io::Read;
use std::process::Stdio;

use super::*;

/// Types each answer when its prompt appears. Returns the exit code and everything that the terminal showed.
pub(super) fn converse(cli: &Cli, line: &str, answers: &[(&str, &str)]) -> (i32, String) {
    let mut script = Command::new("script");
    script.args(["-qec", &format!("timeout --foreground 60 \"$BINARY\" {line} {}", cli.flags), "/dev/null"]);
    script.env("BINARY", binary().unwrap()).env("SHELL", "/bin/sh").env_remove("GOATQ_COMMAND_CONFIG");
    let mut process = script.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().unwrap();
    let (mut terminal, mut screen) = (process.stdout.take().unwrap(), String::new());
    for (prompt, answer) in answers {
        while !screen.ends_with(prompt) {
            assert_eq!(terminal.by_ref().take(1).read_to_string(&mut screen).unwrap(), 1, "no {prompt} in {screen}");
        }
        writeln!(process.stdin.as_ref().unwrap(), "{answer}").unwrap();
    }
    terminal.read_to_string(&mut screen).unwrap();
    (process.wait().unwrap().code().unwrap(), screen)
}

#[test]
fn prompts_default_to_no_and_secrets_and_control_bytes_stay_off_the_screen() {
    let (_node, cli) = start();
    cli.pipe("topic produce t", b"\x1b[2J\xff");
    assert_eq!(converse(&cli, "topic consume t -e", &[]), (0, "\\u{1b}[2J\\xff\r\n".to_owned()));
    cli.pipe("topic produce framed", b"\0\0\0\0\x01a\n\0\0\0\0\x01b");
    assert_eq!(converse(&cli, "topic consume framed -e", &[]).1.matches("Pass --decode").count(), 1);
    for (answer, code) in [("", 2), ("no", 2), ("Y", 0)] {
        assert_eq!(converse(&cli, "topic delete t", &[("[y/N] ", answer)]).0, code);
    }
    for (repeated, expected) in [("s3cret!", 2), ("s3cret", 0)] {
        let (code, screen) =
            converse(&cli, "user create app", &[("Password: ", "s3cret"), ("the password: ", repeated)]);
        assert!(code == expected && !screen.contains("s3cret"), "{screen}");
    }
}

#[test]
fn direction_overrides_are_escaped_for_people_and_kept_for_programs() {
    let (_node, cli) = start();
    let name = "a\u{202e}b";
    cli.ok(&format!("topic produce t --key {name} --value v"));
    cli.ok(&format!("group reset-offsets {name} --topic t --to start -y"));
    for line in ["topic consume t -e -f %k", "group list", "group lag", "group export-offsets --all-groups"] {
        let (code, screen) = converse(&cli, line, &[]);
        assert!(code == 0 && screen.contains(r"a\u{202e}b") && !screen.contains(name), "{line}: {screen}");
    }
    for line in ["topic consume t -e -f %k", "group list --json", "group export-offsets --all-groups"] {
        assert!(cli.ok(line).contains(name), "{line}");
    }
}
