//! Runs a member inside the application's process, for addresses of the form `embedded:/dir`.
//!
//! A [`Store`] pairs a client with the member, which runs on a [`ServerThread`]. A forked child closes the
//! descriptors that it inherits from the member.

mod inherited;
pub(crate) mod thread;

use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, MutexGuard, Once};

use cfgstore_client::blocking::{Client, Mode};
use cfgstore_client::host::HostPaths;
use cfgstore_client::{Address, Error, ErrorKind, Options, Result, cause};
use cfgstore_common::IgnorePoison;
use cfgstore_replica::OpenError;
use cfgstore_server_base::start_error::StartError;

use crate::config::Config;
use crate::embedded::inherited::Inherited;
use crate::embedded::thread::ServerThread;

/// Prefix of an address that selects an in-process member. It is followed by an absolute path.
pub const EMBEDDED: &str = "embedded:";

/// A blocking client with a background thread. For an `embedded:` address, it also keeps the member running.
///
/// Cheap to clone and usable from any thread. All stores that a process opens on one directory share one
/// member, which stops when the last store is dropped. Keep a clone with each watch and lock.
///
/// A forked child can keep using the store. It reaches the parent's member through the socket and never stops
/// it.
#[derive(Clone, Debug)]
pub struct Store {
    /// Declared before `_member`, so that connections close while the member is still running.
    client: Client,
    _member: Option<Arc<MemberUse>>,
}

impl Store {
    /// Opens the store at `address`, which is `embedded:/dir` or any form that [`Address::parse`] accepts.
    /// [`Options::address`] is overwritten. Blocks only while an in-process member starts.
    ///
    /// # Errors
    /// Returns [`ErrorKind::InvalidArgument`] for invalid options, or the error that prevented the member
    /// from starting, such as [`ErrorKind::Unavailable`] if another process uses the directory.
    pub fn open(address: &str, mut options: Options) -> Result<Store> {
        let member = match address.trim().strip_prefix(EMBEDDED) {
            None => {
                options.address = Address::parse_with(address, &options.tls)?;
                None
            }
            Some(directory) => {
                let member = MemberUse::of(directory)?;
                options.address = Address::Unix(member.socket.clone());
                Some(Arc::new(member))
            }
        };
        Ok(Store {
            client: Client::new(options, Mode::BackgroundThread)?,
            _member: member,
        })
    }

    /// The client.
    pub fn client(&self) -> &Client {
        &self.client
    }
}

/// The members in this process.
static MEMBERS: Mutex<Members> = Mutex::new(Members {
    process: 0,
    running: Vec::new(),
});

struct Members {
    /// Id of the process that started the first member, or 0. A forked child inherits the list but not the
    /// threads. It cannot start its own member either, because sled assumes that its global thread pool still
    /// exists.
    process: u32,
    running: Vec<Running>,
}

struct Running {
    directory: PathBuf,
    server: ServerThread,
    inherited: Inherited,
    users: usize,
}

/// A counted reference to an in-process member. Dropping the last one stops the member.
#[derive(Debug)]
struct MemberUse {
    directory: PathBuf,
    socket: PathBuf,
    process: u32,
}

impl MemberUse {
    fn of(directory: &str) -> Result<MemberUse> {
        let directory = Path::new(directory);
        if !directory.is_absolute() {
            let message = format!(
                "address \"{EMBEDDED}{}\": a member in this process needs the absolute path of its directory, as in \
                 {EMBEDDED}/var/lib/app/cfgstore",
                directory.display()
            );
            return Err(Error::new(ErrorKind::InvalidArgument, message));
        }
        // The lock is held during startup, so that a member is never started twice or while it is still
        // stopping.
        let mut members = lock_members();
        let process = std::process::id();
        if members.process != 0 && members.process != process {
            let message = cause!(
                "cannot start the member in {}: this process was forked from one that ran a member, process \
                 {}",
                directory.display(),
                members.process
            )
            .hint(format!(
                "connect to that member at unix://{}, or restart this process with exec",
                HostPaths::new(directory).socket().display()
            ));
            return Err(Error::new(ErrorKind::Unsupported, message));
        }
        members.process = process;
        // Different paths to one directory share a member. A directory that does not exist yet cannot be
        // canonicalized.
        let directory = directory.canonicalize().unwrap_or_else(|_| directory.to_owned());
        let at = match members
            .running
            .iter()
            .position(|running| running.directory == directory)
        {
            Some(at) => {
                let running = &mut members.running[at];
                if running.server.is_displaced() {
                    running.server.end();
                    (running.server, running.inherited) = start(&directory)?;
                }
                at
            }
            None => {
                let (server, inherited) = start(&directory)?;
                let directory = directory.canonicalize().unwrap_or(directory);
                members.running.push(Running {
                    directory,
                    server,
                    inherited,
                    users: 0,
                });
                members.running.len() - 1
            }
        };
        let running = &mut members.running[at];
        running.users += 1;
        Ok(MemberUse {
            directory: running.directory.clone(),
            socket: running.server.socket().to_owned(),
            process,
        })
    }
}

