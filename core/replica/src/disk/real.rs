//! The operating system's files.

use std::fs::{self, DirBuilder, File, OpenOptions};
use std::io;
use std::os::unix::fs::{DirBuilderExt, FileExt, OpenOptionsExt};
use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, Instant};

use rustix::fs::{FallocateFlags, fallocate};
use rustix::io::Errno;

use super::{Disk, DiskFile};

/// How long to wait for a file lock. A holder that is closing releases it within milliseconds.
const LOCK_WAIT: Duration = Duration::from_secs(3);

/// The real file system. Files get mode 0600, because the log stores unsealed values in plaintext.
#[derive(Debug)]
pub(crate) struct RealDisk;

struct RealFile(File);

/// Creates a directory durably. Missing parents get the default mode, because they may be shared.
fn create_dir(dir: &Path, mode: u32) -> io::Result<()> {
    if dir.is_dir() {
        return Ok(());
    }
    let parent = dir.parent().filter(|parent| !parent.as_os_str().is_empty());
    if let Some(parent) = parent {
        create_dir(parent, 0o777)?;
    }
    match DirBuilder::new().mode(mode).create(dir) {
        Err(error) if error.kind() != io::ErrorKind::AlreadyExists => return Err(error),
        _ => {}
    }
    RealDisk.sync_dir(parent.unwrap_or(Path::new(".")))
}

impl Disk for RealDisk {
    fn create(&self, path: &Path) -> io::Result<Arc<dyn DiskFile>> {
        let file = OpenOptions::new()
            .read(true)
            .write(true)
            .create_new(true)
            .mode(0o600)
            .open(path)?;
        Ok(Arc::new(RealFile(file)))
    }

    fn open(&self, path: &Path) -> io::Result<Arc<dyn DiskFile>> {
        Ok(Arc::new(RealFile(
            OpenOptions::new().read(true).write(true).open(path)?,
        )))
    }

    fn open_direct(&self, path: &Path) -> Option<Arc<dyn DiskFile>> {
        let file = OpenOptions::new()
            .write(true)
            .custom_flags(libc::O_DIRECT)
            .open(path);
        Some(Arc::new(RealFile(file.ok()?)))
    }

    fn list(&self, dir: &Path) -> io::Result<Vec<String>> {
        let mut names = Vec::new();
        for entry in fs::read_dir(dir)? {
            if let Ok(name) = entry?.file_name().into_string() {
                names.push(name);
            }
        }
        Ok(names)
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        fs::rename(from, to)
    }

    fn remove(&self, path: &Path) -> io::Result<()> {
        super::remove::remove_file(path)
    }

    fn create_dir(&self, dir: &Path) -> io::Result<()> {
        create_dir(dir, 0o700)
    }

    fn sync_dir(&self, dir: &Path) -> io::Result<()> {
        open_to_sync(dir)?.sync_all()
    }

    fn lock_path(&self, path: &Path) -> io::Result<Option<File>> {
        let Ok(file) = File::open(path) else {
            return Ok(None);
        };
        let deadline = Instant::now() + LOCK_WAIT;
        loop {
            match cfgstore_os::try_lock(&file) {
                Ok(false) if Instant::now() > deadline => return Err(Errno::WOULDBLOCK.into()),
                Ok(false) => std::thread::sleep(Duration::from_millis(1)),
                locked => return Ok(locked.is_ok().then_some(file)),
            }
        }
    }

    fn free_bytes(&self, dir: &Path) -> Option<u64> {
        let stat = rustix::fs::statvfs(dir).ok()?;
        if stat.f_files > 0 && stat.f_favail == 0 {
            // No inodes are free, so no file can be created.
            return Some(0);
        }
        cfgstore_os::free_bytes(&stat)
    }
}

impl DiskFile for RealFile {
    fn read_at(&self, buffer: &mut [u8], offset: u64) -> io::Result<usize> {
        FileExt::read_at(&self.0, buffer, offset)
    }

    fn write_all_at(&self, bytes: &[u8], offset: u64) -> io::Result<()> {
        FileExt::write_all_at(&self.0, bytes, offset)
    }

    fn sync(&self) -> io::Result<()> {
        self.0.sync_data()
    }

    fn allocate(&self, len: u64) -> io::Result<()> {
        match fallocate(&self.0, FallocateFlags::empty(), 0, len) {
            // The file system does not support fallocate (NFS, some FUSE). Writing zeros also reserves the
            // space.
            Err(Errno::OPNOTSUPP | Errno::NOSYS) => {
                let zeros = vec![0; 1 << 20];
                let mut offset = self.len()?;
                while offset < len {
                    let n = (len - offset).min(zeros.len() as u64);
                    self.write_all_at(&zeros[..n as usize], offset)?;
                    offset += n;
                }
                Ok(())
            }
            allocated => Ok(allocated?),
        }
    }

    fn len(&self) -> io::Result<u64> {
        Ok(self.0.metadata()?.len())
    }
}

/// Opens a directory for syncing, and waits if no file descriptor is available. A rename must be durable
/// before the next write, so an error here would abort the process.
fn open_to_sync(dir: &Path) -> io::Result<File> {
    let mut is_logged = false;
    loop {
        match File::open(dir) {
            Err(error) if matches!(error.raw_os_error(), Some(libc::EMFILE | libc::ENFILE)) => {
                if !std::mem::replace(&mut is_logged, true) {
                    tracing::error!(%error, "writing waits for a file descriptor: raise the limit on open files");
                }
                std::thread::sleep(Duration::from_millis(20));
            }
            opened => return opened,
        }
    }
}
