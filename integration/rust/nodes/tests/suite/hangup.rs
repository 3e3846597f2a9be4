//! SIGHUP stops a node only if it comes from the node's terminal.

use std::path::Path;

use goatq_integration::cluster::wait_until;
use goatq_integration::node::Node;
use goatq_launcher::{Process, wrap};
use rustix::process::Signal;

/// Starts a stopped node again under `wrapper`, and waits until it is ready.
fn restart_under(node: &Node, wrapper: &[&str], log: &Path) -> Process {
    let command = wrap(wrapper, node.command(&["serve"]).unwrap());
    // The tests themselves may run under `nohup`.
    let process = Process::spawn(wrap(["env", "--default-signal=HUP"], command), log).unwrap();
    wait_until("the node is ready", || Ok(node.get("/readyz")?.starts_with("HTTP/1.1 200").then_some(()))).unwrap();
    process
}

fn stopped_node() -> Node {
    let mut node = Node::start(&[]).unwrap();
    node.terminate().unwrap();
    node
}

fn wait_for_line(log: &Path, text: &str) {
    wait_until(text, || Ok(std::fs::read_to_string(log)?.contains(text).then_some(()))).unwrap();
}

#[test]
fn a_node_without_a_terminal_keeps_serving() {
    let node = stopped_node();
    let log = node.data().with_extension("log");
    let process = restart_under(&node, &["setsid"], &log);
    process.signal(Signal::HUP).unwrap();
    wait_for_line(&log, "ignoring SIGHUP");
    assert!(node.get("/readyz").unwrap().starts_with("HTTP/1.1 200"));
}

#[test]
fn a_closed_terminal_stops_the_node_cleanly() {
    let node = stopped_node();
    let log = node.data().with_extension("log");
    // `timeout` passes the signal on, as a shell does, and ends a node that ignores it.
    let on_terminal = r#"exec script -qec "exec timeout --foreground 300 ${*@Q} 2>'$0'" /dev/null"#;
    let wrapper = ["bash", "-c", on_terminal, log.to_str().unwrap()];
    let mut terminal = restart_under(&node, &wrapper, &node.data().with_extension("screen"));
    terminal.kill().unwrap();
    wait_for_line(&log, r#""message":"stopped""#);
}

#[test]
fn a_node_under_nohup_leaves_the_signal_ignored() {
    let node = stopped_node();
    let process = restart_under(&node, &["nohup"], &node.data().with_extension("log"));
    let status = std::fs::read_to_string(format!("/proc/{}/status", process.pid().as_raw_nonzero())).unwrap();
    let ignored = status.lines().find_map(|line| line.strip_prefix("SigIgn:")).unwrap();
    assert_eq!(u64::from_str_radix(ignored.trim(), 16).unwrap() & 1, 1, "SIGHUP has the lowest bit");
}
