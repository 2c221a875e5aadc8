//! A copy on disk that grows by its changes: a base, and a second file to which deltas are appended.

use std::fs::File;
use std::io::{self, Read, Write};
use std::os::unix::fs::{MetadataExt, OpenOptionsExt};
use std::path::{Path, PathBuf};

use crate::directory::remove_if_exists;
use crate::encode::{Identity, Image, Item, items_of, sort};
use crate::file::{Held, SnapshotFile};
use crate::format::{FLAG_DELTA, HEADER_BYTES, Header};
use crate::sys::Content;
use crate::{Change, PublishError, ReadError, Snapshot, trust};

/// A copy that this process has written, and may extend. Its methods block on disk I/O.
#[derive(Debug)]
pub struct SavedCopy {
    path: PathBuf,
    base: Header,
    appended_bytes: u64,
}

impl SavedCopy {
    /// Replaces the copy at `path`, as [`Snapshot::save_to`] does, and removes its changes.
    pub fn create(snapshot: &Snapshot, path: &Path) -> Result<SavedCopy, PublishError> {
        snapshot.save_to(path)?;
        // If a crash leaves them behind, they name another base.
        remove_if_exists(&changes_path(path))?;
        Ok(SavedCopy {
            base: read_header(path).map_err(|error| PublishError::io(path, "read", error))?,
            path: path.to_path_buf(),
            appended_bytes: 0,
        })
    }

    /// Durably extends the copy to `snapshot`, which must differ from it only in `keys`. Returns `None` if the caller
    /// must create a new copy: the changes would outgrow the base, another program has touched the files, or a write failed.
    pub fn append<'a>(
        mut self,
        snapshot: &'a Snapshot,
        keys: impl Iterator<Item = &'a [u8]>,
    ) -> Option<SavedCopy> {
        let (mut items, mod_revision) = (Vec::new(), snapshot.revision());
        for key in keys {
            let change = (snapshot.get(key).ok()?).map_or(Change::Delete { key, mod_revision }, Change::Put);
            items.push(Item::change(change, 0));
        }
        let newest = Header {
            live_count: u32::try_from(snapshot.len()).ok()? + snapshot.base().hidden_entries(),
            ..*snapshot.newest().header()
        };
        let delta = encode_delta(
            &self.base,
            &newest,
            items,
            self.base.file_size - self.appended_bytes,
        )?;
        (read_header(&self.path).ok()?.check() == self.base.check()).then_some(())?;
        let path = changes_path(&self.path);
        let mut file = (File::options().append(true).create(true).mode(0o600).open(&path)).ok()?;
        (file.metadata().ok()?.len() == self.appended_bytes).then_some(())?;
        file.write_all(&delta).and_then(|()| file.sync_data()).ok()?;
        if self.appended_bytes == 0 {
            File::open(path.with_file_name(".")).ok()?.sync_all().ok()?;
        }
        self.appended_bytes += delta.len() as u64;
        Some(self)
    }

    /// Returns the revision of the base. The files hold no value that was replaced before it.
    pub fn base_revision(&self) -> i64 {
        self.base.revision
    }

    /// Returns whether the base alone is a copy of this generation.
    pub fn is_base(&self, snapshot: &Snapshot) -> bool {
        (self.base.mirror_id, self.base.generation) == (snapshot.mirror_id(), snapshot.generation())
    }

    /// Like [`Snapshot::open_file`], with the changes before the first incomplete or damaged delta.
    pub fn open(path: &Path) -> Result<Snapshot, ReadError> {
        let saved = Snapshot::open_file(path)?;
        match read_changes(path, saved.base().header()) {
            Some(delta) => Snapshot::of_delta(saved.base, Held::new(delta)),
            None => Ok(saved),
        }
    }

    /// Removes both files.
    pub fn remove(path: &Path) -> Result<(), PublishError> {
        remove_if_exists(&changes_path(path)).and(remove_if_exists(path))
    }
}

fn changes_path(base: &Path) -> PathBuf {
    let mut path = base.as_os_str().to_owned();
    path.push(".changes");
    path.into()
}

fn read_header(path: &Path) -> io::Result<Header> {
    let mut bytes = [0; HEADER_BYTES];
    File::open(path)?.read_exact(&mut bytes)?;
    Ok(Header::unchecked(&bytes))
}

fn encode_delta(base: &Header, newest: &Header, items: Vec<Item<'_>>, max_bytes: u64) -> Option<Vec<u8>> {
    let identity = Identity {
        flags: FLAG_DELTA,
        base_generation: base.generation,
        base_check: base.check(),
        ..Identity::base_like(newest)
    };
    Some(Image::new(identity, &sort(items), max_bytes).ok()?.to_bytes())
}

/// Merges the usable deltas into one.
fn read_changes(base_path: &Path, base: &Header) -> Option<SnapshotFile> {
    let (path, mut bytes) = (changes_path(base_path), Vec::new());
    let (file, _) = trust::open_file(&path, Some(base_path.metadata().ok()?.uid())).ok()?;
    file.take(base.file_size).read_to_end(&mut bytes).ok()?;
    let mut rest = &bytes[..];
    let deltas = Vec::from_iter(std::iter::from_fn(|| {
        let header = Header::unchecked(rest.first_chunk()?);
        let bytes = rest.split_off(..usize::try_from(header.file_size).ok()?)?;
        let delta = SnapshotFile::validate(Content::owned(bytes.into()), &path).ok()?;
        let is_whole = items_of(&delta).all(|it| it.is_ok_and(|it| crc32c::crc32c(it.value) == it.value_crc));
        (is_whole && (header.base_generation, header.base_check) == (base.generation, base.check()))
            .then_some(delta)
    }));
    let items = deltas.iter().flat_map(items_of).flatten().collect();
    let merged = encode_delta(base, deltas.last()?.header(), items, u64::MAX)?;
    SnapshotFile::validate(Content::owned(merged.into()), &path).ok()
}
