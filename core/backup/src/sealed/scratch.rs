//! Holds the snapshot of a sealed backup while it is read.
//!
//! A snapshot is read out of order and may have gigabytes, so it needs a file. The blocks of even a nameless file stay
//! on the disk, which may be the very share to which backups are copied. So the file is encrypted, with a key that only
//! this process ever has.

use std::fs::File;
use std::io::{self, Write};
use std::os::unix::fs::FileExt;
use std::path::Path;

use chacha20::ChaCha20;
use chacha20::cipher::{KeyIvInit, StreamCipher, StreamCipherSeek};
use zeroize::Zeroizing;

/// An encrypted, nameless file that is written once, from its start to its end.
pub(crate) struct Scratch {
    file: File,
    key: Zeroizing<[u8; 32]>,
    pub size_bytes: u64,
}

impl Scratch {
    pub fn new(dir: &Path) -> io::Result<Scratch> {
        let mut key = Zeroizing::new([0; 32]);
        getrandom::fill(&mut *key).map_err(|error| io::Error::other(error.to_string()))?;
        Ok(Scratch {
            file: tempfile::tempfile_in(dir)?,
            key,
            size_bytes: 0,
        })
    }

    /// Encrypts or decrypts the bytes at an offset. The key is used for one file only, so the nonce is constant.
    fn apply_cipher(&self, bytes: &mut [u8], offset: u64) -> io::Result<()> {
        let mut cipher = ChaCha20::new(&(*self.key).into(), &[0; 12].into());
        let applied = cipher
            .try_seek(offset)
            .and_then(|()| cipher.try_apply_keystream(bytes));
        applied.map_err(|_| io::Error::from_raw_os_error(libc::EFBIG))
    }
}

impl Write for Scratch {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let mut encrypted = bytes.to_vec();
        self.apply_cipher(&mut encrypted, self.size_bytes)?;
        self.file.write_all(&encrypted)?;
        self.size_bytes += bytes.len() as u64;
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

impl FileExt for Scratch {
    fn read_at(&self, buffer: &mut [u8], offset: u64) -> io::Result<usize> {
        let count = self.file.read_at(buffer, offset)?;
        self.apply_cipher(&mut buffer[..count], offset)?;
        Ok(count)
    }

    /// Always fails, because a second write at one offset would use the cipher's stream twice.
    fn write_at(&self, _bytes: &[u8], _offset: u64) -> io::Result<usize> {
        Err(io::ErrorKind::Unsupported.into())
    }
}
