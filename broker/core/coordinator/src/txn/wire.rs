//! WriteTxnMarkers with goatQ's tagged field, which other releases skip.

use goatq_protocol::message::write_txn_markers::{WritableTxnMarker, WriteTxnMarkersResponse};
use goatq_protocol::wire::Message;

#[derive(Debug, Clone, Message)]
#[message(key = WriteTxnMarkers, versions = "1-2", flexible = "1+")]
pub struct WriteTxnMarkersRequest {
    pub markers: Vec<WritableTxnMarker>,
    /// When the coordinator decided the outcome, or -1.
    #[field(tag = 10000, default = "-1")]
    pub decided_ms: i64,
}
