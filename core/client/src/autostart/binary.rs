//! Locates the `cfgstored` binary.

use std::env;
use std::ffi::OsString;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};

use crate::error::{Error, ErrorKind, Result};
use crate::settings::environment::variable;
use crate::sys;

const NAME: &str = "cfgstored";

/// php-fpm clears its workers' environment, PATH included.
const PATH_WITHOUT_ENVIRONMENT: &str = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin";

/// Finds the `cfgstored` binary to start. The search order is:
///
/// 1. `explicit`;
/// 2. `$CFGSTORE_CFGSTORED`;
/// 3. the directory of the shared object or program that contains this code, its parent, and `bin` in that
///    parent;
/// 4. `bin` beside a `lib` or `lib64` above it, as in a virtual environment of Python;
/// 5. the same places for the running program, and then `$PATH` and `/usr/local/bin`.
///
/// # Errors
/// Returns [`ErrorKind::Unavailable`] if no binary is found. The message lists the searched directories.
pub fn find_binary(explicit: Option<&Path>) -> Result<PathBuf> {
    let environment = variable("CFGSTORE_CFGSTORED").filter(|path| !path.is_empty());
    if let Some((path, source)) = explicit
        .map(|path| (path.to_owned(), "from the settings"))
        .or(environment.map(|path| (path.into(), "from $CFGSTORE_CFGSTORED")))
    {
        return if is_program(&path) {
            Ok(std::path::absolute(&path).unwrap_or(path))
        } else {
            Err(missing(&format!(
                "{} ({source}) is not an executable file",
                path.display()
            )))
        };
    }
    let mut tried = candidates_near_library();
    let path = variable("PATH").unwrap_or_else(|| OsString::from(PATH_WITHOUT_ENVIRONMENT));
    tried.extend(
        env::split_paths(&path)
            .filter(|dir| dir.is_absolute())
            .map(|dir| dir.join(NAME)),
    );
    // `make install` puts it there, and the PATH of cron lacks that directory.
    tried.push(Path::new("/usr/local/bin").join(NAME));
    match tried.iter().find(|path| is_program(path)) {
        Some(found) => Ok(found.clone()),
        None => {
            let mut dirs: Vec<String> = tried
                .iter()
                .filter_map(|path| path.parent())
                .map(|dir| dir.display().to_string())
                .collect();
            dirs.dedup();
            Err(missing(&format!("not found in {}", dirs.join(", "))))
        }
    }
}

fn missing(why: &str) -> Error {
    Error::new(
        ErrorKind::Unavailable,
        cause!("cannot start the embedded store: no cfgstored: {why}").hint(
            "install it (the package cfgstore, or `make install PARTS=server` in the source), or set its \
             path in $CFGSTORE_CFGSTORED or in the client's settings",
        ),
    )
}

fn candidates_near_library() -> Vec<PathBuf> {
    let files = [sys::current_object_path(), env::current_exe().ok()];
    let mut dirs: Vec<PathBuf> = files.iter().flatten().flat_map(|file| dirs_near(file)).collect();
    let mut seen = std::collections::HashSet::new();
    dirs.retain(|dir| seen.insert(dir.clone()));
    dirs.into_iter().map(|dir| dir.join(NAME)).collect()
}

fn dirs_near(file: &Path) -> Vec<PathBuf> {
    let real = file.canonicalize().unwrap_or_else(|_| file.to_owned());
    let mut dirs: Vec<PathBuf> = real.ancestors().skip(1).take(2).map(Path::to_owned).collect();
    dirs.extend(dirs.get(1).map(|above| above.join("bin")));
    // An installer may link the file into an environment from its cache, so the unresolved path counts too.
    for path in [&real, file].into_iter().filter(|path| path.is_absolute()) {
        let lib = path
            .ancestors()
            .find(|dir| dir.ends_with("lib") || dir.ends_with("lib64"));
        dirs.extend(lib.map(|lib| lib.with_file_name("bin")));
    }
    dirs
}

fn is_program(path: &Path) -> bool {
    path.metadata()
        .is_ok_and(|found| found.is_file() && found.permissions().mode() & 0o111 != 0)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_explicit_binary_must_be_a_program() {
        let shell = Path::new("/bin/sh");
        assert_eq!(find_binary(Some(shell)).unwrap(), shell);
        for bad in ["/nonexistent/cfgstored", "/etc/passwd", "/"] {
            let error = find_binary(Some(Path::new(bad))).unwrap_err();
            assert_eq!(error.kind, ErrorKind::Unavailable);
            assert!(error.message.contains(bad), "{error}");
        }
    }

    #[test]
    fn the_dirs_of_this_program_are_searched() {
        let dir = env::current_exe()
            .unwrap()
            .canonicalize()
            .unwrap()
            .parent()
            .unwrap()
            .to_owned();
        let tried = candidates_near_library();
        assert!(tried.contains(&dir.join(NAME)), "{tried:?}");
        assert!(tried.contains(&dir.parent().unwrap().join(NAME)), "{tried:?}");
    }

    #[test]
    fn the_bin_of_a_virtual_environment_is_searched() {
        for lib in ["lib", "lib64"] {
            let module =
                format!("/var/lib/app/venv/{lib}/python3.11/site-packages/cfgstore/cfgstore.abi3.so");
            let dirs = dirs_near(Path::new(&module));
            assert!(dirs.contains(&"/var/lib/app/venv/bin".into()), "{dirs:?}");
            assert!(!dirs.contains(&"/var/bin".into()), "{dirs:?}");
        }
    }
}
