//! Saves the host's registrations of services, so that they survive a restart of its server.
//!
//! They are in the folder `registrations-1` of the data directory: a JSON file for each instance, and a file with the
//! host's lease. Another format gets another folder, so that an older release never misreads it.

use std::fs::{self, DirBuilder, File};
use std::io;
use std::os::unix::fs::{DirBuilderExt, MetadataExt};
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime};

use data_encoding::HEXLOWER;
use ring::digest::{SHA256, digest};

use crate::Settings;
use crate::entry::InstanceRecord;

const LEASE_FILE: &str = "lease";

pub(crate) struct SavedRegistrations {
    folder: PathBuf,
    /// The boot id, the directory's device and inode, and the host's name. It is saved with the lease, so that a copy
    /// of the directory does not use the original's lease. The boot id is needed because a machine image keeps its
    /// inodes.
    owner: String,
    /// The TTL that the settings want for the host's lease.
    ttl: Duration,
    /// Whether the data directory also holds the store, as that of a cluster's member does.
    is_member: bool,
}

impl SavedRegistrations {
    pub fn new(settings: &Settings) -> SavedRegistrations {
        let boot = cfgstore_os::boot_id();
        let (device, inode) = fs::metadata(&settings.data_dir).map_or((0, 0), |dir| (dir.dev(), dir.ino()));
        SavedRegistrations {
            folder: settings.data_dir.join(cfgstore_os::data_dir::REGISTRATIONS),
            owner: format!("{boot} {device} {inode} {}", settings.host),
            ttl: settings.host_ttl,
            is_member: settings.is_member,
        }
    }

    /// Reads all records. A damaged file is only logged, because it must not keep the host from serving its
    /// configuration.
    pub fn load_records(&self) -> Vec<InstanceRecord> {
        // The folder does not exist before the first registration.
        let Ok(entries) = fs::read_dir(&self.folder) else {
            return Vec::new();
        };
        let paths = entries.filter_map(Result::ok).map(|entry| entry.path());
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

    /// Returns the lines of the lease's file: its id, its TTL in milliseconds, and its owner. Missing lines are empty.
    /// Earlier releases wrote only the id, and take a new lease if the file has more lines.
    fn read_lease_file(&self) -> [String; 3] {
        let text = fs::read_to_string(self.folder.join(LEASE_FILE)).unwrap_or_default();
        let mut lines = text.lines();
        std::array::from_fn(|_| lines.next().unwrap_or_default().to_owned())
    }

    /// Returns the host's lease, or 0 unless it is certainly its own and has the TTL of the settings.
    pub fn lease(&self) -> i64 {
        let [id, ttl_ms, owner] = self.read_lease_file();
        let is_own = owner == self.owner && ttl_ms.parse() == Ok(self.ttl.as_millis());
        // Earlier releases saved no owner. A member may still reuse such a lease: its directory holds the store, so a
        // copy of the directory cannot share the lease with the original.
        let is_inherited = owner.is_empty() && self.is_member;
        if !is_own && !is_inherited {
            return 0;
        }
        id.parse().unwrap_or(0)
    }

    /// Returns how long ago this host was last known to run with its lease, from the modification time of the lease's
    /// file. Returns `None` if that is unknown, or if the file has another owner.
    pub fn downtime(&self) -> Option<Duration> {
        let [_, _, owner] = self.read_lease_file();
        let modified = fs::metadata(self.folder.join(LEASE_FILE)).ok()?.modified().ok()?;
        if !owner.is_empty() && owner != self.owner {
            return None;
        }
        modified.elapsed().ok()
    }

    /// Records that the host runs, by touching the lease's file in the background. If that fails, the next start only
    /// distrusts the saved states.
    pub fn touch_lease_file(&self) {
        let path = self.folder.join(LEASE_FILE);
        tokio::task::spawn_blocking(|| {
            File::options()
                .write(true)
                .open(path)?
                .set_modified(SystemTime::now())
        });
    }

    /// Saves the host's lease. 0 removes the file.
    pub async fn set_lease(&self, lease: i64) -> io::Result<()> {
        let content =
            (lease != 0).then(|| format!("{lease}\n{}\n{}\n", self.ttl.as_millis(), self.owner).into());
        self.replace_file(LEASE_FILE.to_owned(), content).await
    }

    /// Saves the record of an instance, or with `None` removes it. The file is named after a hash of the id.
    pub async fn save_record(&self, id: &str, record: Option<&InstanceRecord>) -> io::Result<()> {
        let hash = digest(&SHA256, id.as_bytes());
        let name = HEXLOWER.encode(&hash.as_ref()[..16]);
        self.replace_file(name + ".json", record.map(serde_json::to_vec).transpose()?)
            .await
    }

    /// Durably replaces a file, or removes it if there is no content.
    async fn replace_file(&self, name: String, content: Option<Vec<u8>>) -> io::Result<()> {
        let folder = self.folder.clone();
        let path = self.folder.join(name);
        let work = move || match content {
            Some(content) => write_private_file(&folder, &path, &content),
            None if path.exists() => {
                fs::remove_file(path)?;
                File::open(folder)?.sync_all()
            }
            None => Ok(()),
        };
        tokio::task::spawn_blocking(work).await?
    }
}

fn write_private_file(folder: &Path, path: &Path, content: &[u8]) -> io::Result<()> {
    // The folder and its files are private, because the headers of a check may hold a password.
    if !folder.exists() {
        DirBuilder::new().mode(0o700).create(folder)?;
        File::open(folder.join(".."))?.sync_all()?;
    }
    cfgstore_os::replace_file(path, content, 0o600)
}
