//! The `Snapshot` call, which streams the state as an etcd database file, followed by its SHA-256.

use std::io::{self, Write};
use std::sync::Arc;

use bytes::Bytes;
use cfgstore_etcd_snapshot::{EtcdSnapshot, MemberEntry, STORAGE_VERSION, SnapshotSource};
use cfgstore_host::grpc::unread::Finite;
use cfgstore_proto::etcdserverpb::SnapshotResponse;
use cfgstore_server_base::errors;
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Response, Status};

use crate::context::Context;

type SnapshotStream = ReceiverStream<Result<SnapshotResponse, Status>>;

/// Size of each piece (as in etcd).
const PIECE_BYTES: usize = 32 * 1024;
/// Number of pieces buffered ahead of the client.
const PIECES_AHEAD: usize = 4;

/// Waits for a permit and starts streaming a snapshot of the current state. Stalled snapshots time out, which
/// frees their permits.
///
/// # Errors
/// Returns `ResourceExhausted` if no permit becomes free in time.
pub(super) async fn start(ctx: &Arc<Context>) -> Result<Response<SnapshotStream>, Status> {
    let permit = ctx.snapshots.clone().acquire_owned();
    let permit = tokio::select! {
        permit = tokio::time::timeout(3 * ctx.config.unread_response_timeout, permit) => permit,
        () = ctx.stop.stopped() => return Err(errors::stopped()),
    };
    let Ok(Ok(permit)) = permit else {
        return Err(errors::too_many_requests());
    };
    let source = snapshot_source(ctx);
    let state = ctx.serializable().await?;
    let (pieces, stream) = mpsc::channel(PIECES_AHEAD);
    tokio::task::spawn_blocking(move || {
        let _permit = permit;
        let snapshot = EtcdSnapshot::new((*state).clone(), source);
        let mut pieces = Pieces {
            remaining: snapshot.database_bytes(),
            piece: Vec::with_capacity(PIECE_BYTES),
            pieces,
        };
        // Writing fails only when the client has disconnected.
        if snapshot
            .write_to(&mut pieces)
            .and_then(|()| pieces.flush())
            .is_err()
        {
            tracing::info!("a client disconnected before its snapshot was complete");
        }
    });
    let mut response = Response::new(ReceiverStream::new(stream));
    response.extensions_mut().insert(Finite);
    Ok(response)
}

/// Describes the member. Read the state afterwards, so that it includes at least the applied index.
pub fn snapshot_source(ctx: &Context) -> SnapshotSource {
    let status = ctx.member.status();
    let members = ctx.member.members().into_iter().map(|member| MemberEntry {
        id: member.id,
        name: member.name,
        peer_urls: member.peer_urls,
        client_urls: member.client_urls,
        is_learner: member.is_learner,
    });
    SnapshotSource {
        cluster_id: ctx.cluster_id(),
        applied_index: status.applied_index,
        term: status.term,
        members: members.collect(),
    }
}

/// Splits the output into pieces. The checksum after the database starts a new piece.
struct Pieces {
    /// Bytes of the database that were not sent yet.
    remaining: u64,
    piece: Vec<u8>,
    pieces: mpsc::Sender<Result<SnapshotResponse, Status>>,
}

impl Pieces {
    /// Returns the number of bytes that still fit in the current piece.
    fn capacity(&self) -> usize {
        let end = match self.remaining {
            0 => PIECE_BYTES,
            remaining => usize::try_from(remaining).map_or(PIECE_BYTES, |end| end.min(PIECE_BYTES)),
        };
        end - self.piece.len()
    }
}

impl Write for Pieces {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let taken = bytes.len().min(self.capacity());
        self.piece.extend_from_slice(&bytes[..taken]);
        if self.capacity() == 0 {
            self.flush()?;
        }
        Ok(taken)
    }

    /// Sends the buffered bytes as one piece.
    fn flush(&mut self) -> io::Result<()> {
        if self.piece.is_empty() {
            return Ok(());
        }
        let blob = std::mem::replace(&mut self.piece, Vec::with_capacity(PIECE_BYTES));
        self.remaining = self.remaining.saturating_sub(blob.len() as u64);
        let response = SnapshotResponse {
            header: None,
            remaining_bytes: self.remaining,
            blob: Bytes::from(blob),
            version: STORAGE_VERSION.to_owned(),
        };
        self.pieces
            .blocking_send(Ok(response))
            .map_err(|_| io::ErrorKind::BrokenPipe.into())
    }
}
