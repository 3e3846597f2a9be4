//! `goatq topic consume`.

use std::io::{self, IsTerminal};
use std::process::ExitCode;
use std::time::Duration;

use anyhow::ensure;
use clap::Args;
use tokio::time::Instant;

use super::decode::{DecodedParts, Decoding};
use crate::connect::ClientArgs;
use crate::table::{count, escape};
use crate::{output, parse};
use goatq_admin::Admin;
use goatq_admin::consume::{ConsumedRecord, Cursor, FetchLimits};
use goatq_admin::groups::GroupType;
use goatq_admin::offsets::Position;
use goatq_admin::reset::{ResetPlan, TopicSelection};
use goatq_admin::schemas::codec::Part;

const FETCH_WAIT: Duration = Duration::from_millis(250);
/// Output is written once it has this size, because decoded records can be much larger than a fetch.
const OUTPUT_BUFFER_BYTES: usize = 1 << 20;

#[derive(Debug, Args)]
pub struct Consume {
    /// Name of the topic.
    topic: String,
    /// Where to begin in each partition: start, end, an offset, -N from the end, an age such as 2h, or a time.
    #[arg(long, short, value_name = "POSITION", default_value = "start")]
    #[arg(allow_hyphen_values = true, value_parser = parse::log_position)]
    offset: Position,
    /// Comma-separated partitions [default: all]
    #[arg(long, short, alias = "partition", value_name = "N", value_delimiter = ',')]
    partitions: Vec<i32>,
    /// Stop after this many records.
    #[arg(long, short = 'n', aliases = ["num", "max-messages"], value_name = "N")]
    count: Option<usize>,
    /// Stop at the end of the topic instead of waiting for new records.
    #[arg(long, short)]
    exit: bool,
    /// Stop when no record arrives for this long. Fails if --count was not reached.
    #[arg(long, value_name = "DURATION", value_parser = parse::duration)]
    idle_timeout: Option<Duration>,
    /// Resume from this group's offsets and commit to it. The group must have no members.
    #[arg(long, short)]
    group: Option<String>,
    /// Skip aborted transactions, and stop before open ones.
    #[arg(long)]
    read_committed: bool,
    /// Output per record: %v value, %k key, %h headers, %t topic, %p partition, %o offset, %d timestamp.
    #[arg(long, short, default_value = r"%v\n", value_parser = Format::parse)]
    format: Format,
    /// Decode records to JSON with their schemas: key, value or key,value [default: values, and keys with a schema id]
    #[arg(long, value_name = "PARTS", num_args = 0..=1, require_equals = true, value_delimiter = ',')]
    decode: Option<Vec<Part>>,
}

#[derive(Debug, Clone)]
struct Format(Vec<Piece>);

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Piece {
    Literal(char),
    Value,
    Key,
    Headers,
    Topic,
    Partition,
    Offset,
    Timestamp,
}

impl Format {
    fn parse(text: &str) -> Result<Self, String> {
        let (mut characters, mut pieces) = (text.chars(), Vec::new());
        while let Some(character) = characters.next() {
            let escaped = matches!(character, '%' | '\\').then(|| characters.next()).flatten();
            pieces.push(match (character, escaped) {
                ('%', Some('v' | 's')) => Piece::Value,
                ('%', Some('k')) => Piece::Key,
                ('%', Some('h')) => Piece::Headers,
                ('%', Some('t')) => Piece::Topic,
                ('%', Some('p')) => Piece::Partition,
                ('%', Some('o')) => Piece::Offset,
                ('%', Some('d')) => Piece::Timestamp,
                ('\\', Some('n')) => Piece::Literal('\n'),
                ('\\', Some('t')) => Piece::Literal('\t'),
                (_, Some(other)) if other != character => {
                    return Err(format!(
                        r"unknown {character}{other}; use %v, %k, %h, %t, %p, %o, %d, %%, \n, \t or \\"
                    ));
                }
                _ => Piece::Literal(character),
            });
        }
        Ok(Self(pieces))
    }

    /// Appends a record. A terminal gets escaped text, and a file or pipe the exact bytes.
    fn write(&self, topic: &str, record: &ConsumedRecord, decoded: &DecodedParts, terminal: bool, out: &mut Vec<u8>) {
        let data = |bytes: Option<&[u8]>, out: &mut Vec<u8>| match bytes.unwrap_or_default() {
            bytes if terminal => bytes.utf8_chunks().for_each(|chunk| {
                out.extend(escape(chunk.valid()).bytes().chain(chunk.invalid().escape_ascii()));
            }),
            bytes => out.extend_from_slice(bytes),
        };
        for piece in &self.0 {
            match piece {
                Piece::Literal(character) => out.extend(character.encode_utf8(&mut [0; 4]).bytes()),
                Piece::Value => data(decoded.or_raw(Part::Value, record), out),
                Piece::Key => data(decoded.or_raw(Part::Key, record), out),
                Piece::Headers => {
                    for (index, (key, value)) in record.headers.iter().enumerate() {
                        out.extend((index > 0).then_some(b','));
                        data(Some(key.as_bytes()), out);
                        out.push(b'=');
                        data(value.as_deref(), out);
                    }
                }
                Piece::Topic => out.extend(topic.bytes()),
                Piece::Partition => out.extend(record.partition.to_string().bytes()),
                Piece::Offset => out.extend(record.offset.to_string().bytes()),
                Piece::Timestamp => out.extend(record.timestamp.to_string().bytes()),
            }
        }
    }
}

