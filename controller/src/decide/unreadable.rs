//! Finds the annotations whose values this release cannot read.

use super::mirrors::reversal;
use super::{backups, log_starts, undelete};
use crate::image::MetadataImage;

/// Returns `SUBJECT/KEY` for each. Mirrors report their own gaps, and tiered storage its claims.
pub fn unreadable_annotations(image: &MetadataImage) -> Vec<String> {
    let all = image.annotations();
    [
        all.unreadable::<backups::BackupSeries>(backups::SUBJECT),
        all.unreadable::<log_starts::LogStart>(log_starts::SUBJECT),
        all.unreadable::<i64>(undelete::GRACE_SUBJECT),
        all.unreadable::<reversal::Rewind>(reversal::REWINDS),
        all.unreadable::<i32>(reversal::SCHEMA_IDS),
        all.unreadable::<crate::raft::origin::Origin>(crate::raft::origin::SUBJECT),
        reversal::unreadable_promotions(image),
    ]
    .concat()
}
