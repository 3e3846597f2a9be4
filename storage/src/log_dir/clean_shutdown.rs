//! `.kafka_cleanshutdown`: marks a clean shutdown, after which the logs need no recovery scan.

/// Name of the file in a log directory.
pub(super) const FILE_NAME: &str = ".kafka_cleanshutdown";

/// Maximum accepted file size.
pub(super) const MAX_LEN: usize = 4096;

/// Encodes the marker with the broker epoch at shutdown (KIP-966), or -1 for none.
pub(super) fn encode(broker_epoch: i64) -> String {
    format!("{{\"version\":0,\"brokerEpoch\":{broker_epoch}}}")
}

/// Parses the broker epoch. Returns `None` if it is absent or the file is malformed. The file's existence marks a clean
/// shutdown regardless of its content; older Kafka releases leave it empty.
pub(super) fn broker_epoch(content: &[u8]) -> Option<i64> {
    let text = std::str::from_utf8(content).ok()?;
    let (_, rest) = text.split_once("\"brokerEpoch\"")?;
    let rest = rest.trim_start().strip_prefix(':')?.trim_start();
    let end = rest.find(|char: char| !char.is_ascii_digit()).unwrap_or(rest.len());
    rest[..end].parse().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parses_the_broker_epoch_if_present() {
        for (content, expected) in [
            (&b"{\"version\":0,\"brokerEpoch\":17}"[..], Some(17)),
            (b"{ \"brokerEpoch\" : 4 , \"version\" : 0 }", Some(4)),
            (encode(99).as_bytes(), Some(99)),
            (encode(-1).as_bytes(), None),
            (b"", None),
            (b"{\"brokerEpoch\":99999999999999999999}", None),
            (b"\xff", None),
        ] {
            assert_eq!(broker_epoch(content), expected);
        }
    }
}
