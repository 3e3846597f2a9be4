//! What a cluster remembers of its backups. A cluster that has forgotten a backup has lost the history that it holds.

use goatq_protocol::Uuid;
use serde::{Deserialize, Serialize};

use super::subjects::BACKUPS;
use super::{Command, Context, Decision};
use crate::image::MetadataImage;

/// Beyond this, the cluster forgets the series that has gone longest without a backup.
const MAX_SERIES: usize = 64;
const MAX_LOCATION_CHARS: usize = 200;

/// The state of a series: the backups that extend each other in one location.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct BackupSeries {
    /// The location as the operator named it.
    pub location: String,
    /// The time of the newest backup whose manifest may exist.
    pub announced_ms: i64,
    /// The time of the newest backup that is known to be complete.
    pub completed_ms: Option<i64>,
}

/// Iterates over the series of a cluster, with their ids.
pub fn backup_series(image: &MetadataImage) -> impl Iterator<Item = (Uuid, BackupSeries)> + '_ {
    BACKUPS.readable(image)
}

/// Records a backup, before and after its manifest is written.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct RecordBackup {
    /// Id of the series.
    pub series: Uuid,
    /// The location as the operator named it.
    pub location: String,
    /// The backup's time.
    pub time_ms: i64,
    /// Whether the manifest is written.
    pub is_complete: bool,
}

impl Command for RecordBackup {
    type Response = ();

    fn decide(self, cx: &mut Context<'_>) -> Decision<()> {
        let (own, others): (Vec<_>, Vec<_>) = backup_series(cx.image).partition(|(id, _)| *id == self.series);
        let before = own.into_iter().next().map(|(_, series)| series).unwrap_or_default();
        let after = BackupSeries {
            location: self.location.chars().take(MAX_LOCATION_CHARS).collect(),
            announced_ms: before.announced_ms.max(self.time_ms),
            completed_ms: if self.is_complete { Some(self.time_ms) } else { before.completed_ms },
        };
        let oldest = others.iter().min_by_key(|(_, series)| series.announced_ms).filter(|_| others.len() >= MAX_SERIES);
        let mut records = Vec::from_iter(oldest.map(|(id, _)| BACKUPS.set(id, None)));
        records.push(BACKUPS.set(&self.series, Some(&after)));
        Decision { records, response: () }
    }
}
