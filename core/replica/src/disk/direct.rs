//! Helpers for writes that bypass the page cache; see [`Disk::open_direct`](super::Disk::open_direct).

use std::io;

/// The alignment of a direct write's memory, offset and length that suits nearly all devices.
pub(crate) const PAGE_BYTES: usize = 4 << 10;

/// Returns `len` bytes of `buffer` that start at a page boundary in memory.
pub(crate) fn aligned(buffer: &mut Vec<u8>, len: usize) -> &mut [u8] {
    buffer.resize(buffer.len().max(len + PAGE_BYTES), 0);
    let skip = buffer.as_ptr().addr().wrapping_neg() % PAGE_BYTES;
    &mut buffer[skip..skip + len]
}

/// Returns whether a write failed only because it was direct.
pub(crate) fn is_unsupported(result: &io::Result<()>) -> bool {
    matches!(result, Err(error) if matches!(error.kind(), io::ErrorKind::InvalidInput | io::ErrorKind::Unsupported))
}

/// Returns the result of a direct write, or calls `buffered` if there was none or the device refused it.
pub(crate) fn or_buffered(
    direct: Option<io::Result<()>>,
    buffered: impl FnOnce() -> io::Result<()>,
) -> io::Result<()> {
    direct
        .filter(|result| !is_unsupported(result))
        .unwrap_or_else(buffered)
}

/// A file on a device that needs a larger alignment.
#[cfg(test)]
pub(crate) struct Refusing;

#[cfg(test)]
impl super::DiskFile for Refusing {
    fn write_all_at(&self, _: &[u8], _: u64) -> io::Result<()> {
        Err(io::ErrorKind::InvalidInput.into())
    }
    fn read_at(&self, _: &mut [u8], _: u64) -> io::Result<usize> {
        unreachable!()
    }
    fn sync(&self) -> io::Result<()> {
        unreachable!()
    }
    fn allocate(&self, _: u64) -> io::Result<()> {
        unreachable!()
    }
    fn len(&self) -> io::Result<u64> {
        unreachable!()
    }
}
