//! Runs part of a test in a child process of the test binary.

use std::process::{Child, Command, Stdio};

const ROLE: &str = "CFGSTORE_TEST_ROLE";

/// Returns the arguments given to [`start`], or `None` if this process is not a worker.
pub fn role() -> Option<Vec<String>> {
    let role = std::env::var(ROLE).ok()?;
    Some(role.split('\n').map(str::to_owned).collect())
}

/// Runs the test `name` of this program in a process of its own, where [`role`] returns `arguments`.
pub fn start(name: &str, arguments: &[&str]) -> Child {
    Command::new(std::env::current_exe().unwrap())
        .args(["--exact", name, "--nocapture", "--test-threads=1"])
        .env(ROLE, arguments.join("\n"))
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .stderr(Stdio::inherit())
        .spawn()
        .unwrap()
}

/// Runs a worker and asserts that it succeeds.
pub fn run(name: &str, arguments: &[&str]) {
    let output = start(name, arguments).wait_with_output().unwrap();
    let stdout = String::from_utf8_lossy(&output.stdout);
    assert!(
        output.status.success(),
        "{name} {arguments:?}: {}\n{stdout}",
        output.status
    );
    assert!(
        stdout.contains("1 passed"),
        "{name} is not a test of this program:\n{stdout}"
    );
}
