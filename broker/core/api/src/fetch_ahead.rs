//! FetchAhead: see [`goatq_rpc::fetch_ahead`]. It is authorized and counted as the Fetch that it encloses.

use bytes::Bytes;
use goatq_net::{CloseReason, Outcome};
use goatq_protocol::ApiKey;
use goatq_protocol::message::fetch::FetchRequest;
use goatq_protocol::wire::Versioned;
use goatq_rpc::fetch_ahead::{FETCH_VERSION, FetchAheadRequest, VERSION};
use goatq_runtime::telemetry::metrics::requests::Fetcher;

use super::{RequestContext, Stopwatch, fetch};

pub(super) async fn handle(cx: RequestContext, body: Bytes) -> Outcome {
    let cx = RequestContext { api_version: FETCH_VERSION, ..cx };
    let decoded = FetchAheadRequest::from_bytes(body, VERSION)
        .and_then(|request| Ok((FetchRequest::from_bytes(request.fetch, FETCH_VERSION)?, request.syncing)));
    match decoded {
        Ok((request, syncing)) if request.replica_state.replica_id >= 0 => {
            Stopwatch::start(&cx, ApiKey::Fetch)
                .sent_by(Fetcher::Follower)
                .run(fetch::serve(&cx, request, &syncing))
                .await
        }
        Ok(_) => Outcome::Close(CloseReason::InvalidRequest("only followers may send FetchAhead".to_owned())),
        Err(error) => Outcome::Close(CloseReason::InvalidRequest(error.to_string())),
    }
}
