//! The files through which `cfgctl entrypoint` gives one store to all processes of its container.
//!
//! Variables would not reach cron or `docker exec`, and only `/dev/shm` is writable in every container. The containers
//! of a pod share it, so the directory is named after the mount namespace.

use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use crate::settings::trust;

/// The start of each such directory's path.
pub const PREFIX: &str = "/dev/shm/cfgstore.container.";
/// Takes the place of the host's settings file.
pub const SETTINGS: &str = "client.conf";
/// Takes the place of the host's links.
pub const LINKS: &str = "links";
/// A symbolic link to the data directory that the entrypoint was given.
pub const VOLUME: &str = "volume";
/// The variable that names a container's environment.
pub const ENVIRONMENT_VARIABLE: &str = "CFGSTORE_ENVIRONMENT";
/// Tells a server that the directory of its socket alone decides who may use it, and that its token is piped.
pub const STARTED_BY_ENTRYPOINT: &str = "CFGSTORE_STARTED_BY_ENTRYPOINT";

/// Returns the directory, which need not exist.
pub fn dir() -> std::io::Result<PathBuf> {
    let namespace = Path::new("/proc/self/ns/mnt").metadata()?.ino();
    Ok(format!("{PREFIX}{namespace}").into())
}

/// Returns one of the files, unless it is missing or a stranger could have made it.
pub fn file(name: &str) -> Option<PathBuf> {
    let dir = dir().ok()?;
    let found = dir.symlink_metadata().ok()?;
    let is_trusted = found.is_dir() && trust::is_trusted(found.uid());
    Some(dir.join(name)).filter(|it| is_trusted && it.symlink_metadata().is_ok())
}

/// Naming that directory, as the container's own variables do, chooses no other store.
pub(crate) fn is_volume(data_dir: &Path) -> bool {
    file(VOLUME).is_some_and(|link| link.read_link().is_ok_and(|it| it == data_dir))
}
