//! Runs one node under load on one image, and checks copies of that image.

use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use anyhow::{Context, ensure};
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};

use super::check::{self, CheckReport, CopyWindow};
use super::contents;
use super::contents::NodeContents;
use super::disk::{Image, ImageStore, Kind, Mounted};
use super::history::Cleanup;
use super::load::Load;
use crate::node::Node;
use crate::peer::Peer;

/// Settings of the node under load: background tasks run as often as possible.
const LOAD_SETTINGS: &[&str] = &[
    "auto.create.topics.enable=false",
    "log.cleaner.backoff.ms=100",
    "log.dir.reserve.bytes=0",
    "log.initial.task.delay.ms=50",
    // The batches vary in size, so the logs keep changing their route.
    "log.journal.bypass.enable=true",
    "log.retention.check.interval.ms=300",
    "offsets.topic.num.partitions=4",
];
/// Settings of a node on a crash image: background tasks must not change the recovered data.
const RECOVERY_SETTINGS: &[&str] = &[
    "auto.create.topics.enable=false",
    "log.cleaner.enable=false",
    "log.dir.reserve.bytes=0",
    "log.initial.task.delay.ms=600000",
    "offsets.topic.num.partitions=4",
];
const ROUTE_CHANGES: &str = "goatq_log_route_changes_total";
/// Maximum batches between two images.
const MAX_BATCHES: u64 = 1_000;
/// Timeout for producing those batches.
const LOAD_TIMEOUT: Duration = Duration::from_secs(60);

/// The parameters of a campaign.
#[derive(Debug, Clone)]
pub struct Plan {
    /// The file system.
    pub kind: Kind,
    /// How many images to take.
    pub images: usize,
    /// Partition count of the wide topic.
    pub wide_partitions: i32,
    /// `log.durability` of the node.
    pub durability: &'static str,
    /// Seeds the workload and, as far as sleeps allow, the timing of the images.
    pub seed: u64,
    /// Directory in which to save failing images.
    pub keep: Option<PathBuf>,
}

/// The results of a campaign.
#[derive(Debug, Default)]
pub struct Outcome {
    /// Number of images checked.
    pub images: usize,
    /// Number of images crashed a second time during recovery.
    pub double_crashes: usize,
    /// Number of times the node under load was killed or stopped.
    pub restarts: usize,
    /// Batches acknowledged.
    pub batches: u64,
    /// Times that a log began or ceased to skip the journal.
    pub route_changes: u64,
    /// Records required to be present, summed over all images.
    pub required: u64,
    /// Required records that were missing.
    pub lost: u64,
    /// A description of each image with lost records or other violations.
    pub failures: Vec<String>,
    /// Time spent copying, recovering and verifying.
    pub phase_times: [Duration; 3],
}

/// Runs `plan` in `folder`.
///
/// # Errors
/// Fails if a prerequisite is missing or the node under load misbehaves. Problems with images are reported in the
/// outcome.
pub fn run(folder: &Path, plan: &Plan) -> anyhow::Result<Outcome> {
    let store = ImageStore::create(folder)?;
    let image = store.format("live", plan.kind)?;
    let mounted = image.mount()?;
    let durability = format!("log.durability={}", plan.durability);
    let settings: Vec<&str> = LOAD_SETTINGS.iter().copied().chain([durability.as_str()]).collect();
    let node = start_node(mounted.mount_point(), plan, &settings)?;
    let load = Load::new(node.address(), plan.wide_partitions)?;
    let rng = StdRng::seed_from_u64(plan.seed);
    std::thread::scope(|scope| {
        load.spawn(scope, plan.seed);
        // Stop the threads on every exit path.
        let _stop = StopOnDrop(&load);
        let started = Instant::now();
        let outcome = Outcome::default();
        let mut campaign =
            Campaign { plan, store: &store, image: &image, mounted: &mounted, load: &load, node, rng, outcome };
        while plan.durability == "fsync" && campaign.node.metric(ROUTE_CHANGES)? == 0 {
            load.resume();
            campaign.wait_for_batches()?;
            ensure!(!load.is_stopped() && started.elapsed() < LOAD_TIMEOUT, "no log has changed its route");
        }
        for number in 0..plan.images {
            campaign.step(number).with_context(|| format!("image {number}, {plan:?}"))?;
        }
        campaign.outcome.route_changes += campaign.node.metric(ROUTE_CHANGES)?;
        campaign.outcome.batches = load.history().batches;
        // Stop the node before unmounting.
        let Campaign { outcome, node, .. } = campaign;
        drop(node);
        Ok(outcome)
    })
}

/// Starts a node on a mounted image. Half of the seeds have a small journal outside the log directory.
fn start_node(root: &Path, plan: &Plan, settings: &[&str]) -> anyhow::Result<Node> {
    let journal_dir = format!("log.journal.dir={}", root.join("journal").display());
    let mut settings = settings.to_vec();
    if plan.seed % 4 >= 2 {
        settings.extend([journal_dir.as_str(), "log.journal.bytes=50331648"]);
    }
    Node::start_on(&root.join("data"), &settings)
}

struct StopOnDrop<'a>(&'a Load);

impl Drop for StopOnDrop<'_> {
    fn drop(&mut self) {
        self.0.stop();
    }
}

struct Campaign<'a> {
    plan: &'a Plan,
    store: &'a ImageStore,
    image: &'a Image,
    mounted: &'a Mounted,
    load: &'a Load,
    node: Node,
    rng: StdRng,
    outcome: Outcome,
}

