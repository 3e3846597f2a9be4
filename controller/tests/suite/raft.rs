//! The log store, the running controller and a quorum of three, on simulated and real disks.

mod calls;
mod damage;
mod half_broken;
mod history;
mod log_store;
mod losses;
mod quorum;
mod service;
mod silence;
mod support;
mod voters;
mod workarounds;
