//! Snapshot files: the whole image at one index.
//!
//! Files are named `<index, 20 digits>-<term, 10 digits>.checkpoint` and live in the metadata log directory. A file is
//! a sequence of blocks, each with a length (u32), a CRC-32C (u32) and a payload:
//!
//! 1. header: magic, version, log id, membership and the image's indexes;
//! 2. any number of blocks of encoded metadata records that rebuild the image;
//! 3. footer: magic and the record count.
//!
//! A snapshot is written under a `.tmp` name, synced and renamed, and then the directory is synced. The two newest are
//! retained, along with the log back to the older one, so a corrupt file costs a replay but loses no metadata.

mod check;

use std::{
    io::{self, IoSlice},
    path::{Path, PathBuf},
    sync::Arc,
};

use bytes::{Buf, BufMut, Bytes, BytesMut};
pub(crate) use check::{check, check_file};
use goatq_metadata::{
    image::{MetadataImage, records},
    record::MetadataRecord,
    replay::replay,
};
use goatq_storage::io::{Disk, DiskFile, OpenMode};

use super::{LogId, SnapshotMeta, StoredMembership, log_id, membership};

const HEADER_MAGIC: u32 = 0x6751_5331;
const FOOTER_MAGIC: u32 = 0x6751_5346;
const VERSION: u16 = 1;
/// A block of records is closed once it has this many bytes.
const BLOCK_BYTES: usize = 64 << 10;
/// Maximum block size, far above that of any record.
const MAX_BLOCK: usize = 16 << 20;
/// Number of snapshots to retain.
const RETAINED_SNAPSHOTS: usize = 2;
pub(super) const SUFFIX: &str = ".checkpoint";

/// Maximum size in bytes of a snapshot that is read or received.
pub(crate) const MAX_SNAPSHOT: u64 = 4 << 30;

/// Snapshot data from a file or from another node.
#[derive(Clone, Debug)]
pub enum SnapshotData {
    /// In memory.
    Memory(Bytes),
    /// On disk.
    File {
        /// The file.
        file: Arc<dyn DiskFile>,
        /// Its length in bytes.
        len: u64,
    },
}

impl SnapshotData {
    /// Its length in bytes.
    #[expect(clippy::len_without_is_empty, reason = "no caller needs it")]
    pub fn len(&self) -> u64 {
        match self {
            SnapshotData::Memory(bytes) => bytes.len() as u64,
            SnapshotData::File { len, .. } => *len,
        }
    }

    /// Reads `len` bytes at `offset`, or fewer at the end.
    pub async fn read(&self, offset: u64, len: usize) -> io::Result<Bytes> {
        match self {
            SnapshotData::Memory(bytes) => {
                let start = usize::try_from(offset).unwrap_or(usize::MAX).min(bytes.len());
                Ok(bytes.slice(start..start.saturating_add(len).min(bytes.len())))
            }
            SnapshotData::File { file, .. } => file.read(offset, len).await,
        }
    }
}

/// The decoded contents of a snapshot.
#[derive(Clone, Debug)]
pub struct SnapshotContent {
    /// The last included entry; `None` if nothing was applied.
    pub last: Option<LogId>,
    /// The quorum membership.
    pub membership: StoredMembership,
    /// The image.
    pub image: MetadataImage,
}

impl SnapshotContent {
    /// Returns openraft's snapshot metadata.
    pub fn meta(&self) -> SnapshotMeta {
        SnapshotMeta { last_log_id: self.last, last_membership: self.membership.clone() }
    }
}

fn file_name(last: LogId) -> String {
    format!("{:020}-{:010}{SUFFIX}", last.index, last.leader_id.term)
}

fn invalid(reason: impl Into<String>) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, reason.into())
}

/// Assembles the blocks of a snapshot.
struct Writer {
    out: BytesMut,
    block: BytesMut,
}

impl Writer {
    fn seal(&mut self) {
        if self.block.is_empty() {
            return;
        }
        let block = self.block.split().freeze();
        // A block is at most a few MiB, because the codec limits strings and arrays.
        self.out.put_u32(u32::try_from(block.len()).unwrap_or(u32::MAX));
        self.out.put_u32(crc32c::crc32c(&block));
        self.out.put_slice(&block);
    }

    fn push(&mut self, record: &MetadataRecord) -> io::Result<()> {
        record.encode(&mut self.block).map_err(|error| invalid(format!("cannot encode a record: {error}")))?;
        if self.block.len() >= BLOCK_BYTES {
            self.seal();
        }
        Ok(())
    }
}

