//! A backup is a gzipped tar file with `backup.json`, the [`Manifest`], followed by `snapshot.db` in etcd's format.

use std::fs::File;
use std::io::{self, Read, Write};

use cfgstore_etcd_snapshot::{EtcdSnapshot, TRAILER_BYTES};
use cfgstore_join::{Address, Keychain};
use flate2::{Compression, read::GzDecoder, write::GzEncoder};
use serde::{Deserialize, Serialize};

const MANIFEST: &str = "backup.json";
const SNAPSHOT: &str = "snapshot.db";
const MAX_MANIFEST_BYTES: u64 = 1 << 20;

/// What a new machine needs besides the snapshot. An incompatible version must use another file name.
#[derive(Default, Serialize, Deserialize)]
pub struct Manifest {
    /// In Unix milliseconds.
    pub time_ms: i64,
    /// Set for a cluster from `cfgctl cluster create`.
    pub keychain: Option<Keychain>,
    /// The names and addresses of its members, starting with the one that took the backup.
    pub members: Vec<(String, Address)>,
    /// Changes with the permanent identities, the reusable tokens and the CA.
    pub membership_hash: u64,
    /// Whether flags have set up the cluster.
    pub is_manual_cluster: bool,
}

/// Writes a backup.
pub fn pack(to: &File, manifest: &Manifest, snapshot: &EtcdSnapshot) -> io::Result<()> {
    let mut archive = tar::Builder::new(GzEncoder::new(to, Compression::fast()));
    let (mut header, json) = (tar::Header::new_gnu(), serde_json::to_vec_pretty(manifest)?);
    header.set_mode(0o600);
    header.set_mtime(manifest.time_ms as u64 / 1_000);
    header.set_size(json.len() as u64);
    archive.append_data(&mut header, MANIFEST, &json[..])?;
    // The library takes content from a reader, but a snapshot needs a writer.
    let bytes = snapshot.database_bytes() + TRAILER_BYTES;
    header.set_size(bytes);
    archive.append_data(&mut header, SNAPSHOT, io::empty())?;
    snapshot.write_to(archive.get_mut())?;
    let padding = bytes.next_multiple_of(512) - bytes;
    archive.get_mut().write_all(&vec![0; padding as usize])?;
    archive.into_inner()?.finish().map(drop)
}

/// Reads the manifest. With `snapshot`, it also extracts the snapshot there and verifies the archive's checksum.
pub fn unpack(from: File, snapshot: Option<&File>) -> io::Result<Manifest> {
    let mut archive = tar::Archive::new(GzDecoder::new(from));
    let mut entries = archive.entries()?.raw(true);
    let mut next = |name: &str| {
        let entry = entries.next().transpose()?;
        let entry = entry.filter(|entry| *entry.path_bytes() == *name.as_bytes());
        entry.ok_or_else(|| io::Error::other(format!("it lacks {name}")))
    };
    let manifest = serde_json::from_reader(next(MANIFEST)?.take(MAX_MANIFEST_BYTES))?;
    if let Some(mut snapshot) = snapshot {
        io::copy(&mut next(SNAPSHOT)?, &mut snapshot)?;
        io::copy(&mut archive.into_inner(), &mut io::sink())?;
    }
    Ok(manifest)
}
