//! Uploads a segment object as a stream.

use bytes::Bytes;
use goatq_protocol::record::{Batch, Limits, NO_TIMESTAMP, split};
use object_store::{MultipartUpload, PutPayload, PutPayloadMut};
use serde::{Deserialize, Serialize};
use tokio::task::JoinSet;

use super::footer::Footer;
use super::{Block, Bucket, Key, ObjectError, PART_BYTES, Result, Seal, SegmentReader, SegmentState};

/// A block ends with the batch that reaches this size.
const BLOCK_BYTES: u32 = 256 << 10;

/// What a manifest records about an uploaded segment. The offsets are -1 if it has no batch.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct SegmentSummary {
    pub base_offset: i64,
    pub next_offset: i64,
    pub max_timestamp: i64,
    pub seal: Seal,
}

/// An upload in progress, which holds `depth` parts in memory. The object appears only with [`Self::finish`].
pub struct SegmentWriter {
    bucket: Bucket,
    key: Key,
    blocks: Vec<Block>,
    part: PutPayloadMut,
    /// Started with the first full part.
    upload: Option<Box<dyn MultipartUpload>>,
    /// The parts in flight. They are tasks, so that they advance between appends.
    sending: JoinSet<Result<()>>,
    depth: usize,
    /// Set while an append runs, so that the object cannot be finished after a failed or cancelled one.
    is_incomplete: bool,
}

impl SegmentWriter {
    pub fn new(bucket: &Bucket, key: Key) -> Self {
        let part = PutPayloadMut::new();
        Self {
            bucket: bucket.clone(),
            key,
            blocks: Vec::new(),
            part,
            upload: None,
            sending: JoinSet::new(),
            depth: 1,
            is_incomplete: false,
        }
    }

    /// Allows `depth` parts in flight instead of one.
    #[must_use]
    pub fn with_depth(self, depth: usize) -> Self {
        Self { depth: depth.max(1), ..self }
    }

    /// Returns the size of the batches so far.
    pub fn data_bytes(&self) -> u64 {
        self.blocks.last().map_or(0, Block::end)
    }

    /// Appends whole batches in offset order, and checks their CRCs. An error aborts the upload.
    pub async fn append(&mut self, batches: Bytes) -> Result<()> {
        self.check_complete()?;
        self.is_incomplete = true;
        let indexed = split(&batches).try_for_each(|batch| self.index(&batch.map_err(|error| error.to_string())?));
        let result = match indexed {
            Ok(()) => self.write(batches).await,
            Err(reason) => Err(ObjectError::corrupt(&self.key, format!("a batch to upload is invalid: {reason}"))),
        };
        match result {
            Ok(()) => self.is_incomplete = false,
            Err(_) => self.abort_upload().await,
        }
        result
    }

    /// Completes the object and reads its footer back. An error aborts the upload, but the object may exist.
    pub async fn finish(mut self, state: SegmentState) -> Result<SegmentSummary> {
        let result = self.complete(state).await;
        self.abort().await;
        result
    }

    /// Discards the uploaded parts, if the store responds.
    pub async fn abort(mut self) {
        self.abort_upload().await;
    }

    async fn abort_upload(&mut self) {
        // A store may keep a part that arrives after the abort.
        while self.sending.join_next().await.is_some() {}
        if let Some(mut upload) = self.upload.take()
            && let Err(error) = self.bucket.request(&self.key, upload.abort()).await
        {
            tracing::debug!(%error, "cannot abort a multipart upload");
        }
    }

    fn check_complete(&self) -> Result<()> {
        if self.is_incomplete { Err(ObjectError::corrupt(&self.key, "part of its upload failed")) } else { Ok(()) }
    }