/// Encodes a snapshot in memory, yielding periodically to other tasks.
pub async fn encode(content: &SnapshotContent) -> io::Result<Bytes> {
    let mut writer = Writer { out: BytesMut::new(), block: BytesMut::new() };
    encode_header(content, &mut writer.block)?;
    writer.seal();
    let mut count: u64 = 0;
    for record in records(&content.image) {
        writer.push(&record)?;
        count += 1;
        if count.is_multiple_of(1_024) {
            tokio::task::yield_now().await;
        }
    }
    writer.seal();
    writer.block.put_u32(FOOTER_MAGIC);
    writer.block.put_u64(count);
    writer.seal();
    Ok(writer.out.freeze())
}

fn encode_header(content: &SnapshotContent, block: &mut BytesMut) -> io::Result<()> {
    let members = membership::encode(content.membership.membership()).map_err(|error| invalid(error.to_string()))?;
    block.put_u32(HEADER_MAGIC);
    block.put_u16(VERSION);
    put_log_id(block, content.last);
    put_log_id(block, *content.membership.log_id());
    block.put_i64(content.image.applied_index);
    block.put_i64(content.image.changed_index);
    block.put_u32(u32::try_from(members.len()).map_err(|_| invalid("the membership is too long"))?);
    block.put_slice(&members);
    Ok(())
}

fn put_log_id(block: &mut BytesMut, id: Option<LogId>) {
    let (term, index) = id.map_or((0, 0), |id| (id.leader_id.term, id.index));
    block.put_u8(u8::from(id.is_some()));
    block.put_u64(term);
    block.put_u64(index);
}

/// Reads blocks from a snapshot.
struct Reader {
    remaining: Bytes,
}

impl Reader {
    fn block(&mut self) -> io::Result<Bytes> {
        if self.remaining.len() < 8 {
            return Err(invalid("the snapshot is truncated inside a block"));
        }
        let length = self.remaining.get_u32();
        let crc = self.remaining.get_u32();
        let length = usize::try_from(length).ok().filter(|length| *length <= MAX_BLOCK.min(self.remaining.len()));
        let block = self.remaining.split_to(length.ok_or_else(|| invalid("a block is longer than the snapshot"))?);
        if crc32c::crc32c(&block) != crc {
            return Err(invalid("corrupt snapshot block: CRC mismatch"));
        }
        Ok(block)
    }
}

/// Decodes the output of [`encode`].
pub(crate) fn decode(bytes: Bytes) -> io::Result<SnapshotContent> {
    let mut reader = Reader { remaining: bytes };
    let mut content = decode_header(reader.block()?)?;
    let applied_index = content.image.applied_index;
    let changed_index = content.image.changed_index;
    let mut count: u64 = 0;
    loop {
        let mut block = reader.block()?;
        if reader.remaining.is_empty() {
            if block.len() != 12 || block.get_u32() != FOOTER_MAGIC || block.get_u64() != count {
                return Err(invalid("the snapshot footer is missing or does not match"));
            }
            break;
        }
        while !block.is_empty() {
            let record = MetadataRecord::decode(&mut block).map_err(|error| invalid(error.to_string()))?;
            replay(&mut content.image, &record).map_err(|error| invalid(error.to_string()))?;
            count += 1;
        }
    }
    content.image.applied_index = applied_index;
    content.image.changed_index = changed_index;
    Ok(content)
}

fn decode_header(mut block: Bytes) -> io::Result<SnapshotContent> {
    const FIXED: usize = 4 + 2 + 17 + 17 + 8 + 8 + 4;
    if block.len() < FIXED || block.get_u32() != HEADER_MAGIC {
        return Err(invalid("not a metadata snapshot"));
    }
    let version = block.get_u16();
    if version != VERSION {
        return Err(invalid(format!("unknown snapshot version {version}: written by a newer release?")));
    }
    let mut position = || {
        let present = block.get_u8() != 0;
        let term = block.get_u64();
        let index = block.get_u64();
        present.then(|| log_id(term, index))
    };
    let last = position();
    let membership_id = position();
    let applied_index = block.get_i64();
    let changed_index = block.get_i64();
    if block.get_u32() as usize != block.len() {
        return Err(invalid("the snapshot's membership is truncated"));
    }
    let members = membership::decode(block).map_err(|error| invalid(error.to_string()))?;
    let image = MetadataImage { applied_index, changed_index, ..MetadataImage::default() };
    Ok(SnapshotContent { last, membership: StoredMembership::new(membership_id, members), image })
}

/// The snapshot files of one directory.
#[derive(Clone, Debug)]
pub struct SnapshotStore {
    disk: Arc<dyn Disk>,
    dir: PathBuf,
    /// The newest intact snapshot.
    current: Option<(SnapshotMeta, PathBuf)>,
    /// Whether the async methods use the disk on the blocking pool.
    pub(crate) offload: bool,
    /// How many snapshots this store has written.
    pub(crate) saves: u64,
}

