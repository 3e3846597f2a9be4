use super::RecordFault;
use super::parse::Input;

/// The maximum length of a 32-bit varint.
const MAX_VARINT_LEN: u32 = 5;
/// The maximum length of a 64-bit varint.
const MAX_VARLONG_LEN: u32 = 10;

/// Reads a zigzag varint of at most 32 bits.
#[inline(always)]
pub(super) fn read_varint<I: Input>(input: &mut I) -> Result<i32, I::Fault> {
    let raw = u32::try_from(input.unsigned(MAX_VARINT_LEN)?).map_err(|_| RecordFault::Varint)?;
    Ok((raw >> 1) as i32 ^ -((raw & 1) as i32))
}

/// Reads a zigzag varint of at most 64 bits.
#[inline(always)]
pub(super) fn read_varlong<I: Input>(input: &mut I) -> Result<i64, I::Fault> {
    let raw = input.unsigned(MAX_VARLONG_LEN)?;
    Ok((raw >> 1) as i64 ^ -((raw & 1) as i64))
}

/// Reads a varint of at most `max_len` bytes from `next`, without zigzag decoding.
pub(super) fn read_unsigned<E: From<RecordFault>>(
    mut next: impl FnMut() -> Result<u8, E>,
    max_len: u32,
) -> Result<u64, E> {
    let mut value = 0_u64;
    for index in 0..max_len {
        let byte = next()?;
        let bits = u64::from(byte & 0x7f);
        // The tenth byte can hold only one bit.
        if index == MAX_VARLONG_LEN - 1 && bits > 1 {
            break;
        }
        value |= bits << (7 * index);
        if byte < 0x80 {
            return Ok(value);
        }
    }
    Err(RecordFault::Varint.into())
}

pub(super) fn put_varint(out: &mut Vec<u8>, value: i32) {
    put_varlong(out, i64::from(value));
}

/// Writes a zigzag varint. Also works for 32-bit values, whose encoding is the same after sign extension.
pub(super) fn put_varlong(out: &mut Vec<u8>, value: i64) {
    let mut raw = zigzag(value);
    while raw >= 0x80 {
        out.push(raw as u8 | 0x80);
        raw >>= 7;
    }
    out.push(raw as u8);
}

/// Returns the encoded length of `value`.
pub(super) fn varlong_len(value: i64) -> usize {
    let bits = (64 - zigzag(value).leading_zeros()).max(1);
    bits.div_ceil(7) as usize
}

fn zigzag(value: i64) -> u64 {
    ((value << 1) ^ (value >> 63)) as u64
}
