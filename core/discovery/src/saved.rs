//! The folder `registrations-1` in the data directory: a JSON file for each instance, and the host's lease.
//! Another format gets another folder, so that an older release never misreads it.

use std::fs::{self, DirBuilder, File};
use std::io;
use std::os::unix::fs::{DirBuilderExt, MetadataExt};
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime};

use ring::digest::{SHA256, digest};

use crate::Settings;
use crate::entry::Record;

const LEASE: &str = "lease";

pub(crate) struct Saved {
    folder: PathBuf,
    /// Differs for a copy of the directory: an image of a machine keeps its inodes, but boots again.
    owner: String,
    ttl: Duration,
    is_member: bool,
}

impl Saved {
    pub fn of(settings: &Settings) -> Saved {
        let boot = fs::read_to_string("/proc/sys/kernel/random/boot_id").unwrap_or_default();
        let (device, inode) = fs::metadata(&settings.data_dir).map_or((0, 0), |dir| (dir.dev(), dir.ino()));
        Saved {
            folder: settings.data_dir.join(cfgstore_os::data_dir::REGISTRATIONS),
            owner: format!("{} {device} {inode} {}", boot.trim(), settings.host),
            ttl: settings.host_ttl,
            is_member: settings.is_member,
        }
    }

    /// Reads all records. A damaged file must not keep the host from serving its configuration.
    pub fn records(&self) -> Vec<Record> {
        let paths = fs::read_dir(&self.folder)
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

    /// Returns the lines of the lease's file: its id, its TTL in milliseconds, and its owner. Earlier releases wrote only
    /// the id, and take a new lease if they find more.
    fn lease_lines(&self) -> [String; 3] {
        let text = fs::read_to_string(self.folder.join(LEASE)).unwrap_or_default();
        let mut lines = text.lines();
        std::array::from_fn(|_| lines.next().unwrap_or_default().to_owned())
    }

    /// Returns the host's lease, or 0 unless it is certainly its own and has the TTL of the settings.
    pub fn lease(&self) -> i64 {
        let [id, ttl_ms, owner] = self.lease_lines();
        let fits = owner == self.owner && ttl_ms.parse() == Ok(self.ttl.as_millis());
        // A lease without an owner is safe for a member, because a copy of its directory is another store.
        let is_inherited = owner.is_empty() && self.is_member;
        id.parse().ok().filter(|_| fits || is_inherited).unwrap_or(0)
    }

    /// Returns how long ago this host was last known to run with its lease.
    pub fn absence(&self) -> Option<Duration> {
        let [_, _, owner] = self.lease_lines();
        let modified = fs::metadata(self.folder.join(LEASE)).ok()?.modified().ok()?;
        modified
            .elapsed()
            .ok()
            .filter(|_| owner.is_empty() || owner == self.owner)
    }

    /// Records that the host runs. If that fails, the next start only distrusts the saved states.
    pub fn note_presence(&self) {
        let path = self.folder.join(LEASE);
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
            (lease != 0).then(|| format!("{lease}\n{}\n{}\n", self.ttl.as_millis(), self.owner).into()),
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
        let (folder, path) = (self.folder.clone(), self.folder.join(name));
        let work = move || {
            match content {
                Some(content) => return write(&folder, &path, &content),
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
    cfgstore_os::replace_file(path, content, 0o600)
}
