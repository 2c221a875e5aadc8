//! Runs other programs, within a time limit. Root runs only those that no other user controls.

use std::collections::BTreeMap;
use std::env;
use std::ffi::OsString;
use std::io::{Read, Write};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::sync::mpsc;
use std::thread;
use std::time::{Duration, Instant};

use cfgstore_os::effective_user_id;

use crate::sys::host::Account;

const MAX_OUTPUT_BYTES: u64 = 4 << 20;
/// The time that a process has to exit after it has closed its output.
const EXIT_TIME: Duration = Duration::from_secs(10);
const EXIT_POLL: Duration = Duration::from_millis(2);
const MAX_LINKS: u32 = 16;
/// The variables that tell PHP and Python where to find settings and code.
const SEARCH_PATHS: [&str; 5] = ["HOME", "PATH", "PHPRC", "PHP_INI_SCAN_DIR", "PYTHONPATH"];

/// What to do if a program could not be asked.
pub const REMEDY: &str = "check that it runs, or run `cfgctl doctor` as its owner";

pub struct Runner {
    limit: Duration,
    /// `None` for the user of the command.
    account: Option<Account>,
}

impl Runner {
    pub fn new(limit: Duration) -> Runner {
        Runner { limit, account: None }
    }

    /// Returns a runner whose programs run as `account`, if this process is root.
    pub fn as_user(&self, account: &Account) -> Runner {
        Runner {
            limit: self.limit,
            account: (effective_user_id() == 0 && account.uid != 0).then(|| account.clone()),
        }
    }

    /// Returns the standard output of a program, or a sentence that says why there is none.
    pub fn run(&self, program: &Path, arguments: &[&str]) -> Result<String, String> {
        check_safe(program)?;
        let mut command = Command::new(program);
        command.args(arguments).current_dir("/");
        if let Some(account) = &self.account {
            account.apply_to(command.env_clear());
        } else if effective_user_id() == 0 {
            command.env_clear().envs(own_variables());
        }
        for name in SEARCH_PATHS {
            command.env_remove(name);
            let Some(list) = env::var_os(name) else { continue };
            // An empty entry stays. It stands for PHP's default, or for the working directory, which is `/`.
            let dirs = env::split_paths(&list).map(|dir| std::path::absolute(&dir).unwrap_or(dir));
            let kept = dirs.filter(|dir| dir.as_os_str().is_empty() || check_search_dir(name, dir).is_ok());
            command.envs(env::join_paths(kept).map(|list| (name, list)));
        }
        output_of(&mut command, Vec::new(), self.limit).map_err(|why| format!("{} {why}", program.display()))
    }
}

/// Fails if a runner leaves a directory out of the variable `name`.
pub fn check_search_path(name: &str) -> Result<(), String> {
    let list = env::var_os(name).unwrap_or_default();
    let dirs = env::split_paths(&list).flat_map(std::path::absolute);
    dirs.filter(|dir| dir.exists())
        .try_for_each(|dir| check_search_dir(name, &dir))
}

fn check_search_dir(variable: &str, dir: &Path) -> Result<(), String> {
    check_safe(dir)?;
    if ["HOME", "PATH"].contains(&variable) {
        return Ok(());
    }
    // PHP and Python load files from these directories unasked, such as `sitecustomize.py`.
    let mut entries = dir.read_dir().into_iter().flatten().flatten();
    entries.try_for_each(|entry| check_safe(&entry.path()))
}

fn as_text((name, value): (OsString, OsString)) -> Option<(String, String)> {
    Some((name.into_string().ok()?, value.into_string().ok()?))
}

