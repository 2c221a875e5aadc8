//! The operating system's files.

use std::ffi::CString;
use std::fs::{self, DirBuilder, File, OpenOptions};
use std::io;
use std::os::fd::AsRawFd;
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::{DirBuilderExt, FileExt, OpenOptionsExt};
use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, Instant};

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
        // SAFETY: flock takes only integers, and the descriptor stays open while `file` lives.
        while unsafe { libc::flock(file.as_raw_fd(), libc::LOCK_EX | libc::LOCK_NB) } != 0 {
            let error = io::Error::last_os_error();
            if error.kind() != io::ErrorKind::WouldBlock {
                return Ok(None);
            }
            if Instant::now() > deadline {
                return Err(error);
            }
            std::thread::sleep(Duration::from_millis(1));
        }
        Ok(Some(file))
    }

    fn free_bytes(&self, dir: &Path) -> Option<u64> {
        let path = CString::new(dir.as_os_str().as_bytes()).ok()?;
        let mut stat = std::mem::MaybeUninit::<libc::statvfs>::uninit();
        // SAFETY: the path ends with NUL, and the call fills in `stat`, which has the size it expects, or
        // fails.
        if unsafe { libc::statvfs(path.as_ptr(), stat.as_mut_ptr()) } != 0 {
            return None;
        }
        // SAFETY: the call succeeded.
        let stat = unsafe { stat.assume_init() };
        if stat.f_files > 0 && stat.f_favail == 0 {
            // No inodes are free, so no file can be created.
            return Some(0);
        }
        // A tmpfs without a size limit reports zero blocks.
        (stat.f_blocks > 0).then(|| stat.f_bavail.saturating_mul(stat.f_frsize))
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
        let len_signed = i64::try_from(len).map_err(|_| io::Error::from(io::ErrorKind::InvalidInput))?;
        // SAFETY: fallocate reads its integer arguments only; the descriptor stays open while `self` is
        // borrowed.
        let result = unsafe { libc::fallocate(self.0.as_raw_fd(), 0, 0, len_signed) };
        if result == 0 {
            return Ok(());
        }
        let error = io::Error::last_os_error();
        match error.raw_os_error() {
            // The file system does not support fallocate (NFS, some FUSE). Writing zeros also reserves the
            // space.
            Some(libc::EOPNOTSUPP | libc::ENOSYS) => {
                let zeros = vec![0; 1 << 20];
                let mut offset = self.len()?;
                while offset < len {
                    let n = (len - offset).min(zeros.len() as u64);
                    self.write_all_at(&zeros[..n as usize], offset)?;
                    offset += n;
                }
                Ok(())
            }
            _ => Err(error),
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
