//! Sends snapshots to members that need entries which the leader has already purged.
//!
//! The file is streamed unchanged on a dedicated connection, with constant memory use. The receiver writes it
//! to a temporary file and verifies it completely before handing it to Raft. A failed transfer restarts from
//! the beginning, because a newer snapshot may exist by then.

use std::io;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::Duration;

use bytes::Bytes;
use cfgstore_proto::cfgstore::peer::v1 as pb;
use cfgstore_proto::cfgstore::peer::v1::install_request::Part;
use cfgstore_proto::cfgstore::peer::v1::snapshots_client::SnapshotsClient;
use cfgstore_proto::cfgstore::peer::v1::snapshots_server::Snapshots;
use tokio::sync::mpsc;
use tokio::time::timeout;
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Code, Request, Response, Status, Streaming};

use crate::disk::PacedWriter;
use crate::peer::convert;
use crate::peer::handshake::caller;
use crate::peer::link::{Peer, Peers};
use crate::platform;
use crate::raft::state_machine::Published;
use crate::raft::types::{LogId, Raft, SnapshotMeta, Vote, from_wal_id};
use crate::snapshot::{self, SnapshotDir, SnapshotFile};
use crate::stats::Counters;

const CHUNK_BYTES: usize = 128 << 10;
/// Number of chunks that are read ahead of the network.
const CHUNKS_AHEAD: usize = 4;
/// A transfer that makes no progress for this long fails.
const STALL_TIMEOUT: Duration = Duration::from_secs(30);
/// Timeout for the receiver to verify and install the snapshot. Keep-alive pings detect a dead receiver
/// earlier.
const INSTALL_TIMEOUT: Duration = Duration::from_secs(600);
/// Backoff after a snapshot could not be written, for example on a full disk.
const PAUSE: Duration = Duration::from_secs(5);

/// Sends snapshots to other members. Clones share it.
#[derive(Clone)]
pub(crate) struct Sender {
    pub(crate) peers: Peers,
    pub(crate) snapshots: SnapshotDir,
    /// Provides the state for a new snapshot if the existing file is damaged or missing.
    pub(crate) published: Published,
}

impl Sender {
    /// Sends a snapshot, and returns the receiver's vote once it has installed or skipped it. If the local
    /// file is damaged, it is replaced for the next attempt.
    pub(crate) async fn send(
        &self,
        peer: &Peer,
        vote: &Vote,
        last: &LogId,
        snapshot: &SnapshotFile,
    ) -> Result<Vote, Status> {
        if snapshot.opened().is_none() {
            return Err(self.make_file().await);
        }
        let transfer = peer.counters.snapshots_sent.begin();
        match send(&self.peers, peer, vote, last, snapshot).await {
            Ok(vote) => {
                transfer.succeeded();
                Ok(vote)
            }
            Err(status) => {
                if status.code() == Code::DataLoss {
                    let (snapshots, published) = (self.snapshots.clone(), self.published.clone());
                    let path = snapshot.path.clone();
                    blocking(move || snapshots.replace_if_damaged(&path, || published.position())).await?;
                }
                Err(status)
            }
        }
    }

    /// Writes a snapshot for the next attempt and returns the error for the current attempt.
    async fn make_file(&self) -> Status {
        let (snapshots, published) = (self.snapshots.clone(), self.published.clone());
        match blocking(move || snapshots.write(&published.position())).await {
            Ok(Ok(_)) => Status::unavailable("the snapshot had to be written first"),
            Ok(Err(error)) => {
                tracing::error!(%error, "cannot write a snapshot for another member; retrying");
                tokio::time::sleep(PAUSE).await;
                Status::unavailable(error.to_string())
            }
            Err(status) => status,
        }
    }
}

async fn send(
    peers: &Peers,
    peer: &Peer,
    vote: &Vote,
    last: &LogId,
    snapshot: &SnapshotFile,
) -> Result<Vote, Status> {
    let (channel, generation) = peers.channel(peer, &peer.snapshots)?;
    let (chunks, receiver) = mpsc::channel(CHUNKS_AHEAD);
    let mut client = SnapshotsClient::new(channel);
    let head = pb::InstallHead {
        vote: Some(convert::from_vote(vote)),
        last: Some(convert::from_log_id(last)),
        size_bytes: snapshot.size_bytes,
    };
    let sending = feed(snapshot.clone(), head, chunks);
    let installing = client.install(peers.request(peer, ReceiverStream::new(receiver)));
    tokio::pin!(sending, installing);
    let response = tokio::select! {
        // The receiver may refuse the snapshot before it has read all of it.
        response = &mut installing => response,
        sent = &mut sending => match sent {
            Ok(()) => match timeout(INSTALL_TIMEOUT, installing).await {
                Ok(response) => response,
                Err(_) => Err(Status::deadline_exceeded("the snapshot was sent, but not installed in time")),
            },
            Err(status) => Err(status),
        },
    };
    match response {
        Ok(response) => convert::to_vote(response.into_inner().vote),
        Err(status) => {
            peers.failed(&peer.snapshots, generation, &status);
            Err(status)
        }
    }
}

