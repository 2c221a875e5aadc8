//! Writes the [`container`]'s directory in shared memory.

use std::fs::{self, File, Permissions};
use std::os::unix::fs::{PermissionsExt, chown, symlink};
use std::path::{Path, PathBuf};

use cfgstore_client::host::SHARED_MEMORY;
use cfgstore_client::{cause, container};
use cfgstore_links::{Link, file};
use cfgstore_os::{effective_user_id, group_id, replace_file, try_lock};

use crate::failure::Failure;
use crate::steps::local::failed;
use cfgstore_site::access::glob;

/// Dropping it removes the directory, with the mirror and the data keys.
pub struct Directory {
    pub path: PathBuf,
    _lock: File,
}

impl Directory {
    pub fn create() -> Result<Directory, Failure> {
        if cfgstore_os::container::runs_systemd() && std::process::id() != 1 {
            let message =
                cause!("this command is for containers, and would redirect every program of this machine");
            return Err(Failure::invalid(
                message.hint("use `cfgctl join` and `cfgctl env link` here"),
            ));
        }
        let path = container::dir().map_err(failed(Path::new("/proc")))?;
        let create = || {
            // The containers of a pod start together, and a killed one leaves its directory to the next.
            let turn = File::open(SHARED_MEMORY)?;
            rustix::fs::flock(&turn, rustix::fs::FlockOperation::LockExclusive)?;
            for other in glob(Path::new(&format!("{}*", container::PREFIX)))? {
                if File::open(other.join("."))
                    .and_then(|it| try_lock(&it))
                    .unwrap_or(false)
                {
                    let _ = fs::remove_dir_all(other);
                }
            }
            fs::create_dir(&path)?;
            fs::set_permissions(&path, Permissions::from_mode(0o755))?;
            File::create(path.join(container::STARTING))?;
            File::open(&path).and_then(|it| try_lock(&it).map(|_| it))
        };
        match create() {
            Ok(_lock) => Ok(Directory { path, _lock }),
            Err(_) if path.exists() => Err(Failure::invalid(
                cause!("this container already has an entrypoint").hint(format!(
                    "run the command without a second one, or remove {} if a killed container has left it",
                    path.display()
                )),
            )),
            Err(error) => {
                Err(failed(Path::new(SHARED_MEMORY))(error).with_hint("mount a writable tmpfs there"))
            }
        }
    }

    /// Creates the folder for an agent's socket and mirror. Its mode alone decides who may use them.
    pub fn for_agent(&self, owner: Option<u32>, group: Option<&str>) -> Result<PathBuf, Failure> {
        let unknown =
            |name| Failure::invalid(cause!("the group {name:?} does not exist").hint("give its number"));
        let group = group
            .map(|it| group_id(it).ok_or_else(|| unknown(it)))
            .transpose()?;
        let mode = match (group, effective_user_id()) {
            (Some(_), _) => 0o750,
            // Only root can start processes of other users.
            (None, 0) => 0o755,
            (None, _) => 0o700,
        };
        let dir = self.path.join(container::AGENT);
        fs::create_dir(&dir)
            .and_then(|()| fs::set_permissions(&dir, Permissions::from_mode(mode)))
            .and_then(|()| chown(&dir, owner, group))
            .map_err(failed(&dir))?;
        Ok(dir)
    }

    pub fn write_settings(&self, line: &str, volume: &Path) -> Result<(), Failure> {
        symlink(volume, self.path.join(container::VOLUME)).map_err(failed(&self.path))?;
        self.write(container::SETTINGS, line)
    }

    /// The image's own links stay, and outrank this one in their directories.
    pub fn write_links(&self, link: Option<&Link>) -> Result<(), Failure> {
        let own = file::path();
        let own = if own.exists() {
            file::read(&own)?
        } else {
            String::new()
        };
        if link.is_some() || !own.is_empty() {
            self.write(
                container::LINKS,
                &format!("{}\n{own}", link.map(Link::line).unwrap_or_default()),
            )?;
        }
        for name in container::APPLIED_VARIABLES {
            let applied = container::own_variable(name).map(|it| symlink(it, self.path.join(name)));
            applied.transpose().map_err(failed(&self.path))?;
        }
        Ok(())
    }

    /// Leaves only the image's own links.
    pub fn remove_link(&self) -> Result<(), Failure> {
        let all = file::read(&self.path.join(container::LINKS))?;
        self.write(container::LINKS, all.split_once('\n').unwrap_or_default().1)
    }

    pub fn finish_start(&self) {
        // It is gone already when a worker starts again.
        let _ = fs::remove_file(self.path.join(container::STARTING));
    }

    fn write(&self, name: &str, text: &str) -> Result<(), Failure> {
        let file = self.path.join(name);
        replace_file(&file, text.as_bytes(), 0o644)
            .and_then(|()| fs::set_permissions(&file, Permissions::from_mode(0o644)))
            .map_err(failed(&file))
    }
}

impl Drop for Directory {
    fn drop(&mut self) {
        let _ = fs::remove_dir_all(&self.path);
    }
}
