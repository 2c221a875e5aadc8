//! The folder `registrations-1` in the data directory: a JSON file for each instance, and the id of the host's lease.
//! Another format gets another folder, so that an older release never misreads it.

use std::fs::{self, DirBuilder, File, OpenOptions};
use std::io::{self, Write};
use std::os::unix::fs::{DirBuilderExt, OpenOptionsExt};
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime};

use ring::digest::{SHA256, digest};

use crate::entry::Record;

const LEASE: &str = "lease";

pub(crate) struct Saved(PathBuf);

impl Saved {
    pub fn in_data_dir(data_dir: &Path) -> Saved {
        Saved(data_dir.join("registrations-1"))
    }

    /// Reads all records. A damaged file must not keep the host from serving its configuration.
    pub fn records(&self) -> Vec<Record> {
        let paths = fs::read_dir(&self.0)
            .into_iter()
            .flatten()
            .flatten()
            .map(|entry| entry.path());
        let read = |path: PathBuf| {
            let record = fs::read(&path).and_then(|bytes| Ok(serde_json::from_slice(&bytes)?));
            let file = path.display();
            record
                .inspect_err(|error| tracing::error!(%file, %error, "a saved registration cannot be read; register it again"))
                .ok()
        };
        paths
            .filter(|path| path.extension().is_some_and(|end| end == "json"))
            .filter_map(read)
            .collect()
    }

    /// Returns the host's lease, or 0.
    pub fn lease(&self) -> i64 {
        let text = fs::read_to_string(self.0.join(LEASE)).unwrap_or_default();
        text.trim().parse().unwrap_or(0)
    }

    /// Returns how long ago the host was last known to run with its lease.
    pub fn absence(&self) -> Option<Duration> {
        fs::metadata(self.0.join(LEASE))
            .ok()?
            .modified()
            .ok()?
            .elapsed()
            .ok()
    }

    /// Records that the host runs. If that fails, the next start only distrusts the saved states.
    pub fn note_presence(&self) {
        let path = self.0.join(LEASE);
        tokio::task::spawn_blocking(|| {
            File::options()
                .write(true)
                .open(path)?
                .set_modified(SystemTime::now())
        });
    }

    pub async fn set_lease(&self, lease: i64) -> io::Result<()> {
        self.replace(
            LEASE.to_owned(),
            (lease != 0).then(|| format!("{lease}\n").into()),
        )
        .await
    }

    /// Saves the record of an instance, or removes it.
    pub async fn set(&self, id: &str, record: Option<&Record>) -> io::Result<()> {
        let hash = digest(&SHA256, id.as_bytes());
        let name = String::from_iter(hash.as_ref()[..16].iter().map(|byte| format!("{byte:02x}")));
        self.replace(name + ".json", record.map(serde_json::to_vec).transpose()?)
            .await
    }

    async fn replace(&self, name: String, content: Option<Vec<u8>>) -> io::Result<()> {
        let (folder, path) = (self.0.clone(), self.0.join(name));
        let work = move || {
            match content {
                Some(content) => write(&folder, &path, &content)?,
                None if path.exists() => fs::remove_file(path)?,
                None => return Ok(()),
            }
            File::open(folder)?.sync_all()
        };
        tokio::task::spawn_blocking(work).await?
    }
}

fn write(folder: &Path, path: &Path, content: &[u8]) -> io::Result<()> {
    // The headers of a check may hold a password.
    if !folder.exists() {
        DirBuilder::new().mode(0o700).create(folder)?;
        File::open(folder.join(".."))?.sync_all()?;
    }
    let new = path.with_extension("new");
    let mut file = OpenOptions::new()
        .write(true)
        .create(true)
        .truncate(true)
        .mode(0o600)
        .open(&new)?;
    file.write_all(content)?;
    file.sync_all()?;
    fs::rename(new, path)
}
