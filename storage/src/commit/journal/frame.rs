//! The on-disk format of a frame, the single journal write of one commit round.
//!
//! ```text
//! header, 64 bytes                                   entry, 36 bytes, its name and its data
//!  0  magic                    "goatQjrn"            0  length of the name          u16
//!  8  incarnation              u64                   2  zeros
//! 16  sequence                 u64                   4  length of the data          u32
//! 24  slot                     u32                   8  history                     u64
//! 28  position in the slot     u32                  16  base offset of the segment  i64
//! 32  length of the entries    u32                  24  position in the segment     u64
//! 36  number of entries        u32                  32  zeros
//! 40  CRC-32C of the entries   u32                  36  name of the log's directory, then the data
//! 44  zeros
//! 60  CRC-32C of the 60 bytes before
//! ```
//!
//! Numbers are big-endian, as in Kafka's formats. A frame begins at a multiple of 4,096 bytes and is padded to one.
//! The header records where and when it was written, so stale data from an earlier use of the slot, another slot or
//! another incarnation is never mistaken for a current frame.

use bytes::Bytes;

use crate::io::{AlignedBuffer, direct::ALIGNMENT};

/// Size of the frame header.
pub(crate) const HEADER_LEN: usize = 64;
const ENTRY_LEN: usize = 36;
const MAGIC: &[u8; 8] = b"goatQjrn";

/// Maximum length of the log's directory name in an entry.
pub(crate) const MAX_NAME_LEN: usize = 255;

/// When and where a frame was written.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Stamp {
    /// The journal incarnation.
    pub(crate) incarnation: u64,
    /// The frame's sequence number, consecutive within an incarnation.
    pub(crate) sequence: u64,
    /// Index of the slot file.
    pub(crate) slot: u32,
    /// Byte position in the slot file.
    pub(crate) position: u32,
}

/// The location of an entry's data in a segment.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Location<'a> {
    /// Name of the log's directory.
    pub(crate) name: &'a str,
    /// The log's history number when the data was appended.
    pub(crate) history: u64,
    /// Base offset of the segment.
    pub(crate) segment: i64,
    /// Byte position in the segment.
    pub(crate) position: u64,
}

impl Location<'_> {
    /// Returns the size of an entry, excluding its data.
    pub(crate) fn len(&self) -> usize {
        ENTRY_LEN + self.name.len()
    }
}

/// A journal entry: segment data and the location to replay it to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Entry<'a> {
    /// Where the data belongs.
    pub(crate) location: Location<'a>,
    /// Whole batches.
    pub(crate) data: &'a [u8],
}

/// Builds a frame.
#[derive(Debug)]
pub(crate) struct FrameBuilder {
    buffer: AlignedBuffer,
    entries: u32,
    /// Running CRC of the entries.
    crc: u32,
}

impl FrameBuilder {
    /// Starts a frame in `buffer`, replacing its content. The buffer must be large enough for a header.
    pub(crate) fn new(mut buffer: AlignedBuffer) -> FrameBuilder {
        buffer.clear();
        let _fits = buffer.push(&[0; HEADER_LEN]);
        FrameBuilder { buffer, entries: 0, crc: 0 }
    }

    /// Adds an entry whose data is given in chunks. Returns false, adding nothing, if it does not fit.
    #[must_use]
    pub(crate) fn push(&mut self, location: &Location<'_>, data: &[Bytes]) -> bool {
        let len = data.iter().map(Bytes::len).sum::<usize>();
        let fits =
            location.len() + len <= self.buffer.capacity() - self.buffer.len() && location.name.len() <= MAX_NAME_LEN;
        let (Ok(name_len), Ok(data_len)) = (u16::try_from(location.name.len()), u32::try_from(len)) else {
            return false;
        };
        if !fits {
            return false;
        }
        let mut head = [0; ENTRY_LEN];
        head[..2].copy_from_slice(&name_len.to_be_bytes());
        head[4..8].copy_from_slice(&data_len.to_be_bytes());
        head[8..16].copy_from_slice(&location.history.to_be_bytes());
        head[16..24].copy_from_slice(&location.segment.to_be_bytes());
        head[24..32].copy_from_slice(&location.position.to_be_bytes());
        self.entries += 1;
        let mut chunks = [&head, location.name.as_bytes()].into_iter().chain(data.iter().map(|chunk| &chunk[..]));
        chunks.all(|chunk| {
            // Checksum and copy each chunk while it is in the CPU cache, which a whole frame would exceed.
            self.crc = crc32c::crc32c_append(self.crc, chunk);
            self.buffer.push(chunk)
        })
    }

