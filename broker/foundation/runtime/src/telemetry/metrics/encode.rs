//! A thin layer over prometheus-client's encoder for metrics that are collected when they are scraped.

use std::fmt;
use std::time::Duration;

use aws_lc_rs::digest::{SHA256, digest};
use prometheus_client::encoding::{DescriptorEncoder, MetricEncoder};
use prometheus_client::metrics::MetricType;
use prometheus_client::metrics::exemplar::Exemplar;

/// Labels of one sample: names are ours, values may be anything (the encoder escapes them).
pub type Labels<'a> = &'a [(&'a str, &'a str)];

/// Longest label value that a client can cause. Topic names are shorter.
const MAX_LABEL_BYTES: usize = 255;

/// Shortens a client-chosen name to [`MAX_LABEL_BYTES`]. A shortened name ends in `~` and 32 hex digits of its SHA-256,
/// so names with a common prefix keep separate series.
pub fn shorten_label(name: &mut String) {
    if name.len() > MAX_LABEL_BYTES {
        let hash = digest(&SHA256, name.as_bytes());
        let suffix = format!("~{:032x}", hash.as_ref().first_chunk().copied().map_or(0, u128::from_be_bytes));
        *name = format!("{}{suffix}", &name[..name.floor_char_boundary(MAX_LABEL_BYTES - suffix.len())]);
    }
}

/// One metric family whose samples are written one after the other.
pub struct Metric<'a> {
    encoder: MetricEncoder<'a>,
}

impl<'a> Metric<'a> {
    /// Starts a counter family; `_total` is appended to the name.
    pub fn counter(encoder: &'a mut DescriptorEncoder<'_>, name: &'a str, help: &str) -> Result<Self, fmt::Error> {
        Ok(Self { encoder: encoder.encode_descriptor(name, help, None, MetricType::Counter)? })
    }

    /// Starts a gauge family.
    pub fn gauge(encoder: &'a mut DescriptorEncoder<'_>, name: &'a str, help: &str) -> Result<Self, fmt::Error> {
        Ok(Self { encoder: encoder.encode_descriptor(name, help, None, MetricType::Gauge)? })
    }

    /// Writes one counter sample.
    pub fn count(&mut self, labels: Labels<'_>, value: u64) -> fmt::Result {
        if labels.is_empty() {
            return self.encoder.encode_counter(&value, None::<&Exemplar<Vec<(String, String)>, u64>>);
        }
        let none = None::<&Exemplar<Vec<(String, String)>, u64>>;
        self.encoder.encode_family(&labels)?.encode_counter(&value, none)
    }

    /// Writes one sample of a counter of time.
    pub fn seconds(&mut self, labels: Labels<'_>, value: Duration) -> fmt::Result {
        let none = None::<&Exemplar<Vec<(String, String)>, u64>>;
        if labels.is_empty() {
            return self.encoder.encode_counter(&value.as_secs_f64(), none);
        }
        self.encoder.encode_family(&labels)?.encode_counter(&value.as_secs_f64(), none)
    }

    /// Writes one gauge sample.
    pub fn value(&mut self, labels: Labels<'_>, value: f64) -> fmt::Result {
        if labels.is_empty() {
            return self.encoder.encode_gauge(&value);
        }
        self.encoder.encode_family(&labels)?.encode_gauge(&value)
    }

    /// Writes one integer gauge sample, which has no fraction and stays exact above 2^53.
    pub fn integer(&mut self, labels: Labels<'_>, value: i64) -> fmt::Result {
        if labels.is_empty() {
            return self.encoder.encode_gauge(&value);
        }
        self.encoder.encode_family(&labels)?.encode_gauge(&value)
    }
}