    fn index(&mut self, batch: &Batch) -> std::result::Result<(), String> {
        let header = batch.header();
        let base_offset = header.base_offset;
        batch.verify_crc().map_err(|error| format!("offset {base_offset}: {error}"))?;
        let next_offset = self.blocks.last().map_or(0, |block| block.next_offset);
        if base_offset < next_offset || header.last_offset_delta < 0 {
            return Err(format!("offset {base_offset} is out of order; expected {next_offset} or more"));
        }
        let position = self.data_bytes();
        let empty = Block { position, bytes: 0, checksum: 0, base_offset, next_offset, max_timestamp: NO_TIMESTAMP };
        let block = self.blocks.pop_if(|block| block.bytes < BLOCK_BYTES).unwrap_or(empty);
        self.blocks.push(Block {
            bytes: block.bytes + batch.size() as u32,
            checksum: batch.chunks().into_iter().fold(block.checksum, crc32c::crc32c_append),
            next_offset: header.next_offset(),
            max_timestamp: block.max_timestamp.max(max_timestamp(batch)),
            ..block
        });
        Ok(())
    }

    /// Some stores require that all parts but the last have the same size.
    async fn write(&mut self, mut bytes: Bytes) -> Result<()> {
        while !bytes.is_empty() {
            if self.part.content_length() == PART_BYTES {
                self.send_part(self.depth - 1).await?;
            }
            self.part.push(bytes.split_to(bytes.len().min(PART_BYTES - self.part.content_length())));
        }
        Ok(())
    }

    /// Starts to send the current part, and waits until at most `in_flight` parts are unfinished.
    async fn send_part(&mut self, in_flight: usize) -> Result<()> {
        let part = self.take_part();
        let bucket = self.bucket.clone();
        let key = self.key.clone();
        let upload = match &mut self.upload {
            Some(upload) => upload,
            none => none.insert(bucket.start_upload(&key).await?),
        };
        let request = upload.put_part(part);
        self.sending.spawn(async move { bucket.transfer(&key, PART_BYTES, request).await });
        while self.sending.len() > in_flight
            && let Some(sent) = self.sending.join_next().await
        {
            sent.map_err(|error| ObjectError::Unavailable { key: self.key.to_string(), reason: error.to_string() })??;
        }
        Ok(())
    }

    fn take_part(&mut self) -> PutPayload {
        std::mem::take(&mut self.part).freeze()
    }

    async fn complete(&mut self, state: SegmentState) -> Result<SegmentSummary> {
        self.check_complete()?;
        let footer = Footer { blocks: std::mem::take(&mut self.blocks), state };
        let (bytes, seal) = footer.encode().map_err(|reason| ObjectError::corrupt(&self.key, reason))?;
        self.write(bytes).await?;
        if self.upload.is_some() {
            self.send_part(0).await?;
        }
        let part = self.take_part();
        let bucket = &self.bucket;
        let key = &self.key;
        if let Some(upload) = &mut self.upload {
            // A directory syncs the whole file now.
            match bucket.transfer(key, PART_BYTES, upload.complete()).await {
                // `NoSuchUpload`: an attempt whose response was lost may have completed it. The footer will tell.
                Ok(_) | Err(ObjectError::NotFound { .. }) => {}
                Err(error) => return Err(error),
            }
        } else {
            bucket.put_payload(key, part).await?;
        }
        self.upload = None;
        SegmentReader::open(bucket, key.clone(), seal).await?;
        Ok(SegmentSummary {
            base_offset: footer.blocks.first().map_or(-1, |block| block.base_offset),
            next_offset: footer.blocks.last().map_or(-1, |block| block.next_offset),
            max_timestamp: footer.blocks.iter().map(|block| block.max_timestamp).max().unwrap_or(NO_TIMESTAMP),
            seal,
        })
    }
}

/// Returns the largest timestamp in a batch. Old Sarama producers leave the one in the header unset.
pub fn max_timestamp(batch: &Batch) -> i64 {
    let mut max = batch.header().max_timestamp;
    if max < batch.header().base_timestamp.max(0) {
        // No consumer can read the records after an invalid one.
        let _ = batch.scan_records(Limits::default(), |record| max = max.max(record.timestamp));
    }
    max
}
