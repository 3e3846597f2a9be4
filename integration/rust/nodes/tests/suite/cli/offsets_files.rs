//! `goatq group export-offsets`, and resets from a file or a group. `clients/tools/checks.sh` adds Kafka's tool.

use serde_json::json;

use super::*;

/// Topics `a` and `b` have ten records. Group `g` is at 3 in both, and `h` is at 7 in `a`.
fn start_with_groups() -> (Node, Cli) {
    let (node, cli) = start();
    cli.pipe("topic produce a", numbers(0..10));
    cli.pipe("topic produce b", numbers(0..10));
    cli.ok("group reset-offsets g --topics a,b --to 3 -y");
    cli.ok("group reset-offsets h --topic a --to 7 -y");
    (node, cli)
}

#[track_caller]
fn reset(cli: &Cli, arguments: &str, file: &str, code: i32, message: &str) {
    let output = cli.output(&format!("group reset-offsets --from-file - {arguments}"), file.as_bytes());
    let is_explained = String::from_utf8_lossy(&output.stderr).contains(message);
    assert!(output.status.code() == Some(code) && is_explained, "{output:?}");
}

#[test]
fn offsets_come_back_from_a_file_or_a_group() {
    let (_node, cli) = start_with_groups();
    let saved = cli.ok("group export-offsets --all-groups");
    assert_eq!(saved, "g,a,0,3\ng,b,0,3\nh,a,0,7\n");
    assert_eq!(cli.ok("group export-offsets -r g -t b"), "g,b,0,3\n");
    assert_eq!(
        cli.json("group export-offsets h"),
        json!([{ "group": "h", "topic": "a", "partition": 0, "offset": 7 }])
    );

    assert_eq!(cli.ok("group reset-offsets g --to +2 --export -y"), "a,0,5\nb,0,5\n");
    cli.shows("group reset-offsets g --from-group h --dry-run", "a 0 3 7");
    assert_eq!(cli.ok("group export-offsets g h"), saved);
    cli.ok("group seek g --to-group h -y");
    assert_eq!(cli.ok("group export-offsets g"), "a,0,7\nb,0,3\n");

    cli.ok("group delete g h -y");
    reset(&cli, "g -t b:0 -y", &saved, 0, "Skipping 1 other group");
    assert_eq!(cli.ok("group export-offsets --all-groups"), "g,b,0,3\n");
    reset(&cli, "--all-groups -y", &saved, 0, "group h does not exist");
    assert_eq!(cli.ok("group export-offsets --all-groups"), saved);

    cli.ok("topic trim a --before 5 -y");
    reset(&cli, "g -y", "a,0,1", 0, "offset 1 is before the start of a-0, so group g gets 5");
    reset(&cli, "g -y", "b,0,99", 0, "offset 99 is beyond the end of b-0, so group g gets 10");
    assert_eq!(cli.ok("group export-offsets g"), "a,0,5\nb,0,10\n");
}

#[test]
fn a_mistake_changes_no_offset() {
    let (_node, cli) = start_with_groups();
    let saved = cli.ok("group export-offsets --all-groups");
    reset(&cli, "g", "a,0,1", 2, "--yes");
    reset(&cli, "g -y", "a,0,1\nb,0,1E+01", 2, "standard input: line 2");
    reset(&cli, "g -y", "a,0,1\n7,0,1", 5, "import that column as text");
    reset(&cli, "g -y", "h,a,0,1", 5, "no offsets of group g, only of h");
    reset(&cli, "g -y --topics a,b", "a,0,1", 5, "the file has no offsets in topic b");
    reset(&cli, "g -y -t a:0,1", "a,0,1", 5, "no offset in partition a-1");
    reset(&cli, "--all-groups -y", "a,0,1", 2, "names no groups");
    reset(&cli, "--all-groups -y", "g,a,0,1\nh,a,1,1", 5, "topic a has no partition 1");
    cli.fails("group reset-offsets g --from-group other -y", 5, "group other: not found");
    cli.fails("group reset-offsets g --from-group h --to end -y", 2, "cannot be used with");
    cli.fails("group reset-offsets --all-groups --to end -y", 2, "cannot be used with");
    assert_eq!(cli.ok("group export-offsets --all-groups"), saved);
}
