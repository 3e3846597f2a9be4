//! Passes quorum requests to the local controller, and assembles snapshots from their chunks.

use bytes::Bytes;
use goatq_controller::Controller;
use goatq_controller::raft::network::QuorumRequest;
use goatq_controller::raft::pieces::{Assembled, Assembly, Piece, PieceResponse};
use goatq_controller::raft::snapshot::SnapshotData;
use goatq_controller::raft::wire::{self, RequestKind, WireRequest, WireResponse};
use parking_lot::Mutex;

pub(super) struct RequestHandler {
    controller: Controller,
    /// A snapshot that is being received.
    assembly: Mutex<Assembly>,
}

impl RequestHandler {
    pub(super) fn new(controller: Controller) -> Self {
        Self { controller, assembly: Mutex::default() }
    }

    /// Returns the encoded response.
    pub(super) async fn respond(&self, kind: RequestKind, request: WireRequest) -> Result<Bytes, String> {
        let response = match request {
            WireRequest::Whole(request) => WireResponse::Whole(self.handle(request).await?),
            WireRequest::Piece(piece) => self.receive_snapshot_chunk(piece).await?,
        };
        wire::encode_response(&response).map_err(|fault| format!("failed to encode the {kind:?} response: {fault}"))
    }

    async fn handle(&self, request: QuorumRequest) -> Result<goatq_controller::raft::network::QuorumResponse, String> {
        self.controller.handle(request).await.map_err(|error| error.to_string())
    }

    async fn receive_snapshot_chunk(&self, piece: Piece) -> Result<WireResponse, String> {
        let assembled = self.assembly.lock().take(&piece).map_err(|error| error.to_string())?;
        match assembled {
            Assembled::Next(next) => Ok(WireResponse::Piece(PieceResponse::Next(next))),
            Assembled::Whole(bytes) => {
                let data = SnapshotData::Memory(bytes);
                let request = QuorumRequest::Snapshot { vote: piece.vote, meta: piece.meta, data };
                Ok(WireResponse::Whole(self.handle(request).await?))
            }
        }
    }
}
