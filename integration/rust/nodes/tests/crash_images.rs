//! Power loss on real file systems: every crash image must contain all acknowledged records. A control run with
//! page-cache durability shows that the test can detect a loss.
//!
//! Needs root, loop devices and xfsprogs. Without them the test reports that it was skipped, or fails if GOATQ_IMAGES
//! or CI=true is set.
//!
//! - GOATQ_IMAGES: number of images (default 6; half ext4, half XFS).
//! - GOATQ_CRASH_DIR: directory for the backing file (default /dev/shm, or the temporary directory).
//! - GOATQ_KEEP: directory in which to keep images that violate a guarantee.
//! - GOATQ_SEED: the first seed.

#![allow(clippy::disallowed_methods, reason = "a test of real processes waits in real time")]

use std::path::PathBuf;
use std::process::{Command, ExitCode};
use std::time::{Duration, Instant};

use anyhow::{Context, ensure};
use goatq_integration::crash_image::campaign::{self, Outcome, Plan};
use goatq_integration::crash_image::disk::{ImageStore, Kind};
use goatq_integration::node;
use goatq_integration::privileged::PrivilegedTest;

/// Set in the child process that runs in its own mount and PID namespaces.
const IN_NAMESPACE_VAR: &str = "GOATQ_CRASH_INSIDE";
/// Images taken per node.
const IMAGES_PER_NODE: usize = 50;
/// Free space needed to run in /dev/shm.
const REQUIRED_FREE_BYTES: u64 = 4 << 30;
/// The control run fails if this many images with page-cache durability show no loss.
const MAX_CONTROL_IMAGES: usize = 10;

fn main() -> ExitCode {
    let test = PrivilegedTest {
        name: "as_root::crash_images",
        needs: "root, loop devices and xfsprogs",
        length_var: "GOATQ_IMAGES",
        check_prerequisites,
        run: run_in_namespaces,
    };
    if std::env::var_os(IN_NAMESPACE_VAR).is_some() { test.report(run_campaigns()) } else { test.main() }
}

/// Re-executes this program in new namespaces, so that its mounts and child processes are cleaned up however it exits.
fn run_in_namespaces() -> anyhow::Result<()> {
    let status = Command::new("unshare")
        .args(["--mount", "--pid", "--fork", "--kill-child", "--mount-proc", "--"])
        .arg(std::env::current_exe()?)
        .env(IN_NAMESPACE_VAR, "1")
        .env("GOATQ", node::binary()?)
        .status()?;
    ensure!(status.success(), "see above");
    Ok(())
}

/// Checks that the machine has everything the test needs.
fn check_prerequisites() -> anyhow::Result<()> {
    ensure!(rustix::process::geteuid().is_root(), "not running as root");
    let entered =
        Command::new("unshare").args(["--mount", "--pid", "--fork", "--mount-proc", "--", "true"]).output()?;
    ensure!(entered.status.success(), "{}", String::from_utf8_lossy(&entered.stderr).trim());
    let shelf = ImageStore::create(&work_dir())?;
    for kind in [Kind::Ext4Strict, Kind::Xfs] {
        let image = shelf.format("image", kind)?;
        drop(image.mount()?);
        drop(shelf.copy(&image, "copy")?.mount()?);
    }
    Ok(())
}

/// Picks the working directory. A crash image captures the contents of a block device, which can be backed by memory.
fn work_dir() -> PathBuf {
    let configured = std::env::var_os("GOATQ_CRASH_DIR").map(PathBuf::from);
    let memory = PathBuf::from("/dev/shm");
    let free_bytes = rustix::fs::statvfs(&memory).map_or(0, |space| space.f_bavail * space.f_frsize);
    configured.unwrap_or_else(|| if free_bytes >= REQUIRED_FREE_BYTES { memory } else { std::env::temp_dir() })
}

