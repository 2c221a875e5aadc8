//! The master keys, with which a cluster protects its backups and the secrets of its environments.
//!
//! Each environment has *data keys*, which encrypt its secrets. The store holds those in *envelopes*, encrypted with a
//! master key. Master keys are only files on the members, so a backup of the store alone reveals no secret.
//!
//! A store begins with one master key, and gains another each time that the key is replaced or lost. A key file has one
//! key in base64 on each line, and `#` begins a comment. The *recovery key*, which an administrator keeps, is a copy of
//! such a file.
//!
//! An *environment* is an application's set of variables, and a *member* is a server with a replica of the store. For
//! each master key, the store holds a *check*: an envelope with empty content that only this key opens. It tells a
//! member whether a key belongs to this store.

use std::fs::{self, File};
use std::io::{self, Read};
use std::path::Path;

use cfgstore_os::data_dir::MASTER_KEYS;
use zeroize::Zeroizing;

use crate::{Keyring, MAX_KEYS, SealError, managed_id};

/// The store key under which the [checks](MasterKeys::check) are kept, one on each line. The last is that of the
/// current master key.
pub const CHECKS_KEY: &str = "/_cfgstore/env/master";
/// The store key with the check of the master key that seals whole backups. It exists once an administrator has shown a
/// copy of that key, and is never removed, so that a store never returns to unsealed backups.
pub const SEALING_CHECK_KEY: &str = "/_cfgstore/env/sealing";
/// The prefix of the store keys under which the data keys are kept. The environment's name follows it. The value has
/// one envelope on each line, and the last holds the current data key.
pub const DATA_KEYS_PREFIX: &str = "/_cfgstore/env/keys/";
/// Holds the check of the master key whose recovery key the administrator has saved.
pub const SAVED_CHECK_KEY: &str = "/_cfgstore/env/saved";

const MAX_FILE_BYTES: u64 = 16 << 10;
/// Each master key is a keyring of its own, in which it has this id.
const MASTER_KEY_ID: &str = "master";
const FILE_HEADER: &str =
    "# With a backup of its cfgstore, this key decrypts all secrets of environments. Keep them apart.\n";

/// Returns the non-empty lines of a *record*: the value at [`CHECKS_KEY`], or one below [`DATA_KEYS_PREFIX`].
pub fn lines(record: &[u8]) -> impl DoubleEndedIterator<Item = &[u8]> {
    record
        .split(|byte| *byte == b'\n')
        .filter(|line| !line.is_empty())
}

/// How a member protects its next backup.
pub struct BackupKey {
    /// The master key that seals it. It is empty if the store has none, or this member lacks it.
    pub master: MasterKeys,
    /// Whether that key seals the whole backup, and not only the private keys of the cluster's CA.
    pub seals_everything: bool,
}

/// Any number of master keys. The first one encrypts.
#[derive(Clone, Debug, Default)]
pub struct MasterKeys(Vec<Keyring>);

impl MasterKeys {
    /// Creates one random key.
    pub fn generate() -> io::Result<MasterKeys> {
        let key = Keyring::generate(MASTER_KEY_ID, Vec::new()).map_err(io::Error::other)?;
        Ok(MasterKeys(vec![key]))
    }

    /// Parses the content of a file. The error quotes none of it.
    pub fn parse(content: &[u8]) -> io::Result<MasterKeys> {
        let text = cfgstore_common::text::decode(content).map_err(|error| {
            io::Error::new(
                io::ErrorKind::InvalidData,
                format!("it is not a key of 32 bytes in base64: {error}"),
            )
        })?;
        let text = Zeroizing::new(text.into_owned());
        let keys: Option<Vec<_>> = text
            .lines()
            .flat_map(split_keys)
            // One more than the limit suffices to detect a file with too many keys.
            .take(MAX_KEYS + 1)
            .map(|base64| Keyring::of_keys([(MASTER_KEY_ID, base64)]))
            .collect();

        match keys {
            Some(keys) if (1..=MAX_KEYS).contains(&keys.len()) => Ok(MasterKeys(keys)),
            _ => Err(io::Error::new(
                io::ErrorKind::InvalidData,
                "it is not a key of 32 bytes in base64",
            )),
        }
    }

    /// Reads a file.
    pub fn read(path: &Path) -> io::Result<MasterKeys> {
        let mut content = Zeroizing::new(Vec::new());
        File::open(path)?.take(MAX_FILE_BYTES).read_to_end(&mut content)?;
        MasterKeys::parse(&content)
    }

    /// Reads the keys in a data directory. A damaged file counts as missing, so that the key can be supplied again.
    pub fn load(data_dir: &Path) -> MasterKeys {
        let dir = data_dir.join(MASTER_KEYS);
        let mut keys = MasterKeys::default();
        for entry in fs::read_dir(&dir).into_iter().flatten().flatten() {
            let file = entry.path();
            if file.extension().is_some_and(|extension| extension == "key") {
                keys.extend(MasterKeys::read(&file).unwrap_or_default());
            }
        }

        // Sync the folders before the keys are used. Their writer may have been killed before its own sync, and a power
        // cut could then still lose a key.
        if !keys.is_empty() {
            for folder in [&dir, data_dir] {
                let _ = File::open(folder).and_then(|opened| opened.sync_all());
            }
        }
        keys
    }

