//! Rejects paths that an untrusted user could have created.
//!
//! Data directories, sockets and mirrors are checked before use, including every symbolic link on the way.
//! Entries of a directory that only its owner and group can write to are trusted. In a world-writable
//! directory such as `/tmp` or `/dev/shm`, any user could have created an entry first. Such an entry must
//! belong to root, to this user, to the user of the container, or to the owner of a link that leads to it from a
//! directory that is not world-writable.

use std::ffi::OsString;
use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::{Component, Path, PathBuf};

use cfgstore_os::effective_user_id;
use tokio::net::UnixStream;

use crate::message::Message;

const WORLD_WRITABLE: u32 = 0o002;
/// The kernel's limit on symbolic links per path.
const MAX_LINKS: usize = 40;

/// An entry of a world-writable directory that belongs to an untrusted user.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{}", self.message())]
pub struct UntrustedPath {
    /// Path of the entry.
    pub path: PathBuf,
    /// User id of its owner.
    pub owner: u32,
}

impl UntrustedPath {
    /// Returns the text of this error, with its hint apart.
    pub fn message(&self) -> Message {
        let hint = format!(
            "use a directory that only its owner may write to{}",
            cfgstore_os::container::entrypoint_advice()
        );
        cause!(
            "{} belongs to user {} and is in a world-writable directory, so any user could have created it",
            self.path.display(),
            self.owner
        )
        .hint_after(": ", hint)
    }
}

impl From<UntrustedPath> for io::Error {
    fn from(untrusted: UntrustedPath) -> io::Error {
        io::Error::new(io::ErrorKind::PermissionDenied, untrusted)
    }
}

/// Checks every component of `path`, following symbolic links. Missing or inaccessible components pass,
/// because using the path will fail anyway.
///
/// # Errors
/// Returns the first untrusted component.
pub fn check(path: &Path) -> Result<(), UntrustedPath> {
    Walk::new(path).run()
}

/// Checks that no other user owns `dir` or a directory above it. That user could replace the agent in it, and
/// would receive the client's credentials.
pub(crate) fn check_private(dir: &Path) -> crate::error::Result<()> {
    let dir = std::path::absolute(dir).unwrap_or_else(|_| dir.to_path_buf());
    for path in dir.ancestors() {
        if let Ok(found) = path.metadata()
            && ![0, effective_user_id()].contains(&found.uid())
        {
            let user = effective_user_id();
            let shared = match user {
                0 => format!("; {}", private_agent_advice(found.uid())),
                _ => String::new(),
            };
            let message = cause!(
                "a client with a password or certificate needs an agent of its own, but {} belongs to user \
                 {}",
                path.display(),
                found.uid()
            )
            .hint_after(
                ": ",
                format!(
                    "set cfgstore.data_dir or CFGSTORE_DATA_DIR to a directory that belongs to user \
                     {user}{shared}"
                ),
            );
            return Err(crate::error::Error::new(crate::error::ErrorKind::Denied, message));
        }
    }
    Ok(())
}

/// Checks that a private agent runs as this user or as root. In a directory that a group shares, another user
/// can replace the agent at any time after [`check_private`].
pub(crate) fn check_private_peer(stream: &UnixStream) -> io::Result<()> {
    let peer = stream.peer_cred()?.uid();
    if [0, effective_user_id()].contains(&peer) {
        return Ok(());
    }
    let message =
        cause!("a process of user {peer} has replaced this client's own agent, and receives no credentials")
            .hint_after(": ", "choose a data directory that other users cannot write to");
    Err(io::Error::other(crate::error::Error::new(
        crate::error::ErrorKind::Denied,
        message,
    )))
}

/// Connects to a unix socket and checks that both the path and the listening process are trusted.
pub(crate) async fn connect(path: &Path) -> io::Result<UnixStream> {
    let stream = UnixStream::connect(path).await?;
    check(path)?;
    // The socket file may have been replaced since the connect, but the peer's credentials cannot change.
    let dir = path.parent().unwrap_or(Path::new("/"));
    if std::fs::metadata(dir).is_ok_and(|dir| is_world_writable(&dir)) {
        let owner = stream.peer_cred()?.uid();
        if !is_trusted(owner) {
            let path = path.to_path_buf();
            return Err(UntrustedPath { path, owner }.into());
        }
    }
    Ok(stream)
}

/// Process 1 belongs to root, except in a container, where `docker exec` may choose another user than its own.
pub(crate) fn is_trusted(user: u32) -> bool {
    [0, effective_user_id()].contains(&user) || std::fs::metadata("/proc/1").is_ok_and(|it| it.uid() == user)
}

fn is_world_writable(dir: &std::fs::Metadata) -> bool {
    dir.mode() & WORLD_WRITABLE != 0
}

/// Resolves a path one component at a time, as the kernel does.
struct Walk {
    /// The part resolved so far, which contains no links.
    resolved: PathBuf,
    /// Remaining components, in reverse order.
    rest: Vec<OsString>,
    /// Owner of the last link found outside a world-writable directory.
    link_owner: Option<u32>,
    links: usize,
}

impl Walk {
    fn new(path: &Path) -> Walk {
        let mut walk = Walk {
            resolved: PathBuf::from("/"),
            rest: Vec::new(),
            link_owner: None,
            links: 0,
        };
        walk.prepend(&std::path::absolute(path).unwrap_or_else(|_| path.to_path_buf()));
        walk
    }

