//! Starts the programs that `cfgctl` asks about a site, such as PHP and git.
//!
//! `cfgctl` usually runs as root, and a site's user may control such a program or its settings. So each start has a
//! time limit and a chosen environment. A program either runs as an unprivileged user, or must be one that only root
//! can change.

use std::collections::{BTreeMap, BTreeSet};
use std::env;
use std::ffi::OsString;
use std::fs;
use std::io::{self, Read, Write};
use std::os::unix::fs::{PermissionsExt, chown};
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, ExitStatus, Stdio};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, mpsc};
use std::thread;
use std::time::{Duration, Instant};

use cfgstore_os::effective_user_id;
use rustix::process::{Pid, Signal, kill_process_group};

use super::account::Account;
use super::sys;
use super::thread::spawn_with_result;
use super::trust::is_safe_to_use;

/// The time that a process gets in addition to --timeout, to start on a busy host.
const STARTUP_ALLOWANCE: Duration = Duration::from_secs(10);
/// The time that a process has to exit after it has closed its output.
const EXIT_TIMEOUT: Duration = Duration::from_secs(10);
const EXIT_POLL_INTERVAL: Duration = Duration::from_millis(2);
const MAX_OUTPUT_BYTES: u64 = 4 << 20;
/// The variables that tell PHP and Python where to find settings and code.
const SEARCH_PATH_VARIABLES: [&str; 5] = ["HOME", "PATH", "PHPRC", "PHP_INI_SCAN_DIR", "PYTHONPATH"];
const CURRENT_EXE: &str = "/proc/self/exe";

/// Why a program gave no answer.
#[derive(Debug)]
pub enum LaunchError {
    /// Another user can change this program or directory, so root does not use it.
    Untrusted(PathBuf),
    NotStarted(PathBuf, io::Error),
    Failed(PathBuf, ExitStatus),
    TimedOut(PathBuf, Duration),
}

/// The description of a program to start.
pub struct CommandSpec {
    pub program: PathBuf,
    pub arguments: Vec<OsString>,
    /// Its whole environment.
    pub variables: BTreeMap<OsString, OsString>,
    pub directory: PathBuf,
    /// The program's `argv[0]`, if that is not to be its path.
    pub arg0: Option<String>,
    /// The bytes for its standard input.
    pub input: Vec<u8>,
}

impl CommandSpec {
    /// Begins without variables, in the root directory.
    pub fn new(program: impl Into<PathBuf>, arguments: &[&str]) -> CommandSpec {
        CommandSpec {
            program: program.into(),
            arguments: arguments.iter().map(OsString::from).collect(),
            variables: BTreeMap::new(),
            directory: "/".into(),
            arg0: None,
            input: Vec::new(),
        }
    }

    /// Like [`CommandSpec::new`], for `cfgctl` itself.
    pub fn cfgctl(arguments: &[&str]) -> CommandSpec {
        CommandSpec::new(CURRENT_EXE, arguments)
    }

    /// Sets an environment variable.
    pub fn set_env(&mut self, name: impl Into<OsString>, value: impl Into<OsString>) {
        self.variables.insert(name.into(), value.into());
    }
}

/// Starts programs as one user.
#[derive(Clone)]
pub struct Launcher {
    /// The time that a program has for its output.
    output_timeout: Duration,
    /// The user as whom the programs run. With `None`, they keep the user of this process.
    account: Option<Account>,
    /// The users whose programs have timed out. Their further programs fail at once, so that a user with many pools of
    /// php-fpm cannot hold up the command once for each.
    timed_out_users: Arc<Mutex<BTreeSet<u32>>>,
}

impl Launcher {
    /// `timeout` is the time for one call to the store, as in --timeout.
    pub fn new(timeout: Duration) -> Launcher {
        Launcher::with_output_timeout(timeout.saturating_add(STARTUP_ALLOWANCE))
    }

    pub fn with_output_timeout(output_timeout: Duration) -> Launcher {
        Launcher {
            output_timeout,
            account: None,
            timed_out_users: Arc::default(),
        }
    }

    pub fn output_timeout(&self) -> Duration {
        self.output_timeout
    }

    /// Returns a launcher whose programs run as `account`, if this process is root.
    pub fn as_user(&self, account: &Account) -> Launcher {
        let changes_user = effective_user_id() == 0 && account.uid != 0;
        Launcher {
            account: changes_user.then(|| account.clone()),
            ..self.clone()
        }
    }

