//! Wall clock jumps. Monotonic clocks are unaffected.

use std::path::Path;
use std::time::Duration;

use super::Fault;
use crate::faults::test_node::TestNode;
use crate::faults::testbed::Testbed;

/// Candidate paths of libfaketime.
const LIBRARIES: &[&str] = &[
    "/usr/lib/x86_64-linux-gnu/faketime/libfaketimeMT.so.1",
    "/usr/lib/aarch64-linux-gnu/faketime/libfaketimeMT.so.1",
];

fn library() -> Option<&'static str> {
    LIBRARIES.iter().copied().find(|path| Path::new(path).exists())
}

/// Moves wall clocks an hour forward, an hour back or a day forward.
#[derive(Debug, Default)]
pub struct ClockJump;

fn set(node: &TestNode, offset: &str) -> anyhow::Result<()> {
    std::fs::create_dir_all(&node.folder)?;
    Ok(std::fs::write(node.folder.join("clock"), format!("{offset}\n"))?)
}

impl Fault for ClockJump {
    fn prepare(&mut self, nodes: &mut [TestNode]) -> anyhow::Result<()> {
        for node in nodes {
            set(node, "+0")?;
            let clock = node.folder.join("clock").display().to_string();
            let variables = [
                ("LD_PRELOAD", library().unwrap_or_default()),
                ("FAKETIME_TIMESTAMP_FILE", &clock),
                ("FAKETIME_NO_CACHE", "1"),
                ("FAKETIME_DONT_FAKE_MONOTONIC", "1"),
            ];
            node.environment = variables.map(|(name, value)| (name.to_owned(), value.to_owned())).to_vec();
            // To a clock that is an hour slow, all records have future timestamps.
            node.settings.push(format!("log.message.timestamp.after.max.ms={}", i64::MAX));
        }
        Ok(())
    }

    fn inject(&mut self, testbed: &mut Testbed, round: usize) -> anyhow::Result<String> {
        let offset = ["+3600", "-3600", "+86400"][round % 3];
        let jumping = if round.is_multiple_of(2) { vec![testbed.leader(0)?] } else { testbed.brokers() };
        let (_, term) = testbed.controller()?;
        jumping.iter().try_for_each(|id| set(testbed.node(*id), offset))?;
        testbed.hold(Duration::from_secs(8));
        let (_, new_term) = testbed.controller()?;
        anyhow::ensure!(new_term == term, "the clock jump caused an election: term {term}, then {new_term}");
        Ok(format!("the clocks of {jumping:?} jump by {offset} s"))
    }

    fn heal(&mut self, testbed: &mut Testbed) -> anyhow::Result<()> {
        testbed.nodes.iter().try_for_each(|node| set(node, "+0"))
    }
}

/// Checks that clocks can be faked.
///
/// # Errors
/// Fails if libfaketime is missing.
pub fn can_jump() -> anyhow::Result<()> {
    anyhow::ensure!(library().is_some(), "no libfaketime");
    Ok(())
}
