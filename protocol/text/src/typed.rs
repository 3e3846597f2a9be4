//! Values as people type them on a command line: durations, sizes, configs and addresses.
//!
//! `goatq` and `goatq-perf` share these parsers. Each error names the accepted forms.

pub mod iso_duration;

use std::time::Duration;

use jiff::{Span, SpanRelativeTo};

use crate::host_port::{HostPort, without_listener_name};

const DEFAULT_PORT: u16 = 9092;
const TIME_UNITS: [(&str, Duration); 5] = [
    ("us", Duration::from_micros(1)),
    ("ms", Duration::from_millis(1)),
    ("seconds", Duration::from_secs(1)),
    ("minutes", Duration::from_secs(60)),
    ("hours", Duration::from_secs(3600)),
];
const DURATION_FORMS: &str = "expected a duration such as 500ms, 30s, 5m, 1h30m, 1.5d or 2w. Write minutes as m. \
    Months and years vary in length, so write them as days, such as 30d or 365d";
const AMOUNT_FORMS: &str = "expected a number such as 200, 5MB or 1.5GiB";

/// Parses a duration with its unit, such as `500ms`, `1h30m`, `1.5d`, `7D` or `PT5M`.
///
/// # Errors
/// Fails for a negative duration, and for text with more than one meaning: `1M`, `1y` or `86,400s`.
pub fn duration(text: &str) -> Result<Duration, String> {
    check_commas(text)?;
    iso_duration::parse(text)
        .or_else(|| span(text))
        .or_else(|| loose_span(text))
        .ok_or_else(|| DURATION_FORMS.to_owned())
}

fn span(text: &str) -> Option<Duration> {
    let signed = text.parse::<Span>().ok()?.to_duration(SpanRelativeTo::days_are_24_hours()).ok()?;
    signed.try_into().ok()
}

/// Parses what [`span`] refuses: capital letters, and a fraction of days or weeks.
fn loose_span(text: &str) -> Option<Duration> {
    // `M` could mean months, unless hours precede it.
    let units = text.split(|character: char| !character.is_alphabetic());
    if units.take_while(|unit| !unit.starts_with(['h', 'H'])).any(|unit| unit == "M") {
        return None;
    }
    let text = text.trim().to_lowercase();
    let (number, unit) = text.split_at(text.find(char::is_alphabetic)?);
    let hours = match unit {
        "d" | "day" | "days" => 24,
        "w" | "wk" | "wks" | "week" | "weeks" => 7 * 24,
        _ => return span(&text),
    };
    span(&format!("{}h", number.trim_end()))?.checked_mul(hours)
}

/// Refuses a comma that could group thousands as well as start a fraction.
fn check_commas(text: &str) -> Result<(), String> {
    let is_other = |character: char| !character.is_ascii_digit();
    for (index, _) in text.match_indices(',') {
        let before = text[..index].rsplit(is_other).next().unwrap_or_default();
        let after = text[index + 1..].split(is_other).next().unwrap_or_default();
        if after.len() == 3 && !matches!(before, "" | "0") {
            let whole = text.replace(',', "");
            return Err(format!("a comma could group thousands; write {whole}, or a point for a fraction"));
        }
    }
    Ok(())
}

/// Parses `200`, `5MB` or `1.5GiB`, in any case. `1k` and `1kB` are `kilo`, and `1KiB` is always 1,024. A multiple is
/// rounded to a whole number.
///
/// # Errors
/// Fails for a negative number, an unknown unit, and a comma that could group thousands.
pub fn amount(text: &str, kilo: u64) -> Result<f64, String> {
    check_commas(text)?;
    let text = text.trim_end_matches(['B', 'b']).to_lowercase().replace(',', ".");
    let (digits, base) = text.strip_suffix('i').map_or((text.as_str(), kilo), |digits| (digits, 1024));
    let multiple = "kmgt".chars().zip(1..).find_map(|(prefix, power)| Some((digits.strip_suffix(prefix)?, power)));
    let number = match multiple {
        Some((digits, power)) => digits.trim().parse().map(|number: f64| (number * base.pow(power) as f64).round()),
        None => text.trim().parse(),
    };
    number.ok().filter(|number| number.is_finite() && *number >= 0.0).ok_or_else(|| AMOUNT_FORMS.to_owned())
}

/// Parses `KEY=VALUE`.
///
/// # Errors
/// Fails without a key.
pub fn key_value(text: &str) -> Result<(String, String), String> {
    let pair = text.split_once('=').filter(|(key, _)| !key.trim().is_empty());
    pair.map(|(key, value)| (key.trim().to_owned(), value.to_owned())).ok_or_else(|| "expected KEY=VALUE".to_owned())
}

/// Parses a config. A list may be in brackets, as Kafka's tools require. A duration or size may have a unit.
///
/// # Errors
/// Fails without a key, and if the key's name has a unit but its value is no duration or size.
pub fn config(text: &str) -> Result<(String, String), String> {
    let (key, value) = key_value(text)?;
    let value = config_value(&key, &value)?;
    Ok((key, value))
}

/// Parses the value of a [`config`].
///
/// # Errors
/// Fails if the key's name has a unit but the value is no duration or size.
pub fn config_value(key: &str, value: &str) -> Result<String, String> {
    let list = value.strip_prefix('[').and_then(|value| value.strip_suffix(']')).filter(|_| !key.contains("password"));
    let value = list.unwrap_or(value);
    Ok(in_unit_of(key, value.trim())?.unwrap_or_else(|| value.to_owned()))
}

