//! The file of a unix socket, which another program can remove or replace at any time.
//!
//! A socket is bound under a temporary name, and renamed once the server is ready for clients. The kernel still
//! tells each client the temporary name, with which the host's socket offers [frames](cfgstore_proto::frames).

use std::fs::File;
use std::io;
use std::os::unix::fs::{FileTypeExt, PermissionsExt};
use std::path::{Path, PathBuf};

use cfgstore_server_base::placed::TrackedFile;
use cfgstore_server_base::start_error::MAX_SOCKET_PATH_BYTES;
use rustix::fs::{Mode, OFlags};
use tokio::net::{UnixListener, UnixStream};

/// The end of a temporary name that offers nothing.
pub(super) const PLAIN_SUFFIX: &str = "~";

/// The file of a bound socket. Dropping this removes the file, unless its path names another one by then.
#[derive(Debug)]
pub(super) struct SocketFile {
    /// The file's present path and its inode number. If the path has another inode later, the file is *displaced*:
    /// another program has removed or replaced it.
    pub placed: TrackedFile,
    /// Keeps the file open, so that no other file can get its inode number, even after the listener is closed.
    inode: File,
}

impl SocketFile {
    /// Binds a socket beside `path`, under a temporary name that ends in `suffix` if there is room. Fails if another
    /// process listens on `path`.
    pub async fn bind(path: &Path, suffix: &str, mode: u32) -> io::Result<(UnixListener, SocketFile)> {
        check_unused(path).await?;
        let temporary = temporary_path(path, suffix);
        // A killed process may have left the temporary file behind.
        match std::fs::remove_file(&temporary) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error),
            _ => {}
        }
        let listener = UnixListener::bind(&temporary)?;
        // A socket file can only be opened with O_PATH. This uses rustix instead of `OpenOptions`, which masks out the
        // bits of O_ACCMODE. With musl, those include O_PATH.
        let flags = OFlags::PATH | OFlags::NOFOLLOW | OFlags::CLOEXEC;
        let inode = File::from(rustix::fs::open(&temporary, flags, Mode::empty())?);
        let placed = TrackedFile::of(temporary, &inode.metadata()?);
        let file = SocketFile { placed, inode };
        file.set_mode(mode)?;
        Ok((listener, file))
    }

    pub fn path(&self) -> &Path {
        self.placed.path()
    }

    pub fn set_mode(&self, mode: u32) -> io::Result<()> {
        std::fs::set_permissions(self.path(), PermissionsExt::from_mode(mode))
    }

    /// Renames the file to `path`. That atomically replaces any stale socket file, so that clients never find the path
    /// missing.
    pub fn publish(&mut self, path: &Path) -> io::Result<()> {
        let placed = TrackedFile::of(path.to_owned(), &self.inode.metadata()?);
        std::fs::rename(self.path(), path)?;
        self.placed = placed;
        Ok(())
    }
}

impl Drop for SocketFile {
    fn drop(&mut self) {
        if !self.placed.is_displaced() {
            // If removal fails, the next process replaces the stale file.
            let _ = std::fs::remove_file(self.path());
        }
    }
}

/// Fails if another process listens on `path`. A killed process leaves its socket file behind, so this tries
/// to connect.
async fn check_unused(path: &Path) -> io::Result<()> {
    match std::fs::symlink_metadata(path) {
        Ok(file) if file.file_type().is_socket() => {}
        Ok(_) => return Err(io::Error::other("there is a file that is not a socket")),
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(()),
        Err(error) => return Err(error),
    }
    match UnixStream::connect(path).await {
        Ok(_) => Err(io::ErrorKind::AddrInUse.into()),
        Err(error)
            if matches!(
                error.kind(),
                io::ErrorKind::NotFound | io::ErrorKind::ConnectionRefused
            ) =>
        {
            Ok(())
        }
        Err(error) => Err(error),
    }
}

/// Returns a temporary name in the same directory that fits in a socket address whenever `path` does.
fn temporary_path(path: &Path, suffix: &str) -> PathBuf {
    let mut name = path.as_os_str().to_owned();
    name.push(suffix);
    [name.into(), path.with_file_name(suffix)]
        .into_iter()
        .find(|path: &PathBuf| path.as_os_str().len() <= MAX_SOCKET_PATH_BYTES)
        .unwrap_or_else(|| path.with_file_name(PLAIN_SUFFIX))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_temporary_path_always_fits() {
        let deep = PathBuf::from("/d".repeat(46));
        for (path, expected) in [
            (PathBuf::from("/d/s"), PathBuf::from("/d/s~frames")),
            (deep.join("cfgstore.sock"), deep.join("~frames")),
            (deep.join("twelve-bytes/s"), deep.join("twelve-bytes/~")),
        ] {
            assert_eq!(temporary_path(&path, "~frames"), expected);
            assert!(expected.as_os_str().len() <= MAX_SOCKET_PATH_BYTES);
        }
    }
}