/// Keeps the variables that a client reads. Others, such as `LD_PRELOAD`, must not reach a probe that starts as root.
pub fn client_variables(all: impl IntoIterator<Item = (String, String)>) -> BTreeMap<String, String> {
    let is_read = |name: &str| {
        name.starts_with("CFGSTORE_")
            || name == "KUBERNETES_SERVICE_HOST"
            || ["HOME", "XDG_DATA_HOME", "PATH", "SSL_CERT_FILE", "SSL_CERT_DIR"].contains(&name)
    };
    all.into_iter().filter(|(name, _)| is_read(name)).collect()
}

/// Returns the variables of this process that a client reads.
pub fn own_variables() -> BTreeMap<String, String> {
    client_variables(env::vars_os().filter_map(as_text))
}

/// Searches the absolute directories of `$PATH`.
pub fn find_program(name: &str) -> Option<PathBuf> {
    let dirs = env::var_os("PATH")?;
    let mut files = env::split_paths(&dirs).map(|dir| dir.join(name));
    files.find(|file| {
        file.is_absolute()
            && file
                .metadata()
                .is_ok_and(|found| found.is_file() && found.mode() & 0o111 != 0)
    })
}

/// Fails if this process is root, and another user can change what `path` leads to.
pub fn check_safe(path: &Path) -> Result<(), String> {
    if effective_user_id() != 0 || is_controlled_by_root(path, MAX_LINKS) {
        return Ok(());
    }
    Err(format!(
        "root does not use {}, because another user can change it",
        path.display()
    ))
}

fn is_controlled_by_root(path: &Path, links_left: u32) -> bool {
    let is_safe = |part: &Path| {
        let Ok(found) = part.symlink_metadata() else {
            return false;
        };
        if found.is_symlink() {
            let target = part.read_link().map(|target| part.with_file_name(target));
            let is_safe = |target: PathBuf| links_left > 0 && is_controlled_by_root(&target, links_left - 1);
            return found.uid() == 0 && target.is_ok_and(is_safe);
        }
        let has_other_writers = found.mode() & 0o002 != 0 || (found.mode() & 0o020 != 0 && found.gid() != 0);
        // In a sticky directory, others can add entries but not replace those of root.
        let protects_entry = part != path && found.mode() & libc::S_ISVTX != 0;
        found.uid() == 0 && (!has_other_writers || protects_entry)
    };
    path.is_absolute() && path.ancestors().all(is_safe)
}

/// Runs `work` in a thread that nothing waits for, so that the caller can give it up.
pub fn thread_with_result<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> mpsc::Receiver<T> {
    let (sender, receiver) = mpsc::channel();
    thread::spawn(move || sender.send(work()).is_ok());
    receiver
}

/// Returns the standard output of a command that succeeds in time. Its other output may quote secrets, and is dropped.
pub fn output_of(command: &mut Command, input: Vec<u8>, limit: Duration) -> Result<String, String> {
    command
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .stderr(Stdio::null());
    crate::sys::terminate_with_parent(command);
    let mut child = command
        .spawn()
        .map_err(|error| format!("cannot be started: {error}"))?;
    let pipes = child.stdin.take().zip(child.stdout.take());
    let (mut stdin, stdout) = pipes.expect("both are pipes");
    let receiver = thread_with_result(move || {
        let _ = stdin.write_all(&input);
        drop(stdin);
        let mut bytes = Vec::new();
        let _ = stdout.take(MAX_OUTPUT_BYTES).read_to_end(&mut bytes);
        bytes
    });
    let bytes = receiver.recv_timeout(limit);
    let deadline = Instant::now() + EXIT_TIME;
    while let Ok(bytes) = &bytes
        && Instant::now() < deadline
    {
        match child.try_wait() {
            Ok(Some(status)) if status.success() => return Ok(String::from_utf8_lossy(bytes).into_owned()),
            Ok(Some(status)) => return Err(format!("failed with {status}")),
            _ => thread::sleep(EXIT_POLL),
        }
    }
    // A process that waits for a device can outlive SIGKILL, so it is not waited for.
    let _ = child.kill();
    Err(format!("did not finish within {} s", limit.as_secs()))
}
