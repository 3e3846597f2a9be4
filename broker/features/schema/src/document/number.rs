//! JSON numbers, and the forms in which Java prints them.

use std::borrow::Cow;

/// How to print numbers that have a fraction or an exponent. Integers keep their digits.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Numbers {
    AsWritten,
    /// As Java's `Double`, which Avro uses: `1e2` is `100.0`.
    Double,
    /// As Java's `BigDecimal`, which JSON Schema uses: `1e2` is `1E+2`, and `1.50` stays.
    Decimal,
}

/// The text of a JSON number. Equality and order compare that text.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Number(pub(super) String);

impl Number {
    /// Whether the number was written without a fraction and an exponent.
    pub(crate) fn is_integer(&self) -> bool {
        self.0.bytes().all(|byte| byte.is_ascii_digit() || byte == b'-')
    }

    /// Returns the value if it was written as an integer and fits.
    pub(crate) fn as_i64(&self) -> Option<i64> {
        self.0.parse().ok()
    }

    /// Returns the nearest value, which may be infinite.
    pub(crate) fn as_f64(&self) -> f64 {
        self.0.parse().unwrap_or(f64::NAN)
    }

    pub(crate) fn as_f32(&self) -> f32 {
        self.0.parse().unwrap_or(f32::NAN)
    }

    /// Whether a finite value has all the digits that were written. An `f32` keeps 0.1 and 1e30, and not 16777217.
    /// The zeros at the end of an integer count too.
    pub(crate) fn is_kept_by(&self, nearest: impl std::fmt::LowerExp) -> bool {
        let written = self.significant_digits();
        if self.is_integer() {
            // No `f64` has more digits before its point.
            return Self(format!("{nearest:.308e}")).significant_digits() == written;
        }
        let decimals = written.0.len().saturating_sub(1);
        // The shortest text that identifies a value is not always its correct rounding.
        let texts = [format!("{nearest:e}"), format!("{nearest:.decimals$e}")];
        texts.into_iter().any(|text| Self(text).significant_digits() == written)
    }

    /// Returns the integer `unscaled` with its last `scale` digits after the point.
    pub(crate) fn scaled(unscaled: &str, scale: usize) -> Self {
        let digits = format!("{:0>width$}", unscaled.trim_start_matches('-'), width = scale + 1);
        let (whole, fraction) = digits.split_at(digits.len() - scale);
        let sign = if unscaled.starts_with('-') { "-" } else { "" };
        let point = if scale == 0 { "" } else { "." };
        Self(format!("{sign}{whole}{point}{fraction}"))
    }

    pub(crate) fn print(&self, form: Numbers) -> Cow<'_, str> {
        match form {
            Numbers::Double | Numbers::Decimal if self.0 == "-0" => "0".into(),
            Numbers::Double if !self.is_integer() => java_double(self.as_f64()).into(),
            Numbers::Decimal if !self.is_integer() => self.java_decimal().into(),
            _ => self.0.as_str().into(),
        }
    }

    /// Returns the digits without leading zeros, and the power of ten by which to multiply them.
    pub(crate) fn digits(&self) -> (String, i64) {
        let unsigned = self.0.trim_start_matches('-');
        let (mantissa, exponent) = unsigned.split_once(['e', 'E']).unwrap_or((unsigned, "0"));
        let (whole, fraction) = mantissa.split_once('.').unwrap_or((mantissa, ""));
        let digits = format!("{whole}{fraction}").trim_start_matches('0').to_owned();
        // The parser has checked that the exponent fits.
        (digits, exponent.parse::<i64>().unwrap_or(0) - fraction.len() as i64)
    }

    /// Like [`Self::digits`], without trailing zeros. Equal magnitudes give equal results.
    pub(crate) fn significant_digits(&self) -> (String, i64) {
        let (digits, power) = self.digits();
        let significant = digits.trim_end_matches('0');
        let zeros = (digits.len() - significant.len()) as i64;
        (significant.to_owned(), if significant.is_empty() { 0 } else { power + zeros })
    }

    fn java_decimal(&self) -> String {
        let (digits, power) = self.digits();
        let sign = if self.0.starts_with('-') && !digits.is_empty() { "-" } else { "" };
        let digits = if digits.is_empty() { "0" } else { &digits };
        let exponent = digits.len() as i64 - 1 + power;
        if power == 0 {
            format!("{sign}{digits}")
        } else if power < 0 && exponent >= -6 {
            let scale = power.unsigned_abs() as usize;
            let padded = format!("{digits:0>width$}", width = scale + 1);
            let (whole, fraction) = padded.split_at(padded.len() - scale);
            format!("{sign}{whole}.{fraction}")
        } else {
            let (first, rest) = digits.split_at(1);
            let point = if rest.is_empty() { "" } else { "." };
            format!("{sign}{first}{point}{rest}E{exponent:+}")
        }
    }
}

impl From<i64> for Number {
    fn from(value: i64) -> Self {
        Self(value.to_string())
    }
}

/// A value that is not finite prints as JSON only with [`Numbers::Double`].
impl From<f64> for Number {
    fn from(value: f64) -> Self {
        Self(format!("{value:?}"))
    }
}

/// Keeps the fewest digits that identify the value among 32-bit numbers, but at least two, as Java does.
impl From<f32> for Number {
    fn from(value: f32) -> Self {
        let shortest = format!("{value:?}");
        Self(if shortest.contains('.') { shortest } else { format!("{value:.1e}") })
    }
}

/// Prints as `Double.toString` does since Java 19. Jackson quotes the values that JSON lacks.
fn java_double(value: f64) -> String {
    if value.is_nan() {
        return "\"NaN\"".into();
    }
    if value.is_infinite() {
        return if value > 0.0 { "\"Infinity\"" } else { "\"-Infinity\"" }.into();
    }
    if value == 0.0 || (1e-3..1e7).contains(&value.abs()) {
        return format!("{value:?}");
    }
    let shortest = format!("{value:E}");
    // Java prints at least two digits, and takes the nearest two.
    if shortest.contains('.') { shortest } else { format!("{value:.1E}") }
}
