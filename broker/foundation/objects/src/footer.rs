//! The footer of a segment object, which follows its batches. `docs/internals/storage.md` gives the bytes.

use bytes::{Buf, BufMut, Bytes, TryGetError};
use goatq_storage::log::AbortedTxn;
use serde::{Deserialize, Serialize};

const VERSION: u16 = 1;
const MAGIC: &[u8; 4] = b"GQSO";
/// The footer's length, its checksum and the magic.
pub(super) const TRAILER_BYTES: usize = 12;
pub(super) const MAX_FOOTER_BYTES: u32 = 256 << 20;

/// Identifies the content of a segment object. A manifest stores it, so that no other object can pass for this one.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct Seal {
    /// Size of the object.
    pub size: u64,
    /// Size of all that follows the batches.
    pub footer_bytes: u32,
    pub checksum: u32,
}

impl Seal {
    /// Returns the seal that the last bytes of an object of `size` bytes state.
    pub(super) fn from_trailer(mut trailer: &[u8], size: u64) -> Option<Self> {
        Some(Self { size, footer_bytes: trailer.try_get_u32().ok()?, checksum: trailer.try_get_u32().ok()? })
    }
}

/// Consecutive whole batches with one checksum: an entry of the offset and time index.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Block {
    pub position: u64,
    pub bytes: u32,
    /// Unlike a batch's own CRC, this covers the base offset and the leader epoch.
    pub(super) checksum: u32,
    pub base_offset: i64,
    pub next_offset: i64,
    pub max_timestamp: i64,
}

impl Block {
    pub(super) fn end(&self) -> u64 {
        self.position + u64::from(self.bytes)
    }
}

/// The state of the log that is stored with its batches.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct SegmentState {
    pub aborted: Vec<AbortedTxn>,
    /// The producer state at the end of the segment.
    pub producer_snapshot: Bytes,
    /// Each epoch with its start offset.
    pub leader_epochs: Vec<(i32, i64)>,
}

#[derive(Debug)]
pub(super) struct Footer {
    pub(super) blocks: Vec<Block>,
    pub(super) state: SegmentState,
}

impl Footer {
    fn data_bytes(&self) -> u64 {
        self.blocks.last().map_or(0, Block::end)
    }

    pub(super) fn encode(&self) -> Result<(Bytes, Seal), String> {
        let mut out = Vec::new();
        out.put_u16(VERSION);
        put_list(&mut out, &self.blocks, |out, block| {
            out.put_u32(block.bytes);
            out.put_u32(block.checksum);
            out.extend(
                [block.base_offset, block.next_offset, block.max_timestamp].map(i64::to_be_bytes).as_flattened(),
            );
        });
        put_list(&mut out, &self.state.aborted, |out, txn| {
            let fields = [txn.producer_id, txn.first_offset, txn.last_offset, txn.last_stable_offset];
            out.extend(fields.map(i64::to_be_bytes).as_flattened());
        });
        put_list(&mut out, &self.state.leader_epochs, |out, (epoch, start_offset)| {
            out.put_i32(*epoch);
            out.put_i64(*start_offset);
        });
        out.put_slice(&self.state.producer_snapshot);
        let length = out.len() + TRAILER_BYTES;
        if length > MAX_FOOTER_BYTES as usize {
            return Err(format!("its footer has {length} bytes; the limit is {MAX_FOOTER_BYTES}"));
        }
        let size = self.data_bytes() + length as u64;
        let seal = Seal { size, footer_bytes: length as u32, checksum: crc32c::crc32c(&out) };
        out.extend(trailer(seal));
        Ok((out.into(), seal))
    }

    pub(super) fn decode(bytes: &[u8], seal: Seal) -> Result<Self, String> {
        let body = bytes.strip_suffix(&trailer(seal)[..]).filter(|body| crc32c::crc32c(body) == seal.checksum);
        let body = body.ok_or("its footer does not match the recorded checksum")?;
        let body = body.strip_prefix(&VERSION.to_be_bytes()).ok_or("a later goatQ version wrote it")?;
        let footer = Self::parse(body).map_err(|_| "its footer is incomplete")?;
        if footer.data_bytes() + u64::from(seal.footer_bytes) != seal.size {
            return Err("its index does not match its size".to_owned());
        }
        Ok(footer)
    }

    fn parse(mut body: &[u8]) -> Result<Self, TryGetError> {
        let mut position = 0;
        let blocks = get_list(&mut body, |body| {
            let block = Block {
                position,
                bytes: body.try_get_u32()?,
                checksum: body.try_get_u32()?,
                base_offset: body.try_get_i64()?,
                next_offset: body.try_get_i64()?,
                max_timestamp: body.try_get_i64()?,
            };
            position = block.end();
            Ok(block)
        })?;
        let aborted = get_list(&mut body, |body| {
            Ok(AbortedTxn {
                producer_id: body.try_get_i64()?,
                first_offset: body.try_get_i64()?,
                last_offset: body.try_get_i64()?,
                last_stable_offset: body.try_get_i64()?,
            })
        })?;
        let leader_epochs = get_list(&mut body, |body| Ok((body.try_get_i32()?, body.try_get_i64()?)))?;
        let producer_snapshot = Bytes::copy_from_slice(body);
        Ok(Self { blocks, state: SegmentState { aborted, producer_snapshot, leader_epochs } })
    }
}

fn trailer(seal: Seal) -> Vec<u8> {
    [seal.footer_bytes.to_be_bytes(), seal.checksum.to_be_bytes(), *MAGIC].concat()
}

fn put_list<T>(out: &mut Vec<u8>, items: &[T], put: impl Fn(&mut Vec<u8>, &T)) {
    out.put_u32(items.len() as u32);
    items.iter().for_each(|item| put(out, item));
}

fn get_list<T>(
    body: &mut &[u8],
    mut get: impl FnMut(&mut &[u8]) -> Result<T, TryGetError>,
) -> Result<Vec<T>, TryGetError> {
    (0..body.try_get_u32()?).map(|_| get(body)).collect()
}