impl Campaign<'_> {
    /// Applies some load, takes an image and verifies it.
    fn step(&mut self, number: usize) -> anyhow::Result<()> {
        self.load.resume();
        self.wait_for_batches()?;
        match self.rng.random_range(0..20) {
            0..2 => self.restart(Node::kill)?,
            2 => self.restart(|node| node.terminate().map(drop))?,
            _ => {}
        }
        let start = Instant::now();
        let (copy, window) = self.copy(&format!("copy-{number}"))?;
        self.outcome.phase_times[0] += start.elapsed();
        self.load.pause()?;
        let live = self.live_starts()?;
        let copy = if self.rng.random_bool(0.2) { self.crash_again(copy, number)? } else { copy };
        self.outcome.images += 1;
        let report = match self.verify(&copy, window, &live) {
            Ok(report) => report,
            // The image does not mount, or the node does not start or respond.
            Err(error) => CheckReport { violations: 1, messages: vec![format!("{error:#}")], ..CheckReport::default() },
        };
        self.outcome.required += report.required;
        self.outcome.lost += report.lost;
        if !report.is_clean() {
            let name = format!("{}-{}-{number}", self.plan.kind.name().replace(' ', "-"), self.plan.seed);
            if let Some(folder) = &self.plan.keep {
                copy.keep(folder, &name)?;
            }
            self.outcome.failures.push(format!(
                "{name}: {} of {} records lost, {} other violations:\n  {}",
                report.lost,
                report.required,
                report.violations,
                report.messages.join("\n  ")
            ));
        }
        Ok(())
    }

    /// Waits until some more batches are acknowledged, and a little longer.
    fn wait_for_batches(&mut self) -> anyhow::Result<()> {
        let target = self.load.history().batches + self.rng.random_range(1..MAX_BATCHES);
        let start = Instant::now();
        while self.load.history().batches < target && !self.load.is_stopped() {
            ensure!(
                start.elapsed() < LOAD_TIMEOUT,
                "timed out waiting for {target} batches; got {}",
                self.load.history().batches
            );
            std::thread::sleep(Duration::from_millis(1));
        }
        std::thread::sleep(Duration::from_micros(self.rng.random_range(0..10_000)));
        Ok(())
    }

    fn restart(&mut self, end: impl FnOnce(&mut Node) -> anyhow::Result<()>) -> anyhow::Result<()> {
        self.outcome.restarts += 1;
        self.outcome.route_changes += self.node.metric(ROUTE_CHANGES)?;
        end(&mut self.node)?;
        self.node.restart()?;
        self.wait_for_batches()
    }

    /// Copies the image now, sometimes during writeback of unsynced data.
    fn copy(&mut self, name: &str) -> anyhow::Result<(Image, CopyWindow)> {
        let (writes_back, delay_us) = (self.rng.random_bool(0.3), self.rng.random_range(0..4_000));
        std::thread::scope(|scope| {
            let writing = writes_back.then(|| scope.spawn(|| self.mounted.write_back()));
            if writes_back {
                std::thread::sleep(Duration::from_micros(delay_us));
            }
            let before = self.load.history().now();
            let copy = self.store.copy(self.image, name)?;
            let after = self.load.history().now();
            if let Some(writing) = writing {
                writing.join().map_err(|_| anyhow::anyhow!("the writeback thread panicked"))??;
            }
            Ok((copy, CopyWindow { before, after }))
        })
    }

    /// Starts a node on the copy and simulates another power loss during recovery.
    fn crash_again(&mut self, copy: Image, number: usize) -> anyhow::Result<Image> {
        self.outcome.double_crashes += 1;
        let mounted = copy.mount()?;
        let rng = &mut self.rng;
        let delay = Duration::from_millis(rng.random_range(0..200));
        let (root, plan) = (mounted.mount_point(), self.plan);
        std::thread::scope(|scope| {
            let node = scope.spawn(move || start_node(root, plan, RECOVERY_SETTINGS));
            std::thread::sleep(delay);
            let again = self.store.copy(&copy, &format!("copy-{number}-again"));
            drop(node.join());
            again
        })
    }

    /// Reads the live node's current log start offsets.
    fn live_starts(&self) -> anyhow::Result<NodeContents> {
        let topics = contents::topics(&mut Peer::connect(self.node.address())?)?;
        Ok(NodeContents { topics, committed: -1 })
    }

    fn verify(&mut self, copy: &Image, window: CopyWindow, live: &NodeContents) -> anyhow::Result<CheckReport> {
        let start = Instant::now();
        let mounted = copy.mount()?;
        let node = start_node(mounted.mount_point(), self.plan, RECOVERY_SETTINGS)?;
        self.outcome.phase_times[1] += start.elapsed();
        let start = Instant::now();
        let mut peer = Peer::connect(node.address())?;
        let contents = NodeContents::of(&mut peer).with_context(|| node.log())?;
        let mut history = self.load.history();
        let mut report = check::compare(&contents, &mut history, window);
        for (id, topic) in &contents.topics {
            let has_retention = history.topics.get(id).is_some_and(|topic| topic.cleanup == Cleanup::Retention);
            for (index, log) in topic.logs.iter().filter(|_| has_retention) {
                let now = live.topics.get(id).and_then(|topic| topic.logs.get(index)).map(|log| log.start);
                if now.is_none_or(|now| now < log.start) {
                    report.violations += 1;
                    report.messages.push(format!(
                        "{}-{index} starts at {} in the image, but at {now:?} on the live node",
                        topic.name, log.start
                    ));
                }
            }
        }
        if report.is_clean() {
            check::check_produce(&mut peer, &contents, &history, &mut report).with_context(|| node.log())?;
        } else {
            report.messages.push(node.log());
        }
        self.outcome.phase_times[2] += start.elapsed();
        Ok(report)
    }
}
