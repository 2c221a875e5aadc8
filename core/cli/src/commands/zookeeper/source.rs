//! The session at the source: pipelined reads, and the paths that its watch reports.

use std::collections::BTreeSet;

use cfgstore_zookeeper::{AddWatchMode, Client, ErrorCode, Event, EventKind, Incoming, Reply, Request};
use tokio::time::timeout;

use super::Interruption;
use super::dialer::Dialer;
use super::scope::Scope;
use crate::stderr;

/// If more paths than this have changed, a scan takes their place.
const MAX_CHANGED_PATHS: usize = 100_000;

/// Builds a request for an absolute path.
pub type Query = for<'p> fn(&'p str) -> Request<'p>;

pub struct Source<'a> {
    dialer: Dialer,
    scope: &'a Scope,
    wants_watch: bool,
    client: Option<Client>,
    last_zxid: i64,
    /// The paths that the watch has reported, or `None` if some were lost since the last scan began.
    changed: Option<BTreeSet<String>>,
}

impl<'a> Source<'a> {
    pub fn new(dialer: Dialer, scope: &'a Scope, wants_watch: bool) -> Source<'a> {
        Source {
            dialer,
            scope,
            wants_watch,
            client: None,
            last_zxid: 0,
            changed: None,
        }
    }

    pub fn last_zxid(&self) -> i64 {
        self.last_zxid
    }

    /// Connects if necessary, and forgets the reported changes, because the scan finds them.
    pub async fn begin_scan(&mut self) -> Result<(), Interruption> {
        if self.client.is_none() {
            self.client = Some(self.connect().await?);
        }
        self.changed = Some(BTreeSet::new());
        Ok(())
    }

    async fn connect(&mut self) -> Result<Client, Interruption> {
        let mut client = self.dialer.open(self.last_zxid).await?;
        if !self.wants_watch {
            return Ok(client);
        }
        let watch = Request::AddWatch {
            path: &self.scope.source.absolute(""),
            mode: AddWatchMode::Recursive,
        };
        // An old server refuses an unknown request and closes the connection, or ignores the request.
        let reply = timeout(self.dialer.timeout, client.call(&watch)).await;
        if matches!(reply, Ok(Ok(reply)) if reply.header.error.is_none()) {
            return Ok(client);
        }
        stderr::with_progress_hidden(|| {
            eprintln!(
                "cfgctl: warning: the source did not accept a recursive watch, which needs ZooKeeper 3.6; changes \
             are copied only once per --rescan-interval"
            )
        });
        self.dialer.open(self.last_zxid).await
    }

    /// Waits until the server has caught up with its leader, and returns its zxid.
    pub async fn sync(&mut self) -> Result<i64, Interruption> {
        self.ask(&[String::new()], &[|path| Request::Sync { path }])
            .await?;
        Ok(self.last_zxid)
    }

    /// Sends all queries for each path at once, and returns the replies in that order. The only refusals among
    /// them are `NoNode` and `NoAuth`.
    pub async fn ask(&mut self, paths: &[String], queries: &[Query]) -> Result<Vec<Reply>, Interruption> {
        if let Some(client) = &mut self.client {
            for path in paths {
                let path = self.scope.source.absolute(path);
                queries.iter().for_each(|query| client.send(&query(&path)));
            }
        }
        let mut replies = Vec::new();
        while replies.len() < paths.len() * queries.len() {
            replies.extend(self.receive().await?);
        }
        Ok(replies)
    }

    /// Returns the paths that have changed, or `None` if only a scan can find them.
    pub fn take_changes(&mut self) -> Option<Vec<String>> {
        self.changed.as_mut().map(std::mem::take).map(Vec::from_iter)
    }

    /// Like [`Self::take_changes`], but waits for a change. It is cancel-safe.
    pub async fn next_changes(&mut self) -> Option<Vec<String>> {
        while self.changed.as_ref()?.is_empty() {
            self.receive().await.ok()?;
        }
        self.take_changes()
    }

    pub async fn close(&mut self) {
        if let Some(mut client) = self.client.take() {
            client.send(&Request::CloseSession);
            // If this fails, the session expires by itself.
            let _ = timeout(self.dialer.timeout, client.reply()).await;
        }
    }

    /// Returns the next reply, or notes the next event.
    async fn receive(&mut self) -> Result<Option<Reply>, Interruption> {
        let Some(client) = &mut self.client else {
            return Err(self.disconnect(&ErrorCode::ConnectionLoss));
        };
        match client.receive().await {
            Ok(Incoming::Reply(reply)) => match reply.header.error {
                None | Some(ErrorCode::NoNode | ErrorCode::NoAuth) => {
                    self.last_zxid = self.last_zxid.max(reply.header.zxid);
                    Ok(Some(reply))
                }
                Some(error) => Err(self.disconnect(&error)),
            },
            Ok(Incoming::Event(event)) => {
                self.note(&event);
                Ok(None)
            }
            Err(error) => Err(self.disconnect(&error)),
        }
    }

    fn disconnect(&mut self, error: &dyn std::error::Error) -> Interruption {
        (self.client, self.changed) = (None, None);
        Interruption::Disconnected(format!("the session at the source failed: {error}"))
    }

    fn note(&mut self, event: &Event) {
        let (Some(changed), Some(path)) = (&mut self.changed, self.scope.source.relative(&event.path)) else {
            return;
        };
        // Creations and deletions also change the Stat of the parent, which has no event of its own.
        let parent = path
            .rsplit_once('/')
            .filter(|_| event.kind != EventKind::DataChanged);
        let paths = parent.map(|(parent, _)| parent).into_iter().chain([path]);
        changed.extend(paths.filter(|path| self.scope.includes(path)).map(str::to_owned));
        if changed.len() > MAX_CHANGED_PATHS {
            self.changed = None;
        }
    }
}
