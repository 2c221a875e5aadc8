//! Writes a backup, and opens a file of any form: a [sealed](crate::sealed) backup, an [unsealed](crate::archive) one,
//! or a plain snapshot.

use std::fs::File;
use std::io::{self, BufReader, Read};
use std::os::unix::fs::{FileExt, MetadataExt};
use std::path::Path;

use cfgstore_client::seal::master::{BackupKey, MasterKeys};
use cfgstore_etcd_snapshot::{EtcdSnapshot, SnapshotError, SnapshotFile};

use crate::OpenError;
use crate::archive::{Manifest, read_archive, write_archive};
use crate::sealed::{self, Scratch, SealedError};

const GZIP_MAGIC: [u8; 2] = [0x1f, 0x8b];

/// Writes a backup of the store with this id. Sealing it takes a nameless file of the same size in `scratch_dir`.
pub fn write(
    to: &File,
    scratch_dir: &Path,
    store: &str,
    (manifest, snapshot): (&Manifest, &EtcdSnapshot),
    key: &BackupKey,
) -> io::Result<()> {
    if !key.seals_everything {
        return write_archive(to, manifest, snapshot, &key.master);
    }
    sealed::write(
        to,
        scratch_dir,
        &key.master,
        (manifest.time_ms, store),
        |plaintext| write_archive(plaintext, manifest, snapshot, &key.master),
    )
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

/// Opens a backup or a plain snapshot. A backup is extracted into a nameless file in `scratch_dir`. A plain snapshot
/// gets a default manifest with the modification time of its file.
///
/// A sealed backup needs one of the `keys`, and has been authenticated to its last byte when this returns.
/// `skip_hash_check` does not waive that.
pub fn open_file(
    mut file: File,
    path: &Path,
    scratch_dir: &Path,
    skip_hash_check: bool,
    keys: &MasterKeys,
) -> Result<(Manifest, SnapshotFile), OpenError> {
    let metadata = file.metadata().map_err(SnapshotError::io(path))?;
    if metadata.is_file() && metadata.len() == 0 {
        return Err(SnapshotError::io(path)(io::Error::other("the file is empty")).into());
    }
    // A plain snapshot must be a regular file. Anything else, such as a pipe, is assumed to carry an archive.
    if metadata.is_file() && !is_gzipped(&file) {
        let manifest = Manifest {
            time_ms: metadata.mtime().saturating_mul(1_000),
            is_snapshot: true,
            ..Manifest::default()
        };
        return Ok((manifest, SnapshotFile::of_file(file, path, skip_hash_check)?));
    }

    let io_error = |error: io::Error| {
        let error = format!("{error} (while extracting it into {})", scratch_dir.display());
        OpenError::from(SnapshotError::io(path)(io::Error::other(error)))
    };
    if !metadata.is_file() {
        file = copy_to_regular_file(file, scratch_dir).map_err(io_error)?;
    }
    if !sealed::is_sealed(&file).map_err(io_error)? {
        let mut extracted = tempfile::tempfile_in(scratch_dir).map_err(io_error)?;
        let manifest =
            read_archive(&mut BufReader::new(file), keys, Some(&mut extracted)).map_err(io_error)?;
        return Ok((manifest, SnapshotFile::of_file(extracted, path, skip_hash_check)?));
    }

    let sealed_error = |error| {
        let path = path.to_owned();
        match error {
            SealedError::NeedsKey => OpenError::NeedsKey { path },
            SealedError::UnknownVersion(version) => OpenError::UnknownVersion { path, version },
            SealedError::Altered => OpenError::Altered { path },
            SealedError::Io(error) => io_error(error),
        }
    };
    sealed::check(&file).map_err(sealed_error)?;
    let mut extracted = Scratch::new(scratch_dir).map_err(io_error)?;
    let manifest = sealed::read(&file, keys, |plaintext| {
        read_archive(plaintext, keys, Some(&mut extracted))
    });
    let manifest = Manifest {
        is_sealed: true,
        ..manifest.map_err(sealed_error)?
    };
    let size_bytes = extracted.size_bytes;
    let snapshot = SnapshotFile::of_content(extracted, size_bytes, path, skip_hash_check)?;
    Ok((manifest, snapshot))
}

/// Reads only the manifest, which is quick. Returns `None` if the start of the file is unreadable.
pub fn read_manifest(path: &Path, keys: &MasterKeys) -> Option<Manifest> {
    let file = File::open(path).ok()?;
    if !sealed::is_sealed(&file).ok()? {
        return read_archive(&mut BufReader::new(file), keys, None).ok();
    }
    let manifest = sealed::read(&file, keys, |plaintext| read_archive(plaintext, keys, None));
    Some(Manifest {
        is_sealed: true,
        ..manifest.ok()?
    })
}

/// Returns whether a file has the form of a sealed backup. That needs no key, and does not prove that it is genuine.
pub fn is_sealed(path: &Path) -> io::Result<bool> {
    sealed::is_sealed(&File::open(path)?)
}

fn is_gzipped(file: &File) -> bool {
    let mut start = [0; 2];
    file.read_exact_at(&mut start, 0).is_ok() && start == GZIP_MAGIC
}

/// Saves the archive that comes through a pipe, because it must be read more than once.
fn copy_to_regular_file(mut pipe: File, scratch_dir: &Path) -> io::Result<File> {
    let mut start = [0; 2];
    pipe.read_exact(&mut start)?;
    if start != GZIP_MAGIC {
        return Err(io::Error::other("it is not gzipped"));
    }
    let mut copy = tempfile::tempfile_in(scratch_dir)?;
    io::copy(&mut start.chain(pipe), &mut copy)?;
    Ok(copy)
}
