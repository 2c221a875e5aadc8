//! Writes and reads an unsealed backup, which is also the content of a sealed one.
//!
//! It is a gzipped tar file with `backup.json`, the [`Manifest`], followed by `snapshot.db`, the store in etcd's
//! format. The private keys of the cluster's CA are always encrypted with the master key.

use std::io::{self, BufRead, Read, Write};

use cfgstore_client::seal::master::MasterKeys;
use cfgstore_etcd_snapshot::{EtcdSnapshot, TRAILER_BYTES};
use cfgstore_join::{Address, Keychain};
use flate2::{Compression, bufread::GzDecoder, write::GzEncoder};
use serde::{Deserialize, Serialize};
use zeroize::Zeroizing;

const MANIFEST_FILE: &str = "backup.json";
const SNAPSHOT_FILE: &str = "snapshot.db";
const TAR_BLOCK_BYTES: u64 = 512;
const MAX_MANIFEST_BYTES: u64 = 1 << 20;
/// The name to which the envelope of the CA's keys is bound.
const CA_KEYS: &[u8] = b"backup.json/sealed_ca_keys";

/// The content of `backup.json`: the facts that a new machine needs besides the snapshot. An incompatible version must
/// use another file name.
#[derive(Clone, Default, Serialize, Deserialize)]
pub struct Manifest {
    /// When the backup was taken, in Unix milliseconds.
    pub time_ms: i64,
    /// The cluster's CA, if the cluster comes from `cfgctl cluster create`. It lacks its private keys if no master key
    /// has opened `sealed_ca_keys`.
    pub keychain: Option<Keychain>,
    /// The private keys of the `keychain`, in an envelope of the master key. Only releases up to 0.6.0 wrote them into
    /// the keychain itself.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub sealed_ca_keys: Option<String>,
    /// Whether the whole file was sealed, which proves that a holder of the master key wrote it.
    #[serde(skip)]
    pub is_sealed: bool,
    /// Whether the file is a plain snapshot, which has no manifest of its own.
    #[serde(skip)]
    pub is_snapshot: bool,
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

impl Manifest {
    /// Returns whether this is a cluster's backup whose CA cannot issue certificates, because its key stays sealed.
    pub fn lacks_ca_key(&self) -> bool {
        self.keychain
            .as_ref()
            .is_some_and(|keychain| keychain.keys.is_empty())
    }

    /// Returns the keychain for a restored cluster. If the backup [lacks the CA's key](Manifest::lacks_ca_key), it has a
    /// new CA.
    pub fn usable_keychain(&self) -> cfgstore_client::Result<Option<Keychain>> {
        match &self.keychain {
            Some(keychain) if self.lacks_ca_key() => {
                Keychain::new(keychain.authorities.certificate_secs).map(Some)
            }
            keychain => Ok(keychain.clone()),
        }
    }

    /// Moves the CA's keys into their envelope. Without a master key, they are left out.
    fn seal_ca_keys(&mut self, master: &MasterKeys) -> io::Result<()> {
        let Some(keychain) = &mut self.keychain else {
            return Ok(());
        };
        let keys = Zeroizing::new(serde_json::to_vec(&std::mem::take(&mut keychain.keys))?);
        if !master.is_empty() {
            let envelope = master.seal(CA_KEYS, &keys)?;
            self.sealed_ca_keys = Some(String::from_utf8(envelope).map_err(io::Error::other)?);
        }
        Ok(())
    }

    /// Puts the CA's keys back into the keychain, if one of the master keys opens them.
    fn open_ca_keys(&mut self, masters: &MasterKeys) -> io::Result<()> {
        if let Some(keychain) = &mut self.keychain
            && let Some(envelope) = &self.sealed_ca_keys
            && let Some(keys) = masters.open(CA_KEYS, envelope.as_bytes())
        {
            keychain.keys = serde_json::from_slice(&keys)?;
        }
        Ok(())
    }
}

/// Returns the header of a private file in a tar archive.
pub(crate) fn entry_header(time_ms: i64, size_bytes: u64) -> tar::Header {
    let mut header = tar::Header::new_gnu();
    header.set_mode(0o600);
    header.set_mtime(time_ms as u64 / 1_000);
    header.set_size(size_bytes);
    header
}

/// Returns the next entry, which must have this name.
pub(crate) fn next_entry<'a, R: Read>(
    entries: &mut tar::Entries<'a, R>,
    name: &str,
) -> io::Result<tar::Entry<'a, R>> {
    let entry = entries.next().transpose()?;
    let entry = entry.filter(|entry| *entry.path_bytes() == *name.as_bytes());
    entry.ok_or_else(|| io::Error::other(format!("it lacks {name}")))
}

/// Writes an archive, in which the first of the `master` keys seals the CA's keys.
pub(crate) fn write_archive(
    to: impl Write,
    manifest: &Manifest,
    snapshot: &EtcdSnapshot,
    master: &MasterKeys,
) -> io::Result<()> {
    let mut manifest = manifest.clone();
    manifest.seal_ca_keys(master)?;
    let header = |size_bytes| entry_header(manifest.time_ms, size_bytes);

    let mut archive = tar::Builder::new(GzEncoder::new(to, Compression::fast()));
    let json = serde_json::to_vec_pretty(&manifest)?;
    archive.append_data(&mut header(json.len() as u64), MANIFEST_FILE, &json[..])?;

    // The `tar` crate takes an entry's content from a reader, but a snapshot can only be sent to a writer. So the crate
    // gets empty content and writes only the header. The content and its padding are added here.
    let bytes = snapshot.database_bytes() + TRAILER_BYTES;
    archive.append_data(&mut header(bytes), SNAPSHOT_FILE, io::empty())?;
    snapshot.write_to(archive.get_mut())?;
    let padding = bytes.next_multiple_of(TAR_BLOCK_BYTES) - bytes;
    archive.get_mut().write_all(&vec![0; padding as usize])?;
    archive.into_inner()?.finish().map(drop)
}

/// Reads the manifest. With `snapshot`, it also extracts the snapshot there, and reads `from` to its end.
pub(crate) fn read_archive(
    from: &mut dyn BufRead,
    masters: &MasterKeys,
    snapshot: Option<&mut dyn Write>,
) -> io::Result<Manifest> {
    let mut archive = tar::Archive::new(GzDecoder::new(from));
    // The entries must come in the order in which `write_archive` writes them.
    let mut entries = archive.entries()?.raw(true);
    let json = next_entry(&mut entries, MANIFEST_FILE)?.take(MAX_MANIFEST_BYTES);
    let mut manifest: Manifest = serde_json::from_reader(json)?;
    manifest.open_ca_keys(masters)?;

    if let Some(snapshot) = snapshot {
        io::copy(&mut next_entry(&mut entries, SNAPSHOT_FILE)?, snapshot)?;
        // Gzip verifies its checksum only at the end of its stream, and age that nothing was cut off or appended.
        let mut decoder = archive.into_inner();
        io::copy(&mut decoder, &mut io::sink())?;
        io::copy(decoder.into_inner(), &mut io::sink())?;
    }
    Ok(manifest)
}
