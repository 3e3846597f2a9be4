//! The logical type `decimal`. Its values are JSON numbers if they fit 128 bits, and strings of bytes otherwise.

use super::types::{Shape, Type};
use crate::document::{Document, Number};

const MAX_BYTES: usize = size_of::<i128>();
const MAX_SCALE: usize = 76;

pub(super) struct Decimal {
    precision: usize,
    pub(super) scale: usize,
    /// The size of a fixed type.
    size: Option<usize>,
}

impl Decimal {
    /// Returns `None` unless the type is a valid decimal. Avro ignores invalid logical types.
    pub(super) fn of(of: &Type) -> Option<Self> {
        let size = match of.shape {
            Shape::Bytes => None,
            Shape::Fixed(size) => Some(size),
            _ => return None,
        };
        let count = |value: &Document| usize::try_from(i32::try_from(value.as_number()?.as_i64()?).ok()?).ok();
        let precision = count(of.properties.get("precision")?)?;
        let scale = of.properties.get("scale").map_or(Some(0), count)?;
        let fits = size.is_none_or(|size| precision as f64 <= std::f64::consts::LOG10_2 * (8.0 * size as f64 - 1.0));
        let is_decimal = of.properties.get("logicalType")?.as_str()? == "decimal";
        (is_decimal && fits && precision > 0 && scale <= precision).then_some(Self { precision, scale, size })
    }

    /// Returns the number that big-endian bytes hold, if [`Self::to_bytes`] accepts that number.
    pub(super) fn to_number(&self, bytes: &[u8]) -> Option<Number> {
        let sign = if *bytes.first()? < 0x80 { 0 } else { 0xff };
        let (padding, bytes) = bytes.split_at(bytes.len().saturating_sub(MAX_BYTES));
        let mut wide = [sign; MAX_BYTES];
        wide[MAX_BYTES - bytes.len()..].copy_from_slice(bytes);
        let unscaled = i128::from_be_bytes(wide);
        let fits = padding.iter().all(|&byte| byte == sign) && (unscaled < 0) == (sign != 0) && unscaled != i128::MIN;
        let digits = unscaled.unsigned_abs().to_string();
        (fits && digits.len() <= self.precision && self.scale <= MAX_SCALE)
            .then(|| Number::scaled(unscaled, self.scale))
    }

    /// Returns `None` if the number has too many digits before or after the point. Nothing is rounded.
    pub(super) fn to_bytes(&self, number: &Number) -> Option<Vec<u8>> {
        let (digits, power) = number.digits();
        let significant = digits.trim_end_matches('0');
        let mut unscaled = 0;
        if !significant.is_empty() {
            let zeros = u32::try_from(power + (digits.len() - significant.len() + self.scale) as i64).ok()?;
            if significant.len() + zeros as usize > self.precision {
                return None;
            }
            unscaled = significant.parse::<i128>().ok()?.checked_mul(10_i128.checked_pow(zeros)?)?;
        }
        let unscaled = if number.as_f64().is_sign_negative() { -unscaled } else { unscaled };
        let sign_bits = if unscaled < 0 { unscaled.leading_ones() } else { unscaled.leading_zeros() };
        Some(unscaled.to_be_bytes()[(sign_bits as usize - 1) / 8..].to_vec())
    }

    /// Returns how many bytes of sign must precede `bytes`.
    pub(super) fn padding(&self, bytes: &[u8]) -> usize {
        self.size.map_or(0, |size| size.saturating_sub(bytes.len()))
    }
}
