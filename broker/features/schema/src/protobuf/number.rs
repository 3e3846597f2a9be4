//! Numbers in normalized options. Confluent prints them in decimal, without an exponent, and rounded to three places.

const PLACES: usize = 3;
/// Beyond the range of a double. It bounds the zeros that an exponent can ask for.
const MAX_EXPONENT: i32 = 400;

/// Returns `None` for a word that stays as it is, such as `-inf`.
pub(super) fn normalize(word: &str) -> Option<String> {
    let (sign, digits) = word.strip_prefix('-').map_or(("", word), |digits| ("-", digits));
    if let Some(integer) = integer(digits) {
        return Some(if integer == 0 { "0".to_owned() } else { format!("{sign}{integer}") });
    }
    let (digits, suffix) = digits.split_at(digits.trim_end_matches(['f', 'F', 'd', 'D']).len());
    if suffix.len() > 1 || (suffix.is_empty() && !digits.contains(['.', 'e', 'E'])) {
        return None;
    }
    let exact = Decimal::parse(digits)?;
    let single = digits.parse::<f32>().ok()?;
    let double = digits.parse::<f64>().ok()?;
    // The narrowest type that keeps the digits decides how the number rounds, unless a suffix names the type.
    let keeps = |shortest: String| Decimal::parse(&shortest).as_ref() == Some(&exact);
    let text = match suffix {
        "f" | "F" if single.is_finite() => rounded(single.into()),
        "d" | "D" if double.is_finite() => rounded(double),
        _ if double.is_normal() && single.to_string() == double.to_string() => rounded(single.into()),
        _ if keeps(double.to_string()) => rounded(double),
        _ => exact.rounded(),
    };
    Some(format!("{sign}{text}"))
}

fn integer(word: &str) -> Option<u128> {
    let (digits, radix) = match word.strip_prefix("0x").or_else(|| word.strip_prefix("0X")) {
        Some(hex) => (hex, 16),
        None => (word.strip_suffix(['l', 'L']).unwrap_or(word), if word.starts_with('0') { 8 } else { 10 }),
    };
    u128::from_str_radix(digits, radix).ok()
}

/// Reads a decimal, octal or hexadecimal integer, as `protoc` does.
pub(super) fn literal(word: &str) -> Option<i128> {
    let (sign, digits) = word.strip_prefix('-').map_or((1, word), |digits| (-1, digits));
    let magnitude = integer(digits).filter(|_| !digits.ends_with(['l', 'L']))?;
    Some(sign * i128::try_from(magnitude).ok()?)
}

fn rounded(number: f64) -> String {
    let shortest = number.to_string();
    match shortest.split_once('.') {
        Some((_, fraction)) if fraction.len() > PLACES => trim_fraction(&format!("{number:.PLACES$}")),
        _ => shortest,
    }
}

fn trim_fraction(text: &str) -> String {
    text.trim_end_matches('0').trim_end_matches('.').to_owned()
}

/// The digits around the point, without leading and trailing zeros.
#[derive(PartialEq)]
struct Decimal {
    whole: String,
    fraction: String,
}

impl Decimal {
    fn parse(text: &str) -> Option<Self> {
        let (mantissa, exponent) = text.split_once(['e', 'E']).unwrap_or((text, "0"));
        let exponent = exponent.parse().ok().filter(|exponent| (-MAX_EXPONENT..=MAX_EXPONENT).contains(exponent))?;
        let (whole, fraction) = mantissa.split_once('.').unwrap_or((mantissa, ""));
        if !whole.bytes().chain(fraction.bytes()).all(|byte| byte.is_ascii_digit()) {
            return None;
        }
        let zeros = "0".repeat(i32::unsigned_abs(exponent) as usize);
        let digits = format!("{zeros}{whole}{fraction}{zeros}");
        let (whole, fraction) = digits.split_at((zeros.len() + whole.len()).checked_add_signed(exponent as isize)?);
        Some(Self { whole: whole.trim_start_matches('0').into(), fraction: fraction.trim_end_matches('0').into() })
    }

    /// Rounds half to even.
    fn rounded(&self) -> String {
        let (kept, dropped) = self.fraction.split_at(self.fraction.len().min(PLACES));
        let mut digits = format!("0{}{kept:0<PLACES$}", self.whole).into_bytes();
        let is_odd = digits.last().is_some_and(|digit| digit % 2 == 1);
        if dropped > "5" || (dropped == "5" && is_odd) {
            for digit in digits.iter_mut().rev() {
                *digit = if *digit == b'9' { b'0' } else { *digit + 1 };
                if *digit != b'0' {
                    break;
                }
            }
        }
        let digits = String::from_utf8_lossy(&digits);
        let (whole, fraction) = digits.split_at(digits.len() - PLACES);
        trim_fraction(&format!("{:0>1}.{fraction}", whole.trim_start_matches('0')))
    }
}
