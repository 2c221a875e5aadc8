//! A simulated disk. [`SimDisk::crash`] simulates a power loss, which keeps an arbitrary subset of the
//! unsynced sectors and directory changes.

use std::collections::BTreeMap;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, MutexGuard};

use rand::RngExt;
use rand::rngs::StdRng;

use super::{Disk, DiskFile};

const SECTOR: usize = 512;
/// Error message of every operation after a power loss.
pub(crate) const POWER_IS_OFF: &str = "power is off";

/// Which unsynced changes survive a crash.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Survival {
    /// Nothing.
    Nothing,
    /// Everything (a killed process, not a power cut).
    Everything,
    /// Everything up to some write, and part of that.
    Prefix,
    /// A random subset of the sectors and directory changes.
    Random,
}

impl Survival {
    pub(crate) const ALL: [Survival; 4] = [Self::Nothing, Self::Everything, Self::Prefix, Self::Random];

    /// Decides whether the unsynced change at `position` survives.
    fn keeps(self, position: usize, prefix: usize, rng: &mut StdRng) -> bool {
        match self {
            Self::Nothing => false,
            Self::Everything => true,
            Self::Prefix => position < prefix,
            Self::Random => rng.random(),
        }
    }
}

#[derive(Clone, Debug)]
enum Write {
    Bytes { offset: usize, bytes: Vec<u8> },
    Length(usize),
}

/// A file's contents as the process sees them, its durable contents, and the writes in between.
#[derive(Debug, Default)]
struct Inode {
    content: Vec<u8>,
    durable: Vec<u8>,
    unsynced: Vec<Write>,
}

#[derive(Clone, Debug)]
enum NameChange {
    Set(PathBuf, usize),
    Remove(PathBuf),
    Rename(PathBuf, PathBuf, usize),
}

/// Files and injected faults. A fault is scheduled by operation number.
#[derive(Default)]
struct State {
    inodes: Vec<Inode>,
    names: BTreeMap<PathBuf, usize>,
    durable_names: BTreeMap<PathBuf, usize>,
    unsynced_names: Vec<NameChange>,
    operations: u64,
    /// Power goes off before this operation.
    cut_at: Option<u64>,
    /// This operation fails with an I/O error.
    fail_at: Option<u64>,
    /// This operation fails with a full disk.
    full_at: Option<u64>,
    capacity: Option<usize>,
    /// Whether overwriting data needs free space.
    copies_on_write: bool,
    /// A file that cannot be removed.
    immutable: Option<PathBuf>,
    /// How long a write blocks its thread, as a direct write does.
    write_time: std::time::Duration,
    /// Whether the data directory was removed.
    is_displaced: bool,
}

/// The disk. Clones share it.
#[derive(Clone, Default)]
pub(crate) struct SimDisk(Arc<Mutex<State>>);

fn apply(content: &mut Vec<u8>, write: &Write) {
    match write {
        Write::Bytes { offset, bytes } => {
            if content.len() < offset + bytes.len() {
                content.resize(offset + bytes.len(), 0);
            }
            content[*offset..offset + bytes.len()].copy_from_slice(bytes);
        }
        Write::Length(len) => {
            if content.len() < *len {
                content.resize(*len, 0);
            }
        }
    }
}

/// Splits a write at sector boundaries.
fn sectors(write: &Write) -> Vec<Write> {
    let Write::Bytes { offset, bytes } = write else {
        return vec![write.clone()];
    };
    let mut parts = Vec::new();
    let mut at = 0;
    while at < bytes.len() {
        let end = ((offset + at) / SECTOR + 1) * SECTOR - offset;
        let end = end.min(bytes.len());
        parts.push(Write::Bytes {
            offset: offset + at,
            bytes: bytes[at..end].to_vec(),
        });
        at = end;
    }
    parts
}