/// Reads the file in chunks, as fast as the connection accepts them.
async fn feed(
    snapshot: SnapshotFile,
    head: pb::InstallHead,
    chunks: mpsc::Sender<pb::InstallRequest>,
) -> Result<(), Status> {
    let local = |error: &dyn std::fmt::Display| {
        Status::data_loss(format!("cannot read {}: {error}", snapshot.path.display()))
    };
    let file = snapshot.opened().ok_or_else(|| local(&"it was not opened"))?;
    let mut part = Some(Part::Head(head));
    let mut offset = 0;
    while let Some(next) = part.take() {
        let request = pb::InstallRequest { part: Some(next) };
        match timeout(STALL_TIMEOUT, chunks.send(request)).await {
            Ok(Ok(())) => {}
            // The call has finished and reports the error itself.
            Ok(Err(_)) => return std::future::pending().await,
            Err(_) => {
                return Err(Status::deadline_exceeded(format!(
                    "the snapshot transfer made no progress for {STALL_TIMEOUT:?}"
                )));
            }
        }
        let len = (snapshot.size_bytes - offset).min(CHUNK_BYTES as u64) as usize;
        if len > 0 {
            let file = file.clone();
            let read = platform::blocking(move || {
                let mut chunk = vec![0; len];
                file.read_exact_at(&mut chunk, offset).map(|()| chunk)
            });
            let chunk = read
                .await
                .map_err(|error| local(&error))?
                .map_err(|error| local(&error))?;
            offset += len as u64;
            part = Some(Part::Data(Bytes::from(chunk)));
        }
    }
    Ok(())
}

/// Receives snapshots.
pub(crate) struct SnapshotService {
    snapshots: SnapshotDir,
    raft: Raft,
    counters: Arc<Counters>,
    /// Number of the newest transfer. A new transfer cancels the previous one, which its sender has
    /// abandoned.
    newest: AtomicU64,
}

impl SnapshotService {
    pub(crate) fn new(snapshots: SnapshotDir, raft: Raft, counters: Arc<Counters>) -> Self {
        Self {
            snapshots,
            raft,
            counters,
            newest: AtomicU64::new(0),
        }
    }

    async fn receive(
        &self,
        messages: &mut Streaming<pb::InstallRequest>,
        size_bytes: u64,
        number: u64,
    ) -> Result<Incoming, Status> {
        let mut incoming = Incoming::create(self.snapshots.clone(), number, size_bytes).await?;
        while let Some(message) = messages.message().await? {
            if self.newest.load(Relaxed) != number {
                return Err(Status::aborted("a newer transfer has begun"));
            }
            let Some(Part::Data(bytes)) = message.part else {
                return Err(Status::invalid_argument("expected a snapshot chunk"));
            };
            incoming.write(bytes).await?;
        }
        Ok(incoming)
    }
}

#[tonic::async_trait]
impl Snapshots for SnapshotService {
    async fn install(
        &self,
        request: Request<Streaming<pb::InstallRequest>>,
    ) -> Result<Response<pb::InstallResponse>, Status> {
        let sender = caller(&request)?;
        let mut messages = request.into_inner();
        let Some(Part::Head(head)) = messages.message().await?.and_then(|message| message.part) else {
            return Err(Status::invalid_argument("expected the snapshot header"));
        };
        let vote = convert::to_vote(head.vote)?;
        let last = head
            .last
            .map(convert::to_log_id)
            .ok_or_else(|| Status::invalid_argument("the snapshot has no last log entry"))?;
        let counters = self.counters.peer(sender);
        let transfer = counters.snapshots_received.begin();
        let number = self.newest.fetch_add(1, Relaxed) + 1;
        tracing::info!(
            index = last.index,
            bytes = head.size_bytes,
            "receiving a snapshot"
        );
        let mut incoming = self.receive(&mut messages, head.size_bytes, number).await?;
        let raft = self.raft.clone();
        // The installation runs as a task, because Raft continues it even if the sender cancels.
        let installing = tokio::spawn(async move {
            let (file, meta) = incoming.check(last).await?;
            let snapshot = openraft::Snapshot { meta, snapshot: file };
            let installed = raft.install_full_snapshot(vote, snapshot).await;
            drop(incoming);
            installed.map_err(|error| Status::unavailable(format!("Raft has stopped: {error}")))
        });
        let installed = installing
            .await
            .map_err(|error| Status::internal(error.to_string()))??;
        transfer.succeeded();
        Ok(Response::new(pb::InstallResponse {
            vote: Some(convert::from_vote(&installed.vote)),
        }))
    }
}