    /// Writes the header and pads the frame.
    pub(crate) fn finish(self, stamp: Stamp) -> AlignedBuffer {
        let FrameBuilder { mut buffer, entries, crc } = self;
        let content = buffer.len() - HEADER_LEN;
        let mut head = [0; HEADER_LEN];
        head[..8].copy_from_slice(MAGIC);
        head[8..16].copy_from_slice(&stamp.incarnation.to_be_bytes());
        head[16..24].copy_from_slice(&stamp.sequence.to_be_bytes());
        head[24..28].copy_from_slice(&stamp.slot.to_be_bytes());
        head[28..32].copy_from_slice(&stamp.position.to_be_bytes());
        // Buffers are far smaller than 4 GiB.
        head[32..36].copy_from_slice(&u32::try_from(content).unwrap_or(u32::MAX).to_be_bytes());
        head[36..40].copy_from_slice(&entries.to_be_bytes());
        head[40..44].copy_from_slice(&crc.to_be_bytes());
        let head_crc = crc32c::crc32c(&head[..HEADER_LEN - 4]);
        head[HEADER_LEN - 4..].copy_from_slice(&head_crc.to_be_bytes());
        buffer.replace(0, &head);
        buffer.pad();
        buffer
    }
}

fn number<const N: usize>(bytes: &[u8], at: usize) -> Option<[u8; N]> {
    bytes.get(at..at.checked_add(N)?)?.try_into().ok()
}

/// Returns the stamp of a frame if its header is intact. Does not validate the entries.
pub(crate) fn parse_stamp(bytes: &[u8]) -> Option<Stamp> {
    let head = bytes.get(..HEADER_LEN)?;
    let crc = u32::from_be_bytes(number(head, HEADER_LEN - 4)?);
    (head.starts_with(MAGIC) && crc32c::crc32c(&head[..HEADER_LEN - 4]) == crc).then_some(())?;
    Some(Stamp {
        incarnation: u64::from_be_bytes(number(head, 8)?),
        sequence: u64::from_be_bytes(number(head, 16)?),
        slot: u32::from_be_bytes(number(head, 24)?),
        position: u32::from_be_bytes(number(head, 28)?),
    })
}

/// Parses the frame at the start of `bytes` and returns its entries and padded length. Returns `None` unless the frame
/// is intact and has the expected stamp.
pub(crate) fn parse(bytes: &[u8], expected: Stamp) -> Option<(Vec<Entry<'_>>, usize)> {
    if parse_stamp(bytes)? != expected {
        return None;
    }
    let len = usize::try_from(u32::from_be_bytes(number(bytes, 32)?)).ok()?;
    let count = u32::from_be_bytes(number(bytes, 36)?);
    let end = HEADER_LEN.checked_add(len)?;
    let mut rest = bytes.get(HEADER_LEN..end)?;
    if crc32c::crc32c(rest) != u32::from_be_bytes(number(bytes, 40)?) {
        return None;
    }
    let mut entries = Vec::new();
    while !rest.is_empty() {
        let (entry, remaining) = parse_entry(rest)?;
        entries.push(entry);
        rest = remaining;
    }
    (u32::try_from(entries.len()).ok()? == count).then_some((entries, end.next_multiple_of(ALIGNMENT)))
}

