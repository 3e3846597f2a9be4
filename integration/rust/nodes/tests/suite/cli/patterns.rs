//! `--regex` in the commands that list, describe and delete topics and groups.

use serde_json::json;

use super::*;

const NAMES: [&str; 3] = ["my-test-1", "test-1", "test-2"];

#[test]
fn patterns_select_whole_names_and_a_deletion_lists_them_first() {
    let (_node, cli) = start();
    for name in NAMES {
        cli.ok(&format!("topic create {name}"));
        cli.ok(&format!("group reset-offsets {name} --topic {name} --to start -y"));
    }
    assert_eq!(column(&cli.json("group lag -r my.*"), "name"), json!(["my-test-1"]));
    for noun in ["group", "topic"] {
        let names = |line: &str| column(&cli.json(&format!("{noun} {line}")), "name");
        let says = |line: &str, code, message| cli.fails(&format!("{noun} {line}"), code, message);
        for command in ["list", "describe", "delete --dry-run -y"] {
            assert_eq!(names(&format!("{command} -r test-.* .*2")), json!(NAMES[1..]));
            assert_eq!(names(&format!("{command} test-1 test-2")), json!(NAMES[1..]));
        }
        assert_eq!(names("describe -r test|test-1"), json!(["test-1"]));
        says("list -r test", 0, "matches 'test'");
        says("list test", 5, "not found");
        says("describe -r test-1 typo", 0, "matches 'typo'");
        says("delete -r test* -y", 5, "such as 'orders.*'");
        says("delete -r * -y", 2, "invalid pattern");
        says("delete -r t)|(x -y", 2, "invalid pattern");

        let stderr = |line| String::from_utf8(cli.output(&format!("{noun} {line}"), b"").stderr).unwrap();
        assert!(stderr("delete test-.* -y").contains("pass --regex"));
        let asked = stderr("delete -r test-.*");
        assert_eq!(asked.matches("Cluster ").count(), 1, "{asked}");
        let (listed, _) = asked.split_once(&format!("Delete these 2 {noun}s")).unwrap();
        assert!(listed.contains("\ntest-1 ") && listed.contains("\ntest-2 ") && !listed.contains("my-"), "{asked}");
        assert_eq!(names("list"), json!(NAMES));

        assert_eq!(names("delete -r test-.* -y"), json!(NAMES[1..]));
        assert_eq!(names("delete -r test-.* --if-exists"), json!([]));
        assert_eq!(names("list"), json!(["my-test-1"]));
    }
    cli.ok("topic create _schemas -c cleanup.policy=compact");
    cli.fails("topic delete -r .* -y", 0, "Keeping _schemas");
    assert_eq!(column(&cli.json("topic list -i -r .*"), "name"), json!(["__consumer_offsets", "_schemas"]));
}
