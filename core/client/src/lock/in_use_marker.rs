//! A host's agent, the local `cfgstored`, renews the leases of its clients' locks. When it restarts, the new agent must
//! find out which of the old one's locks are still in use, although their holders may be busy and make no call.
//!
//! So a holder leaves a mark: it locks the byte of the agent's file [`LOCK_HOLDERS`] whose offset is the lease id. A
//! process id would not do: a php-fpm worker outlives its request, a process keeps its id through `exec`, and an agent
//! cannot see into other containers.

use std::os::fd::AsFd;
use std::path::Path;
use std::sync::Arc;

use cfgstore_common::IgnorePoison;
use cfgstore_os::ByteLock;
use cfgstore_os::data_dir::LOCK_HOLDERS;
use cfgstore_proto::cfgstore::v1 as pb;
use rustix::fs::{Mode, OFlags};

use crate::client::Client;
use crate::fork::SocketFd;
use crate::transport::endpoint::Endpoint;

/// The byte lock that shows that one lock is still in use.
#[derive(Clone)]
pub(super) struct InUseMarker {
    /// The agent's file, or `None` if this process cannot open it. Only the holder itself can then resume the lock at a
    /// new agent.
    file: Option<Arc<SocketFd>>,
    lease: i64,
}

impl InUseMarker {
    /// Locks the byte for a lock that has just been acquired.
    pub fn set(client: &Client, held: &pb::Acquired) -> InUseMarker {
        let mark = InUseMarker {
            file: open_holders_file(client, Path::new(&held.data_dir)),
            lease: held.lease,
        };
        mark.set_byte_lock(ByteLock::Shared);
        mark
    }

    pub fn clear(&self) {
        self.set_byte_lock(ByteLock::None);
    }

    fn set_byte_lock(&self, kind: ByteLock) {
        if let Some(file) = self.file.as_ref().and_then(|file| file.get()) {
            // A failure has the same effect as a file that cannot be opened, and is not reported.
            let _ = cfgstore_os::set_byte_lock(file, kind, self.lease.cast_unsigned());
        }
    }
}

/// Opens the agent's file. The locks of one client share one descriptor.
fn open_holders_file(client: &Client, data_dir: &Path) -> Option<Arc<SocketFd>> {
    let Endpoint::Unix(socket) = &client.connections().endpoints()[0] else {
        return None;
    };
    if !data_dir.is_absolute() {
        return None;
    }
    let mut shared = client.lock_holders().lock().ignore_poison();
    if let Some(file) = shared.upgrade() {
        return Some(file);
    }

    // A container may have the agent's directory at another path, so the place beside the socket is tried first.
    let flags = OFlags::CLOEXEC | OFlags::NOFOLLOW | OFlags::NONBLOCK;
    let open = |path| rustix::fs::open(path, flags, Mode::empty()).ok();
    let file = open(socket.with_file_name(LOCK_HOLDERS)).or_else(|| open(data_dir.join(LOCK_HOLDERS)))?;
    let file = Arc::new(SocketFd::duplicate(file.as_fd()).ok()?);
    *shared = Arc::downgrade(&file);
    Some(file)
}
