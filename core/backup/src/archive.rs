//! Writes and reads the file of a backup.
//!
//! It is a gzipped tar file with `backup.json`, the [`Manifest`], followed by `snapshot.db`, the store in etcd's
//! format.

use std::fs::File;
use std::io::{self, Read, Write};
use std::os::unix::fs::{FileExt, MetadataExt};
use std::path::Path;

use cfgstore_client::seal::master::MasterKeys;
use cfgstore_etcd_snapshot::{EtcdSnapshot, SnapshotError, SnapshotFile, TRAILER_BYTES};
use cfgstore_join::{Address, Keychain};
use flate2::{Compression, read::GzDecoder, write::GzEncoder};
use serde::{Deserialize, Serialize};

use crate::{OpenError, load_local_master_keys};

const MANIFEST_FILE: &str = "backup.json";
const SNAPSHOT_FILE: &str = "snapshot.db";
const GZIP_MAGIC: [u8; 2] = [0x1f, 0x8b];
const TAR_BLOCK_BYTES: u64 = 512;
const MAX_MANIFEST_BYTES: u64 = 1 << 20;

/// The content of `backup.json`: the facts that a new machine needs besides the snapshot. An incompatible version must
/// use another file name.
#[derive(Clone, Default, Serialize, Deserialize)]
pub struct Manifest {
    /// When the backup was taken, in Unix milliseconds.
    pub time_ms: i64,
    /// The cluster's CA with its keys, if the cluster comes from `cfgctl cluster create`.
    pub keychain: Option<Keychain>,
    /// The names and addresses of its members, starting with the one that took the backup.
    pub members: Vec<(String, Address)>,
    /// A hash that changes with the permanent identities, the reusable tokens and the CA.
    pub membership_hash: u64,
    /// The store's [`access_hash`](crate::access_hash).
    #[serde(default)]
    pub access_hash: u64,
    /// Whether the cluster was set up with the server's flags, as with etcd.
    pub is_manual_cluster: bool,
    /// The member's --on-backup command, which runs after each backup. It is saved because a new machine lacks that
    /// setting. A restore never runs it.
    pub hook: Option<String>,
}

/// Writes a backup.
pub fn write_archive(to: &File, manifest: &Manifest, snapshot: &EtcdSnapshot) -> io::Result<()> {
    let mut archive = tar::Builder::new(GzEncoder::new(to, Compression::fast()));
    let json = serde_json::to_vec_pretty(manifest)?;
    let mut header = tar::Header::new_gnu();
    header.set_mode(0o600);
    header.set_mtime(manifest.time_ms as u64 / 1_000);
    header.set_size(json.len() as u64);
    archive.append_data(&mut header, MANIFEST_FILE, &json[..])?;

    // The `tar` crate takes an entry's content from a reader, but a snapshot can only be sent to a writer. So the crate
    // gets empty content and writes only the header. The content and its padding are added here.
    let bytes = snapshot.database_bytes() + TRAILER_BYTES;
    header.set_size(bytes);
    archive.append_data(&mut header, SNAPSHOT_FILE, io::empty())?;
    snapshot.write_to(archive.get_mut())?;
    let padding = bytes.next_multiple_of(TAR_BLOCK_BYTES) - bytes;
    archive.get_mut().write_all(&vec![0; padding as usize])?;
    archive.into_inner()?.finish().map(drop)
}

/// Opens a backup or a plain snapshot. A backup is extracted into a nameless file in `scratch_dir`. A plain snapshot
/// gets a default manifest with the modification time of its file.
pub fn open_file(
    file: File,
    path: &Path,
    scratch_dir: &Path,
    skip_hash_check: bool,
    _keys: &MasterKeys,
) -> Result<(Manifest, SnapshotFile), OpenError> {
    let io_error = SnapshotError::io(path);
    let metadata = file.metadata().map_err(io_error)?;
    // A plain snapshot must be a regular file. Anything else, such as a pipe, is assumed to carry an archive.
    if metadata.is_file() && !is_gzipped(&file) {
        let manifest = Manifest {
            time_ms: metadata.mtime().saturating_mul(1_000),
            ..Manifest::default()
        };
        return Ok((manifest, SnapshotFile::of_file(file, path, skip_hash_check)?));
    }

    let io_error = |error| {
        io_error(io::Error::other(format!(
            "{error} (while extracting it into {})",
            scratch_dir.display()
        )))
    };
    let extracted = tempfile::tempfile_in(scratch_dir).map_err(io_error)?;
    let manifest = read_archive(file, Some(&extracted)).map_err(io_error)?;
    Ok((manifest, SnapshotFile::of_file(extracted, path, skip_hash_check)?))
}

fn is_gzipped(file: &File) -> bool {
    let mut start = [0; 2];
    file.read_exact_at(&mut start, 0).is_ok() && start == GZIP_MAGIC
}

/// Like [`open_file`], with the directory for temporary files.
pub fn open(
    path: &Path,
    skip_hash_check: bool,
    keys: &MasterKeys,
) -> Result<(Manifest, SnapshotFile), OpenError> {
    let file = File::open(path).map_err(SnapshotError::io(path))?;
    open_file(file, path, &cfgstore_os::scratch_dir(), skip_hash_check, keys)
}

/// Returns the keys with which this machine can open a backup: those in its data directory, and the recovery key.
pub fn available_master_keys(data_dir: &Path, recovery_key: Option<&MasterKeys>) -> MasterKeys {
    let mut keys = load_local_master_keys(data_dir);
    keys.extend(recovery_key.cloned().unwrap_or_default());
    keys
}

/// Reads the manifest. With `snapshot`, it also extracts the snapshot there and verifies the archive's checksum.
pub fn read_archive(from: File, snapshot: Option<&File>) -> io::Result<Manifest> {
    let mut archive = tar::Archive::new(GzDecoder::new(from));
    // The entries must come in the order in which `write_archive` writes them.
    let mut entries = archive.entries()?.raw(true);
    let mut next_entry = |name: &str| {
        let entry = entries.next().transpose()?;
        let entry = entry.filter(|entry| *entry.path_bytes() == *name.as_bytes());
        entry.ok_or_else(|| io::Error::other(format!("it lacks {name}")))
    };

    let manifest = serde_json::from_reader(next_entry(MANIFEST_FILE)?.take(MAX_MANIFEST_BYTES))?;
    if let Some(mut snapshot) = snapshot {
        io::copy(&mut next_entry(SNAPSHOT_FILE)?, &mut snapshot)?;
        // Gzip's checksum is verified only when the stream is read to its end.
        io::copy(&mut archive.into_inner(), &mut io::sink())?;
    }
    Ok(manifest)
}
