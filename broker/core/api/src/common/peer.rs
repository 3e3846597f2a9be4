//! Tells the other brokers from clients.

use goatq_metadata::image::AclOperation;
use goatq_net::service::Peer;

use crate::RequestContext;

/// The API key, the version and the correlation id precede the client id.
const CLIENT_ID_POSITION: usize = 8;
/// The purposes of connections on which a broker relays the requests of its clients.
const RELAYS: [&str; 3] = ["sqs", "sqs-waits", "console"];
/// The client id of the `goatq` commands.
const COMMAND_LINE: &str = "goatq-cluster";

/// Returns the client id of a request, once the start of its frame contains it.
pub(crate) fn client_id(frame: &[u8]) -> Option<&str> {
    let (length, rest) = frame.get(CLIENT_ID_POSITION..)?.split_first_chunk()?;
    let length = usize::try_from(i16::from_be_bytes(*length)).unwrap_or(0);
    Some(str::from_utf8(rest.get(..length)?).unwrap_or_default())
}

/// A broker's client id is `broker-ID-PURPOSE`.
fn names_a_broker(client_id: &str) -> bool {
    let parts = client_id.strip_prefix("broker-").and_then(|rest| rest.split_once('-'));
    parts.is_some_and(|(id, purpose)| id.parse::<u32>().is_ok() && !RELAYS.contains(&purpose))
}

impl RequestContext {
    pub(crate) fn peer(&self) -> Peer {
        let is_node =
            self.client_id.as_deref().is_some_and(names_a_broker) && self.may_on_cluster(AclOperation::ClusterAction);
        if is_node {
            return Peer::Node;
        }
        let is_operator =
            self.client_id.as_deref() == Some(COMMAND_LINE) && self.may_on_cluster(AclOperation::AlterConfigs);
        if is_operator { Peer::Operator } else { Peer::Client }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn finds_brokers_in_the_start_of_a_frame() {
        assert_eq!(client_id(b"12345678\0\x02abc"), Some("ab"));
        assert_eq!(client_id(b"12345678\xff\xff"), Some(""));
        assert_eq!(client_id(b"12345678\0\x02a"), None);
        let ids = ["broker-2-fetcher", "broker-2-sqs-waits", "broker-app-1", "app"];
        assert_eq!(ids.map(names_a_broker), [true, false, false, false]);
    }
}
