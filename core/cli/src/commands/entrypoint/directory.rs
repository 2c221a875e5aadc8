//! Writes the [`container`]'s directory in `/dev/shm`. It has the settings that lead every cfgstore client in the
//! container to the entrypoint's server, the container's links, and the agent's socket and mirror.
//!
//! The *agent* is the container's `cfgstored`, and its *mirror* is the copy of the store from which programs read. A
//! *link* makes PHP's extension give an environment's variables to the scripts in a directory.

use std::fs::{self, File, Permissions};
use std::io::{self, Write};
use std::os::unix::fs::{PermissionsExt, chown, fchown, symlink};
use std::path::{Path, PathBuf};

use cfgstore_client::host::SHARED_MEMORY;
use cfgstore_client::{cause, container};
use cfgstore_link_values::container_variables::ContainerVariables;
use cfgstore_links::{Link, file};
use cfgstore_os::{StagedFile, effective_user_id, group_id, replace_public_file, try_lock};

use crate::failure::Failure;
use crate::steps::local::path_failure;
use cfgstore_site::access::glob;

/// The container's directory. Dropping this removes it, and with it the mirror and the encryption keys.
pub struct ContainerDirectory {
    pub path: PathBuf,
    /// Shows other containers with the same `/dev/shm` that the directory is in use.
    _lock: File,
}

impl ContainerDirectory {
    /// Creates and locks the directory. It fails outside a container, and if the container has an entrypoint already.
    pub fn create() -> Result<ContainerDirectory, Failure> {
        let is_on_host = cfgstore_os::container::runs_systemd() && std::process::id() != 1;
        if is_on_host {
            let message =
                cause!("this command is for containers, and would redirect every program of this machine");
            return Err(Failure::invalid(
                message.hint("use `cfgctl join` and `cfgctl env link` here"),
            ));
        }

        let path = container::dir().map_err(path_failure(Path::new("/proc")))?;
        match create_locked(&path) {
            Ok(lock) => Ok(ContainerDirectory { path, _lock: lock }),
            Err(_) if path.exists() => Err(Failure::invalid(
                cause!("this container already has an entrypoint").hint(format!(
                    "run the command without a second one, or remove {} if a killed container has left it",
                    path.display()
                )),
            )),
            Err(error) => {
                Err(path_failure(Path::new(SHARED_MEMORY))(error).with_hint("mount a writable tmpfs there"))
            }
        }
    }

    /// Creates the folder for an agent's socket and mirror. Its mode alone decides who may use them.
    pub fn create_agent_dir(&self, owner: Option<u32>, group: Option<&str>) -> Result<PathBuf, Failure> {
        let (mode, group) = folder_access(group)?;
        let dir = self.path.join(container::AGENT);
        fs::create_dir(&dir)
            .and_then(|()| fs::set_permissions(&dir, Permissions::from_mode(mode)))
            .and_then(|()| chown(&dir, owner, group))
            .map_err(path_failure(&dir))?;
        Ok(dir)
    }

    /// Writes the variables with which the container was started, for those who may use its agent.
    pub fn write_variables(
        &self,
        variables: &ContainerVariables,
        group: Option<&str>,
    ) -> Result<(), Failure> {
        let (folder_mode, group) = folder_access(group)?;
        let path = self.path.join(ContainerVariables::FILE);
        let write = || {
            let mut staged = StagedFile::with_suffix(&path, "~", 0o600)?;
            staged.file.write_all(&variables.encode())?;
            fchown(&staged.file, None, group)?;
            staged
                .file
                .set_permissions(Permissions::from_mode(folder_mode & 0o644))?;
            staged.commit()
        };
        write().map_err(path_failure(&path))
    }

    /// Writes the one `line` of settings that tells the container's programs where the store is, and a symlink to the
    /// volume.
    pub fn write_settings(&self, line: &str, volume: &Path) -> Result<(), Failure> {
        symlink(volume, self.path.join(container::VOLUME)).map_err(path_failure(&self.path))?;
        self.write(container::SETTINGS, line)
    }

    /// Writes the container's file of links, with `link` as its first line. The image's own links follow, and outrank
    /// that one in their directories.
    pub fn write_links(&self, link: Option<&Link>) -> Result<(), Failure> {
        let image_file = file::path();
        let of_image = if image_file.exists() {
            file::read(&image_file)?
        } else {
            String::new()
        };
        if link.is_some() || !of_image.is_empty() {
            let first_line = link.map(Link::to_line).unwrap_or_default();
            self.write(container::LINKS, &format!("{first_line}\n{of_image}"))?;
        }

        // Record the values of the container's variables that the entrypoint has applied as settings. Each becomes a
        // symlink with the variable's name, whose target is the value.
        for name in container::APPLIED_VARIABLES {
            if let Some(value) = container::own_variable(name) {
                symlink(value, self.path.join(name)).map_err(path_failure(&self.path))?;
            }
        }
        Ok(())
    }

    /// Removes the container's link, which is the file's first line, and leaves those of the image.
    pub fn remove_link(&self) -> Result<(), Failure> {
        let all = file::read(&self.path.join(container::LINKS))?;
        let (_, of_image) = all.split_once('\n').unwrap_or_default();
        self.write(container::LINKS, of_image)
    }

    /// Removes the file that tells the container's programs to wait for the start.
    pub fn finish_start(&self) {
        // The file is gone already when a worker starts again.
        let _ = fs::remove_file(self.path.join(container::STARTING));
    }

    fn write(&self, name: &str, text: &str) -> Result<(), Failure> {
        let file = self.path.join(name);
        replace_public_file(&file, text.as_bytes()).map_err(path_failure(&file))
    }
}

impl Drop for ContainerDirectory {
    fn drop(&mut self) {
        let _ = fs::remove_dir_all(&self.path);
    }
}

/// Returns the mode and the group of a folder for the container's programs. `group` is the option of the entrypoint.
fn folder_access(group: Option<&str>) -> Result<(u32, Option<u32>), Failure> {
    let unknown =
        |name| Failure::invalid(cause!("the group {name:?} does not exist").hint("give its number"));
    let group = group
        .map(|name| group_id(name).ok_or_else(|| unknown(name)))
        .transpose()?;
    let mode = match (group, effective_user_id()) {
        (Some(_), _) => 0o750,
        // Root's container may run programs as other users, such as php-fpm's pools, so all users get access. Any
        // other container has only one user.
        (None, 0) => 0o755,
        (None, _) => 0o700,
    };
    Ok((mode, group))
}

/// Creates the directory, after removing abandoned ones. Returns an open handle that holds the directory's lock.
fn create_locked(path: &Path) -> io::Result<File> {
    // The containers of a pod share /dev/shm and start together. This lock keeps one of them from removing a directory
    // that another has created, but not locked yet.
    let shm_lock = File::open(SHARED_MEMORY)?;
    rustix::fs::flock(&shm_lock, rustix::fs::FlockOperation::LockExclusive)?;

    // A killed container leaves its directory behind, without a lock.
    for other in glob(Path::new(&format!("{}*", container::PREFIX)))? {
        let is_abandoned = File::open(other.join("."))
            .and_then(|directory| try_lock(&directory))
            .unwrap_or(false);
        if is_abandoned {
            let _ = fs::remove_dir_all(other);
        }
    }

    fs::create_dir(path)?;
    fs::set_permissions(path, Permissions::from_mode(0o755))?;
    File::create(path.join(container::STARTING))?;
    let directory = File::open(path)?;
    try_lock(&directory)?;
    Ok(directory)
}
