//! The logical type `decimal`. Its values are JSON numbers.

use num_bigint::BigInt;

use super::types::{Shape, Type};
use super::wire::Fault;
use crate::document::{Document, Number};

/// Bounds the digits and the scale of a value, because converting it takes quadratic time.
const MAX_DIGITS: usize = 1000;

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

    /// Returns the number that big-endian bytes hold, even if it exceeds the precision: Java reads it too.
    pub(super) fn to_number(&self, bytes: &[u8]) -> Option<Number> {
        let unscaled = BigInt::from_signed_bytes_be(bytes);
        let is_bounded = unscaled.bits() <= 4 * MAX_DIGITS as u64 && self.scale <= MAX_DIGITS;
        (is_bounded && !bytes.is_empty()).then(|| Number::scaled(&unscaled.to_string(), self.scale))
    }

    /// Fails if the number has too many digits before or after the point. Nothing is rounded.
    pub(super) fn to_bytes(&self, number: &Number) -> Result<Vec<u8>, Fault> {
        let (digits, power) = number.significant_digits();
        if digits.is_empty() {
            return Ok(vec![0]);
        }
        let misfit = || Fault::new("the number exceeds the decimal's precision or scale");
        let zeros = usize::try_from(power + self.scale as i64).map_err(|_| misfit())?;
        let length = digits.len() + zeros;
        if length > self.precision {
            return Err(misfit());
        }
        if length.max(self.scale) > MAX_DIGITS {
            return Err(Fault::new(format!("the decimal has more than the limit of {MAX_DIGITS} digits")));
        }
        let magnitude: BigInt = format!("{digits:0<length$}").parse().map_err(|_| misfit())?;
        let unscaled = if number.as_f64().is_sign_negative() { -magnitude } else { magnitude };
        Ok(unscaled.to_signed_bytes_be())
    }

    /// Returns how many bytes of sign must precede `bytes`.
    pub(super) fn padding(&self, bytes: &[u8]) -> usize {
        self.size.map_or(0, |size| size.saturating_sub(bytes.len()))
    }
}
