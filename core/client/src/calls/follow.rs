//! Streams new entries of the change log.

use std::time::Duration;

use cfgstore_proto::cfgstore::v1 as pb;
use cfgstore_proto::cfgstore::v1::history_client::HistoryClient;
use cfgstore_vocabulary::StoreRevision;
use tokio::time::timeout_at;
use tonic::{Code, Status, Streaming};

use crate::calls::history::{HistoryChange, HistoryQuery, change_from_wire};
use crate::client::Client;
use crate::data::keyspace::Span;
use crate::error::{Error, ErrorKind, Result};
use crate::transport::call::{Call, on};
use crate::transport::connection::{Connection, jittered};
use crate::transport::refusal::Effect;
use crate::transport::replaced;

const BACKOFF_FIRST: Duration = Duration::from_millis(20);
const BACKOFF_LAST: Duration = Duration::from_secs(1);

/// A stream of changes with their authors and comments, created by [`Client::follow`]. It reconnects
/// automatically, to another member if there is one, and resumes after the last received revision.
pub struct ChangeFollower {
    client: Client,
    span: Span,
    request: pb::ChangesRequest,
    open: Option<(Connection, Streaming<pb::ChangesResponse>)>,
    backoff: Duration,
    /// Whether a server has accepted the request. Connection failures are errors before that, and are retried
    /// afterwards.
    was_open: bool,
    /// Id of the followed cluster, or 0 before the first connection.
    cluster_id: u64,
    /// Highest revision that the store is known to have reached. The start revision may be higher.
    reached: i64,
}

impl Client {
    /// Follows the changes that match `query`. Connects on the first [`ChangeFollower::next`].
    ///
    /// # Errors
    /// Returns [`ErrorKind::InvalidArgument`] if the query has no start revision, or sets an end revision, a
    /// limit or `newest_first`.
    pub fn follow(&self, query: &HistoryQuery) -> Result<ChangeFollower> {
        if query.from_revision < 1 || query.newest_first || query.limit > 0 || query.to_revision != 0 {
            return Err(Error::invalid(
                "following changes requires a start revision and does not support an end revision, a limit \
                 or newest-first order",
            ));
        }
        let span = query.range.span(self.keyspace())?;
        Ok(ChangeFollower {
            client: self.clone(),
            request: pb::ChangesRequest {
                follow: true,
                ..query.to_wire(&span)
            },
            span,
            open: None,
            backoff: BACKOFF_FIRST,
            was_open: false,
            cluster_id: 0,
            reached: 0,
        })
    }
}

impl ChangeFollower {
    /// Returns all matching changes of the next one or more revisions. This method is not cancel-safe.
    ///
    /// # Errors
    /// Returns [`ErrorKind::Compacted`] if undelivered changes were pruned or the store was replaced. This
    /// error and rejections by the server are permanent. Returns [`ErrorKind::Unavailable`] if no server was
    /// ever reached.
    pub async fn next(&mut self) -> Result<Vec<HistoryChange>> {
        loop {
            if let Some((connection, stream)) = &mut self.open {
                match stream.message().await {
                    Ok(Some(batch)) => {
                        self.backoff = BACKOFF_FIRST;
                        self.request.from_revision = self.request.from_revision.max(batch.revision + 1);
                        self.reached = self.reached.max(batch.revision);
                        let changes = self.matching(batch);
                        if !changes.is_empty() {
                            return Ok(changes);
                        }
                    }
                    Ok(None) => {
                        let connection = connection.clone();
                        self.handle_failure(&connection, &Status::unavailable("the stream ended"))
                            .await?;
                    }
                    Err(status) => {
                        let connection = connection.clone();
                        self.handle_failure(&connection, &status).await?;
                    }
                }
            } else {
                self.connect().await?;
            }
        }
    }

    fn matching(&self, batch: pb::ChangesResponse) -> Vec<HistoryChange> {
        let matching = batch
            .changes
            .into_iter()
            .filter(|change| self.span.wants(&change.key));
        matching
            .map(|change| change_from_wire(self.client.keyspace(), change))
            .collect()
    }

    async fn connect(&mut self) -> Result<()> {
        let deadline = self.client.deadline();
        let connection = match self.client.dedicated_connection(deadline).await {
            Ok(connection) => connection,
            Err(error) if self.was_open && error.retryable() => {
                self.wait().await;
                return Ok(());
            }
            Err(error) => return Err(error),
        };
        let mut service = on!(HistoryClient, connection.clone());
        match timeout_at(deadline, service.changes(self.request.clone())).await {
            Ok(Ok(response)) => {
                // Identify the store after opening the stream, because an agent may switch stores until then.
                let now = replaced::read_revision(connection.clone(), self.span.key.clone(), deadline);
                match now.await {
                    Ok(now) => self.handle_opened(connection, response.into_inner(), now),
                    Err(status) => self.handle_failure(&connection, &status).await,
                }
            }
            Ok(Err(status)) => self.handle_failure(&connection, &status).await,
            Err(_) => {
                let timed_out = Status::unavailable("no response to the request for changes");
                self.handle_failure(&connection, &timed_out).await
            }
        }
    }

    fn handle_opened(
        &mut self,
        connection: Connection,
        stream: Streaming<pb::ChangesResponse>,
        now: StoreRevision,
    ) -> Result<()> {
        let is_known = self.cluster_id != 0;
        if is_known && (now.cluster_id != self.cluster_id || now.revision < self.reached) {
            let what = "the change log";
            return Err(replaced::error(
                what,
                self.request.from_revision,
                self.cluster_id,
                &connection,
                now,
            ));
        }
        self.cluster_id = now.cluster_id;
        self.reached = now.revision;
        self.was_open = true;
        self.open = Some((connection, stream));
        Ok(())
    }

    /// Backs off before the next attempt, or returns the error if the failure is not retried.
    async fn handle_failure(&mut self, connection: &Connection, status: &Status) -> Result<()> {
        self.open = None;
        self.client.connections().abandon(connection);
        let failure = connection.failure(status);
        if self.was_open && failure.effect != Effect::Refused {
            self.wait().await;
            return Ok(());
        }
        let mut error = Call::read("change log", &self.request.key).error(connection, &failure);
        if status.code() == Code::OutOfRange {
            error.kind = ErrorKind::Compacted;
        }
        Err(error)
    }

    async fn wait(&mut self) {
        tokio::time::sleep(jittered(self.backoff)).await;
        self.backoff = (self.backoff * 2).min(BACKOFF_LAST);
    }
}

impl std::fmt::Debug for ChangeFollower {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("ChangeFollower")
            .field("key", &self.request.key)
            .field("from_revision", &self.request.from_revision)
            .finish_non_exhaustive()
    }
}