impl State {
    /// Counts an operation; fails when power is off or a fault is due.
    fn operation(&mut self) -> io::Result<()> {
        self.operations += 1;
        if self.cut_at.is_some_and(|cut| self.operations >= cut) {
            return Err(io::Error::other(POWER_IS_OFF));
        }
        if self.fail_at == Some(self.operations) {
            return Err(io::Error::other("simulated I/O error"));
        }
        if self.full_at == Some(self.operations) {
            return Err(io::ErrorKind::StorageFull.into());
        }
        Ok(())
    }

    fn used(&self) -> usize {
        self.names
            .values()
            .map(|inode| self.inodes[*inode].content.len())
            .sum()
    }

    fn write(&mut self, inode: usize, write: Write) -> io::Result<()> {
        self.operation()?;
        let end = match &write {
            Write::Bytes { offset, bytes } => offset + bytes.len(),
            Write::Length(len) => *len,
        };
        let growth = end.saturating_sub(self.inodes[inode].content.len());
        let needed = match &write {
            Write::Bytes { bytes, .. } if self.copies_on_write => growth.max(bytes.len()),
            _ => growth,
        };
        if needed > 0
            && self
                .capacity
                .is_some_and(|capacity| self.used() + needed > capacity)
        {
            return Err(io::ErrorKind::StorageFull.into());
        }
        apply(&mut self.inodes[inode].content, &write);
        self.inodes[inode].unsynced.push(write);
        Ok(())
    }

    fn change_names(&mut self, change: NameChange) {
        change_names(&mut self.names, &change);
        self.unsynced_names.push(change);
    }
}

fn change_names(names: &mut BTreeMap<PathBuf, usize>, change: &NameChange) {
    match change {
        NameChange::Set(path, inode) => {
            names.insert(path.clone(), *inode);
        }
        NameChange::Remove(path) => {
            names.remove(path);
        }
        NameChange::Rename(from, to, inode) => {
            names.remove(from);
            names.insert(to.clone(), *inode);
        }
    }
}

