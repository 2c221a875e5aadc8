//! The version that `--version` prints.

/// `git archive` replaces this text with the commit; see `.gitattributes`.
const ARCHIVE_COMMIT: &str = "$Format:%H$";
const COMMIT_DIGITS: usize = 8;

/// Returns the version and the commit, as in `0.2.0 (df00768a)`.
///
/// It is a macro for a program's `main.rs`, because a new commit recompiles the crate that uses it and all above.
#[macro_export]
macro_rules! version {
    () => {
        $crate::version_text(
            option_env!("CFGSTORE_COMMIT"),
            $crate::git_version!(args = ["--always", "--abbrev=40", "--exclude=*"], fallback = ""),
        )
    };
}

/// Formats the version with the first known commit: `env_commit` (from `CFGSTORE_COMMIT`), that of the source
/// archive, or `git_commit`.
///
/// An archive may be unpacked in the repository of another project, so its own commit comes before git's. Outside of an
/// archive, `ARCHIVE_COMMIT` is still the placeholder, which begins with `$`.
#[doc(hidden)]
pub fn version_text(env_commit: Option<&str>, git_commit: &str) -> &'static str {
    let commit = [env_commit.unwrap_or_default(), ARCHIVE_COMMIT, git_commit]
        .into_iter()
        .find(|commit| !commit.is_empty() && !commit.starts_with('$'))
        .map_or("unknown commit", |commit| {
            commit.get(..COMMIT_DIGITS).unwrap_or(commit)
        });
    format!("{} ({commit})", env!("CARGO_PKG_VERSION")).leak()
}
