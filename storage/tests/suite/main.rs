//! Tests of the storage crate through its public API. They share one binary to save build time.

#![allow(clippy::unwrap_used, reason = "a test may panic")]

mod age;
mod bench;
mod corruption;
mod crash;
mod disk_conformance;
mod group_commit_model;
mod hooked_disk;
mod journal;
mod log;
mod log_dir;
mod seeds;
