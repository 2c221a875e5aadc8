//! A value that follows the files from which it is loaded.

use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};

use crate::error::SettingsError;

type Load<T> = fn(&[PathBuf]) -> Result<T, SettingsError>;

/// Caches a value until one of its files changes.
#[derive(Debug)]
pub(crate) struct Reloading<T> {
    paths: Vec<PathBuf>,
    load: Load<T>,
    loaded: Mutex<Loaded<T>>,
}

#[derive(Debug)]
struct Loaded<T> {
    value: Arc<T>,
    /// Taken before the files were read, so that a concurrent change causes another reload.
    stamps: Vec<Option<Stamp>>,
    /// The failure that was logged last.
    failure: Option<SettingsError>,
}

/// Identifies a version of a file, whether it is rewritten, renamed, or replaced through a symbolic link.
#[derive(Debug, PartialEq, Eq)]
struct Stamp {
    inode: u64,
    size_bytes: u64,
    changed: (i64, i64),
}

impl<T> Reloading<T> {
    pub fn new(paths: &[&Path], load: Load<T>) -> Result<Reloading<T>, SettingsError> {
        // The process may change its working directory later.
        let absolute =
            |path: &&Path| std::path::absolute(path).map_err(|error| SettingsError::file(path, error));
        let paths = paths.iter().map(absolute).collect::<Result<Vec<_>, _>>()?;
        let loaded = Mutex::new(Loaded {
            stamps: stamps(&paths),
            value: Arc::new(load(&paths)?),
            failure: None,
        });
        Ok(Reloading { paths, load, loaded })
    }

    /// Returns the value of the files as they are now.
    pub fn current(&self) -> Result<Arc<T>, SettingsError> {
        // Waiting could block for ever: after `fork`, the thread that holds the lock no longer exists.
        let Ok(mut loaded) = self.loaded.try_lock() else {
            return (self.load)(&self.paths).map(Arc::new);
        };
        let stamps = stamps(&self.paths);
        if stamps != loaded.stamps {
            let value = (self.load)(&self.paths).inspect_err(|error| {
                if loaded.failure.replace(error.clone()).as_ref() != Some(error) {
                    tracing::warn!(%error, "a changed TLS file cannot be loaded");
                }
            })?;
            tracing::info!(file = %self.paths[0].display(), "reloaded a TLS file");
            *loaded = Loaded {
                value: Arc::new(value),
                stamps,
                failure: None,
            };
        }
        Ok(loaded.value.clone())
    }

    /// Like [`Reloading::current`], but keeps the previous value while the files are invalid. A certificate
    /// and its key cannot be replaced in one step.
    pub fn last_valid(&self) -> Result<Arc<T>, SettingsError> {
        self.current().or_else(|error| {
            self.loaded
                .try_lock()
                .map(|loaded| loaded.value.clone())
                .map_err(|_| error)
        })
    }
}

fn stamps(paths: &[PathBuf]) -> Vec<Option<Stamp>> {
    let stamp = |path: &PathBuf| {
        // A pipe, as from a shell's process substitution, can be read only once.
        let file = path.metadata().ok().filter(|file| file.is_file())?;
        Some(Stamp {
            inode: file.ino(),
            size_bytes: file.len(),
            changed: (file.ctime(), file.ctime_nsec()),
        })
    };
    paths.iter().map(stamp).collect()
}
