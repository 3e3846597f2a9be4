//! The parts of Avro's binary encoding, and the error for a value that does not fit.

use super::steps::TooManySteps;
use crate::InvalidValue;
use crate::limits::MAX_DEPTH;

/// An [`InvalidValue`] that gains its path while it returns. The box keeps results small.
pub(super) struct Fault(Box<Details>);

struct Details {
    reason: String,
    /// Such as `.price` and `[2]`, the innermost first.
    segments: Vec<String>,
}

impl Fault {
    #[cold]
    pub(super) fn new(reason: impl Into<String>) -> Self {
        Self(Box::new(Details { reason: reason.into(), segments: Vec::new() }))
    }

    pub(super) fn in_field(mut self, name: &str) -> Self {
        self.0.segments.push(format!(".{name}"));
        self
    }

    /// Names a map's entry by position too, because its key is part of the value.
    pub(super) fn in_item(mut self, index: usize) -> Self {
        self.0.segments.push(format!("[{index}]"));
        self
    }

    /// Returns the depth within one more record, array or map.
    pub(super) fn deeper(depth: usize) -> Result<usize, Self> {
        if depth < MAX_DEPTH {
            return Ok(depth + 1);
        }
        Err(Self::new(format!("the value nests deeper than the limit of {MAX_DEPTH} levels")))
    }
}

impl From<TooManySteps> for Fault {
    fn from(error: TooManySteps) -> Self {
        Self::new(format!("the value is too complex: {error}"))
    }
}

impl From<Fault> for InvalidValue {
    fn from(fault: Fault) -> Self {
        let Details { reason, segments } = *fault.0;
        let path: String = segments.into_iter().rev().collect();
        Self { field: path.strip_prefix('.').unwrap_or(&path).into(), reason }
    }
}

/// The unread part of a payload.
#[derive(Clone, Copy)]
pub(super) struct Input<'a>(pub(super) &'a [u8]);

/// A run of an array's items or a map's entries.
pub(super) struct Block {
    pub(super) count: usize,
    /// Its bytes, if the writer stated them.
    pub(super) size: Option<usize>,
}

impl<'a> Input<'a> {
    pub(super) fn len(&self) -> usize {
        self.0.len()
    }

    pub(super) fn take(&mut self, count: usize) -> Result<&'a [u8], Fault> {
        let (taken, rest) = self.0.split_at_checked(count).ok_or_else(ends_early)?;
        self.0 = rest;
        Ok(taken)
    }

    pub(super) fn array<const N: usize>(&mut self) -> Result<[u8; N], Fault> {
        let (taken, rest) = self.0.split_first_chunk().ok_or_else(ends_early)?;
        self.0 = rest;
        Ok(*taken)
    }

    pub(super) fn boolean(&mut self) -> Result<bool, Fault> {
        match self.array()? {
            [0] => Ok(false),
            [1] => Ok(true),
            _ => Err(Fault::new("a boolean must be the byte 0 or 1")),
        }
    }

    pub(super) fn int(&mut self) -> Result<i64, Fault> {
        self.zigzag(i32::BITS)
    }

    pub(super) fn long(&mut self) -> Result<i64, Fault> {
        self.zigzag(i64::BITS)
    }

    fn zigzag(&mut self, bits: u32) -> Result<i64, Fault> {
        let mut value = 0;
        let mut shift = 0;
        loop {
            let [byte] = self.array()?;
            if bits - shift < 8 && byte >> (bits - shift) != 0 {
                return Err(Fault::new(format!("the integer has more than {bits} bits")));
            }
            value |= u64::from(byte & 0x7f) << shift;
            if byte < 0x80 {
                return Ok((value >> 1) as i64 ^ -((value & 1) as i64));
            }
            shift += 7;
        }
    }

    fn length(&mut self) -> Result<usize, Fault> {
        usize::try_from(self.long()?).map_err(|_| Fault::new("the length is negative"))
    }

    pub(super) fn bytes(&mut self) -> Result<&'a [u8], Fault> {
        let length = self.length()?;
        self.take(length)
    }

    pub(super) fn string(&mut self) -> Result<&'a str, Fault> {
        std::str::from_utf8(self.bytes()?).map_err(|_| Fault::new("the string is not UTF-8"))
    }

    /// Reads an index into the symbols of an enum or the branches of a union.
    pub(super) fn choice<'c, T>(&mut self, choices: &'c [T], what: &str) -> Result<&'c T, Fault> {
        let chosen = usize::try_from(self.int()?).ok().and_then(|index| choices.get(index));
        chosen.ok_or_else(|| Fault::new(format!("the index names none of the {} {what}", choices.len())))
    }

    /// Reads the start of a block, or the end of the array or map.
    pub(super) fn block(&mut self) -> Result<Option<Block>, Fault> {
        let count = self.long()?;
        let size = if count < 0 { Some(self.length()?) } else { None };
        Ok((count != 0).then(|| Block { count: usize::try_from(count.unsigned_abs()).unwrap_or(usize::MAX), size }))
    }
}

fn ends_early() -> Fault {
    Fault::new("the payload ends too early")
}

pub(super) fn write_long(output: &mut Vec<u8>, value: i64) {
    let mut rest = ((value << 1) ^ (value >> 63)) as u64;
    while rest >= 0x80 {
        output.push(rest as u8 | 0x80);
        rest >>= 7;
    }
    output.push(rest as u8);
}