    /// Durably adds these keys to a data directory. Each call writes a new file, so no key is ever overwritten.
    pub fn save(&self, data_dir: &Path) -> io::Result<()> {
        if self.is_empty() {
            return Ok(());
        }
        let dir = data_dir.join(MASTER_KEYS);
        cfgstore_os::create_dirs(&dir, 0o700)?;
        let file = dir.join(format!("{:016x}.key", random_u64()?));
        cfgstore_os::replace_file(&file, self.to_text().as_bytes(), 0o600)
    }

    /// Returns the content of a file.
    pub fn to_text(&self) -> Zeroizing<String> {
        let mut text = Zeroizing::new(String::with_capacity(FILE_HEADER.len() + 64 * self.0.len()));
        text.push_str(FILE_HEADER);
        for key in &self.0 {
            // The file leaves out the id and its colon.
            text.push_str(&key.to_line()[MASTER_KEY_ID.len() + 1..]);
            text.push('\n');
        }
        text
    }

    /// Returns whether there is no key.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Returns the number of keys.
    pub fn len(&self) -> usize {
        self.0.len()
    }

    /// Adds further keys.
    pub fn extend(&mut self, others: MasterKeys) {
        self.0.extend(others.0);
    }

    /// Returns a *check* of the first key: an empty envelope that only this key opens. [`MasterKeys::matching`] uses
    /// it.
    pub fn check(&self) -> io::Result<Vec<u8>> {
        self.seal(CHECKS_KEY.as_bytes(), b"")
    }

    /// Returns the keys that open one of the `checks`, in the order of those. `checks` has one check on each line.
    pub fn matching(&self, checks: &[u8]) -> MasterKeys {
        let key_of = |check| {
            self.0
                .iter()
                .find(|master| master.open(CHECKS_KEY.as_bytes(), check).is_ok())
        };
        MasterKeys(lines(checks).filter_map(key_of).cloned().collect())
    }

    /// Returns the keys that open none of the `checks`.
    pub fn except(&self, checks: &[u8]) -> MasterKeys {
        let is_new =
            |key: &&Keyring| lines(checks).all(|check| key.open(CHECKS_KEY.as_bytes(), check).is_err());
        MasterKeys(self.0.iter().filter(is_new).cloned().collect())
    }

    /// Generates a data key, and returns it in an envelope. The envelope is bound to `store_key`, under which it will
    /// be stored, and does not open anywhere else.
    pub fn new_data_key(&self, store_key: &[u8]) -> io::Result<Vec<u8>> {
        let new = Keyring::generate(&managed_id(random_u64()?), Vec::new()).map_err(io::Error::other)?;
        self.seal(store_key, new.to_line().as_bytes())
    }

    /// Decrypts the data keys in `record`, the value at `store_key`. Envelopes that none of these master keys opens are
    /// skipped, and `None` means that none has opened.
    pub fn data_keys(&self, store_key: &[u8], record: &[u8]) -> Option<Keyring> {
        let open = |envelope| {
            let line = self.open(store_key, envelope)?;
            Keyring::from_line(str::from_utf8(&line).ok()?)
        };
        lines(record).filter_map(open).reduce(Keyring::followed_by)
    }

    /// Returns the bytes of each key, from which further keys can be derived.
    pub fn secrets(&self) -> impl Iterator<Item = &[u8]> {
        self.0.iter().map(Keyring::primary_secret)
    }

    /// Decrypts the result of [`MasterKeys::seal`], if one of these keys opens it.
    pub fn open(&self, store_key: &[u8], envelope: &[u8]) -> Option<Zeroizing<Vec<u8>>> {
        let mut keys = self.0.iter();
        keys.find_map(|master| master.open(store_key, envelope).ok())
            .map(Zeroizing::new)
    }

    /// Encrypts `plain` with the first master key, and binds the result to `store_key`.
    pub fn seal(&self, store_key: &[u8], plain: &[u8]) -> io::Result<Vec<u8>> {
        let first = self.0.first().ok_or(io::ErrorKind::NotFound)?;
        first
            .seal(store_key, plain)
            .map_err(io::Error::other::<SealError>)
    }
}

/// Returns the keys in one line of a file.
///
/// A file that was pasted into a password manager may have lost its line breaks, as in `# heading… KEY1=KEY2=`. So a
/// line may begin with the heading, and keys may be separated by spaces or only by the `=` that ends each.
fn split_keys(line: &str) -> impl Iterator<Item = &str> {
    let line = line.trim();
    let rest = line.strip_prefix(FILE_HEADER.trim_end()).unwrap_or(line);
    let keys = if rest.starts_with('#') { "" } else { rest };
    keys.split_whitespace().flat_map(|word| word.split_inclusive('='))
}

fn random_u64() -> io::Result<u64> {
    getrandom::u64().map_err(|error| io::Error::other(error.to_string()))
}
