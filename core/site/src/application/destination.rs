//! The file to which an administrator exports variables. It often lies in a site, whose user could point it at any file
//! of the host with a symbolic link, and so make root overwrite that.

use std::io::{self, ErrorKind};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use cfgstore_links::resolve::ResolvedPath;
use cfgstore_os::effective_user_id;

use crate::access::{SiteReader, check_target_writable, writer};

/// A checked place for an export.
pub struct ExportTarget {
    /// Where the path leads. Deployments link `.env` to a shared file, which is the one to replace.
    pub real: PathBuf,
    pub exists: bool,
    /// Whether everybody can read the old file. PHP may depend on that, so the new file stays readable for all.
    pub is_public: bool,
}

impl ExportTarget {
    /// Resolves the path of an export. Fails if it is no regular file, or if a site's symbolic link leads to a place
    /// that the link's owner could not write to.
    pub fn resolve(path: &Path) -> io::Result<ExportTarget> {
        let not_regular = || io::Error::other("it is not a regular file");
        // For a new file, the folder is checked in its place.
        if path
            .symlink_metadata()
            .is_err_and(|error| error.kind() == ErrorKind::NotFound)
        {
            let folder = check_target_writable(ResolvedPath::resolve(&path.with_file_name("."))?)?;
            return Ok(ExportTarget {
                real: folder.join(path.file_name().ok_or_else(not_regular)?),
                exists: false,
                is_public: false,
            });
        }

        // The name exists, so a missing target means a dangling symbolic link.
        let real = match ResolvedPath::resolve(path) {
            Err(error) if error.kind() == ErrorKind::NotFound => return Err(not_regular()),
            route => check_target_writable(route?)?,
        };
        let metadata = real.symlink_metadata()?;
        if !metadata.is_file() {
            return Err(not_regular());
        }
        Ok(ExportTarget {
            real,
            exists: true,
            is_public: metadata.mode() & 0o004 != 0,
        })
    }

    pub fn read(&self, max_bytes: usize) -> io::Result<Vec<u8>> {
        Ok(SiteReader::default().read(&self.real, max_bytes)?.bytes)
    }

    pub fn write(&self, content: &str) -> io::Result<()> {
        if self.exists {
            writer::overwrite(
                &self.real,
                content.as_bytes(),
                if self.is_public { 0o644 } else { 0o600 },
            )
        } else {
            writer::create_private(&self.real, content.as_bytes())
        }
    }
}

/// Checks a folder into which a command will write, and which need not exist yet. Fails if a site's symbolic link leads
/// to a place that the link's owner could not write to.
pub fn check_export_folder(folder: &Path) -> io::Result<()> {
    // Other users can write only where they could anyway, and may be unable to resolve their working directory.
    if effective_user_id() != 0 {
        return Ok(());
    }

    let folder = Path::new(".").join(folder);
    match folder.ancestors().find(|ancestor| ancestor.exists()) {
        Some(existing) => check_target_writable(ResolvedPath::resolve(existing)?).map(drop),
        None => Ok(()),
    }
}
