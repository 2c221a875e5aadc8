//! Decides which access rule of a host applies to a process.
//!
//! The server uses this for the peers of its socket. A reader uses it to find its mirror without the server;
//! a reader that chooses another mirror is stopped by the kernel.

use std::fs::File;
use std::io::Read;

use crate::sys;

/// The start of the title of a php-fpm worker.
const POOL_TITLE: &str = "php-fpm: pool ";
const MAX_TITLE_BYTES: u64 = 256;

/// The processes that an access rule applies to.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Subject {
    /// The workers of a php-fpm pool. Any process of the user can pose as one.
    Pool {
        /// The name of the pool.
        name: String,
        /// The user id of its workers.
        uid: u32,
    },
    /// The processes with this user id.
    User(u32),
    /// The processes with this primary or supplementary group id.
    Group(u32),
}

/// The identity of a process on this host.
#[derive(Clone, Debug)]
pub struct Process {
    /// The effective user id.
    pub uid: u32,
    /// The effective group id, followed by the supplementary ones.
    pub groups: Vec<u32>,
    /// The php-fpm pool that the process title names.
    pub pool: Option<String>,
}

impl Process {
    /// Describes this process.
    pub fn current() -> Process {
        Process {
            uid: cfgstore_os::effective_user_id(),
            groups: sys::group_ids(),
            pool: Process::pool_of("self"),
        }
    }

    /// Reads the name of the pool from the title of the process `pid`. That process can delay this call.
    pub fn pool_of(pid: impl std::fmt::Display) -> Option<String> {
        let mut title = Vec::new();
        let file = File::open(format!("/proc/{pid}/cmdline")).ok()?;
        file.take(MAX_TITLE_BYTES).read_to_end(&mut title).ok()?;
        let title = std::str::from_utf8(title.split(|&byte| byte == 0).next()?).ok()?;
        Some(title.strip_prefix(POOL_TITLE)?.trim_end().to_owned())
    }

    /// Returns whether the process can read the files of a server that runs as `server_uid`.
    pub fn is_owner(&self, server_uid: u32) -> bool {
        self.uid == 0 || self.uid == server_uid
    }

    /// Lists the subjects that include this process. The first one that has a rule decides.
    pub fn subjects(&self, server_uid: u32) -> Vec<Subject> {
        let uid = self.uid;
        let mut subjects = Vec::from_iter(self.pool.clone().map(|name| Subject::Pool { name, uid }));
        if !self.is_owner(server_uid) {
            subjects.push(Subject::User(uid));
            subjects.extend(self.groups.iter().copied().map(Subject::Group));
        }
        subjects
    }
}