fn parse_entry(bytes: &[u8]) -> Option<(Entry<'_>, &[u8])> {
    let name_len = usize::from(u16::from_be_bytes(number(bytes, 0)?));
    let data_len = usize::try_from(u32::from_be_bytes(number(bytes, 4)?)).ok()?;
    let (head, rest) = bytes.split_at_checked(ENTRY_LEN)?;
    let (name, rest) = rest.split_at_checked(name_len)?;
    let (data, rest) = rest.split_at_checked(data_len)?;
    let location = Location {
        name: std::str::from_utf8(name).ok()?,
        history: u64::from_be_bytes(number(head, 8)?),
        segment: i64::from_be_bytes(number(head, 16)?),
        position: u64::from_be_bytes(number(head, 24)?),
    };
    Some((Entry { location, data }, rest))
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    const STAMP: Stamp = Stamp { incarnation: 3, sequence: 700, slot: 1, position: 8192 };

    fn frame(entries: &[Entry<'_>]) -> AlignedBuffer {
        let mut builder = FrameBuilder::new(AlignedBuffer::new(20_000));
        entries.iter().for_each(|entry| assert!(push(&mut builder, entry)));
        builder.finish(STAMP)
    }

    fn push(builder: &mut FrameBuilder, entry: &Entry<'_>) -> bool {
        let (first, rest) = entry.data.split_at(entry.data.len() / 3);
        builder.push(&entry.location, &[Bytes::copy_from_slice(first), Bytes::copy_from_slice(rest)])
    }

    fn entry<'a>(name: &'a str, data: &'a [u8]) -> Entry<'a> {
        Entry { location: Location { name, history: 9, segment: 1 << 40, position: 77 }, data }
    }

    #[test]
    fn frames_round_trip() {
        let entries = [entry("a-0", b"some batches"), entry("topic.with-dots_and-7", &[5; 5000]), entry("b-1", b"")];
        let bytes = frame(&entries);
        assert_eq!(bytes.len(), 8192);
        assert_eq!(parse(&bytes, STAMP), Some((entries.to_vec(), 8192)));
        assert_eq!(parse(&frame(&[]), STAMP), Some((Vec::new(), 4096)));
    }

    #[test]
    fn a_frame_with_an_unexpected_stamp_is_rejected() {
        let bytes = frame(&[entry("a-0", b"data")]);
        for stamp in [
            Stamp { incarnation: 2, ..STAMP },
            Stamp { sequence: 701, ..STAMP },
            Stamp { slot: 0, ..STAMP },
            Stamp { position: 4096, ..STAMP },
        ] {
            assert_eq!(parse(&bytes, stamp), None, "{stamp:?}");
        }
        assert_eq!(parse_stamp(&bytes), Some(STAMP));
    }

    #[test]
    fn an_entry_that_does_not_fit_leaves_the_frame_as_it_was() {
        let mut builder = FrameBuilder::new(AlignedBuffer::several(1, 4096).remove(0));
        assert!(push(&mut builder, &entry("a-0", &[1; 3000])));
        assert!(!push(&mut builder, &entry("b-0", &[1; 3000])));
        assert!(!push(&mut builder, &entry(&"x".repeat(300), b"")));
        let bytes = builder.finish(STAMP);
        assert_eq!(parse(&bytes, STAMP).map(|(entries, _)| entries.len()), Some(1));
    }

    proptest! {
        #[test]
        fn a_corrupt_frame_is_rejected(at in 0usize..200, bit in 0u8..8) {
            let mut bytes = frame(&[entry("a-0", &[3; 100])]).to_vec();
            bytes[at] ^= 1 << bit;
            prop_assert_eq!(parse(&bytes, STAMP), None);
        }

        #[test]
        fn arbitrary_bytes_never_panic(bytes in proptest::collection::vec(any::<u8>(), 0..300), whole in any::<bool>()) {
            let mut bytes = bytes;
            if whole && bytes.len() >= HEADER_LEN {
                // Put valid checksums on random content.
                bytes[..8].copy_from_slice(MAGIC);
                let len = (bytes.len() - HEADER_LEN) as u32;
                bytes[32..36].copy_from_slice(&len.to_be_bytes());
                let crc = crc32c::crc32c(&bytes[HEADER_LEN..]);
                bytes[40..44].copy_from_slice(&crc.to_be_bytes());
                let crc = crc32c::crc32c(&bytes[..HEADER_LEN - 4]);
                bytes[HEADER_LEN - 4..HEADER_LEN].copy_from_slice(&crc.to_be_bytes());
                let stamp = parse_stamp(&bytes).unwrap();
                let _ = parse(&bytes, stamp);
            }
            let _ = parse(&bytes, STAMP);
        }
    }
}
