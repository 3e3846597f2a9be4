//! The parts of OpenTelemetry's `MetricsData` that Kafka clients send: gauges and sums. Other fields are skipped.

use bytes::Bytes;
use goatq_protocol::record::{BatchError, Compression};
use prost::{Message, Oneof};

use super::TelemetryError;

/// The `aggregation_temporality` of a sum that counts from the client's start.
pub(super) const CUMULATIVE: i32 = 2;

/// Decodes a push that decompresses to at most `limit` bytes.
pub fn decode(payload: Bytes, codec: Compression, limit: u64) -> Result<MetricsData, TelemetryError> {
    let mut reader = codec.decompress(payload, limit).map_err(|_| TelemetryError::Malformed)?;
    let mut plain = Vec::new();
    let mut chunk = [0; 8192];
    loop {
        match reader.read(&mut chunk) {
            Ok(0) => return MetricsData::decode(&*plain).map_err(|_| TelemetryError::Malformed),
            Ok(count) => plain.extend_from_slice(&chunk[..count]),
            Err(BatchError::TooLarge { .. }) => return Err(TelemetryError::TooLarge),
            Err(_) => return Err(TelemetryError::Malformed),
        }
    }
}

#[derive(Message)]
pub struct MetricsData {
    #[prost(message, repeated, tag = "1")]
    pub(super) resource_metrics: Vec<ResourceMetrics>,
}

#[derive(Message)]
pub(super) struct ResourceMetrics {
    #[prost(message, optional, tag = "1")]
    pub(super) resource: Option<Resource>,
    #[prost(message, repeated, tag = "2")]
    pub(super) scope_metrics: Vec<ScopeMetrics>,
}

#[derive(Message)]
pub(super) struct Resource {
    #[prost(message, repeated, tag = "1")]
    pub(super) attributes: Vec<KeyValue>,
}

#[derive(Message)]
pub(super) struct ScopeMetrics {
    #[prost(message, repeated, tag = "2")]
    pub(super) metrics: Vec<Metric>,
}

#[derive(Message)]
pub(super) struct Metric {
    #[prost(string, tag = "1")]
    pub(super) name: String,
    #[prost(message, optional, boxed, tag = "5")]
    pub(super) gauge: Option<Box<DataPoints>>,
    #[prost(message, optional, boxed, tag = "7")]
    pub(super) sum: Option<Box<DataPoints>>,
}

/// A `Sum`, or a `Gauge`, which has only the first field.
#[derive(Message)]
pub(super) struct DataPoints {
    #[prost(message, repeated, tag = "1")]
    pub(super) data_points: Vec<NumberDataPoint>,
    #[prost(int32, tag = "2")]
    pub(super) aggregation_temporality: i32,
    #[prost(bool, tag = "3")]
    pub(super) is_monotonic: bool,
}

#[derive(Message)]
pub(super) struct NumberDataPoint {
    #[prost(double, optional, tag = "4")]
    pub(super) as_double: Option<f64>,
    #[prost(sfixed64, optional, tag = "6")]
    pub(super) as_int: Option<i64>,
    #[prost(message, repeated, tag = "7")]
    pub(super) attributes: Vec<KeyValue>,
}

#[derive(Message)]
pub(super) struct KeyValue {
    #[prost(string, tag = "1")]
    pub(super) key: String,
    #[prost(message, optional, tag = "2")]
    pub(super) value: Option<AnyValue>,
}

#[derive(Message)]
pub(super) struct AnyValue {
    #[prost(oneof = "Scalar", tags = "1, 2, 3, 4")]
    pub(super) scalar: Option<Scalar>,
}

#[derive(Oneof)]
pub(super) enum Scalar {
    #[prost(string, tag = "1")]
    Text(String),
    #[prost(bool, tag = "2")]
    Bool(bool),
    #[prost(int64, tag = "3")]
    Int(i64),
    #[prost(double, tag = "4")]
    Double(f64),
}