    /// Inserts `path` before the remaining components.
    fn prepend(&mut self, path: &Path) {
        if path.is_absolute() {
            self.resolved = PathBuf::from("/");
        }
        for component in path.components().rev() {
            match component {
                Component::Normal(name) => self.rest.push(name.to_owned()),
                Component::ParentDir => self.rest.push("..".into()),
                Component::RootDir | Component::CurDir | Component::Prefix(_) => {}
            }
        }
    }

    fn run(mut self) -> Result<(), UntrustedPath> {
        while let Some(name) = self.rest.pop() {
            if name == ".." {
                self.resolved.pop();
                continue;
            }
            let path = self.resolved.join(name);
            let (Ok(dir), Ok(found)) = (
                std::fs::metadata(&self.resolved),
                std::fs::symlink_metadata(&path),
            ) else {
                return Ok(());
            };
            let (open, owner) = (is_world_writable(&dir), found.uid());
            if open && self.link_owner != Some(owner) && !is_trusted(owner) {
                return Err(UntrustedPath { path, owner });
            }
            if !found.is_symlink() {
                self.resolved = path;
                continue;
            }
            self.links += 1;
            let Ok(target) = std::fs::read_link(&path) else {
                return Ok(());
            };
            if self.links > MAX_LINKS {
                return Ok(());
            }
            if !open {
                self.link_owner = Some(owner);
            }
            self.prepend(&target);
        }
        Ok(())
    }
}

/// Names a set-up in which `user` can run a private agent, also beside one of root.
pub(crate) fn private_agent_advice(user: u32) -> String {
    format!(
        "a directory that root and user {user} share must belong to root and contain one for the user's agents: \
         run `install -d -m 755 DIR && install -d -m 700 -o {user} DIR/agents-{user}` as root, and set \
         cfgstore.data_dir or CFGSTORE_DATA_DIR to DIR"
    )
}

#[cfg(test)]
mod tests {
    use std::fs::Permissions;
    use std::os::unix::fs::{PermissionsExt, chown, symlink};

    use super::*;

    const OTHER: u32 = 65_534;
    const GUEST: u32 = 65_533;

    /// Creates the directories `safe` and the world-writable `open`.
    fn dirs() -> tempfile::TempDir {
        let temp = tempfile::tempdir().unwrap();
        for (name, mode) in [("safe", 0o755), ("open", 0o1777)] {
            let path = temp.path().join(name);
            std::fs::create_dir(&path).unwrap();
            std::fs::set_permissions(&path, Permissions::from_mode(mode)).unwrap();
        }
        temp
    }

    fn create_dir_as(path: &Path, owner: u32) {
        std::fs::create_dir(path).unwrap();
        chown(path, Some(owner), None).unwrap();
    }

    fn create_link_as(target: &Path, path: &Path, owner: u32) {
        symlink(target, path).unwrap();
        std::os::unix::fs::lchown(path, Some(owner), None).unwrap();
    }

    #[test]
    fn what_is_untrusted_is_refused_and_what_was_let_in_is_not() {
        let temp = dirs();
        let (safe, open) = (temp.path().join("safe"), temp.path().join("open"));
        for (path, owner) in [(&safe, OTHER), (&open, 0)] {
            let dir = path.join("store");
            create_dir_as(&dir, owner);
            assert_eq!(
                check(&dir.join("cfgstore.sock")),
                Ok(()),
                "a missing path should pass"
            );
        }
        let untrusted = open.join("untrusted");
        create_dir_as(&untrusted, OTHER);
        let refused = UntrustedPath {
            path: untrusted.clone(),
            owner: OTHER,
        };
        assert_eq!(check(&untrusted), Err(refused.clone()));
        assert_eq!(check(&untrusted.join("not/there")), Err(refused.clone()));
        assert_eq!(check(&safe.join("../open/untrusted")), Err(refused));
    }

    #[test]
    fn a_link_extends_trust_only_to_directories_of_its_owner() {
        let temp = dirs();
        let (safe, open) = (temp.path().join("safe"), temp.path().join("open"));
        let (others, guests) = (open.join("others"), open.join("guests"));
        create_dir_as(&others, OTHER);
        create_dir_as(&guests, GUEST);

        // This is an agent's layout: a link in its data directory points to its mirror in shared memory.
        create_link_as(&others, &safe.join("mirror"), OTHER);
        assert_eq!(check(&safe.join("mirror/control")), Ok(()));
        // Another user takes the directory's name after a reboot.
        for (name, owner) in [("of-other", OTHER), ("of-root", 0)] {
            create_link_as(&guests, &safe.join(name), owner);
            let refused = check(&safe.join(name)).unwrap_err();
            assert_eq!((refused.path, refused.owner), (guests.clone(), GUEST), "{name}");
        }
        // An untrusted link is rejected even if its target is safe.
        create_link_as(&safe, &open.join("link"), OTHER);
        let refused = check(&open.join("link")).unwrap_err();
        assert_eq!((refused.path, refused.owner), (open.join("link"), OTHER));
        create_link_as(&open.join("round"), &open.join("round"), 0);
        assert_eq!(
            check(&open.join("round")),
            Ok(()),
            "link loops are left to the kernel"
        );
    }

    #[tokio::test]
    async fn a_socket_in_a_world_writable_directory_must_belong_to_root_or_this_user() {
        let temp = dirs();
        let path = temp.path().join("open/s");
        let _listener = std::os::unix::net::UnixListener::bind(&path).unwrap();
        connect(&path).await.unwrap();
        std::os::unix::fs::lchown(&path, Some(OTHER), None).unwrap();
        let error = connect(&path).await.unwrap_err();
        assert_eq!(error.kind(), io::ErrorKind::PermissionDenied);
        assert!(error.get_ref().unwrap().is::<UntrustedPath>(), "{error}");
    }
}
