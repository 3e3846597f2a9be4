//! Records of aborted and open transactions, in each command that shows or copies records.

use super::terminal::converse;
use super::*;

const ABORTED: &str = "is from an aborted transaction";
const PENDING: &str = "may be aborted, because its transaction or an earlier one is still open";

/// Writes `undone` at offset 0 and `done` at offset 2, each with its marker, and `plain` at offset 4.
fn write_ended_transactions(node: &Node, cli: &Cli) {
    open_transaction(node, "t", "undone").abort_transaction(CLIENT_TIMEOUT).unwrap();
    cli.shows("transaction list", "undone CompleteAbort");
    open_transaction(node, "t", "done").commit_transaction(CLIENT_TIMEOUT).unwrap();
    cli.shows("transaction describe done", "CompleteCommit");
    cli.ok("topic produce t --value plain");
}

#[test]
fn consume_marks_them_without_changing_what_programs_read() {
    let (node, cli) = start();
    // The old records and the new markers must share a segment.
    cli.ok("topic create t -c retention.ms=-1 -c segment.ms=9000000000000");
    write_ended_transactions(&node, &cli);
    let _open = open_transaction(&node, "t", "open");
    cli.ok("topic produce t --value later");
    let aborted = format!("goatq: warning: offset 0 of t-0 {ABORTED}\n");
    let warnings = format!("{aborted}goatq: warning: offset 5 of t-0 {PENDING}\n");
    assert_eq!(
        cli.both("topic consume --read-uncommitted t -e"),
        ("undone\ndone\nplain\nopen\nlater\n".to_owned(), warnings)
    );
    // These end before the markers.
    assert_eq!(cli.both("topic consume --read-uncommitted t -o 2 -n 1"), ("done\n".to_owned(), String::new()));
    let json = r#"{"partition":0,"offset":0,"timestamp":1000,"key":null,"value":"undone","headers":[]}"#;
    assert_eq!(cli.both("topic consume --read-uncommitted t -n 1 --json"), (format!("{json}\n"), aborted));
    assert_eq!(cli.both("topic consume --read-uncommitted t -e --contains plain").1, "");
    assert_eq!(cli.both("topic consume t --until 5"), ("done\nplain\n".to_owned(), String::new()));
    let screen = "[aborted] undone\r\ndone\r\nplain\r\n[pending] open\r\nlater\r\n";
    assert_eq!(converse(&cli, "topic consume --read-uncommitted t -e", &[]), (0, screen.to_owned()));

    let segment = node.data().join("t-0/00000000000000000000.log");
    let (dump, notes) = Cli { flags: String::new() }.both(&format!("log dump --records {}", segment.display()));
    assert!(dump.contains("payload: undone\n") && !dump.contains("aborted"), "{dump}");
    let notes = Vec::from_iter(notes.lines().map(|note| note.split_once(" from offset ").unwrap().1));
    let unended = "5 to 5 may be aborted, because their transaction does not end in this file";
    assert_eq!(notes, ["0 to 0 are from an aborted transaction", unended]);
}

#[test]
fn a_long_transaction_has_few_warnings() {
    let (node, cli) = start();
    cli.ok("topic create t -c retention.ms=-1");
    let producer = open_transaction(&node, "t", "long");
    // The marker is several fetches after the first record.
    let value = "v".repeat(500_000);
    for _ in 0..20 {
        producer.send(BaseRecord::<str, _>::to("t").payload(&value)).unwrap();
    }
    producer.flush(CLIENT_TIMEOUT).and_then(|()| producer.abort_transaction(CLIENT_TIMEOUT)).unwrap();
    cli.shows("transaction list", "long CompleteAbort");
    let (offsets, warnings) = cli.both(r"topic consume --read-uncommitted t -e -f %o\n");
    assert_eq!(offsets, numbers(0..21));
    assert_eq!(warnings.matches(ABORTED).count(), 10, "{warnings}");
    assert!(warnings.ends_with("further aborted records follow without a warning\n"), "{warnings}");
}

#[test]
fn resend_says_so_first_and_asks_only_a_person() {
    let (node, cli) = start();
    cli.ok("topic create t copies -c retention.ms=-1");
    write_ended_transactions(&node, &cli);
    let _open = open_transaction(&node, "t", "open");
    let resend = |offset: i64| format!("topic resend t -p 0 -o {offset} --to copies");
    let (code, screen) = converse(&cli, &resend(0), &[("[y/N] ", "")]);
    assert!(code == 2 && screen.contains(ABORTED), "{screen}");
    assert_eq!(cli.ok("topic consume copies -e"), "");
    assert_eq!(converse(&cli, &resend(0), &[("[y/N] ", "y")]).0, 0);
    for line in [format!("{} -y", resend(0)), format!("{} --json", resend(0)), resend(2)] {
        assert_eq!(converse(&cli, &line, &[]).0, 0, "{line}");
    }
    let (sent, warning) = cli.both(&resend(0));
    assert_eq!(sent, "Sent the record to copies, partition 0, offset 4.\n");
    assert!(warning.contains(ABORTED) && warning.contains("a copy reaches read_committed consumers"), "{warning}");
    assert!(cli.both(&resend(5)).1.contains(PENDING));
    assert_eq!(cli.both(&resend(2)).1 + &cli.both(&resend(4)).1, "");
    assert_eq!(cli.ok("topic consume copies -e"), "undone\nundone\nundone\ndone\nundone\nopen\ndone\nplain\n");
}

#[test]
fn the_jobs_and_dead_letters_of_an_uncommitted_queue_are_marked() {
    let (node, cli) = start();
    cli.ok("queue create t -c share.isolation.level=read_uncommitted -c retention.ms=-1");
    write_ended_transactions(&node, &cli);
    let warning = format!("goatq: warning: offset 0 of t-0 {ABORTED}\n");
    assert_eq!(cli.both("queue peek t"), ("undone\ndone\nplain\n".to_owned(), warning.clone()));
    assert_eq!(cli.both("queue receive t --outcome reject"), ("undone\n".to_owned(), warning));
    cli.shows("queue dead-letters t", "undone");
    assert_eq!(cli.both("queue receive t -n 2 --outcome reject"), ("done\nplain\n".to_owned(), String::new()));
    cli.shows("topic consume dlq.t -e", "undone done plain");
    let letters = cli.json("queue dead-letters t");
    assert_eq!(column(&letters["letters"], "transaction"), serde_json::json!([null, null, null]), "as in 0.7");
    for line in ["queue dead-letters t", "queue redrive t --dry-run", "queue redrive t"] {
        let warnings = cli.both(line).1;
        assert!(warnings.matches(ABORTED).count() == 1 && warnings.contains("offset 0 "), "{line}: {warnings}");
    }
}
