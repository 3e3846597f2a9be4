//! The machine's idle CPU time, as reported by the kernel.

use std::time::Duration;

/// The kernel counts in hundredths of a second.
const TICK_MS: u64 = 10;

/// Returns the idle time since boot, summed over all cores, or `None` if it is unavailable.
pub(crate) fn idle_time() -> Option<Duration> {
    parse(&std::fs::read_to_string("/proc/stat").ok()?)
}

fn parse(stat: &str) -> Option<Duration> {
    let mut fields = stat.lines().next()?.strip_prefix("cpu ")?.split_ascii_whitespace();
    let idle: u64 = fields.nth(3)?.parse().ok()?;
    // Time in iowait also counts as idle.
    let iowait: u64 = fields.next()?.parse().ok()?;
    TICK_MS.checked_mul(idle.checked_add(iowait)?).map(Duration::from_millis)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parses_the_aggregate_cpu_line() {
        let stat = "cpu  2160855 573166 474767 1599779 448554 0 36398 58958 0 0\ncpu0 1 2 3 4 5\n";
        assert_eq!(parse(stat), Some(Duration::from_millis(20_483_330)));
        assert_eq!(parse("cpu  1 2 3\n"), None);
        assert_eq!(parse("cpu  1 2 3 5000000000 0\n"), Some(Duration::from_secs(50_000_000)));
        assert_eq!(parse("intr 5\n"), None);
    }
}
