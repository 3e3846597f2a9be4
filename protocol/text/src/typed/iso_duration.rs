//! ISO 8601 durations, in the grammar of Java's `Duration.parse`.

use std::time::Duration;

const NANOS_PER_SECOND: i128 = 1_000_000_000;
const FRACTION_DIGITS: usize = 9;

/// Parses `PnDTnHnMn.nS` in any case. Each component is optional, but one is required. The whole and each component may
/// have a sign. Returns `None` for what Java rejects, and for a negative result.
pub fn parse(text: &str) -> Option<Duration> {
    let upper = text.to_ascii_uppercase();
    let unsigned = upper.strip_prefix(['+', '-']).unwrap_or(&upper).strip_prefix('P')?;
    let (mut date, mut time) = unsigned.split_once('T').unwrap_or((unsigned, ""));
    // Java accepts a lower-case `t` without a time.
    if text.ends_with('T') || (date.is_empty() && time.is_empty()) {
        return None;
    }
    let days = component(&mut date, 'D', 86_400)?;
    let hours = component(&mut time, 'H', 3_600)?;
    let minutes = component(&mut time, 'M', 60)?;
    let (seconds, nanos) = if time.is_empty() { (0, 0) } else { seconds(time.strip_suffix('S')?)? };
    if !date.is_empty() {
        return None;
    }
    let seconds = days.checked_add(hours.checked_add(minutes.checked_add(seconds)?)?)?;
    let total = i128::from(seconds) * NANOS_PER_SECOND + nanos;
    i64::try_from(total.div_euclid(NANOS_PER_SECOND)).ok()?;
    let total = if text.starts_with('-') { -total } else { total };
    let seconds = i64::try_from(total.div_euclid(NANOS_PER_SECOND)).ok()?;
    Some(Duration::new(seconds.try_into().ok()?, total.rem_euclid(NANOS_PER_SECOND).try_into().ok()?))
}

/// Takes a number and its unit from the front of `rest`, and returns it in seconds. An absent unit counts as 0.
fn component(rest: &mut &str, unit: char, unit_seconds: i64) -> Option<i64> {
    let Some((number, after)) = rest.split_once(unit) else { return Some(0) };
    *rest = after;
    number.parse::<i64>().ok()?.checked_mul(unit_seconds)
}

/// Returns whole seconds and nanoseconds, which have the same sign.
fn seconds(text: &str) -> Option<(i64, i128)> {
    let (whole, fraction) = text.split_once(['.', ',']).unwrap_or((text, ""));
    if fraction.len() > FRACTION_DIGITS || !fraction.bytes().all(|byte| byte.is_ascii_digit()) {
        return None;
    }
    let nanos: i128 = format!("{fraction:0<FRACTION_DIGITS$}").parse().ok()?;
    Some((whole.parse().ok()?, if whole.starts_with('-') { -nanos } else { nanos }))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The expected results are those of Java 17.
    #[test]
    fn accepts_what_java_accepts() {
        let max = i64::MAX.unsigned_abs();
        for (texts, seconds, nanos) in [
            ("PT1H PT1h pt60m +PT1H -PT-1H PT2H-60M", 3_600, 0),
            ("p1d P1Dt", 86_400, 0),
            ("P1DT-1H -P-1DT+1H", 82_800, 0),
            ("P1DT2H3M4.5S", 93_784, 500_000_000),
            ("PT1,5S", 1, 500_000_000),
            ("PT1.S PT0000000000000000000001S", 1, 0),
            ("PT1.123456789S", 1, 123_456_789),
            ("-PT0S PT-0S", 0, 0),
            ("-PT-0.5S", 0, 500_000_000),
            ("PT1M-0.5S", 59, 500_000_000),
            ("PT9223372036854775807S", max, 0),
            ("-PT-9223372036854775807.5S", max, 500_000_000),
        ] {
            for text in texts.split(' ') {
                assert_eq!(parse(text), Some(Duration::new(seconds, nanos)), "{text}");
            }
        }
    }

    #[test]
    fn rejects_what_java_rejects_and_negative_results() {
        let invalid = "P PT Pt P1DT 1D P1H PT1D P1W P1M P1Y PTS PT+S PT--1S PT1S2 PT1S1M PT1H1H PT.5S PT1.5H P1.5D \
                       PT1e3S PT1.1234567890S PT9223372036854775808S P106751991167301D P106751991167301DT-24H \
                       -PT-9223372036854775808S P-1DT1M9223372036854775807S PT-5S -PT1H PT-0.5S PT１H";
        for text in invalid.split(' ').chain(["", " PT1H"]) {
            assert_eq!(parse(text), None, "{text}");
        }
    }
}
