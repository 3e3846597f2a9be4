//! A replacement for the part of `base2histogram` that openraft uses, at a few hundred bytes per histogram.
//!
//! openraft records batch sizes for statistics that goatQ does not read. The original crate builds tables for sixteen
//! resolutions on first use, which costs 26 MiB of resident memory and most of the startup time. Power-of-two buckets
//! need no table.

mod chart;
mod histogram;

pub use chart::AsciiChart;
pub use histogram::{Histogram, PercentileStats};
