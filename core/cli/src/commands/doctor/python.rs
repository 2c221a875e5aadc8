//! The Python module.

use std::path::Path;

use super::external::{self, Runner, check_safe, check_search_path, find_program};
use super::finding::{Check, Report};
use super::program::Program;

/// Prints the file of the module without loading it.
const LOCATE: &str = "import importlib.util as u; s = u.find_spec('cfgstore'); print(s and s.origin or '')";
const VERSION: &str = "import cfgstore; print(cfgstore.__version__)";

/// Examines the first `python3` in `$PATH`, and returns it if it has the module.
pub fn module(runner: &Runner, report: &mut Report) -> Option<Program> {
    let Some(python) = find_program("python3") else {
        report.ok(Check::Python, "python3 is not in $PATH".to_owned());
        return None;
    };
    match locate(&python, runner) {
        Ok(Some(file)) => match ask(&python, VERSION, runner) {
            Ok(version) => {
                report.ok(Check::Python, format!("{} loads {file}", python.display()));
                report.version("the Python module", &version);
                return Some(Program::in_this_shell("Python"));
            }
            Err(why) => {
                let remedy =
                    "run `python3 -c 'import cfgstore'` to see the error, and install the module again";
                report.problem(Check::Python, format!("{file} cannot be imported: {why}"), remedy);
            }
        },
        Ok(None) => report.ok(
            Check::Python,
            format!("{} has no module cfgstore", python.display()),
        ),
        Err(why) => report.unexamined(Check::Python, why, external::REMEDY),
    }
    None
}

fn ask(python: &Path, code: &str, runner: &Runner) -> Result<String, String> {
    // Without -B, Python would write its caches.
    runner
        .run(python, &["-B", "-c", code])
        .map(|text| text.trim().to_owned())
}

/// Returns the file of the module, if this user may load it.
fn locate(python: &Path, runner: &Runner) -> Result<Option<String>, String> {
    let file = ask(python, LOCATE, runner)?;
    if !file.is_empty() {
        return check_safe(Path::new(&file)).map(|()| Some(file));
    }
    // It may be in a directory that root has left out of the search.
    check_search_path("PYTHONPATH")?;
    Ok(None)
}