/// A file that is being received. Dropping it removes the file unless it has been installed.
struct Incoming {
    snapshots: SnapshotDir,
    path: PathBuf,
    /// `None` while a blocking call uses it.
    file: Option<PacedWriter>,
    size_bytes: u64,
    offset: u64,
}

fn disk_error(path: &std::path::Path, error: &io::Error) -> Status {
    Status::aborted(format!("cannot write {}: {error}", path.display()))
}

async fn blocking<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> Result<T, Status> {
    let done = platform::blocking(work).await;
    done.map_err(|error| Status::internal(error.to_string()))
}

impl Incoming {
    async fn create(snapshots: SnapshotDir, number: u64, size_bytes: u64) -> Result<Incoming, Status> {
        let path = snapshots.incoming_path(number);
        let (disk, at) = (snapshots.clone(), path.clone());
        let file = blocking(move || disk.disk().create(&at)).await?;
        let file = file.map_err(|error| disk_error(&path, &error))?;
        Ok(Incoming {
            snapshots,
            path,
            file: Some(PacedWriter::new(file, None)),
            size_bytes,
            offset: 0,
        })
    }

    async fn with_file(
        &mut self,
        work: impl FnOnce(&mut PacedWriter) -> io::Result<()> + Send + 'static,
    ) -> Result<(), Status> {
        let file = self.file.take();
        let mut file = file.ok_or_else(|| Status::aborted("an earlier write was cancelled"))?;
        let (result, file) = blocking(move || (work(&mut file), file)).await?;
        self.file = Some(file);
        result.map_err(|error| disk_error(&self.path, &error))
    }

    async fn write(&mut self, bytes: Bytes) -> Result<(), Status> {
        if bytes.len() as u64 > self.size_bytes - self.offset {
            return Err(Status::invalid_argument("the snapshot is larger than announced"));
        }
        self.offset += bytes.len() as u64;
        self.with_file(move |file| file.write(&bytes)).await
    }

    /// Syncs and loads the file. The result includes the loaded state, so that it is not read twice.
    async fn check(&mut self, last: LogId) -> Result<(SnapshotFile, SnapshotMeta), Status> {
        if self.offset != self.size_bytes {
            return Err(Status::aborted("the snapshot ended early"));
        }
        self.with_file(PacedWriter::sync).await?;
        let (snapshots, path) = (self.snapshots.clone(), self.path.clone());
        let loaded = blocking(move || snapshot::load(snapshots.disk(), &path, snapshots.group_id())).await?;
        let loaded =
            loaded.map_err(|error| Status::data_loss(format!("the snapshot arrived damaged: {error}")))?;
        if from_wal_id(loaded.1) != last {
            return Err(Status::data_loss(
                "the snapshot is not the one that was announced",
            ));
        }
        let meta = SnapshotMeta {
            last_log_id: Some(last),
            last_membership: loaded.2.clone(),
        };
        let file = SnapshotFile::received(self.path.clone(), self.size_bytes, loaded);
        Ok((file, meta))
    }
}

impl Drop for Incoming {
    fn drop(&mut self) {
        // Removing or closing the file frees its blocks, which takes too long for Raft's thread.
        let leftover = Leftover(self.snapshots.clone(), std::mem::take(&mut self.path));
        platform::free((self.file.take(), leftover));
    }
}

/// Removes a file when it is dropped.
struct Leftover(SnapshotDir, PathBuf);

impl Drop for Leftover {
    fn drop(&mut self) {
        // An installed file has already been renamed. The next start removes any leftover.
        let _ = self.0.disk().remove(&self.1);
    }
}
