//! Parsers for the values of flags.

use std::time::Duration;

use goatq_config::queue::filter::Filter;
use goatq_runtime::clock::{Clock, SystemClock};
use goatq_text::typed::{self, iso_duration};
use jiff::Timestamp;
use jiff::civil::DateTime;
use jiff::tz::Offset;

use goatq_admin::offsets::Position;
use goatq_admin::reset::TopicSelection;

pub use goatq_text::typed::key_value;
pub(crate) use goatq_text::typed::{address, addresses, config};

/// A Unix time below this is in seconds. In milliseconds it would be before March 1973.
const MIN_UNIX_MS: i64 = 100_000_000_000;
const YEAR_MS: i64 = 365 * 86_400_000;

/// Parses a duration with its unit, or a number of seconds.
pub(crate) fn duration(text: &str) -> Result<Duration, String> {
    text.parse::<u32>().map_or_else(|_| typed::duration(text), |seconds| Ok(Duration::from_secs(seconds.into())))
}

/// Checks the syntax of `queue.filter`.
pub(crate) fn header_filter(text: &str) -> Result<String, String> {
    text.parse::<Filter>().map(|_| text.to_owned())
}

/// Parses `TOPIC` or `TOPIC:0,1,2`.
pub(crate) fn topic_selection(text: &str) -> Result<TopicSelection, String> {
    let Some((topic, list)) = text.split_once(':') else {
        return Ok(TopicSelection { topic: text.to_owned(), partitions: Vec::new() });
    };
    let partitions = list.split(',').map(|index| index.trim().parse()).collect::<Result<_, _>>();
    Ok(TopicSelection { topic: topic.to_owned(), partitions: partitions.map_err(|_| "expected TOPIC or TOPIC:0,1,2")? })
}

pub(crate) fn position(text: &str) -> Result<Position, String> {
    position_at(text, SystemClock::new().wall_ms()).ok_or_else(|| {
        "expected start, end, an offset, a shift such as -10, an age such as 2h, a time such as 2030-01-31T12:00:00Z, \
         or @UNIX_TIME"
            .to_owned()
    })
}

/// Parses a position for a command in which shifts count from the end.
pub(crate) fn log_position(text: &str) -> Result<Position, String> {
    if text.starts_with('+') { Err("a shift counts back from the end, as in -10".to_owned()) } else { position(text) }
}

/// Refuses a Unix time that lacks its `@`. `reached` has the offset that the position leads to in each partition.
pub(crate) fn check_offset(position: Position, mut reached: impl Iterator<Item = i64>) -> anyhow::Result<()> {
    if let Position::Offset(offset) = position
        && is_recent_time(offset, SystemClock::new().wall_ms())
        && reached.any(|reached| reached < offset)
    {
        return Err(crate::exit::usage(format!(
            "offset {offset} is beyond the end, and looks like a Unix time; write @{offset} for that time, or `end`"
        )));
    }
    Ok(())
}

fn is_recent_time(number: i64, now_ms: i64) -> bool {
    [number, number.saturating_mul(1000)]
        .iter()
        .any(|time_ms| (now_ms - 10 * YEAR_MS..now_ms + YEAR_MS).contains(time_ms))
}

/// Parses a fixed time. An age would name another time when the command is repeated.
pub(crate) fn instant_ms(text: &str) -> Result<i64, String> {
    let parsed = time_ms(text.strip_prefix('@').unwrap_or(text), 0).filter(|time_ms| *time_ms > 0);
    parsed.ok_or_else(|| "expected a time such as 2030-01-31T12:00:00Z, or @UNIX_TIME".to_owned())
}

/// Parses a time or an age.
pub(crate) fn past_ms(text: &str) -> Result<i64, String> {
    let is_bare_number = text.parse::<i64>().is_ok();
    let parsed = time_ms(text.strip_prefix('@').unwrap_or(text), SystemClock::new().wall_ms());
    match parsed {
        Some(time_ms) if !is_bare_number => Ok(time_ms),
        _ => Err("expected an age such as 2h, a time such as 2030-01-31T12:00:00Z, or @UNIX_TIME".to_owned()),
    }
}

/// Splits comma-separated patterns. A comma in `{1,3}` or `[a,b]` separates nothing.
pub(crate) fn patterns(list: &str) -> impl Iterator<Item = &str> {
    let mut depth = 0;
    let is_separator = move |character: char| {
        depth += i32::from("{[".contains(character)) - i32::from("}]".contains(character));
        character == ',' && depth <= 0
    };
    list.split(is_separator).map(str::trim)
}

fn position_at(text: &str, now_ms: i64) -> Option<Position> {
    Some(match (text.to_lowercase().as_str(), text.parse()) {
        ("start" | "earliest" | "beginning" | "oldest", _) => Position::Start,
        ("end" | "latest" | "newest", _) => Position::End,
        (_, Ok(by)) if text.starts_with(['+', '-']) => Position::Shift(by),
        (_, Ok(offset)) => Position::Offset(offset),
        _ => Position::Timestamp(time_ms(text.strip_prefix('@').unwrap_or(text), now_ms)?),
    })
}

fn time_ms(text: &str, now_ms: i64) -> Option<i64> {
    if let Ok(unix) = text.parse::<i64>() {
        return (unix >= 0).then(|| if unix < MIN_UNIX_MS { unix * 1000 } else { unix });
    }
    if let Ok(time) = text.parse::<Timestamp>().or_else(|_| Offset::UTC.to_timestamp(text.parse::<DateTime>()?)) {
        return Some(time.as_millisecond());
    }
    // `12:00:00` and `+1h` are valid durations, but nobody means an age by them.
    let age = if iso_duration::parse(text).is_some() {
        duration(text).ok()?
    } else if text.contains([':', '+']) {
        return None;
    } else {
        duration(text.trim_start_matches('-').trim_end_matches(" ago")).ok()?
    };
    now_ms.checked_sub(age.as_millis().try_into().ok()?)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn positions() {
        let new_year = 1_704_067_200_000;
        let parse = |text| position_at(text, new_year + 86_400_000);
        let dates = ["2024-01-01", "2024-01-01 00:00", "2024-01-01T00:00:00.000", "@2024-01-01T02:00:00+02:00"];
        for text in dates.into_iter().chain([
            "@1704067200",
            "@1704067200000",
            "1d",
            "1D",
            "@-24h",
            "1 day ago",
            "PT24H",
            "p2dt-24h",
        ]) {
            assert_eq!(parse(text), Some(Position::Timestamp(new_year)), "{text}");
        }
        let expected = [Position::Start, Position::Offset(7), Position::Shift(-7), Position::Shift(7)];
        assert_eq!(["Earliest", "7", "-7", "+7"].map(parse), expected.map(Some));
        assert_eq!(["", "soon", "@-1", "12:00:00", "+1h", "2024-13-01", "1,440m", "PT86,400S"].map(parse), [None; 8]);
    }
}
