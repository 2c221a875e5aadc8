//! The outer file of a sealed backup: a gzipped tar file with `sealed.json`, the [`Header`], followed by `backup.age`.
//!
//! gzip and tar ignore many bytes, such as padding, and those must not change unnoticed either. So a header and a
//! ciphertext have exactly one valid file, and [`check`] writes that file again to compare it with the one at hand.
//! **The bytes that [`write_exact`] produces must therefore never change** within a version.

use std::fs::File;
use std::io::{self, Read, Seek, Write};
use std::os::unix::fs::FileExt;

use data_encoding::HEXLOWER;
use flate2::{Crc, read::GzDecoder};
use ring::digest;
use serde::{Deserialize, Serialize};

use super::{Label, SealedError, VERSION};
use crate::archive::{entry_header, next_entry};

const HEADER_FILE: &str = "sealed.json";
const CIPHERTEXT_FILE: &str = "backup.age";
const MAX_HEADER_BYTES: u64 = 4 << 10;
/// gzip's magic number and method, no options, no time, and an unknown system.
const GZIP_HEADER: [u8; 10] = [0x1f, 0x8b, 8, 0, 0, 0, 0, 0, 0, 0xff];
const GZIP_BLOCK_BYTES: usize = u16::MAX as usize;

/// The content of `sealed.json`.
#[derive(Serialize, Deserialize)]
pub(super) struct Header {
    #[serde(flatten)]
    pub label: Label,
    /// The checksum of `backup.age`, which shows damage to somebody without the key.
    sha256: String,
}

/// The part of the header that every version has.
#[derive(Deserialize)]
struct Versioned {
    version: u32,
}

/// Wraps a ciphertext, whose file must be at its start.
pub(super) fn write(to: &File, label: Label, mut ciphertext: &File) -> io::Result<()> {
    let mut checksummed = Checksummed::new(ciphertext);
    let size_bytes = io::copy(&mut checksummed, &mut io::sink())?;
    let sha256 = checksummed.finish();
    ciphertext.rewind()?;
    write_exact(to, &Header { label, sha256 }, size_bytes, ciphertext)
}

fn write_exact(to: impl Write, header: &Header, size_bytes: u64, ciphertext: impl Read) -> io::Result<()> {
    let mut archive = tar::Builder::new(StoredGzip::new(to)?);
    let json = serde_json::to_vec(header)?;
    let entry = |size_bytes| entry_header(header.label.time_ms, size_bytes);
    archive.append_data(&mut entry(json.len() as u64), HEADER_FILE, &json[..])?;
    archive.append_data(&mut entry(size_bytes), CIPHERTEXT_FILE, ciphertext)?;
    archive.into_inner()?.finish()
}

/// Returns whether a file begins like a sealed backup.
pub(crate) fn is_sealed(mut file: &File) -> io::Result<bool> {
    file.rewind()?;
    let mut archive = tar::Archive::new(GzDecoder::new(file));
    let is_sealed = next_entry(&mut archive.entries()?.raw(true), HEADER_FILE).is_ok();
    file.rewind()?;
    Ok(is_sealed)
}

/// Passes the header, the size of the ciphertext and the ciphertext to `use_parts`.
pub(super) fn read<T>(
    mut file: &File,
    use_parts: impl FnOnce(&Header, u64, &mut dyn Read) -> Result<T, SealedError>,
) -> Result<T, SealedError> {
    file.rewind()?;
    let mut archive = tar::Archive::new(GzDecoder::new(file));
    let mut entries = archive.entries()?.raw(true);
    let mut json = Vec::new();
    next_entry(&mut entries, HEADER_FILE)?
        .take(MAX_HEADER_BYTES)
        .read_to_end(&mut json)?;

    let Versioned { version } = serde_json::from_slice(&json).map_err(io::Error::from)?;
    if version != VERSION {
        return Err(SealedError::UnknownVersion(version));
    }
    let header = serde_json::from_slice(&json).map_err(io::Error::from)?;
    let mut ciphertext = next_entry(&mut entries, CIPHERTEXT_FILE)?;
    use_parts(&header, ciphertext.size(), &mut ciphertext)
}

/// Fails unless the ciphertext matches its checksum, and each other byte is the one that belongs there. It needs no key.
pub(crate) fn check(file: &File) -> Result<(), SealedError> {
    read(file, |header, size_bytes, ciphertext| {
        let mut checksummed = Checksummed::new(ciphertext);
        let mut comparison = Comparison { file, offset: 0 };
        write_exact(&mut comparison, header, size_bytes, &mut checksummed)?;
        if comparison.offset != file.metadata()?.len() || checksummed.finish() != header.sha256 {
            return Err(SealedError::Altered);
        }
        Ok(())
    })
}

/// Writes gzip's format without compression. A library is free to choose the sizes of its blocks, and may choose
/// differently in its next release.
struct StoredGzip<W> {
    to: W,
    block: Vec<u8>,
    crc: Crc,
}

impl<W: Write> StoredGzip<W> {
    fn new(mut to: W) -> io::Result<StoredGzip<W>> {
        to.write_all(&GZIP_HEADER)?;
        Ok(StoredGzip {
            to,
            block: Vec::with_capacity(GZIP_BLOCK_BYTES),
            crc: Crc::new(),
        })
    }

    fn write_block(&mut self, is_last: bool) -> io::Result<()> {
        let [low, high] = (self.block.len() as u16).to_le_bytes();
        self.to.write_all(&[is_last.into(), low, high, !low, !high])?;
        self.to.write_all(&self.block)?;
        self.crc.update(&self.block);
        self.block.clear();
        Ok(())
    }

    fn finish(mut self) -> io::Result<()> {
        let is_last = true;
        self.write_block(is_last)?;
        self.to.write_all(&self.crc.sum().to_le_bytes())?;
        self.to.write_all(&self.crc.amount().to_le_bytes())
    }
}

impl<W: Write> Write for StoredGzip<W> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        if self.block.len() == GZIP_BLOCK_BYTES {
            let is_last = false;
            self.write_block(is_last)?;
        }
        let count = bytes.len().min(GZIP_BLOCK_BYTES - self.block.len());
        self.block.extend_from_slice(&bytes[..count]);
        Ok(count)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// A writer that accepts only the bytes which a file already has.
struct Comparison<'a> {
    file: &'a File,
    offset: u64,
}

impl Write for Comparison<'_> {
    fn write(&mut self, expected: &[u8]) -> io::Result<usize> {
        let mut found = vec![0; expected.len()];
        self.file.read_exact_at(&mut found, self.offset)?;
        if found != expected {
            return Err(io::ErrorKind::InvalidData.into());
        }
        self.offset += expected.len() as u64;
        Ok(expected.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// A reader that computes the SHA-256 of what passes through it.
struct Checksummed<R> {
    from: R,
    digest: digest::Context,
}

impl<R: Read> Checksummed<R> {
    fn new(from: R) -> Checksummed<R> {
        let digest = digest::Context::new(&digest::SHA256);
        Checksummed { from, digest }
    }

    fn finish(self) -> String {
        HEXLOWER.encode(self.digest.finish().as_ref())
    }
}

impl<R: Read> Read for Checksummed<R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let count = self.from.read(buffer)?;
        self.digest.update(&buffer[..count]);
        Ok(count)
    }
}
