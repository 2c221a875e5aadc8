//! A copy on disk of a mirror (the host's keys in shared memory). It is kept current without being rewritten for each
//! change.
//!
//! The file begins with a *base*, which has all keys. Each later save appends a *delta*, which has only the changed
//! ones. It is one file, because people copy it to other hosts as a *seed*, from which a host can start without the
//! cluster.

use std::fs::File;
use std::io::{self, Read, Seek, SeekFrom, Write};
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};

use crate::directory::remove_if_exists;
use crate::encode::{Identity, Image, Item, items_of, sort};
use crate::file::{Held, SnapshotFile};
use crate::format::{FLAG_DELTA, HEADER_BYTES, Header};
use crate::sys::Content;
use crate::{Change, PublishError, ReadError, Snapshot, trust};

/// A copy that this process has written, and may extend. Its methods block on disk I/O.
#[derive(Debug)]
pub struct AppendableCopy {
    path: PathBuf,
    base: Header,
    appended_bytes: u64,
}

impl AppendableCopy {
    /// Replaces the copy at `path`, as [`Snapshot::save_to`] does.
    pub fn create(snapshot: &Snapshot, path: &Path) -> Result<AppendableCopy, PublishError> {
        snapshot.save_to(path)?;
        let base = File::open(path).and_then(|file| read_header(&file));
        Ok(AppendableCopy {
            base: base.map_err(|error| PublishError::io(path, "read", error))?,
            path: path.to_path_buf(),
            appended_bytes: 0,
        })
    }

    /// Durably extends the copy to `snapshot`, which must differ from it only in `keys`. Returns `None` if the caller
    /// must create a new copy: the changes would outgrow the base, another program has touched the file, or a write
    /// failed.
    pub fn append<'a>(
        mut self,
        snapshot: &'a Snapshot,
        keys: impl Iterator<Item = &'a [u8]>,
    ) -> Option<AppendableCopy> {
        let mod_revision = snapshot.revision();
        let mut items = Vec::new();
        for key in keys {
            let change = match snapshot.get(key).ok()? {
                Some(entry) => Change::Put(entry),
                None => Change::Delete { key, mod_revision },
            };
            // A saved copy does not track in which generation a key has changed.
            items.push(Item::change(change, 0));
        }

        // The count of live entries includes the base's hidden entry, which records the key ranges that the copy
        // covers.
        let newest = Header {
            live_count: u32::try_from(snapshot.len()).ok()? + snapshot.base().hidden_entries(),
            ..snapshot.header()
        };
        // All deltas together may be at most as large as the base.
        let delta = encode_delta(
            &self.base,
            &newest,
            items,
            self.base.file_size - self.appended_bytes,
        )?;

        let mut file = File::options().read(true).append(true).open(&self.path).ok()?;
        let is_untouched = read_header(&file).ok()?.check() == self.base.check()
            && file.metadata().ok()?.len() == self.base.file_size + self.appended_bytes;
        if !is_untouched {
            return None;
        }

        file.write_all(&delta).and_then(|()| file.sync_data()).ok()?;
        self.appended_bytes += delta.len() as u64;
        Some(self)
    }

    /// Returns the revision of the base. The file holds no value that was replaced before it.
    pub fn base_revision(&self) -> i64 {
        self.base.revision
    }

    /// Returns whether the base alone is a copy of this generation.
    pub fn is_base(&self, snapshot: &Snapshot) -> bool {
        (self.base.mirror_id, self.base.generation) == (snapshot.mirror_id(), snapshot.generation())
            && self.base.revision == snapshot.revision()
    }

    /// Removes the copy, if there is one.
    pub fn remove(path: &Path) -> Result<(), PublishError> {
        remove_if_exists(path)
    }
}

impl Snapshot {
    /// Opens a seed or an [`AppendableCopy`], with its changes before the first incomplete or damaged delta.
    ///
    /// # Errors
    /// Returns a [`ReadError`] if the file is missing, damaged, or writable by users other than its owner.
    pub fn open_file(path: &Path) -> Result<Snapshot, ReadError> {
        let (file, metadata) = trust::open_file(path, None)?;
        let size = trust::mappable_size(path, &metadata)?;
        // Only the base is mapped. Its size comes from a header that is still unchecked, and that `map` validates.
        let stated = read_header(&file).map_or(size, |header| header.file_size as usize);
        let base = SnapshotFile::map(&file, stated.max(HEADER_BYTES).min(size), path)?;
        // The number in the error is the offset at which the damage is reported.
        if base.header().is_delta() {
            return Err(ReadError::damaged(
                path,
                16,
                "a delta is not complete without its base",
            ));
        }
        match read_changes(file, path, base.header()) {
            Some(delta) => Snapshot::of_delta(Held::new(base), Held::new(delta)),
            None => Ok(Snapshot::of_base(Held::new(base))),
        }
    }
}

fn read_header(file: &File) -> io::Result<Header> {
    let mut bytes = [0; HEADER_BYTES];
    file.read_exact_at(&mut bytes, 0)?;
    Ok(Header::unchecked(&bytes))
}

fn encode_delta(base: &Header, newest: &Header, items: Vec<Item<'_>>, max_bytes: u64) -> Option<Vec<u8>> {
    let identity = Identity {
        flags: FLAG_DELTA,
        // Changes from the journal leave the generation alone, but a delta is valid only with a later one than its base.
        generation: newest.generation.max(base.generation.saturating_add(1)),
        base_generation: base.generation,
        base_check: base.check(),
        ..Identity::base_like(newest)
    };
    Some(Image::new(identity, &sort(items), max_bytes).ok()?.to_bytes())
}

/// Reads the usable deltas behind the base, and merges them into one. Returns `None` if there is none.
fn read_changes(mut file: File, path: &Path, base: &Header) -> Option<SnapshotFile> {
    let mut bytes = Vec::new();
    file.seek(SeekFrom::Start(base.file_size)).ok()?;
    file.take(base.file_size).read_to_end(&mut bytes).ok()?;

    let mut rest = &bytes[..];
    let mut deltas = Vec::new();
    while let Some(delta) = take_delta(&mut rest, path, base) {
        deltas.push(delta);
    }

    // `take_delta` has checked every item, so none is an error.
    let items = deltas.iter().flat_map(items_of).filter_map(Result::ok).collect();
    let merged = encode_delta(base, deltas.last()?.header(), items, u64::MAX)?;
    SnapshotFile::validate(Content::owned(merged.into()), path).ok()
}

/// Takes the next delta from the start of `rest`. Returns `None` if it is incomplete, damaged, or made for another
/// base.
fn take_delta(rest: &mut &[u8], path: &Path, base: &Header) -> Option<SnapshotFile> {
    let header = Header::unchecked(rest.first_chunk()?);
    let bytes = rest.split_off(..usize::try_from(header.file_size).ok()?)?;
    let delta = SnapshotFile::validate(Content::owned(bytes.into()), path).ok()?;

    let is_whole =
        items_of(&delta).all(|item| item.is_ok_and(|item| crc32c::crc32c(item.value) == item.value_crc));
    let is_usable =
        is_whole && (header.base_generation, header.base_check) == (base.generation, base.check());
    is_usable.then_some(delta)
}