impl SimDisk {
    fn lock(&self) -> MutexGuard<'_, State> {
        self.0.lock().unwrap()
    }

    /// Returns the number of writes, syncs and directory changes so far.
    pub(crate) fn operations(&self) -> u64 {
        self.lock().operations
    }

    /// Cuts the power before the operation with this number.
    pub(crate) fn cut_at(&self, operation: u64) {
        self.lock().cut_at = Some(operation);
    }

    /// Returns whether power has gone off.
    pub(crate) fn is_cut(&self) -> bool {
        let state = self.lock();
        state.cut_at.is_some_and(|cut| state.operations >= cut)
    }

    /// Makes the operation with this number fail with an I/O error.
    pub(crate) fn fail_at(&self, operation: u64) {
        self.lock().fail_at = Some(operation);
    }

    /// Makes the operation with this number fail with a full disk.
    pub(crate) fn full_at(&self, operation: u64) {
        self.lock().full_at = Some(operation);
    }

    /// Limits the total size of all files.
    pub(crate) fn set_capacity(&self, bytes: Option<usize>) {
        self.lock().capacity = bytes;
    }

    /// Makes overwrites need free space, as on btrfs and ZFS.
    pub(crate) fn copy_on_write(&self) {
        self.lock().copies_on_write = true;
    }

    /// Makes the removal of this file fail. `None` clears the fault.
    pub(crate) fn set_immutable(&self, path: Option<PathBuf>) {
        self.lock().immutable = path;
    }

    pub(crate) fn set_write_time(&self, time: std::time::Duration) {
        self.lock().write_time = time;
    }

    /// Removes a file as another program would, without a fault of the disk. Open files stay usable.
    pub(crate) fn unlink(&self, path: &Path) {
        self.lock().change_names(NameChange::Remove(path.to_owned()));
    }

    /// Removes the data directory. Open files stay usable.
    pub(crate) fn displace_all(&self) {
        let mut state = self.lock();
        state.names.clear();
        state.durable_names.clear();
        state.unsynced_names.clear();
        state.is_displaced = true;
    }

    /// Returns the disk after the process was killed. All writes are visible, but unsynced writes are still
    /// not durable.
    pub(crate) fn kill(&self) -> SimDisk {
        let state = self.lock();
        let copy = |inode: &Inode| Inode {
            content: inode.content.clone(),
            durable: inode.durable.clone(),
            unsynced: inode.unsynced.clone(),
        };
        let state = State {
            inodes: state.inodes.iter().map(copy).collect(),
            names: state.names.clone(),
            durable_names: state.durable_names.clone(),
            unsynced_names: state.unsynced_names.clone(),
            ..State::default()
        };
        SimDisk(Arc::new(Mutex::new(state)))
    }

    /// Returns the disk after a power loss.
    pub(crate) fn crash(&self, survival: Survival, rng: &mut StdRng) -> SimDisk {
        let state = self.lock();
        let mut inodes = Vec::new();
        for inode in &state.inodes {
            let mut content = inode.durable.clone();
            let parts: Vec<Write> = inode.unsynced.iter().flat_map(sectors).collect();
            let prefix = rng.random_range(0..=parts.len());
            for (position, part) in parts.iter().enumerate() {
                if survival.keeps(position, prefix, rng) {
                    apply(&mut content, part);
                }
            }
            inodes.push(Inode {
                durable: content.clone(),
                content,
                unsynced: Vec::new(),
            });
        }
        let mut names = state.durable_names.clone();
        let prefix = rng.random_range(0..=state.unsynced_names.len());
        for (position, change) in state.unsynced_names.iter().enumerate() {
            if survival.keeps(position, prefix, rng) {
                change_names(&mut names, change);
            }
        }
        let state = State {
            inodes,
            durable_names: names.clone(),
            names,
            ..State::default()
        };
        SimDisk(Arc::new(Mutex::new(state)))
    }

    /// Returns the bytes of all files.
    pub(crate) fn used(&self) -> usize {
        self.lock().used()
    }

    /// Returns whether a spare log segment is prepared and synced.
    pub(crate) fn has_spare(&self) -> bool {
        let state = self.lock();
        state
            .names
            .iter()
            .filter(|(path, _)| path.to_string_lossy().contains("/spare-"))
            .any(|(_, inode)| !state.inodes[*inode].durable.is_empty())
    }

    /// Returns the content of a file, for tests that damage it.
    pub(crate) fn content(&self, path: &Path) -> Vec<u8> {
        let state = self.lock();
        state.inodes[state.names[path]].content.clone()
    }

    /// Replaces the content of a file, durably.
    pub(crate) fn set_content(&self, path: &Path, content: Vec<u8>) {
        let mut state = self.lock();
        let inode = match state.names.get(path) {
            Some(inode) => *inode,
            None => {
                state.inodes.push(Inode::default());
                let inode = state.inodes.len() - 1;
                state.names.insert(path.to_owned(), inode);
                state.durable_names.insert(path.to_owned(), inode);
                inode
            }
        };
        state.inodes[inode] = Inode {
            durable: content.clone(),
            content,
            unsynced: Vec::new(),
        };
    }
}

struct SimFile {
    disk: SimDisk,
    inode: usize,
}

impl Disk for SimDisk {
    fn displaced(&self) -> Option<&Path> {
        self.lock()
            .is_displaced
            .then_some(Path::new("the simulated directory"))
    }

    fn is_missing(&self, path: &Path) -> bool {
        !self.lock().names.contains_key(path)
    }

    fn create(&self, path: &Path) -> io::Result<Arc<dyn DiskFile>> {
        self.check_in_place()?;
        let mut state = self.lock();
        state.operation()?;
        if state.names.contains_key(path) {
            return Err(io::ErrorKind::AlreadyExists.into());
        }
        state.inodes.push(Inode::default());
        let inode = state.inodes.len() - 1;
        state.change_names(NameChange::Set(path.to_owned(), inode));
        Ok(Arc::new(SimFile {
            disk: self.clone(),
            inode,
        }))
    }

