//! Closes the descriptors that a forked child inherits from a server in its parent.
//!
//! Otherwise the child would keep the file locks and an unserved socket open after the parent exits. The
//! application's own descriptors are not affected.

use std::fs;
use std::os::fd::RawFd;
use std::path::{Path, PathBuf};

use cfgstore_client::host::HostPaths;
use cfgstore_os::data_dir::{CHECKPOINT, SNAPSHOT, WAL};
use cfgstore_server_base::sys;

/// The paths that identify the descriptors of one server.
#[derive(Debug)]
pub(crate) struct Inherited {
    /// Directories and files that only the server opens in this process.
    files: Vec<PathBuf>,
    /// The server locks this directory, but does not own all files in it.
    data_dir: PathBuf,
    /// The directory of the host's socket. The socket's own path does not match, because it is renamed after
    /// binding.
    socket_dir: PathBuf,
}

impl Inherited {
    /// The paths must be the same as in the server's settings.
    pub fn of(data_dir: &Path, socket: &Path, mirror_dir: Option<&Path>) -> Inherited {
        let real = |path: &Path| path.canonicalize().unwrap_or_else(|_| path.to_owned());
        let data_dir = real(data_dir);
        let mut files = vec![HostPaths::new(&data_dir).lock()];
        files.extend(mirror_dir.map(real));
        files.extend(
            HostPaths::new(&data_dir)
                .filtered_links()
                .iter()
                .map(|link| real(link)),
        );
        files.extend([WAL, CHECKPOINT, SNAPSHOT].map(|part| data_dir.join(part)));
        Inherited {
            files,
            data_dir,
            socket_dir: socket.parent().unwrap_or(socket).to_owned(),
        }
    }

    /// Closes the server's descriptors. Call this only in a forked child.
    pub fn close(&self) {
        let Ok(open) = fs::read_dir("/proc/self/fd") else {
            return;
        };
        // Collect the list before closing anything, because reading the directory uses a descriptor too.
        let open: Vec<RawFd> = open
            .flatten()
            .filter_map(|entry| entry.file_name().to_str()?.parse().ok())
            .collect();
        for fd in open.into_iter().filter(|fd| self.has(*fd)) {
            cfgstore_os::close(fd);
        }
    }

    fn has(&self, fd: RawFd) -> bool {
        let Ok(target) = fs::read_link(format!("/proc/self/fd/{fd}")) else {
            return false;
        };
        if target.to_string_lossy().starts_with("socket:") {
            return sys::bound_path(fd).is_some_and(|path| path.parent() == Some(&self.socket_dir));
        }
        target == self.data_dir || self.files.iter().any(|ours| target.starts_with(ours))
    }
}

#[cfg(test)]
mod tests {
    use std::os::fd::AsRawFd;
    use std::os::unix::net::{UnixListener, UnixStream};

    use super::*;

    #[test]
    fn only_the_servers_descriptors_are_matched() {
        let temp = tempfile::tempdir().unwrap();
        let (data, mirror) = (temp.path().join("data"), temp.path().join("mirror"));
        for directory in [&data, &data.join("wal"), &mirror] {
            fs::create_dir(directory).unwrap();
        }
        let socket = data.join("cfgstore.sock");
        let inherited = Inherited::of(&data, &socket, Some(&mirror));

        let files = ["data/lock", "data/wal/1", "mirror/control"];
        let ours = files.map(|name| fs::File::create(temp.path().join(name)).unwrap());
        let others =
            ["data/other", "elsewhere"].map(|name| fs::File::create(temp.path().join(name)).unwrap());
        let listener = UnixListener::bind(data.join(".hidden")).unwrap();
        let client = UnixStream::connect(data.join(".hidden")).unwrap();
        let (accepted, _) = listener.accept().unwrap();
        let elsewhere = UnixListener::bind(temp.path().join("s")).unwrap();
        let tcp = std::net::TcpListener::bind("127.0.0.1:0").unwrap();

        let ours = ours.iter().map(AsRawFd::as_raw_fd);
        for fd in ours.chain([listener.as_raw_fd(), accepted.as_raw_fd()]) {
            assert!(
                inherited.has(fd),
                "{:?}",
                fs::read_link(format!("/proc/self/fd/{fd}"))
            );
        }
        let others = others.iter().map(AsRawFd::as_raw_fd);
        for fd in others.chain([client.as_raw_fd(), elsewhere.as_raw_fd(), tcp.as_raw_fd(), 0, -1]) {
            assert!(
                !inherited.has(fd),
                "{:?}",
                fs::read_link(format!("/proc/self/fd/{fd}"))
            );
        }
    }
}
