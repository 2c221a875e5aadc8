//! The requests that add, restore, check and remove watches.

use std::sync::Arc;

use cfgstore_store::tree::{Reader, TreeError};
use cfgstore_zookeeper::{AddWatchMode, ErrorCode, EventKind, Response, SetWatches, WatchEvent, WatcherType};

use super::connection::Connection;
use super::end::End;
use super::hub::View;
use super::watches::Kind;
use super::{ITEMS_PER_YIELD, reads};

/// The zxid of an event that is derived from the present state of a node.
const UNKNOWN_ZXID: i64 = -1;

/// Watches of one kind from a previous connection.
#[derive(Clone, Copy)]
struct Restored {
    kind: Kind,
    /// The zxid at which the client last knew the nodes, or `None` if they did not exist then.
    existed_at: Option<i64>,
}

impl Restored {
    /// Returns the event that would have ended the watch. As in ZooKeeper, persistent watches get none.
    fn missed_event(self, reader: &Reader<'_>, path: &str) -> Option<EventKind> {
        match (self.kind, self.existed_at, reader.exists(path)) {
            (Kind::Data, None, Ok(_)) => Some(EventKind::Created),
            (Kind::Data, Some(seen), Ok(stat)) if stat.mzxid > seen => Some(EventKind::DataChanged),
            (Kind::Children, Some(seen), Ok(stat)) if stat.pzxid > seen => Some(EventKind::ChildrenChanged),
            (Kind::Data | Kind::Children, Some(_), Err(TreeError::NoNode)) => Some(EventKind::Deleted),
            _ => None,
        }
    }
}

impl Connection<'_> {
    pub async fn add_watch(&mut self, xid: i32, path: &str, mode: AddWatchMode) -> Result<(), End> {
        let kind = match mode {
            AddWatchMode::Persistent => Kind::Persistent,
            AddWatchMode::Recursive => Kind::Recursive,
        };
        let mut view = self.view().await?;
        // Permissions are checked for each event.
        let added = if self.transport.is_known {
            view.watches().add(self.link.id, kind, path)
        } else {
            self.identity.audit_refusal(&self.zk.ctx, "addWatch", path);
            Err(ErrorCode::NoAuth)
        };
        self.respond(xid, added.map(|()| Response::WatchAdded));
        Ok(())
    }

    pub async fn check_watches(&mut self, xid: i32, path: &str, selection: WatcherType) -> Result<(), End> {
        let mut view = self.view().await?;
        let found = kinds(selection)
            .iter()
            .any(|&kind| view.watches().contains(self.link.id, kind, path));
        self.respond(xid, found.then_some(Response::Empty).ok_or(ErrorCode::NoWatcher));
        Ok(())
    }

    pub async fn remove_watches(&mut self, xid: i32, path: &str, selection: WatcherType) -> Result<(), End> {
        let mut view = self.view().await?;
        let path = Arc::from(path);
        let mut found = false;
        for &kind in kinds(selection) {
            found |= view.watches().remove(self.link.id, kind, &path);
        }
        self.respond(xid, found.then_some(Response::Empty).ok_or(ErrorCode::NoWatcher));
        Ok(())
    }

    pub async fn set_watches(&mut self, xid: i32, watches: &SetWatches<'_>) -> Result<(), End> {
        let seen = Some(watches.relative_zxid);
        for (paths, kind, existed_at) in [
            (&watches.data, Kind::Data, seen),
            (&watches.exist, Kind::Data, None),
            (&watches.child, Kind::Children, seen),
            (&watches.persistent, Kind::Persistent, seen),
            (&watches.recursive, Kind::Recursive, seen),
        ] {
            for slice in paths.chunks(ITEMS_PER_YIELD) {
                let view = self.view().await?;
                if let Err(error) = self.restore(view, Restored { kind, existed_at }, slice) {
                    // Clients ignore the error, and would wait for events that never come.
                    return self.refuse_and_end(xid, error).await;
                }
                tokio::task::yield_now().await;
            }
        }
        self.transport.append_events();
        // More such requests may follow. If the connection fails before them, the client still needs its zxid.
        Response::Empty.encode(xid, watches.relative_zxid, self.transport.response());
        Ok(())
    }

    fn restore(&self, mut view: View<'_>, restored: Restored, paths: &[&str]) -> Result<(), ErrorCode> {
        let state = view.state.clone();
        let reader = reads::reader(&state, &self.identity)?;
        for &path in paths {
            match restored.missed_event(&reader, path) {
                Some(kind) => self.link.lock().push(WatchEvent { kind, path }, UNKNOWN_ZXID),
                None => view.watches().add(self.link.id, restored.kind, path)?,
            }
        }
        Ok(())
    }
}

fn kinds(selection: WatcherType) -> &'static [Kind] {
    match selection {
        WatcherType::Children => &[Kind::Children],
        WatcherType::Data => &[Kind::Data],
        WatcherType::Persistent => &[Kind::Persistent],
        WatcherType::Recursive => &[Kind::Recursive],
        WatcherType::Any => &[Kind::Data, Kind::Children, Kind::Persistent, Kind::Recursive],
    }
}
