//! The master keys, with which a cluster protects the secrets of its environments.
//!
//! Each environment has *data keys*, which encrypt its secrets. The store holds those in *envelopes*, encrypted with a
//! master key. Master keys are only files on the members, so a backup of the store alone reveals no secret.
//!
//! A store has one master key, and a further one for each time that it was replaced or lost. A file has a key in base64
//! on each line, and `#` begins a comment. The recovery key is a copy of such a file.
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

/// The key in the store whose value has the [check](MasterKeys::check) of each master key on a line, the current one
/// last.
pub const CHECKS_KEY: &str = "/_cfgstore/env/master";
/// Followed by an environment's name, this is the store's key for its data keys. That record has the envelope of each
/// on a line, the current one last.
pub const DATA_KEYS_PREFIX: &str = "/_cfgstore/env/keys/";

const MAX_FILE_BYTES: u64 = 16 << 10;
/// Each master key is a keyring of its own, in which it has this id.
const ID: &str = "master";
const HEADING: &str =
    "# With a backup of its cfgstore, this key decrypts all secrets of environments. Keep them apart.\n";

/// Returns the non-empty lines of a *record*: the value at [`CHECKS_KEY`], or one below [`DATA_KEYS_PREFIX`].
pub fn lines(record: &[u8]) -> impl DoubleEndedIterator<Item = &[u8]> {
    record
        .split(|byte| *byte == b'\n')
        .filter(|line| !line.is_empty())
}

/// Any number of master keys. The first one encrypts.
#[derive(Clone, Debug, Default)]
pub struct MasterKeys(Vec<Keyring>);

impl MasterKeys {
    /// Creates one random key.
    pub fn generate() -> io::Result<MasterKeys> {
        let key = Keyring::generate(ID, Vec::new()).map_err(io::Error::other)?;
        Ok(MasterKeys(vec![key]))
    }

    /// Parses the content of a file. The error quotes none of it.
    pub fn parse(content: &[u8]) -> io::Result<MasterKeys> {
        let text = Zeroizing::new(
            cfgstore_common::text::decode(content)
                .unwrap_or_default()
                .into_owned(),
        );
        let keys: Option<Vec<_>> = text
            .lines()
            .flat_map(keys_in)
            // One more than the limit suffices to detect a file with too many keys.
            .take(MAX_KEYS + 1)
            .map(|base64| Keyring::of_keys([(ID, base64)]))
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

        // The process that wrote a key may have been killed before the file's name was durable.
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
        let file = dir.join(format!("{:016x}.key", random()?));
        cfgstore_os::replace_file(&file, self.to_text().as_bytes(), 0o600)
    }

    /// Returns the content of a file.
    pub fn to_text(&self) -> Zeroizing<String> {
        let mut text = Zeroizing::new(String::with_capacity(HEADING.len() + 64 * self.0.len()));
        text.push_str(HEADING);
        for key in &self.0 {
            // The file leaves out the id and its colon.
            text.push_str(&key.to_line()[ID.len() + 1..]);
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

    /// Generates a data key, and returns it in an envelope. That opens only for `key`, the record's key in the store.
    pub fn new_data_key(&self, key: &[u8]) -> io::Result<Vec<u8>> {
        let new = Keyring::generate(&managed_id(random()?), Vec::new()).map_err(io::Error::other)?;
        self.seal(key, new.to_line().as_bytes())
    }

    /// Returns the data keys that these master keys can open in a `record`, which the store has at `key`.
    pub fn data_keys(&self, key: &[u8], record: &[u8]) -> Option<Keyring> {
        let open = |envelope| {
            let line = Zeroizing::new(self.0.iter().find_map(|master| master.open(key, envelope).ok())?);
            Keyring::from_line(str::from_utf8(&line).ok()?)
        };
        lines(record).filter_map(open).reduce(Keyring::followed_by)
    }

    /// Encrypts `plain` with the first master key, and binds the result to `key`, a key in the store.
    fn seal(&self, key: &[u8], plain: &[u8]) -> io::Result<Vec<u8>> {
        let first = self.0.first().ok_or(io::ErrorKind::NotFound)?;
        first.seal(key, plain).map_err(io::Error::other::<SealError>)
    }
}

/// Returns the keys in one line of a file. A password manager's field may have replaced the line breaks with spaces, or
/// dropped them. So the heading may precede a key, and the `=` that ends a key may be all that separates two.
fn keys_in(line: &str) -> impl Iterator<Item = &str> {
    let line = line.trim();
    let rest = line.strip_prefix(HEADING.trim_end()).unwrap_or(line);
    let keys = if rest.starts_with('#') { "" } else { rest };
    keys.split_whitespace().flat_map(|word| word.split_inclusive('='))
}

fn random() -> io::Result<u64> {
    getrandom::u64().map_err(|error| io::Error::other(error.to_string()))
}