impl Consume {
    pub(super) async fn run(&self, admin: &Admin, args: &ClientArgs) -> anyhow::Result<ExitCode> {
        let mut cursor = admin.seek(&self.topic, &self.partitions, self.offset, self.read_committed).await?;
        let mut commits = self.resume(admin, &mut cursor).await?;
        let (ends, limit) = (cursor.end.clone(), self.count.unwrap_or(usize::MAX));
        let (mut printed, mut last_record) = (0, Instant::now());
        let prints_keys = args.json || self.format.0.contains(&Piece::Key);
        let mut decoding = Decoding::new(admin, &self.topic, self.decode.as_deref(), prints_keys);
        let mut may_hint = self.decode.is_none() && io::stdout().is_terminal() && io::stderr().is_terminal();
        while printed < limit && !cursor.next.is_empty() {
            let wait = if self.exit { Duration::ZERO } else { FETCH_WAIT };
            let limits = FetchLimits { max_records: limit - printed, max_bytes: usize::MAX, wait };
            let records = admin.fetch(&mut cursor, limits).await?;
            if may_hint && records.iter().any(|record| Part::Value.framed(record).is_some()) {
                eprintln!("These values seem to have schemas. Pass --decode to see them as JSON.");
                may_hint = false;
            }
            if !self.print(&records, &mut decoding, args.json).await? {
                break;
            }
            printed += records.len();
            if let Some(plan) = &mut commits {
                commit(admin, plan, &cursor).await?;
            }
            if self.exit {
                cursor.next.retain(|partition, next| Some(&*next) < ends.get(partition).min(cursor.end.get(partition)));
            } else if self.partitions.is_empty() && self.group.is_none() && records.is_empty() {
                for partition in admin.topic(&self.topic).await?.partitions {
                    cursor.next.entry(partition.partition).or_insert(0);
                }
            }
            if !records.is_empty() {
                last_record = Instant::now();
            } else if self.idle_timeout.is_some_and(|timeout| last_record.elapsed() >= timeout) {
                ensure!(self.count.is_none(), "timed out after {printed} of {}", count(limit, "record"));
                break;
            }
        }
        decoding.finish()?;
        Ok(ExitCode::SUCCESS)
    }

    /// Moves the cursor to the group's offsets, and returns the plan that commits later ones.
    async fn resume(&self, admin: &Admin, cursor: &mut Cursor) -> anyhow::Result<Option<ResetPlan>> {
        let Some(group) = &self.group else { return Ok(None) };
        let selection = TopicSelection { topic: self.topic.clone(), partitions: cursor.next.keys().copied().collect() };
        let plan = admin.plan_reset(group, &[selection], Position::Start).await?;
        ensure!(plan.group_type != GroupType::Share, "{group} is a share group; consume without --group");
        ensure!(plan.members == 0, "group {group} has active members; stop them, or consume without --group");
        cursor.next.extend(plan.changes.iter().filter_map(|change| Some((change.partition, change.from?))));
        Ok(Some(plan))
    }

    /// Returns false if standard output is closed.
    async fn print(&self, records: &[ConsumedRecord], decoding: &mut Decoding<'_>, json: bool) -> anyhow::Result<bool> {
        let (mut out, terminal) = (Vec::new(), io::stdout().is_terminal());
        decoding.forget_failures();
        for record in records {
            let decoded = decoding.decode(record).await?;
            if json {
                decoded.write_json(record, &mut out)?;
                out.push(b'\n');
            } else {
                self.format.write(&self.topic, record, &decoded, terminal, &mut out);
            }
            if out.len() >= OUTPUT_BUFFER_BYTES && !output::bytes_to_stdout(&std::mem::take(&mut out)) {
                return Ok(false);
            }
        }
        Ok(output::bytes_to_stdout(&out) && !(records.is_empty() && output::is_reader_gone()))
    }
}

async fn commit(admin: &Admin, plan: &mut ResetPlan, cursor: &Cursor) -> anyhow::Result<()> {
    let mut advanced = false;
    for change in &mut plan.changes {
        change.to = cursor.next.get(&change.partition).copied().unwrap_or(change.to);
        advanced |= change.from.replace(change.to) != Some(change.to);
    }
    if advanced {
        admin.apply_reset(plan).await?;
    }
    Ok(())
}