    /// Runs an installed program and returns its output. The program finds its settings and code as it would in this
    /// shell, except in places that root must not use.
    pub fn run_installed(&self, program: &Path, arguments: &[&str]) -> Result<String, LaunchError> {
        // The path may come from any user's process. That user must not get root, or a third user, to run a program of
        // their own making.
        if !is_safe_to_use(program) {
            return Err(LaunchError::Untrusted(program.into()));
        }

        // The program's variables depend on who runs it:
        // - If this process is not root, the program inherits all variables.
        // - If the program runs as root, it gets only those that cfgstore's client reads.
        // - If root runs it as another user, it gets none.
        // In each case it then gets the search paths, without their unsafe directories.
        let mut spec = CommandSpec::new(program, arguments);
        if effective_user_id() != 0 {
            spec.variables.extend(env::vars_os());
        } else if self.account.is_none() {
            let own = current_client_variables().into_iter();
            spec.variables
                .extend(own.map(|(name, value)| (name.into(), value.into())));
        }
        for name in SEARCH_PATH_VARIABLES {
            match safe_search_path(name) {
                Some(list) => spec.set_env(name, list),
                None => {
                    spec.variables.remove(&OsString::from(name));
                }
            }
        }
        self.run(spec)
    }

    /// Returns the standard output of a program that succeeds in time. Its other output may quote secrets, and is
    /// dropped.
    pub fn run(&self, spec: CommandSpec) -> Result<String, LaunchError> {
        let program = spec.program.clone();
        // A program that keeps this process's user must be safe for that user. `cfgctl` itself is running already.
        if self.account.is_none() && program != Path::new(CURRENT_EXE) && !is_safe_to_use(&program) {
            return Err(LaunchError::Untrusted(program));
        }

        let user = self.account.as_ref().map(|account| account.uid);
        if user.is_some_and(|user| self.timed_out_users().contains(&user)) {
            return Err(LaunchError::TimedOut(program, self.output_timeout));
        }

        let mut child = match self.spawn(&spec) {
            Ok(child) => child,
            Err(error) => return Err(LaunchError::NotStarted(program, error)),
        };
        // `finished` is `None` if either the output or the exit takes too long.
        let output = spawn_io_thread(&mut child, spec.input).recv_timeout(self.output_timeout);
        let finished = output
            .ok()
            .and_then(|output| Some((output, wait_for_exit(&mut child)?)));

        match finished {
            Some((output, status)) if status.success() => Ok(String::from_utf8_lossy(&output).into_owned()),
            Some((_, status)) => Err(LaunchError::Failed(program, status)),
            None => {
                self.kill(&mut child);
                self.timed_out_users().extend(user);
                Err(LaunchError::TimedOut(program, self.output_timeout))
            }
        }
    }

    fn timed_out_users(&self) -> MutexGuard<'_, BTreeSet<u32>> {
        self.timed_out_users
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
    }

    fn spawn(&self, spec: &CommandSpec) -> io::Result<Child> {
        let mut command = Command::new(&spec.program);
        command.args(&spec.arguments).env_clear().envs(&spec.variables);
        command
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .stderr(Stdio::null());
        if let Some(arg0) = &spec.arg0 {
            command.arg0(arg0);
        }
        sys::configure_child(
            &mut command,
            self.account.as_ref().map(Account::credentials),
            &spec.directory,
        )?;
        command.spawn()
    }

    /// Kills a program that has timed out. It is not waited for, because a process that waits for a device can outlive
    /// SIGKILL.
    fn kill(&self, child: &mut Child) {
        if self.account.is_some() {
            // Another user's program leads its own process group, so its children can be killed with it. The group's id
            // cannot have been reused, because the program has not been waited for.
            let _ = kill_process_group(Pid::from_child(child), Signal::KILL);
        }
        let _ = child.kill();
    }

    /// Creates a folder that only the user of this launcher's programs can enter, with some files for them. Each has a
    /// name and a content, and a name that ends in `/` makes a folder.
    pub fn create_scratch_dir(&self, files: &[(&str, &[u8])]) -> io::Result<ScratchDir> {
        // Root's own $TMPDIR may be closed to that user.
        let default_parent = cfgstore_os::scratch_dir();
        let is_inaccessible = |account: &Account| account.can_enter(&default_parent) == Some(false);
        let parent = if self.account.as_ref().is_some_and(is_inaccessible) {
            "/tmp".into()
        } else {
            default_parent
        };

        let folder = tempfile::Builder::new()
            .permissions(PermissionsExt::from_mode(0o700))
            .tempdir_in(parent)?;
        let user = self.account.as_ref().map(|account| account.uid);

        for (name, content) in files {
            let path = folder.path().join(name);
            if name.ends_with('/') {
                fs::create_dir(&path)?;
            } else {
                fs::write(&path, content)?;
            }
            chown(&path, user, None)?;
        }
        // The folder is handed over last, because from then on that user could put a symbolic link into it.
        chown(folder.path(), user, None)?;
        Ok(ScratchDir(folder))
    }
}

