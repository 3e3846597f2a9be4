//! Scrub: the integrity of a broker's logs, the comparison of replicas, and an operator's remedies.

use std::ops::Range;

use bytes::Bytes;
use bytestring::ByteString;
use goatq_protocol::Uuid;
use goatq_protocol::wire::Message;
use serde::{Deserialize, Serialize};

pub const VERSION: i16 = 10_043;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[repr(i8)]
pub enum Operation {
    /// Returns the [`ScrubStatus`] of the selection.
    Status = 0,
    /// Starts to verify the selection, unless the run exists, and returns its status. A run ends if nobody asks for it.
    Verify = 1,
    /// Gives up the records in the offsets that no replica can supply.
    SkipLost = 2,
    /// Lists a replica's committed batches for another replica.
    ListBatches = 3,
    /// Clears the loss reports of the selection.
    AcknowledgeLoss = 4,
}

impl Operation {
    pub fn from_code(code: i8) -> Option<Self> {
        [Self::Status, Self::Verify, Self::SkipLost, Self::ListBatches, Self::AcknowledgeLoss]
            .into_iter()
            .find(|known| *known as i8 == code)
    }
}

#[derive(Debug, Clone, Message)]
#[message(key = Envelope, versions = "10043", flexible = "10043+")]
pub struct ScrubRequest {
    /// An [`Operation`].
    pub operation: i8,
    /// The selected topics. Empty for all.
    pub topics: Vec<ByteString>,
    /// The selected partition, or -1 for all.
    pub partition: i32,
    /// Names a run of [`Operation::Verify`]. The client chooses it.
    pub run_id: i64,
    /// The replica that wins a tie in that run, or -1.
    pub source: i32,
    pub start_offset: i64,
    /// Exclusive.
    pub end_offset: i64,
    /// This and the following fields are for [`Operation::ListBatches`].
    pub topic_id: Uuid,
    pub leader_epoch: i32,
    pub max_bytes: i64,
}

impl ScrubRequest {
    /// Creates a request that selects everything.
    pub fn new(operation: Operation) -> Self {
        Self { operation: operation as i8, partition: -1, source: -1, ..Self::default() }
    }
}

#[derive(Debug, Clone, Message)]
#[message(key = Envelope, versions = "10043", flexible = "10043+")]
pub struct ScrubResponse {
    pub error_code: i16,
    pub error_message: Option<ByteString>,
    /// A [`ScrubStatus`] in JSON.
    pub status: Bytes,
    pub listing: Listing,
}

/// A replica's batches with records in a range of committed offsets.
#[derive(Debug, Clone, PartialEq, Message)]
pub struct Listing {
    pub start_offset: i64,
    /// Exclusive.
    pub end_offset: i64,
    /// Compaction or thinning may have removed batches below this offset.
    pub cleaned_end_offset: i64,
    /// The bytes that the replica read for the listing.
    pub bytes: i64,
    pub batches: Vec<BatchDigest>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Message)]
pub struct BatchDigest {
    pub base_offset: i64,
    pub last_offset: i64,
    pub leader_epoch: i32,
    pub crc: i32,
    /// Whether a cleaner may have rewritten the batch, which changes its CRC.
    pub is_rewritten: bool,
    /// Recognizes the batch at other offsets, also after a cleaner has rewritten it.
    pub fingerprint: i64,
}

/// Counts are since the broker started.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct ScrubStatus {
    pub is_enabled: bool,
    pub interval_seconds: u64,
    pub has_completed_pass: bool,
    /// The time since the last pass ended, or else since the scrubber first ran, in the directory where it is longest.
    pub age_seconds: u64,
    pub checked_bytes: u64,
    pub found: u64,
    pub repaired: u64,
    pub skipped_offsets: u64,
    pub damaged_partitions: u64,
    pub lost_partitions: u64,
    pub tied_partitions: u64,
    pub unchecked_partitions: u64,
    /// The replicas with something to report, the worst first. The list is bounded, and the counts above are not.
    pub replicas: Vec<ReplicaStatus>,
    /// Whether a directory had lost its log start offsets when the broker started.
    pub has_lost_start_offsets: bool,
    pub metadata_problems: Vec<String>,
    /// The folders in which replicas that have moved away left set-aside records or loss reports.
    pub left_behind: Vec<String>,
    pub run: Option<RunProgress>,
}

#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct ReplicaStatus {
    pub topic: String,
    pub partition: i32,
    pub is_damaged: bool,
    pub damaged: Vec<Range<i64>>,
    /// The damaged offsets of which no replica has a copy.
    pub lost: Vec<Range<i64>>,
    pub skipped: Vec<Range<i64>>,
    /// The possible losses that no operator has acknowledged.
    pub reports: Vec<String>,
    pub repair_error: Option<String>,
    pub tie: Option<Tie>,
    /// Why a part was not read or compared.
    pub unchecked: Option<String>,
}

/// Replicas differ, and no version has a majority.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Tie {
    pub offset: i64,
    /// The replicas that differ from the one that reports it.
    pub brokers: Vec<i32>,
}

#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct RunProgress {
    pub replicas: u64,
    pub checked_replicas: u64,
    pub checked_bytes: u64,
    /// The broker's repairs since the run began.
    pub repaired: u64,
    pub is_done: bool,
}
