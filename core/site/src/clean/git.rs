//! Asks git whether it tracks a file. `cfgctl env clean` leaves such a file alone, because it belongs to the
//! application's code.
//!
//! A repository's settings can name programs to run, and any part of it can be a pipe that hangs. So git never sees the
//! site's repository. It gets a copy of the index in an empty repository, and runs as `nobody`.

use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};
use std::time::Duration;

use cfgstore_links::deployment::list_entries;
use cfgstore_links::dotenv::ReadText;

use crate::access::{Account, CommandSpec, Launcher, SiteReader, owner_of};

const GIT_PATHS: [&str; 3] = ["/usr/local/bin/git", "/usr/bin/git", "/bin/git"];
const GIT_TIMEOUT: Duration = Duration::from_secs(20);
/// This suffices for a million files.
const MAX_INDEX_BYTES: usize = 256 << 20;
/// The start of the name of a shared index. With `core.splitIndex`, git keeps most entries in such a file. Outdated
/// ones stay for a while, so only the newest few are copied.
const SHARED_INDEX_PREFIX: &str = "sharedindex.";
const MAX_SHARED_INDEXES: usize = 4;
const SHA256_CONFIG: &str = "[core]\nrepositoryformatversion = 1\n[extensions]\nobjectformat = sha256\n";

/// Whether git tracks a file.
pub(super) enum GitStatus {
    NoRepository,
    Tracked,
    Untracked,
    /// The file lies in a repository, but the index could not be read, or git gave no answer.
    Unknown,
}

/// Finds out whether git tracks a site's file. `real` is its path, with symbolic links resolved.
pub(super) fn query_git_status(site_reader: &SiteReader, real: &Path) -> GitStatus {
    let Some(work_tree) = real
        .ancestors()
        .find(|folder| folder.join(".git").symlink_metadata().is_ok())
    else {
        return GitStatus::NoRepository;
    };
    let repository = Repository::open(site_reader, work_tree);

    match repository.read_index_files() {
        // A repository to which nothing has been added has no index yet.
        Err(error) if error.kind() == ErrorKind::NotFound && repository.read("HEAD").is_ok() => {
            GitStatus::Untracked
        }
        Err(_) => GitStatus::Unknown,
        Ok(files) => {
            let file = real.strip_prefix(work_tree).unwrap_or(real);
            let uses_sha256 = repository
                .read("config")
                .is_ok_and(|config| String::from_utf8_lossy(&config).contains("objectformat = sha256"));
            match is_in_index(&files, uses_sha256, file) {
                Some(true) => GitStatus::Tracked,
                Some(false) => GitStatus::Untracked,
                None => GitStatus::Unknown,
            }
        }
    }
}

/// A site's `.git` folder.
struct Repository<'a> {
    site_reader: &'a SiteReader,
    folder: PathBuf,
    /// The owner of `.git` if that is a file that names the real folder, as in a work tree or a submodule. The folder
    /// is then read with that user's rights. `None` if `.git` is the folder itself.
    gitfile_owner: Option<u32>,
}

impl<'a> Repository<'a> {
    fn open(site_reader: &'a SiteReader, work_tree: &Path) -> Repository<'a> {
        let entry = work_tree.join(".git");
        match site_reader.text_of(&entry).trim_end().strip_prefix("gitdir: ") {
            Some(folder) => Repository {
                site_reader,
                folder: work_tree.join(folder),
                gitfile_owner: Some(owner_of(&entry).unwrap_or(Account::nobody().uid)),
            },
            None => Repository {
                site_reader,
                folder: entry,
                gitfile_owner: None,
            },
        }
    }

    fn read(&self, name: &str) -> io::Result<Vec<u8>> {
        let path = self.folder.join(name);
        match self.gitfile_owner {
            Some(user) => SiteReader::read_as_user(user, &path, MAX_INDEX_BYTES),
            None => Ok(self.site_reader.read(&path, MAX_INDEX_BYTES)?.bytes),
        }
    }

    /// Returns the names and contents of the files that make up its index.
    fn read_index_files(&self) -> io::Result<Vec<(String, Vec<u8>)>> {
        let mut shared = Vec::from_iter(list_entries(&self.folder));
        shared.retain(|file| {
            file.file_name()
                .is_some_and(|name| name.to_string_lossy().starts_with(SHARED_INDEX_PREFIX))
        });
        shared.sort_by_key(|file| file.metadata().and_then(|metadata| metadata.modified()).ok());

        let newest = shared.iter().rev().take(MAX_SHARED_INDEXES);
        let names = newest
            .filter_map(|file| file.file_name()?.to_str())
            .chain(["index"]);
        names
            .map(|name| Ok((name.to_owned(), self.read(name)?)))
            .collect()
    }
}

/// Runs `git ls-files` in a temporary repository with these index files. Returns `None` if git gives no answer.
fn is_in_index(index_files: &[(String, Vec<u8>)], uses_sha256: bool, file: &Path) -> Option<bool> {
    // This is the least that git accepts as a repository. A name that ends in `/` becomes a folder.
    let mut files: Vec<(&str, &[u8])> = vec![
        ("HEAD", b"ref: refs/heads/main\n"),
        ("objects/", b""),
        ("refs/", b""),
    ];
    if uses_sha256 {
        files.push(("config", SHA256_CONFIG.as_bytes()));
    }
    files.extend(
        index_files
            .iter()
            .map(|(name, content)| (name.as_str(), content.as_slice())),
    );
    let launcher = Launcher::with_output_timeout(GIT_TIMEOUT).as_user(&Account::nobody());
    let scratch = launcher.create_scratch_dir(&files).ok()?;

    let git = GIT_PATHS
        .into_iter()
        .find(|program| Path::new(program).is_file())?;
    let mut spec = CommandSpec::new(
        git,
        &["--git-dir=.", "--literal-pathspecs", "ls-files", "--cached", "--"],
    );
    spec.arguments.push(file.into());
    spec.set_env("GIT_CONFIG_NOSYSTEM", "1");
    spec.directory = scratch.path().into();
    launcher.run(spec).ok().map(|listing| !listing.is_empty())
}
