//! The part of `cfgctl doctor` that finds out whether Python has the module `cfgstore`, and can import it.

use std::path::Path;

use super::report::Report;
use cfgstore_site::access::{LaunchError, Launcher, check_search_path, find_program, is_safe_to_use};
use cfgstore_site::php::StoreProgram;
use cfgstore_site::wording::QUERY_FAILED_HINT;
use cfgstore_vocabulary::Topic;

/// Prints the file of the module without loading it.
const LOCATE_SCRIPT: &str =
    "import importlib.util as u; s = u.find_spec('cfgstore'); print(s and s.origin or '')";
const VERSION_SCRIPT: &str = "import cfgstore; print(cfgstore.__version__)";

/// Examines the first `python3` in `$PATH`, and returns it if it has the module.
pub fn find_python_with_module(launcher: &Launcher, report: &mut Report) -> Option<StoreProgram> {
    let Some(python) = find_program("python3") else {
        report.add(Topic::Python.ok("no_python", "python3 is not in $PATH"));
        return None;
    };
    match locate_module(&python, launcher) {
        Ok(Some(file)) => match run_python(&python, VERSION_SCRIPT, launcher) {
            Ok(version) => {
                report.add(Topic::Python.ok("module_loaded", format!("{} loads {file}", python.display())));
                report.record_version("the Python module", &version);
                return Some(StoreProgram::with_current_environment("Python"));
            }
            Err(error) => {
                let remedy =
                    "run `python3 -c 'import cfgstore'` to see the error, and install the module again";
                report.add(Topic::Python.problem(
                    "module_broken",
                    format!("{file} cannot be imported: {error}"),
                    remedy,
                ));
            }
        },
        Ok(None) => report.add(Topic::Python.ok(
            "no_module",
            format!("{} has no module cfgstore", python.display()),
        )),
        Err(error) => {
            report.add(Topic::Python.unexamined("query_failed", error.to_string(), QUERY_FAILED_HINT))
        }
    }
    None
}

/// Runs Python with `code`, and returns its output.
fn run_python(python: &Path, code: &str, launcher: &Launcher) -> Result<String, LaunchError> {
    // Without -B, Python would write its caches.
    launcher
        .run_installed(python, &["-B", "-c", code])
        .map(|text| text.trim().to_owned())
}

/// Returns the file of the module, if there is one. Fails if it is not safe for this user to load: doctor often runs as root.
fn locate_module(python: &Path, launcher: &Launcher) -> Result<Option<String>, LaunchError> {
    let file = run_python(python, LOCATE_SCRIPT, launcher)?;
    if !file.is_empty() {
        if !is_safe_to_use(Path::new(&file)) {
            return Err(LaunchError::Untrusted(file.into()));
        }
        return Ok(Some(file));
    }
    // No module was found. But it may be in a directory of PYTHONPATH that root has left out of the search as unsafe.
    check_search_path("PYTHONPATH")?;
    Ok(None)
}