/// A temporary folder, which is removed when this is dropped.
pub struct ScratchDir(tempfile::TempDir);

impl ScratchDir {
    pub fn path(&self) -> &Path {
        self.0.path()
    }
}

/// Sends the input and collects the output, in a thread that the caller can abandon. Errors of the pipes are ignored,
/// because the program's exit status tells whether it has worked.
fn spawn_io_thread(child: &mut Child, input: Vec<u8>) -> mpsc::Receiver<Vec<u8>> {
    let pipes = child.stdin.take().zip(child.stdout.take());
    let (mut stdin, stdout) = pipes.expect("both are pipes");
    spawn_with_result(move || {
        let _ = stdin.write_all(&input);
        drop(stdin);

        let mut output = Vec::new();
        let _ = stdout.take(MAX_OUTPUT_BYTES).read_to_end(&mut output);
        output
    })
}

fn wait_for_exit(child: &mut Child) -> Option<ExitStatus> {
    let deadline = Instant::now() + EXIT_TIMEOUT;
    while Instant::now() < deadline {
        if let Ok(Some(status)) = child.try_wait() {
            return Some(status);
        }
        thread::sleep(EXIT_POLL_INTERVAL);
    }
    None
}

/// Returns the value of a variable such as `PATH`, without the directories that root must not use.
fn safe_search_path(name: &str) -> Option<OsString> {
    let list = env::var_os(name)?;
    // An empty entry stays. It stands for PHP's default, or for the working directory, which is `/`.
    let folders = env::split_paths(&list).map(|folder| std::path::absolute(&folder).unwrap_or(folder));
    let kept =
        folders.filter(|folder| folder.as_os_str().is_empty() || check_search_folder(name, folder).is_ok());
    env::join_paths(kept).ok()
}

/// Fails if the variable `name`, such as `PHPRC`, has a directory that [`Launcher::run_installed`] would leave out as
/// unsafe.
pub fn check_search_path(name: &str) -> Result<(), LaunchError> {
    let list = env::var_os(name).unwrap_or_default();
    let folders = env::split_paths(&list).flat_map(std::path::absolute);
    folders
        .filter(|folder| folder.exists())
        .try_for_each(|folder| check_search_folder(name, &folder))
}

/// Fails if another user can change a directory of a search path. Except for `HOME` and `PATH`, the entries in the
/// directory are checked too.
fn check_search_folder(variable: &str, folder: &Path) -> Result<(), LaunchError> {
    let mut paths = vec![folder.to_owned()];
    if !["HOME", "PATH"].contains(&variable) {
        // PHP and Python load files from these directories unasked, such as `sitecustomize.py`.
        if let Ok(entries) = folder.read_dir() {
            paths.extend(entries.flatten().map(|entry| entry.path()));
        }
    }
    match paths.into_iter().find(|path| !is_safe_to_use(path)) {
        Some(path) => Err(LaunchError::Untrusted(path)),
        None => Ok(()),
    }
}

/// Keeps only the variables that cfgstore's client reads. Others, such as `LD_PRELOAD`, must not reach a program that
/// root starts.
pub fn filter_client_variables(all: impl IntoIterator<Item = (String, String)>) -> BTreeMap<String, String> {
    let is_client_variable = |name: &str| {
        name.starts_with("CFGSTORE_")
            || name == "KUBERNETES_SERVICE_HOST"
            || ["HOME", "XDG_DATA_HOME", "PATH", "SSL_CERT_FILE", "SSL_CERT_DIR"].contains(&name)
    };
    all.into_iter()
        .filter(|(name, _)| is_client_variable(name))
        .collect()
}

/// Returns the variables of this process that a client reads.
pub fn current_client_variables() -> BTreeMap<String, String> {
    let as_text =
        |(name, value): (OsString, OsString)| Some((name.into_string().ok()?, value.into_string().ok()?));
    filter_client_variables(env::vars_os().filter_map(as_text))
}

/// Searches the absolute directories of `$PATH`.
pub fn find_program(name: &str) -> Option<PathBuf> {
    // `which` would expand a `~` to a folder that nobody has checked.
    let folders = env::var_os("PATH")?;
    let absolute = env::split_paths(&folders).filter(|folder| folder.is_absolute());
    which::which_in_global(name, env::join_paths(absolute).ok())
        .ok()?
        .next()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_program_that_never_ends_is_given_up() {
        let launcher = Launcher::with_output_timeout(Duration::from_millis(50));
        let result = launcher.run(CommandSpec::new("/bin/sleep", &["1000"]));
        assert!(matches!(result, Err(LaunchError::TimedOut(..))), "{result:?}");
    }
}
