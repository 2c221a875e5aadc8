//! Opens a secret address in the user's browser.

use std::env;
use std::ffi::{OsStr, OsString};
use std::io::{self, Write};
use std::os::unix::process::CommandExt;
use std::process::{Command, Stdio};

use tempfile::NamedTempFile;

/// Returns the program that opens a page, if the user has named one or has a desktop.
pub fn find_program() -> Option<OsString> {
    let non_empty_var = |name| env::var_os(name).filter(|value| !value.is_empty());
    let desktop = non_empty_var("DISPLAY").or_else(|| non_empty_var("WAYLAND_DISPLAY"));
    non_empty_var("BROWSER").or_else(|| desktop.map(|_| "xdg-open".into()))
}

/// Starts the browser with a private file that redirects to `address`. The address itself cannot be an argument,
/// because every local user can read those. Dropping the result removes the file.
pub fn open(program: &OsStr, address: &str) -> io::Result<NamedTempFile> {
    let mut link = tempfile::Builder::new()
        .prefix("cfgctl-ui-")
        .suffix(".html")
        .tempfile()?;
    writeln!(
        link,
        "<!doctype html><title>cfgstore</title><meta http-equiv=\"refresh\" content=\"0;url={address}\">\
         <a href=\"{address}\">Open the console</a>"
    )?;
    let mut browser = Command::new(program)
        .arg(link.path())
        .env_remove(cfgstore_client::PASSWORD_VARIABLE)
        .env_remove(crate::login::TOKEN_VARIABLE)
        .stdin(Stdio::null())
        .stdout(Stdio::null())
        .stderr(Stdio::null())
        // Ctrl-C must not close the user's other windows.
        .process_group(0)
        .spawn()?;
    // A thread reaps the browser when it exits.
    std::thread::Builder::new().spawn(move || browser.wait())?;
    Ok(link)
}
