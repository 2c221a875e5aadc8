//! Seals a whole backup with a master key, in [age](https://age-encryption.org/v1)'s format.
//!
//! The plaintext is the [`Label`] as one line of JSON, followed by an [unsealed backup](crate::archive). The
//! [`wrapper`] puts the ciphertext into a `.tar.gz` file, beside a copy of the label that is readable without a key.
//!
//! age's identity is derived from the master key. Its recipient is never stored or shown, because whoever knows it could
//! seal a file of their own. While it is secret, a file that opens was written by a holder of the master key.

mod scratch;
mod wrapper;

use std::fs::File;
use std::io::{self, BufRead, BufReader, Read, Seek, Write};
use std::iter::once;
use std::path::Path;

use bech32::{Bech32, Hrp};
use cfgstore_client::seal::master::MasterKeys;
use data_encoding::HEXLOWER;
use ring::hkdf;
use serde::{Deserialize, Serialize};
use zeroize::Zeroizing;

pub(crate) use scratch::Scratch;
pub(crate) use wrapper::{check, is_sealed};

const VERSION: u32 = 1;
const KDF_SALT: &[u8] = b"cfgstore sealed backup 1";
const IDENTITY_PREFIX: Hrp = Hrp::parse_unchecked("AGE-SECRET-KEY-PQ-");
const KEY_ID_BYTES: usize = 8;

/// All that a sealed backup says about itself without a key.
#[derive(Clone, Serialize, Deserialize)]
struct Label {
    version: u32,
    /// When the backup was taken, in Unix milliseconds.
    time_ms: i64,
    /// The cluster id, in hexadecimal.
    store: String,
    /// The [`key_id`] of the master key that opens it.
    key_id: String,
}

impl Label {
    fn to_line(&self) -> io::Result<Vec<u8>> {
        let mut line = serde_json::to_vec(self)?;
        line.push(b'\n');
        Ok(line)
    }
}

/// Why a sealed backup does not open.
pub(crate) enum SealedError {
    NeedsKey,
    UnknownVersion(u32),
    Altered,
    Io(io::Error),
}

impl From<io::Error> for SealedError {
    /// An error that does not come from the system is a decoder's complaint about the content.
    fn from(error: io::Error) -> SealedError {
        match error.raw_os_error() {
            Some(_) => SealedError::Io(error),
            None => SealedError::Altered,
        }
    }
}

/// Derives an independent key for one `purpose`, with HKDF-SHA256.
fn derive(master_key: &[u8], purpose: &str) -> Zeroizing<[u8; 32]> {
    let mut derived = Zeroizing::new([0; 32]);
    hkdf::Salt::new(hkdf::HKDF_SHA256, KDF_SALT)
        .extract(master_key)
        .expand(&[purpose.as_bytes()], hkdf::HKDF_SHA256)
        .and_then(|output| output.fill(&mut *derived))
        .expect("the output has the length of one hash");
    derived
}

/// Returns a public name for a master key.
fn key_id(master_key: &[u8]) -> String {
    HEXLOWER.encode(&derive(master_key, "key id")[..KEY_ID_BYTES])
}

/// Returns a public name for each of these keys.
pub fn key_ids(keys: &MasterKeys) -> Vec<String> {
    keys.secrets().map(key_id).collect()
}

fn identity(master_key: &[u8]) -> io::Result<age::pq::Identity> {
    // The crate takes an identity only in its textual form.
    let text = bech32::encode_upper::<Bech32>(IDENTITY_PREFIX, &*derive(master_key, "identity"));
    let text = Zeroizing::new(text.map_err(io::Error::other)?);
    text.parse().map_err(io::Error::other::<&str>)
}

/// Seals what `write_content` writes, with the first of `keys`. The wrapper begins with the size and the checksum of the
/// ciphertext, which therefore passes through a nameless file in `scratch_dir`.
pub(crate) fn write(
    to: &File,
    scratch_dir: &Path,
    keys: &MasterKeys,
    (time_ms, store): (i64, &str),
    write_content: impl FnOnce(&mut dyn Write) -> io::Result<()>,
) -> io::Result<()> {
    let master_key = keys.secrets().next();
    let master_key = master_key.ok_or_else(|| io::Error::other("this member lacks the master key"))?;
    let label = Label {
        version: VERSION,
        time_ms,
        store: store.to_owned(),
        key_id: key_id(master_key),
    };

    let recipient = identity(master_key)?.to_public();
    let encryptor = age::Encryptor::with_recipients(once(&recipient as &dyn age::Recipient));
    let encryptor = encryptor.map_err(|_| io::Error::other("age refuses the key"))?;
    let mut plaintext = encryptor.wrap_output(tempfile::tempfile_in(scratch_dir)?)?;
    plaintext.write_all(&label.to_line()?)?;
    write_content(&mut plaintext)?;

    let mut ciphertext = plaintext.finish()?;
    ciphertext.rewind()?;
    wrapper::write(to, label, &ciphertext)
}

/// Passes the content of a sealed backup to `read_content`. Each byte is authenticated before it is passed on, but only
/// a reader that reaches the end knows that nothing was cut off.
pub(crate) fn read<T>(
    file: &File,
    keys: &MasterKeys,
    read_content: impl FnOnce(&mut dyn BufRead) -> io::Result<T>,
) -> Result<T, SealedError> {
    wrapper::read(file, |header, _size_bytes, ciphertext| {
        let label = &header.label;
        let master_key = keys.secrets().find(|key| key_id(key) == label.key_id);
        let identity = identity(master_key.ok_or(SealedError::NeedsKey)?)?;

        let decrypted = age::Decryptor::new_buffered(BufReader::new(ciphertext))
            .and_then(|decryptor| decryptor.decrypt(once(&identity as &dyn age::Identity)));
        let mut plaintext = BufReader::new(decrypted.map_err(|error| match error {
            age::DecryptError::Io(error) => error.into(),
            _ => SealedError::Altered,
        })?);

        let clear_label = label.to_line()?;
        let mut sealed_label = vec![0; clear_label.len()];
        plaintext.read_exact(&mut sealed_label)?;
        if sealed_label != clear_label {
            return Err(SealedError::Altered);
        }
        Ok(read_content(&mut plaintext)?)
    })
}
