//! Names the clients that use the API versions which Kafka 4 has removed (KIP-896). They see only a closed connection.

use goatq_protocol::ApiKey;
use goatq_runtime::telemetry::log_limiter::log_limited;

use crate::RequestContext;

pub(crate) fn log(cx: &RequestContext, api: ApiKey, oldest_version: i16) {
    let client_id = format!("{:.200}", cx.client_id.as_deref().unwrap_or_default());
    log_limited!(
        cx.node.log_limiter,
        warn,
        client_id = client_id.as_str(),
        principal = cx.connection.login.principal(),
        peer = %cx.connection.peer,
        %api,
        version = cx.api_version,
        oldest_version,
        "refused a client that is too old, as Kafka 4 does; upgrade its library, or raise the broker version in its \
         settings to 2.1 or later (docs/start/migration.md)"
    );
}
