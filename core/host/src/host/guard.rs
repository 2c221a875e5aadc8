//! Stops a server whose data directory was removed, moved or replaced.
//!
//! The lock file in that directory then no longer keeps others out, so the next client starts a second server at the
//! same path. The first server must therefore stop acknowledging writes and holding clients' locks, and must not touch
//! that path again.
//!
//! The same holds if only the file `lock`, the log's directory `wal` or its newest segment is *displaced* in that way.
//! The server then stops within about 0.1 seconds and exits with status 1, and a member reports its locks as lost. An
//! `embedded:` member (one that runs inside an application) stops without ending that application, and starts again
//! when the store is next opened.
//!
//! Other lost files are restored within about a second. A socket is bound again, unless another program listens there
//! or its directory is missing. A mirror, the copy of the store in shared memory, is published again, and PHP's first
//! read waits up to 3 seconds for that.

use std::fs::{File, OpenOptions};
use std::io;
use std::os::fd::AsFd;
use std::os::unix::fs::OpenOptionsExt;
use std::time::Duration;

use cfgstore_client::host::HostPaths;
use cfgstore_replica::Member;
use cfgstore_server_base::placed::{CHECK_INTERVAL, RecreateTimer, TrackedFile};
use cfgstore_server_base::stop::Stop;
use cfgstore_server_base::sys;
use tokio::time::MissedTickBehavior;

/// The time between two checks of the lock file and the write-ahead log. It bounds how long two servers can both grant
/// the same lock to their clients.
///
/// Polling is used although inotify would be faster. Closing an inotify descriptor delays the exit of a killed server,
/// and its connections would still accept writes meanwhile.
const LOCK_CHECK_INTERVAL: Duration = Duration::from_millis(100);

/// Watches the lock file and the write-ahead log of `member`, and stops the server when one of them is displaced. An
/// agent has no such log, and passes `None`. [`TrackedFile`] remembers which file a path named.
///
/// It also reopens the server's text log, `log_file`, if that is removed or rotated.
pub async fn run(paths: HostPaths, lock: TrackedFile, member: Option<Member>, stop: &Stop) {
    let mut log_file = LogFile::from_stderr(&paths);
    let mut log_file_checks = tokio::time::interval(CHECK_INTERVAL);
    log_file_checks.set_missed_tick_behavior(MissedTickBehavior::Delay);

    let displaced = loop {
        if lock.is_displaced() {
            break lock.path();
        }
        if let Some(file) = member.as_ref().and_then(Member::displaced_file) {
            break file;
        }
        tokio::select! {
            () = tokio::time::sleep(LOCK_CHECK_INTERVAL) => {}
            _ = log_file_checks.tick(), if log_file.is_some() => {
                if let Some(log_file) = &mut log_file {
                    log_file.reopen_if_displaced(&lock);
                }
            }
        }
    };

    // Tell the member, so that it writes no more files. `abandon` then stops the server with this error.
    if let Some(member) = &member {
        member.displace(displaced);
    }
    stop.abandon(format!(
        "{} was removed, moved or replaced while the server ran; stop the server with `cfgctl stop` before you \
         change its data directory",
        displaced.display()
    ));
}

/// The file to which a client that starts the server redirects stderr.
struct LogFile {
    file: TrackedFile,
    /// Decides when to try to restore the file.
    repair: RecreateTimer,
}

impl LogFile {
    /// Returns `None` if stderr goes anywhere else than to the data directory's log file.
    fn from_stderr(paths: &HostPaths) -> Option<LogFile> {
        let stderr = File::from(io::stderr().as_fd().try_clone_to_owned().ok()?);
        // Pair the log's path with the file that stderr writes to. If the path names another file, stderr goes
        // elsewhere.
        let file = TrackedFile::of(paths.log(), &stderr.metadata().ok()?);
        if file.is_displaced() {
            return None;
        }
        Some(LogFile {
            file,
            repair: RecreateTimer::default(),
        })
    }

    /// Continues in a new file after the old one was removed or rotated.
    fn reopen_if_displaced(&mut self, lock: &TrackedFile) {
        // After a failure, the old file stays in use until the next attempt.
        if self.repair.should_recreate(&self.file, Some(lock)) && self.reopen().is_ok() {
            tracing::info!("the log file was removed or rotated, and continues here");
        }
    }

    fn reopen(&mut self) -> io::Result<()> {
        let file = OpenOptions::new()
            .create(true)
            .append(true)
            .mode(0o600)
            .custom_flags(libc::O_NOFOLLOW | libc::O_NONBLOCK)
            .open(self.file.path())?;
        let placed = TrackedFile::of(self.file.path().to_owned(), &file.metadata()?);
        sys::redirect_stderr(&file)?;
        self.file = placed;
        Ok(())
    }
}