fn run_campaigns() -> anyhow::Result<()> {
    let number = |name: &str| std::env::var(name).ok().and_then(|text| text.parse::<usize>().ok());
    let images = number("GOATQ_IMAGES").unwrap_or(6);
    let first_seed = number("GOATQ_SEED").unwrap_or(1) as u64;
    let keep = std::env::var_os("GOATQ_KEEP").map(PathBuf::from);
    let started = Instant::now();
    let many = if images > 20 { 100 } else { 20 };
    let plan = |kind, images, durability, seed| Plan {
        kind,
        images,
        wide_partitions: many,
        durability,
        seed,
        keep: keep.clone(),
    };

    for kind in [Kind::Ext4Strict, Kind::Xfs] {
        control(&plan(kind, 1, "page-cache", first_seed))?;
    }
    let (mut left, mut all) = ([images.div_ceil(2), images / 2], Outcome::default());
    for seed in first_seed.. {
        let round = (seed - first_seed) as usize;
        let (side, kind) = match round % 4 {
            0 => (0, Kind::Ext4),
            2 => (0, Kind::Ext4Strict),
            _ => (1, Kind::Xfs),
        };
        if left == [0, 0] {
            break;
        }
        let count = left[side].min(IMAGES_PER_NODE);
        left[side] -= count;
        if count > 0 {
            let plan = plan(kind, count, "fsync", seed);
            let outcome = campaign::run(&work_dir(), &plan).context("with durability fsync")?;
            println!("{}, seed {seed}: {}", kind.name(), summarize(&outcome));
            add(&mut all, outcome);
        }
    }
    println!("test crash_images ... {} in {:.0?}", summarize(&all), started.elapsed());
    ensure!(
        all.failures.is_empty(),
        "guarantees were violated in {} images:\n{}",
        all.failures.len(),
        all.failures.join("\n")
    );
    ensure!(all.images == images && all.required > 0, "the run took too few images or checked no records");
    Ok(())
}

/// Checks that crash images detect the bug they are meant for: acknowledging before the sync.
fn control(plan: &Plan) -> anyhow::Result<()> {
    let (mut found, mut seen) = (None, 0);
    while found.is_none() && seen < MAX_CONTROL_IMAGES {
        let seed = plan.seed + seen as u64;
        let outcome =
            campaign::run(&work_dir(), &Plan { seed, keep: None, ..plan.clone() }).context("with page cache")?;
        seen += outcome.images;
        println!("control, {}: {}", plan.kind.name(), summarize(&outcome));
        found = (outcome.lost > 0).then_some(outcome);
    }
    let found = found.with_context(|| format!("{seen} images on {} show no loss without syncs", plan.kind.name()))?;
    let (name, lost, demanded) = (plan.kind.name(), found.lost, found.required);
    println!("control, {name}: acknowledging before the sync lost {lost} of {demanded} records in image {seen}");
    Ok(())
}

fn add(all: &mut Outcome, one: Outcome) {
    all.images += one.images;
    all.double_crashes += one.double_crashes;
    all.restarts += one.restarts;
    all.batches += one.batches;
    all.route_changes += one.route_changes;
    all.required += one.required;
    all.lost += one.lost;
    all.failures.extend(one.failures);
    all.phase_times.iter_mut().zip(one.phase_times).for_each(|(all, one)| *all += one);
}

fn summarize(outcome: &Outcome) -> String {
    let Outcome {
        images,
        double_crashes: twice,
        restarts,
        batches,
        route_changes,
        required: demanded,
        lost,
        failures: broken,
        phase_times: spent,
    } = outcome;
    let each = |spent: &Duration| spent.as_millis() / (*images).max(1) as u128;
    let [copied, started, verified] = spent.each_ref().map(each);
    format!(
        "{images} images ({twice} crashed twice), {restarts} restarts, {batches} batches, {route_changes} route \
         changes, {lost} of {demanded} records lost, {} images with a violation; per image {copied} ms to copy, \
         {started} to start, {verified} to verify",
        broken.len()
    )
}
