use std::io::{BufRead, BufReader, Read};
use std::os::unix::net::UnixStream;
use std::process::Command;

use serde_json::Value;

use super::*;

const LONG: Duration = Duration::from_secs(60);

fn log_with(writer: &LogWriter, lines: impl FnOnce()) {
    let subscriber = tracing_subscriber::fmt().json().flatten_event(true).with_writer(writer.clone()).finish();
    tracing::subscriber::with_default(subscriber, lines);
}

/// Reads JSON lines up to the one with the message `last`.
fn read_to_last(reader: impl Read) -> Vec<Value> {
    let mut lines = Vec::new();
    for line in BufReader::new(reader).lines() {
        lines.push(serde_json::from_str::<Value>(&line.unwrap()).unwrap());
        if lines[lines.len() - 1]["message"] == "last" {
            break;
        }
    }
    lines
}

#[test]
fn an_unread_pipe_blocks_nobody_and_its_reader_learns_what_was_dropped() {
    let (reader, pipe) = io::pipe().unwrap();
    let writer = LogWriter::start(pipe).unwrap();
    let padding = "x".repeat(MAX_QUEUED_BYTES / 200);
    log_with(&writer, || {
        for _ in 0..300 {
            tracing::info!(target: "audit", "login");
            tracing::info!(padding, "ordinary");
        }
        tracing::info!("last");
    });
    writer.flush();
    let lines = read_to_last(reader);
    let counted: u64 = lines.iter().filter_map(|line| line["dropped_lines"].as_u64()).sum();
    assert_eq!([counted, writer.dropped_lines()], [601 - lines.len() as u64; 2]);
    assert_eq!(lines.iter().filter(|line| line["target"] == "audit").count(), 300);
    assert!(lines.len() < 310, "the exit kept {} lines", lines.len());
}

#[test]
fn a_burst_loses_nothing_even_through_a_non_blocking_socket() {
    let (reader, socket) = UnixStream::pair().unwrap();
    socket.set_nonblocking(true).unwrap();
    let writer = LogWriter::start(socket).unwrap();
    log_with(&writer, || {
        (0..5000).for_each(|number| tracing::info!(number, "ordinary"));
        tracing::info!(number = 5000, "last");
    });
    assert!(read_to_last(reader).iter().map(|line| line["number"].as_u64().unwrap()).eq(0..=5000));
}

#[test]
fn lines_that_cannot_be_written_are_counted() {
    let (reader, pipe) = io::pipe().unwrap();
    drop(reader);
    let writer = LogWriter::start(pipe).unwrap();
    log_with(&writer, || (0..3).for_each(|_| tracing::info!("ordinary")));
    assert!(writer.wait_written(LONG));
    assert_eq!(writer.dropped_lines(), 3);
}

#[test]
fn a_line_of_text_gets_the_count_too() {
    let mut line = b"INFO set={1}\n".to_vec();
    add_count(&mut line, 7);
    assert_eq!(line, b"INFO set={1} dropped_lines=7\n");
}

/// The hook belongs to the process, so the test runs itself again as a child.
#[test]
fn a_panic_is_written_after_the_earlier_lines_and_before_the_process_ends() {
    const CHILD: &str = "PANICKING_CHILD";
    if std::env::var_os(CHILD).is_some() {
        log_with(&LogWriter::of_process().unwrap(), || tracing::info!("the line before"));
        std::panic::catch_unwind(|| panic!("the cause")).unwrap_err();
        rustix::process::kill_process(rustix::process::getpid(), rustix::process::Signal::KILL).unwrap();
    }
    let mut child = Command::new(std::env::current_exe().unwrap());
    let output = child.arg("a_panic_is_written_after").env(CHILD, "1").output().unwrap();
    let text = String::from_utf8(output.stderr).unwrap();
    let positions = ["the line before", "panicked at", "the cause"].map(|part| text.find(part));
    assert!(positions[0].is_some() && positions.is_sorted(), "{text}");
}
