//! Checks that `cluster doctor`, `cluster status` and `/readyz` name the sick node and do not suggest recovery.

use std::io::{Read, Write};
use std::net::TcpStream;
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

use anyhow::{Context, anyhow, ensure};
use serde_json::Value;

use super::HTTP_PORT;
use crate::faults::test_node::TestNode;
use crate::node;

/// Kubernetes and Prometheus give up after a few seconds.
const HTTP_TIMEOUT: Duration = Duration::from_secs(5);
const COMMAND_TIMEOUT_SECONDS: &str = "30";
const RETRY_INTERVAL: Duration = Duration::from_secs(3);
/// The command that rebuilds a lost quorum. It does harm while a majority lives.
const RECOVERY: &str = "cluster recover";

/// What one source told the operator.
struct Advice {
    source: String,
    /// The whole output.
    text: String,
    /// The problems that it states.
    problems: Vec<String>,
}

/// Asks every source until all name the sick node, or until `end`. The commands run once with the healthy node as
/// their bootstrap server, and once with the sick node listed first, since an operator does not know which is which.
pub(super) fn check(nodes: &[TestNode], sick: &TestNode, healthy: &TestNode, end: Instant) -> anyhow::Result<()> {
    let bootstraps = [healthy.listener().to_string(), format!("{},{}", sick.listener(), healthy.listener())];
    loop {
        // Together, because each command may wait for the sick node.
        let commands = std::thread::scope(|scope| {
            let running =
                bootstraps.each_ref().map(|servers| [doctor, status].map(|ask| scope.spawn(move || ask(servers))));
            let results = running.into_iter().flatten().map(|command| command.join());
            Vec::from_iter(results.map(|result| result.unwrap_or_else(|_| Err(anyhow!("a command panicked")))))
        });
        let mut silent = Vec::new();
        for advice in commands.into_iter().chain([readiness(nodes)]) {
            let Advice { source, text, problems } = advice?;
            ensure!(!text.contains(RECOVERY), "{source} suggests recovery while a majority lives: {text}");
            if !problems.iter().any(|problem| names_node(problem, sick.id)) {
                silent.push(format!("{source} does not name node {}: {problems:?}", sick.id));
            }
        }
        if silent.is_empty() {
            return Ok(());
        }
        ensure!(Instant::now() + RETRY_INTERVAL < end, "{}", silent.join("\n  "));
        std::thread::sleep(RETRY_INTERVAL);
    }
}

/// Whether the text has a phrase such as `node 2`, or ends in a list that is only this id, as in `brokers are down: 2`.
fn names_node(text: &str, id: i32) -> bool {
    let (id, lowercase) = (id.to_string(), text.to_lowercase());
    let words: Vec<_> =
        lowercase.split_whitespace().map(|word| word.trim_matches(['.', ',', ':', ';', '(', ')'])).collect();
    let is_phrase = |pair: &[&str]| {
        ["node", "broker", "voter", "controller"].contains(&pair[0]) && pair[1].trim_end_matches("'s") == id
    };
    words.windows(2).any(is_phrase) || text.split(". ").any(|sentence| sentence.ends_with(&format!(": {id}")))
}

fn doctor(bootstrap: &str) -> anyhow::Result<Advice> {
    run_command("doctor", bootstrap, |findings| {
        let findings = findings.as_array()?.iter().filter(|finding| finding["severity"] != "skipped");
        findings.map(|finding| finding["summary"].as_str().map(str::to_owned)).collect()
    })
}

fn status(bootstrap: &str) -> anyhow::Result<Advice> {
    run_command("status", bootstrap, |report| {
        report["problems"].as_array()?.iter().map(|problem| problem.as_str().map(str::to_owned)).collect()
    })
}

fn run_command(name: &str, bootstrap: &str, problems: fn(&Value) -> Option<Vec<String>>) -> anyhow::Result<Advice> {
    let mut command = Command::new("timeout");
    command.arg(COMMAND_TIMEOUT_SECONDS).arg(node::binary()?).args(["cluster", name, "--json"]);
    command.arg("--bootstrap-server").arg(bootstrap).env_remove("GOATQ_COMMAND_CONFIG");
    let output = command.stdin(Stdio::null()).output()?;
    let source = format!("`cluster {name}` through {bootstrap}");
    let text = format!("{}{}", String::from_utf8_lossy(&output.stdout), String::from_utf8_lossy(&output.stderr));
    let problems = serde_json::from_slice(&output.stdout).ok().and_then(|json| problems(&json));
    let problems = problems.with_context(|| format!("{source} printed no report ({}): {text}", output.status))?;
    Ok(Advice { source, text, problems })
}

fn readiness(nodes: &[TestNode]) -> anyhow::Result<Advice> {
    let text = nodes.iter().map(|node| Ok(get(node, "/readyz")?.1)).collect::<anyhow::Result<String>>()?;
    let problems = text.lines().map(str::to_owned).collect();
    Ok(Advice { source: "the nodes' /readyz".to_owned(), text, problems })
}

/// Returns the status and body of an HTTP response.
pub(super) fn get(node: &TestNode, path: &str) -> anyhow::Result<(u16, String)> {
    let exchange = || -> anyhow::Result<(u16, String)> {
        let mut stream = TcpStream::connect_timeout(&(node.address, HTTP_PORT).into(), HTTP_TIMEOUT)?;
        stream.set_read_timeout(Some(HTTP_TIMEOUT))?;
        stream.write_all(format!("GET {path} HTTP/1.0\r\nHost: {}\r\n\r\n", node.address).as_bytes())?;
        let mut response = String::new();
        stream.read_to_string(&mut response)?;
        let (head, body) = response.split_once("\r\n\r\n").context("the response has no body")?;
        Ok((head.split(' ').nth(1).context("the response has no status")?.parse()?, body.to_owned()))
    };
    exchange().with_context(|| format!("{path} of node {} did not respond within {HTTP_TIMEOUT:?}", node.id))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_an_id_names_a_node() {
        for text in ["node 2: disk full", "Broker 2's port is blocked", "brokers are down: 2", "down: 2. Start them"] {
            assert!(names_node(text, 2), "{text}");
        }
        for text in ["node 21 is down", "2 partitions are offline", "under-replicated: load-2", "down: 1, 2"] {
            assert!(!names_node(text, 2), "{text}");
        }
    }
}
