//! Shows the next agent that a lock is still in use, while its holder makes no call.
//!
//! The holder locks the byte of the agent's file [`LOCK_HOLDERS`] whose offset is the lease id. A process id would
//! not do: a php-fpm worker outlives its request, a process keeps its id through `exec`, and an agent cannot see into
//! other containers.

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

#[derive(Clone)]
pub(super) struct Mark {
    /// If the file is out of reach, only the holder itself can resume the lock.
    file: Option<Arc<SocketFd>>,
    lease: i64,
}

impl Mark {
    pub fn set(client: &Client, held: &pb::Acquired) -> Mark {
        let (file, lease) = (open(client, Path::new(&held.data_dir)), held.lease);
        let mark = Mark { file, lease };
        mark.lock(ByteLock::Shared);
        mark
    }

    pub fn clear(&self) {
        self.lock(ByteLock::None);
    }

    fn lock(&self, kind: ByteLock) {
        if let Some(file) = self.file.as_ref().and_then(|file| file.get()) {
            let _ = cfgstore_os::set_byte_lock(file, kind, self.lease.cast_unsigned());
        }
    }
}

fn open(client: &Client, data_dir: &Path) -> Option<Arc<SocketFd>> {
    let (Endpoint::Unix(socket), true) = (&client.connections().endpoints()[0], data_dir.is_absolute())
    else {
        return None;
    };
    let mut shared = client.lock_holders().lock().ignore_poison();
    shared.upgrade().or_else(|| {
        let flags = OFlags::CLOEXEC | OFlags::NOFOLLOW | OFlags::NONBLOCK;
        let open = |path| rustix::fs::open(path, flags, Mode::empty()).ok();
        // A container may have the agent's directory at another path.
        let file = open(socket.with_file_name(LOCK_HOLDERS)).or_else(|| open(data_dir.join(LOCK_HOLDERS)))?;
        let file = Arc::new(SocketFd::duplicate(file.as_fd()).ok()?);
        *shared = Arc::downgrade(&file);
        Some(file)
    })
}
