//! Names of the files in a partition's directory.
//!
//! `%020d.log`, `.index`, `.timeindex`, `.txnindex` carry their segment's base offset, and `%020d.snapshot` the offset
//! of its producer state. `.told` is the manifest of a recycled file. A suffix marks a file that is not live:
//!
//! - `.deleted`: kept for in-flight reads; removed at start;
//! - `.cleaned`: being written by compaction; removed at start. On `.told`, it marks an anchor, see `log/anchors.rs`;
//! - `.swap`: complete compaction output, about to replace its source segments; startup completes the swap.
//!   On a snapshot, it marks the restart of the log, see `log/recovery/restart.rs`;
//! - `.recycled`: a segment that an earlier version wrote into a reused file; recovered at start, see
//!   `log/recovery/recycled.rs`;
//! - `.tmp`: an index or snapshot being rewritten; removed at start.

use std::fmt;

/// The type of a file, given by its extension.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum FileKind {
    Log,
    OffsetIndex,
    TimeIndex,
    TxnIndex,
    Snapshot,
    BatchManifest,
}

impl FileKind {
    const ALL: [FileKind; 6] = [
        FileKind::Log,
        FileKind::OffsetIndex,
        FileKind::TimeIndex,
        FileKind::TxnIndex,
        FileKind::Snapshot,
        FileKind::BatchManifest,
    ];

    fn extension(self) -> &'static str {
        match self {
            FileKind::Log => ".log",
            FileKind::OffsetIndex => ".index",
            FileKind::TimeIndex => ".timeindex",
            FileKind::TxnIndex => ".txnindex",
            FileKind::Snapshot => ".snapshot",
            FileKind::BatchManifest => ".told",
        }
    }
}

/// The suffix that marks a file's lifecycle state.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Suffix {
    None,
    Deleted,
    Cleaned,
    Swap,
    Recycled,
    Tmp,
}

impl Suffix {
    const ALL: [Suffix; 6] =
        [Suffix::None, Suffix::Deleted, Suffix::Cleaned, Suffix::Swap, Suffix::Recycled, Suffix::Tmp];

    pub(crate) fn as_str(self) -> &'static str {
        match self {
            Suffix::None => "",
            Suffix::Deleted => ".deleted",
            Suffix::Cleaned => ".cleaned",
            Suffix::Swap => ".swap",
            Suffix::Recycled => ".recycled",
            Suffix::Tmp => ".tmp",
        }
    }
}

/// The parsed name of a file in a partition directory.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct FileName {
    pub(crate) base_offset: i64,
    pub(crate) kind: FileKind,
    pub(crate) suffix: Suffix,
}

impl FileName {
    /// Returns the name of a live file, without a suffix.
    pub(crate) fn live(base_offset: i64, kind: FileKind) -> FileName {
        FileName { base_offset, kind, suffix: Suffix::None }
    }

    /// Parses a file name. Returns `None` if the file does not belong to a segment.
    pub(crate) fn parse(name: &str) -> Option<FileName> {
        let (digits, rest) = name.split_at_checked(20)?;
        if !digits.bytes().all(|byte| byte.is_ascii_digit()) {
            return None;
        }
        let base_offset = digits.parse().ok()?;
        for kind in FileKind::ALL {
            for suffix in Suffix::ALL {
                if rest.strip_prefix(kind.extension()) == Some(suffix.as_str()) {
                    return Some(FileName { base_offset, kind, suffix });
                }
            }
        }
        None
    }
}

impl fmt::Display for FileName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:020}{}{}", self.base_offset, self.kind.extension(), self.suffix.as_str())
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn names_match_kafka() {
        let name = FileName::live(42, FileKind::TimeIndex);
        assert_eq!(name.to_string(), "00000000000000000042.timeindex");
        let swap = FileName { base_offset: i64::MAX, kind: FileKind::Log, suffix: Suffix::Swap };
        assert_eq!(swap.to_string(), "09223372036854775807.log.swap");
        for other in
            ["leader-epoch-checkpoint", "00000000000000000042.logs", "0042.log", "99999999999999999999.log", "é"]
        {
            assert_eq!(FileName::parse(other), None, "{other}");
        }
    }

    proptest! {
        #[test]
        fn round_trips(base_offset in 0..i64::MAX, kind in prop::sample::select(&FileKind::ALL[..]),
                       suffix in prop::sample::select(&Suffix::ALL[..])) {
            let name = FileName { base_offset, kind, suffix };
            prop_assert_eq!(FileName::parse(&name.to_string()), Some(name));
        }

        #[test]
        fn any_text_is_a_name_or_none(text in "\\PC*") {
            if let Some(name) = FileName::parse(&text) {
                prop_assert_eq!(name.to_string(), text);
            }
        }
    }
}