/// Converts a duration or size to the unit in the key's name. The broker judges all other values.
fn in_unit_of(key: &str, value: &str) -> Result<Option<String>, String> {
    let is_provided = value.contains("${");
    if value.is_empty() || is_provided || value.parse::<f64>().is_ok() {
        return Ok(None);
    }
    // A listener's name, such as `us`, is no unit.
    let prefix = if key.starts_with("listener.name.") { 3 } else { 0 };
    let has_word = |word: &str| key.split('.').skip(prefix).any(|part| part == word);
    let is_rate = key.ends_with(".bytes.per.second") || key.ends_with(".throttled.rate");
    if is_rate || has_word("bytes") || key.ends_with(".buffer.size") {
        let size = if is_rate { value.trim_end_matches("/s") } else { value };
        return Ok(Some(amount(size, 1000)?.to_string()));
    }
    let Some((name, unit)) = TIME_UNITS.into_iter().find(|(name, _)| has_word(name)) else { return Ok(None) };
    let time = duration(value)?;
    if !time.as_nanos().is_multiple_of(unit.as_nanos()) {
        return Err(format!("{key} takes a whole number of {name}"));
    }
    Ok(Some((time.as_nanos() / unit.as_nanos()).to_string()))
}

/// Parses `[NAME://]HOST[:PORT]`, with an IPv6 address in brackets.
///
/// # Errors
/// Fails if the port is no number.
pub fn address(text: &str) -> Result<HostPort, String> {
    let mut address = without_listener_name(text).to_owned();
    if !address.contains(':') || address.ends_with(']') {
        address += &format!(":{DEFAULT_PORT}");
    }
    let address = HostPort::parse(&address).ok_or_else(|| format!("{text} is not host:port"))?;
    Ok(if address.host.is_empty() { HostPort::new("localhost", address.port) } else { address })
}

/// Parses bootstrap servers that commas separate.
///
/// # Errors
/// Fails if the list is empty, or an address is invalid.
pub fn addresses(text: &str) -> Result<Vec<HostPort>, String> {
    let mut servers = text.split(',').map(str::trim).filter(|server| !server.is_empty()).peekable();
    servers.peek().ok_or("no bootstrap server specified")?;
    servers.map(address).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn configs_take_units() {
        for (typed, sent) in [
            ("retention.ms=7d", "604800000"),
            ("retention.ms=7D", "604800000"),
            ("retention.ms=7 Days", "604800000"),
            ("retention.ms=1.5d", "129600000"),
            ("retention.ms=1,5 days", "129600000"),
            ("retention.ms=0.5W", "302400000"),
            ("retention.ms=1,5h", "5400000"),
            ("retention.ms=1H30M", "5400000"),
            ("retention.ms=1 day, 100 minutes", "92400000"),
            ("retention.ms=0,250s", "250"),
            ("retention.ms=86.400s", "86400"),
            ("retention.ms=500MS", "500"),
            ("retention.ms=PT1M", "60000"),
            ("log.retention.hours=2d", "48"),
            ("retention.bytes=1.5GiB", "1610612736"),
            ("retention.bytes=1,5GiB", "1610612736"),
            ("retention.bytes=10gb", "10000000000"),
            ("retention.bytes=10Gb", "10000000000"),
            ("retention.bytes=10g", "10000000000"),
            ("retention.bytes=1.5gib", "1610612736"),
            ("retention.bytes=512b", "512"),
            ("retention.bytes=2 TB", "2000000000000"),
            ("leader.replication.throttled.rate=5MB/s", "5000000"),
            ("listener.name.us.connections.max.reauth.ms=1s", "1000"),
            ("cleanup.policy=[compact,delete]", "compact,delete"),
        ] {
            assert_eq!(config(typed).unwrap().1, sent, "{typed}");
        }
        let unchanged = "retention.ms=30 retention.ms=-1 retention.ms= retention.bytes=9223372036854775807 \
            log.retention.ms=${env:KEEP} queue.fairness.header=5m listener.name.us.ssl.key.password=7d";
        for typed in unchanged.split_whitespace() {
            assert_eq!(config(typed), key_value(typed));
        }
    }

    #[test]
    fn a_refusal_names_the_accepted_forms() {
        for (typed, message) in [
            ("retention.ms=86,400s", "write 86400s, or a point for a fraction"),
            ("retention.ms=PT86,400S", "write PT86400S,"),
            ("retention.ms=1h1,000s", "write 1h1000s,"),
            ("retention.ms=604,800,000", "write 604800000,"),
            ("retention.bytes=1,024MB", "write 1024MB,"),
            ("log.retention.hours=90m", "whole number of hours"),
        ] {
            assert!(config(typed).unwrap_err().contains(message), "{typed}");
        }
        for value in ["1M", "1 M", "1M2D", "1.5M", "1y", "1Y", "1mo", "P1M", "P1Y", "-1d", "-1.5D", "1GB", "D", "soon"]
        {
            assert_eq!(config(&format!("retention.ms={value}")).unwrap_err(), DURATION_FORMS, "{value}");
        }
        for value in ["7d", "-1k", "1,5,0k", "large"] {
            assert_eq!(config(&format!("retention.bytes={value}")).unwrap_err(), AMOUNT_FORMS, "{value}");
        }
    }

    #[test]
    fn bootstrap_addresses() {
        let expected = [("a", 1), ("b", 9092), ("::1", 2), ("::1", 9092), ("localhost", 3)];
        let expected = expected.map(|(host, port)| HostPort::new(host, port));
        assert_eq!(addresses("SSL://a:1, b,[::1]:2,[::1],:3,").unwrap(), expected);
        assert!(addresses("a:port").is_err() && addresses(" ").is_err());
    }
}