impl SnapshotStore {
    /// Loads the newest intact snapshot and removes temporary files left by interrupted writes. Blocks.
    pub fn open(disk: Arc<dyn Disk>, dir: &Path) -> io::Result<(SnapshotStore, Option<SnapshotContent>)> {
        let mut store = SnapshotStore { disk, dir: dir.to_owned(), current: None, offload: false, saves: 0 };
        for (name, _) in store.names(&format!("{SUFFIX}.tmp"))? {
            store.disk.remove_file(&store.dir.join(name))?;
        }
        for (name, len) in store.names(SUFFIX)?.into_iter().rev() {
            let path = store.dir.join(&name);
            match store.load(&path, len) {
                Ok(content) => {
                    store.current = Some((content.meta(), path));
                    return Ok((store, Some(content)));
                }
                Err(error) => {
                    tracing::error!(snapshot = %path.display(), %error, "failed to read metadata snapshot; trying the previous one");
                }
            }
        }
        Ok((store, None))
    }

    /// Lists the names and sizes of files with `suffix`, oldest first.
    fn names(&self, suffix: &str) -> io::Result<Vec<(String, u64)>> {
        let files =
            self.disk.list(&self.dir)?.into_iter().filter(|entry| !entry.is_dir && entry.name.ends_with(suffix));
        Ok(files.map(|entry| (entry.name, entry.len)).collect())
    }

    fn load(&self, path: &Path, len: u64) -> io::Result<SnapshotContent> {
        if len > MAX_SNAPSHOT {
            return Err(invalid(format!("the snapshot has {len} bytes; the limit is {MAX_SNAPSHOT}")));
        }
        let len = usize::try_from(len).map_err(|_| invalid("the snapshot does not fit in memory"))?;
        let mut bytes = vec![0; len];
        let read = self.disk.open(path, OpenMode::Read)?.read_at(&mut bytes, 0)?;
        bytes.truncate(read);
        decode(bytes.into())
    }

    /// Opens the newest snapshot. Blocks.
    pub(crate) fn current(&self) -> io::Result<Option<(SnapshotMeta, SnapshotData)>> {
        let Some((meta, path)) = &self.current else { return Ok(None) };
        let file = self.disk.open(path, OpenMode::Read)?;
        let len = file.len()?;
        Ok(Some((meta.clone(), SnapshotData::File { file, len })))
    }

    /// Saves a snapshot durably and removes all but the two newest.
    pub(crate) async fn save(&mut self, meta: SnapshotMeta, bytes: &Bytes) -> io::Result<SnapshotData> {
        let Some(last) = meta.last_log_id else {
            // An empty snapshot need not be saved.
            return Ok(SnapshotData::Memory(bytes.clone()));
        };
        let name = file_name(last);
        let path = self.dir.join(&name);
        let temporary = self.dir.join(format!("{name}.tmp"));
        let content = bytes.clone();
        let written = temporary.clone();
        let target = path.clone();
        let file = self.on_disk(move |store| store.write(&written, &content)).await?;
        file.sync().await?;
        let rename = move |store: &Self| {
            store.disk.rename(&temporary, &target)?;
            store.disk.open_dir(&store.dir)
        };
        self.on_disk(rename).await?.sync().await?;
        // A local snapshot can finish after a newer one was received from the leader.
        if self.current.as_ref().is_none_or(|(current, _)| current.last_log_id < meta.last_log_id) {
            self.current = Some((meta, path));
        }
        self.on_disk(Self::remove_old).await?;
        self.saves += 1;
        Ok(SnapshotData::File { file, len: bytes.len() as u64 })
    }

    /// Runs a blocking method on a copy of this store.
    pub(crate) async fn on_disk<T: Send + 'static>(
        &self,
        call: impl FnOnce(&Self) -> io::Result<T> + Send + 'static,
    ) -> io::Result<T> {
        let store = self.clone();
        super::disk::blocking(self.offload, move || call(&store)).await
    }

    fn write(&self, path: &Path, bytes: &[u8]) -> io::Result<Arc<dyn DiskFile>> {
        let file = self.disk.open(path, OpenMode::Create)?;
        file.truncate(0)?;
        let mut offset = 0;
        for chunk in bytes.chunks(1 << 20) {
            file.write_at(&[IoSlice::new(chunk)], offset)?;
            offset += chunk.len() as u64;
        }
        Ok(file)
    }

    fn remove_old(&self) -> io::Result<()> {
        let names = self.names(SUFFIX)?;
        let current = self.current.as_ref().and_then(|(_, path)| path.file_name()?.to_str());
        let old = names.len().saturating_sub(RETAINED_SNAPSHOTS);
        for (name, _) in names.iter().take(old).filter(|(name, _)| Some(name.as_str()) != current) {
            self.disk.remove_file(&self.dir.join(name))?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests;
