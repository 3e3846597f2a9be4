//! Dumps a segment's batches and, optionally, their records.

use std::io::Write;

use bytes::Bytes;
use goatq_config::validator::is_sensitive;
use goatq_controller::raft::entry::hide_secrets;
use goatq_protocol::record::control::control_record;
use goatq_protocol::record::{BATCH_HEADER_LEN, Batch, BatchHeader, Limits, RecordView, TimestampType, memory_limit};
use goatq_storage::io::DiskFile;

use super::transactions::OpenTransactions;

/// A batch length above this is treated as corruption.
const MAX_BATCH: usize = 1 << 30;

pub(super) fn dump(file: &dyn DiskFile, start: i64, records: bool, out: &mut dyn Write) -> anyhow::Result<bool> {
    writeln!(out, "Log starting offset: {start}")?;
    let len = file.len()?;
    let mut position = 0_u64;
    let mut intact = true;
    let mut transactions = OpenTransactions::default();
    while position < len {
        if is_padding(file, position, len)? {
            writeln!(out, "{} bytes of zero padding at position {position}", len - position)?;
            break;
        }
        let Some(batch) = read_batch(file, position, len)? else {
            writeln!(out, "{} bytes of truncated or corrupt data at position {position}", len - position)?;
            intact = false;
            break;
        };
        let valid = batch.verify_crc().is_ok();
        intact &= valid;
        describe(&batch, position, valid, out)?;
        if records && valid {
            intact &= describe_records(&batch, out)?;
            if let Some(note) = transactions.pass(&batch) {
                warn(&note, out)?;
            }
        }
        position += batch.size() as u64;
    }
    transactions.finish().try_for_each(|note| warn(&note, out))?;
    Ok(intact)
}

/// Writes to standard error, so that the dump stays like that of Kafka's tool, but after the lines that it concerns.
fn warn(note: &str, out: &mut dyn Write) -> std::io::Result<()> {
    out.flush()?;
    eprintln!("goatq: warning: {note}");
    Ok(())
}

/// Returns whether only zeros follow, as in an active segment that a broker has extended.
fn is_padding(file: &dyn DiskFile, mut position: u64, len: u64) -> anyhow::Result<bool> {
    let mut buffer = [0; 4096];
    while position < len {
        match file.read_at(&mut buffer, position)? {
            0 => break,
            read if buffer[..read].iter().any(|byte| *byte != 0) => return Ok(false),
            read => position += read as u64,
        }
    }
    Ok(true)
}

/// Reads the batch at `position`. Returns `None` if there is no complete batch.
fn read_batch(file: &dyn DiskFile, position: u64, len: u64) -> anyhow::Result<Option<Batch>> {
    let mut head = [0; BATCH_HEADER_LEN];
    let read = file.read_at(&mut head, position)?;
    let Ok(header) = BatchHeader::parse(&head[..read]) else { return Ok(None) };
    let size = header.size();
    if size > MAX_BATCH || size as u64 > len - position {
        return Ok(None);
    }
    let mut content = vec![0; size];
    let read = file.read_at(&mut content, position)?;
    content.truncate(read);
    Ok(Batch::parse(Bytes::from(content)).ok())
}

fn time_name(header: &BatchHeader) -> &'static str {
    match header.timestamp_type() {
        TimestampType::CreateTime => "CreateTime",
        TimestampType::LogAppendTime => "LogAppendTime",
    }
}

fn describe(batch: &Batch, position: u64, valid: bool, out: &mut dyn Write) -> std::io::Result<()> {
    let header = batch.header();
    let horizon = header.delete_horizon_ms().map_or("none".to_owned(), |horizon| horizon.to_string());
    writeln!(
        out,
        "baseOffset: {} lastOffset: {} count: {} baseSequence: {} lastSequence: {} producerId: {} producerEpoch: {} \
         partitionLeaderEpoch: {} isTransactional: {} isControl: {} deleteHorizonMs: {horizon} position: {position} \
         {}: {} size: {} magic: {} compresscodec: {} crc: {} isvalid: {valid}",
        header.base_offset,
        header.last_offset(),
        header.record_count,
        header.base_sequence,
        header.last_sequence(),
        header.producer_id,
        header.producer_epoch,
        header.partition_leader_epoch,
        header.is_transactional(),
        header.is_control(),
        time_name(header),
        header.max_timestamp,
        batch.size(),
        header.magic,
        header.compression().map_or("unknown", |compression| compression.name()),
        header.crc,
    )
}

fn describe_records(batch: &Batch, out: &mut dyn Write) -> std::io::Result<bool> {
    for record in batch.views(Limits::default(), memory_limit(batch.size())) {
        match record {
            Ok(record) => describe_record(batch, &record, out)?,
            Err(error) => {
                writeln!(out, "| corrupt: {error}")?;
                return Ok(false);
            }
        }
    }
    Ok(true)
}

fn display_bytes(bytes: Option<&Bytes>) -> String {
    bytes.map_or("null".to_owned(), |bytes| String::from_utf8_lossy(bytes).escape_debug().to_string())
}

fn describe_record(batch: &Batch, record: &RecordView, out: &mut dyn Write) -> std::io::Result<()> {
    let size =
        |bytes: &Option<Bytes>| bytes.as_ref().map_or(-1, |bytes| i64::try_from(bytes.len()).unwrap_or(i64::MAX));
    write!(
        out,
        "| offset: {} {}: {} keySize: {} valueSize: {} sequence: {} headerKeys: [",
        record.offset,
        time_name(batch.header()),
        record.timestamp,
        size(&record.key),
        size(&record.value),
        record.sequence,
    )?;
    for (index, (key, _)) in record.headers().enumerate() {
        write!(out, "{}{}", if index == 0 { "" } else { "," }, String::from_utf8_lossy(key).escape_debug())?;
    }
    write!(out, "]")?;
    if batch.header().is_control() {
        let kind = control_record(batch).ok().flatten().map(|(kind, _)| format!("{kind:?}"));
        return writeln!(out, " control: {}", kind.unwrap_or_else(|| "unknown".to_owned()));
    }
    let value = record.value.as_ref().map(|value| hide_secrets(value, is_sensitive).unwrap_or_else(|| value.clone()));
    writeln!(out, " key: {} payload: {}", display_bytes(record.key.as_ref()), display_bytes(value.as_ref()))
}
