//! Messages as untyped trees, decoded and encoded from their schemas.

use std::fmt;

use anyhow::{Result, bail, ensure};
use bytes::Bytes;
use bytestring::ByteString;
use goatq_protocol::record::{Batch, BatchError, Limits, Record, TimestampType, split};
use goatq_protocol::wire::{Field, Kind, Reader, Versioned, Writer};
use goatq_protocol::{ErrorCode, Uuid};

/// A message or one of its fields.
#[derive(Debug, Clone, PartialEq)]
pub(crate) enum Value {
    /// Null, or a tagged field that was not sent.
    Null,
    Bool(bool),
    Int(i64),
    /// The bits of an `f64`, so that NaN equals itself.
    Float(u64),
    Error(i16),
    Uuid(Uuid),
    Text(ByteString),
    Bytes(Bytes),
    Records(Bytes),
    Array(Vec<Value>),
    Struct(Vec<(&'static str, Value)>),
}

impl Value {
    /// Decodes a whole message.
    pub(crate) fn decode<M: Versioned>(body: Bytes, version: i16) -> Result<Self> {
        let mut reader = Reader::new(body, M::is_flexible(version));
        let value = read_struct(&mut reader, M::FIELDS, version)?;
        ensure!(reader.remaining() == 0, "{} bytes follow the message {value}", reader.remaining());
        Ok(value)
    }

    /// Encodes a message that was decoded with the same type and version.
    pub(crate) fn encode<M: Versioned>(&self, version: i16) -> Result<Bytes> {
        let mut writer = Writer::new();
        writer.set_flexible(M::is_flexible(version));
        write_struct(&mut writer, self, M::FIELDS, version)?;
        Ok(writer.into_bytes()?)
    }

    /// Returns the fields of a struct; other values have none.
    pub(crate) fn fields(&self) -> &[(&'static str, Self)] {
        if let Self::Struct(fields) = self { fields } else { &[] }
    }

    pub(crate) fn field(&self, name: &str) -> Option<&Self> {
        self.fields().iter().find(|(field, _)| *field == name).map(|(_, value)| value)
    }

    /// Returns the error codes at any depth, NONE included.
    pub(crate) fn error_codes(&self) -> Vec<i16> {
        match self {
            Self::Error(code) => vec![*code],
            Self::Array(elements) => elements.iter().flat_map(Self::error_codes).collect(),
            _ => self.fields().iter().flat_map(|(_, value)| value.error_codes()).collect(),
        }
    }

    /// Decodes a record set. Leaves out a partial last batch, as consumers do.
    pub(crate) fn batches(records: &Bytes) -> Self {
        Self::Array(split(records).flatten().map(|batch| decode_batch(&batch)).collect())
    }
}

fn decode_batch(batch: &Batch) -> Value {
    let header = batch.header();
    let server_clock = header.is_control() || header.timestamp_type() == TimestampType::LogAppendTime;
    let timestamp = |ms: i64| if server_clock && ms > 0 { Value::Text("now".into()) } else { Value::Int(ms) };
    let bytes = |bytes: Option<Bytes>| bytes.map_or(Value::Null, Value::Bytes);
    let record = |record: Result<Record, BatchError>| match record {
        Err(error) => Value::Text(error.to_string().into()),
        Ok(record) => Value::Struct(vec![
            ("offset", Value::Int(record.offset)),
            ("timestamp", timestamp(record.timestamp)),
            ("key", bytes(record.key)),
            ("value", bytes(record.value)),
            ("headers", Value::Text(format!("{:?}", record.headers).into())),
        ]),
    };
    Value::Struct(vec![
        ("base_offset", Value::Int(header.base_offset)),
        ("last_offset_delta", Value::Int(header.last_offset_delta.into())),
        ("partition_leader_epoch", Value::Int(header.partition_leader_epoch.into())),
        ("crc_valid", Value::Bool(batch.verify_crc().is_ok())),
        ("attributes", Value::Int(header.attributes.into())),
        ("max_timestamp", timestamp(header.max_timestamp)),
        ("producer_id", Value::Int(header.producer_id)),
        ("producer_epoch", Value::Int(header.producer_epoch.into())),
        ("base_sequence", Value::Int(header.base_sequence.into())),
        ("records", Value::Array(batch.records(Limits::default()).map(record).collect())),
    ])
}

fn read_struct(reader: &mut Reader, fields: &[Field], version: i16) -> Result<Value> {
    let fields: Vec<_> = fields.iter().filter(|field| field.versions.contains(version)).collect();
    let read_field = |reader: &mut Reader, field: &Field| match field.kind {
        Kind::Int16 if field.name.ends_with("error_code") => Ok(Value::Error(reader.i16()?)),
        kind => read(reader, kind, field.nullable.contains(version), version),
    };
    let mut values = Vec::new();
    for field in &fields {
        values.push((field.name, if field.tag.is_none() { read_field(reader, field)? } else { Value::Null }));
    }
    let mut tags = reader.tags()?;
    while let Some(tag) = reader.next_tag(&mut tags)? {
        match fields.iter().position(|field| field.tag == Some(tag.id)) {
            Some(index) => values[index].1 = read_field(reader, fields[index])?,
            None => reader.skip_tag(&tag),
        }
        reader.end_tag(tag)?;
    }
    Ok(Value::Struct(values))
}

fn read(reader: &mut Reader, kind: Kind, nullable: bool, version: i16) -> Result<Value> {
    Ok(match kind {
        Kind::Bool => Value::Bool(reader.bool()?),
        Kind::Int8 => Value::Int(reader.i8()?.into()),
        Kind::Int16 => Value::Int(reader.i16()?.into()),
        Kind::Uint16 => Value::Int(reader.u16()?.into()),
        Kind::Int32 => Value::Int(reader.i32()?.into()),
        Kind::Uint32 => Value::Int(reader.u32()?.into()),
        Kind::Int64 => Value::Int(reader.i64()?),
        Kind::Float64 => Value::Float(reader.f64()?.to_bits()),
        Kind::Uuid => Value::Uuid(reader.uuid()?),
        Kind::String => reader.opt_string(nullable)?.map_or(Value::Null, Value::Text),
        Kind::Bytes => reader.opt_bytes(nullable)?.map_or(Value::Null, Value::Bytes),
        Kind::Records => reader.opt_bytes(nullable)?.map_or(Value::Null, Value::Records),
        Kind::Struct(_) if nullable && reader.i8()? < 0 => Value::Null,
        Kind::Struct(fields) => read_struct(reader, fields, version)?,
        Kind::Array(element) => {
            let count = if reader.flexible() { i64::from(reader.uvarint()?) - 1 } else { reader.i32()?.into() };
            let elements = (0..count).map(|_| read(reader, *element, false, version));
            if count < 0 { Value::Null } else { Value::Array(elements.collect::<Result<_>>()?) }
        }
    })
}

fn write_struct(writer: &mut Writer, value: &Value, fields: &[Field], version: i16) -> Result<()> {
    let mut tagged = Vec::new();
    for (field, (_, value)) in fields.iter().filter(|field| field.versions.contains(version)).zip(value.fields()) {
        match field.tag {
            None => write(writer, value, field.kind, field.nullable.contains(version), version)?,
            Some(_) if *value == Value::Null => {}
            Some(tag) => tagged.push((tag, field, value)),
        }
    }
    if writer.flexible() {
        writer.uvarint(tagged.len().try_into()?);
    }
    for (tag, field, value) in tagged {
        let mark = writer.begin_tag(tag);
        write(writer, value, field.kind, field.nullable.contains(version), version)?;
        writer.end_tag(mark)?;
    }
    Ok(())
}

fn write(writer: &mut Writer, value: &Value, kind: Kind, nullable: bool, version: i16) -> Result<()> {
    match (value, kind) {
        (Value::Null, Kind::String) => writer.opt_string(None, true)?,
        (Value::Null, Kind::Struct(_)) => writer.i8(-1),
        (Value::Null, _) => writer.opt_bytes(None, true)?,
        (&Value::Bool(flag), _) => writer.bool(flag),
        (&Value::Int(number), Kind::Int8) => writer.i8(number as i8),
        (&Value::Int(number), Kind::Int16 | Kind::Uint16) => writer.i16(number as i16),
        (&Value::Int(number), Kind::Int32 | Kind::Uint32) => writer.i32(number as i32),
        (&Value::Int(number), _) => writer.i64(number),
        (&Value::Float(bits), _) => writer.f64(f64::from_bits(bits)),
        (&Value::Error(code), _) => writer.i16(code),
        (&Value::Uuid(id), _) => writer.uuid(id),
        (Value::Text(text), _) => writer.string(text)?,
        (Value::Bytes(bytes) | Value::Records(bytes), _) => writer.bytes(bytes)?,
        (Value::Struct(_), Kind::Struct(fields)) => {
            if nullable {
                writer.i8(1);
            }
            write_struct(writer, value, fields, version)?;
        }
        (Value::Array(elements), Kind::Array(kind)) => {
            if writer.flexible() {
                writer.uvarint((elements.len() + 1).try_into()?);
            } else {
                writer.i32(elements.len().try_into()?);
            }
            elements.iter().try_for_each(|element| write(writer, element, *kind, false, version))?;
        }
        _ => bail!("{value} is not a {kind:?}"),
    }
    Ok(())
}

impl fmt::Display for Value {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        const MAX_SHOWN: usize = 160;
        match self {
            Self::Null => f.write_str("null"),
            Self::Bool(flag) => write!(f, "{flag}"),
            Self::Int(number) => write!(f, "{number}"),
            Self::Float(bits) => write!(f, "{:?}", f64::from_bits(*bits)),
            Self::Error(code) => match ErrorCode::from_code(*code) {
                Some(error) => f.write_str(error.name()),
                None => write!(f, "{code}"),
            },
            Self::Uuid(id) => write!(f, "{id}"),
            Self::Text(text) if text.len() > MAX_SHOWN => write!(f, "\"{text:.MAX_SHOWN$}\" ({} bytes)", text.len()),
            Self::Text(text) => write!(f, "{text:?}"),
            Self::Bytes(bytes) if bytes.len() > MAX_SHOWN => write!(f, "{} bytes", bytes.len()),
            Self::Bytes(bytes) => write!(f, "{bytes:?}"),
            Self::Records(bytes) => write!(f, "{} bytes {}", bytes.len(), Self::batches(bytes)),
            Self::Array(elements) => {
                write!(f, "[{}]", elements.iter().map(Self::to_string).collect::<Vec<_>>().join(", "))
            }
            Self::Struct(fields) => {
                let fields: Vec<_> = fields.iter().map(|(name, value)| format!("{name}: {value}")).collect();
                write!(f, "{{{}}}", fields.join(", "))
            }
        }
    }
}