    fn open(&self, path: &Path) -> io::Result<Arc<dyn DiskFile>> {
        let inode = *self.lock().names.get(path).ok_or(io::ErrorKind::NotFound)?;
        Ok(Arc::new(SimFile {
            disk: self.clone(),
            inode,
        }))
    }

    fn open_direct(&self, path: &Path) -> Option<Arc<dyn DiskFile>> {
        self.open(path).ok()
    }

    fn list(&self, dir: &Path) -> io::Result<Vec<String>> {
        let state = self.lock();
        let inside = state.names.keys().filter(|path| path.parent() == Some(dir));
        Ok(inside
            .filter_map(|path| Some(path.file_name()?.to_str()?.to_owned()))
            .collect())
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        let mut state = self.lock();
        state.operation()?;
        let inode = *state.names.get(from).ok_or(io::ErrorKind::NotFound)?;
        state.change_names(NameChange::Rename(from.to_owned(), to.to_owned(), inode));
        Ok(())
    }

    fn remove(&self, path: &Path) -> io::Result<()> {
        let mut state = self.lock();
        if !state.names.contains_key(path) {
            return Err(io::ErrorKind::NotFound.into());
        }
        state.operation()?;
        if state.immutable.as_deref() == Some(path) {
            return Err(io::ErrorKind::PermissionDenied.into());
        }
        state.change_names(NameChange::Remove(path.to_owned()));
        Ok(())
    }

    fn create_dir(&self, _dir: &Path) -> io::Result<()> {
        Ok(())
    }

    fn free_bytes(&self, _dir: &Path) -> Option<u64> {
        let state = self.lock();
        let free = |capacity: usize| capacity.saturating_sub(state.used()) as u64;
        state.capacity.map(free)
    }

    fn sync_dir(&self, dir: &Path) -> io::Result<()> {
        let mut state = self.lock();
        state.operation()?;
        let (synced, kept): (Vec<_>, Vec<_>) = std::mem::take(&mut state.unsynced_names)
            .into_iter()
            .partition(|change| {
                let (NameChange::Set(path, _) | NameChange::Remove(path) | NameChange::Rename(_, path, _)) =
                    change;
                path.parent() == Some(dir)
            });
        for change in &synced {
            change_names(&mut state.durable_names, change);
        }
        state.unsynced_names = kept;
        Ok(())
    }
}

impl DiskFile for SimFile {
    fn read_at(&self, buffer: &mut [u8], offset: u64) -> io::Result<usize> {
        let state = self.disk.lock();
        let rest = state.inodes[self.inode]
            .content
            .get(offset as usize..)
            .unwrap_or(&[]);
        let n = rest.len().min(buffer.len());
        buffer[..n].copy_from_slice(&rest[..n]);
        Ok(n)
    }

    fn write_all_at(&self, bytes: &[u8], offset: u64) -> io::Result<()> {
        let mut state = self.disk.lock();
        std::thread::sleep(state.write_time);
        state.write(
            self.inode,
            Write::Bytes {
                offset: offset as usize,
                bytes: bytes.to_vec(),
            },
        )
    }

    fn sync(&self) -> io::Result<()> {
        let mut state = self.disk.lock();
        state.operation()?;
        let inode = &mut state.inodes[self.inode];
        for write in inode.unsynced.drain(..) {
            apply(&mut inode.durable, &write);
        }
        Ok(())
    }

    fn allocate(&self, len: u64) -> io::Result<()> {
        self.disk.lock().write(self.inode, Write::Length(len as usize))
    }

    fn len(&self) -> io::Result<u64> {
        Ok(self.disk.lock().inodes[self.inode].content.len() as u64)
    }
}