fn start(directory: &Path) -> Result<(ServerThread, Inherited)> {
    let config = Config {
        refuse_cluster: true,
        ..Config::new(directory)
    };
    let server = ServerThread::start(config).map_err(|error| refused(directory, &error))?;
    close_in_children();
    let inherited = Inherited::of(directory, server.socket(), server.mirror_dir());
    Ok((server, inherited))
}

impl Drop for MemberUse {
    fn drop(&mut self) {
        if self.process != std::process::id() {
            return;
        }
        let mut members = lock_members();
        let Some(at) = members
            .running
            .iter()
            .position(|running| running.directory == self.directory)
        else {
            return;
        };
        members.running[at].users -= 1;
        if members.running[at].users == 0 {
            members.running.swap_remove(at).server.shutdown();
        }
    }
}

/// Stops every member in this process, even if it is still in use. Call this before the program exits. Later
/// calls on the affected stores fail.
pub fn end_all() {
    let mut members = lock_members();
    if members.process != std::process::id() {
        return;
    }
    for running in members.running.drain(..) {
        running.server.shutdown();
    }
}

fn close_in_children() {
    static ONCE: Once = Once::new();
    // Registration fails only when memory is exhausted. Forked children then keep the directory locked.
    ONCE.call_once(|| drop(cfgstore_os::on_fork_in_child(after_fork_in_child)));
}

/// Runs in a child right after the fork. Allocates, which the C library makes safe there.
extern "C" fn after_fork_in_child() {
    // This fails only if another thread was opening or closing a store during the fork, which the API
    // forbids.
    if let Ok(members) = MEMBERS.try_lock() {
        members
            .running
            .iter()
            .for_each(|running| running.inherited.close());
    }
}

fn lock_members() -> MutexGuard<'static, Members> {
    MEMBERS.lock().ignore_poison()
}

fn refused(directory: &Path, error: &StartError) -> Error {
    let kind = match error {
        StartError::Config { .. }
        | StartError::Tls(_)
        | StartError::SocketPathTooLong { .. }
        | StartError::NotADirectory(_)
        | StartError::OtherStore { .. } => ErrorKind::InvalidArgument,
        StartError::Denied { .. } | StartError::Untrusted(_) => ErrorKind::Denied,
        StartError::Member(OpenError::NoSpace { .. })
        | StartError::DiskFull { .. }
        | StartError::Thread { .. } => ErrorKind::Exhausted,
        StartError::Member(OpenError::Config(_)) => ErrorKind::InvalidArgument,
        StartError::Member(OpenError::NewerFormat { .. }) => ErrorKind::Unsupported,
        StartError::Member(OpenError::Raft(_) | OpenError::NotReady { .. } | OpenError::InUse(_)) => {
            ErrorKind::Unavailable
        }
        StartError::Member(_) => ErrorKind::Corrupt,
        StartError::InUse { .. }
        | StartError::AddressInUse { .. }
        | StartError::Listen { .. }
        | StartError::Io { .. }
        | StartError::Mirror(_) => ErrorKind::Unavailable,
    };
    Error::new(
        kind,
        format!("cannot start the member in {}: {error}", directory.display()),
    )
}
