//! A simulated host: a temporary directory with a data directory, the built programs and PHP settings.

use crate::process::has_exited;
use crate::{Process, TIMEOUT, processes_matching, wait_until};
use cfgstore_client::blocking::{Client, Mode};
use cfgstore_client::{Address, Options};
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::process::{Command, Output};

/// A simulated host. Dropping it kills every `cfgstored` that uses its data directory.
#[derive(Debug)]
pub struct Host {
    directory: tempfile::TempDir,
    build: PathBuf,
}

impl Host {
    /// Creates the host's directory. It is world-readable because php-fpm's workers are not root.
    ///
    /// # Panics
    /// Panics if the programs were not built, or the directory cannot be created.
    #[allow(clippy::new_without_default)]
    pub fn new() -> Host {
        let build = build_dir();
        let directory = tempfile::Builder::new()
            .prefix("cfgstore-test-")
            .tempdir()
            .expect("temporary directory");
        std::fs::set_permissions(directory.path(), std::fs::Permissions::from_mode(0o755)).expect("chmod");
        let host = Host { directory, build };
        // Workers may have no access to the checkout, so they run links to the programs. Writing copies back to
        // the disk would delay the syncs of every test.
        for program in ["cfgstored", "cfgctl"] {
            let built = host.build.join(program).canonicalize().expect("a built program");
            if std::fs::hard_link(&built, host.path(program)).is_err() {
                std::fs::copy(built, host.path(program)).expect("copy of a built program");
            }
        }
        host
    }

    /// Returns a path inside the host's directory.
    pub fn path(&self, name: impl AsRef<Path>) -> PathBuf {
        self.directory.path().join(name)
    }

    /// Creates a subdirectory with the given permissions and returns its path.
    pub fn create_dir(&self, name: &str, mode: u32) -> PathBuf {
        let path = self.path(name);
        std::fs::create_dir(&path).expect("mkdir");
        std::fs::set_permissions(&path, std::fs::Permissions::from_mode(mode)).expect("chmod");
        path
    }

    /// Returns the data directory of its embedded store.
    pub fn data_dir(&self) -> PathBuf {
        self.path("store")
    }

    /// Returns the socket of its agent.
    pub fn socket(&self) -> PathBuf {
        self.data_dir().join("cfgstore.sock")
    }

    /// Returns the agent's socket as a `unix://` URL.
    pub fn socket_url(&self) -> String {
        format!("unix://{}", self.socket().display())
    }

    /// Returns the path of a file that `scripts/build.sh` built.
    pub fn built(&self, name: &str) -> PathBuf {
        self.build.join(name)
    }

    /// Starts `cfgstored` on the data directory and waits until it serves.
    pub fn cfgstored(&self, arguments: &[&str]) -> Process {
        self.start_cfgstored(self.cfgstored_command().args(arguments))
    }

    /// Starts a command made by [`Host::cfgstored_command`] and waits until it serves.
    pub fn start_cfgstored(&self, command: &mut Command) -> Process {
        let process = Process::spawn(command);
        process.line_with("serving");
        process
    }

    /// Builds a `cfgstored` command for the data directory. It logs to `cfgstored.err` in the host's
    /// directory.
    pub fn cfgstored_command(&self) -> Command {
        let log = std::fs::File::options()
            .create(true)
            .append(true)
            .open(self.path("cfgstored.err"));
        let mut command = Command::new(self.path("cfgstored"));
        command
            .arg("--data-dir")
            .arg(self.data_dir())
            .stderr(log.expect("log file"));
        command
    }

    /// Returns the PHP settings, as `-d` arguments, with which an application on this host uses cfgstore.
    pub fn php_settings(&self) -> Vec<String> {
        let setting = |name: &str, value: &Path| format!("{name}={}", value.display());
        let mut arguments = Vec::new();
        for value in [
            setting("extension", &self.built("cfgstore.so")),
            setting("cfgstore.data_dir", &self.data_dir()),
            setting("cfgstore.cfgstored", &self.path("cfgstored")),
        ] {
            arguments.extend(["-d".to_owned(), value]);
        }
        arguments
    }

    /// Returns the PHP command line with the extension.
    pub fn php(&self) -> Command {
        let mut command = Command::new("php");
        command.args(self.php_settings());
        command
    }

    /// Runs PHP code and returns its output.
    ///
    /// # Panics
    /// Panics if it fails.
    pub fn php_code(&self, code: &str) -> String {
        succeed(self.php().arg("-r").arg(code))
    }

    /// Runs `cfgctl` against this host and returns its output.
    ///
    /// # Panics
    /// Panics if it fails.
    pub fn cfgctl(&self, arguments: &[&str]) -> String {
        succeed(
            Command::new(self.path("cfgctl"))
                .env("CFGSTORE_DATA_DIR", self.data_dir())
                .args(arguments),
        )
    }

    /// Runs a stock `etcdctl` against this host's socket and returns its output.
    ///
    /// # Panics
    /// Panics if it fails.
    pub fn etcdctl(&self, arguments: &[&str]) -> String {
        succeed(etcdctl_command(&self.socket_url()).args(arguments))
    }

    /// Returns a client of this host's agent, with autostart disabled.
    ///
    /// # Panics
    /// Panics if it cannot be created.
    pub fn client(&self) -> Client {
        let options = Options {
            data_dir: Some(self.data_dir()),
            autostart: false,
            call_timeout: TIMEOUT,
            ..Options::default()
        };
        Client::new(options, Mode::NoThread).expect("client")
    }

    /// Returns process ids of the `cfgstored` that serve this host.
    pub fn servers(&self) -> Vec<i32> {
        processes_matching(&self.data_dir().display().to_string())
            .into_iter()
            .filter(|pid| {
                std::fs::read_link(format!("/proc/{pid}/exe")).is_ok_and(|exe| exe == self.path("cfgstored"))
            })
            .collect()
    }

    /// Removes all mirrors, as a reboot does. They live outside the host's directory, on a tmpfs.
    pub fn remove_mirrors(&self) {
        let mut directories = vec![self.data_dir()];
        while let Some(directory) = directories.pop() {
            for entry in directory.read_dir().into_iter().flatten().flatten() {
                match entry.path().read_link() {
                    Ok(mirror) if entry.file_name().to_string_lossy().starts_with("mirror") => {
                        drop(std::fs::remove_dir_all(mirror))
                    }
                    Ok(_) => {}
                    Err(_) => directories.push(entry.path()),
                }
            }
        }
    }

    /// Ends every `cfgstored` of this host, and waits until their sockets and locks are closed. A dying process leaves
    /// [`Host::servers`] before that.
    pub fn end_servers(&self, signal: i32) {
        for pid in self.servers() {
            // SAFETY: kill has no memory effects; the pid was found by its path in this host's own directory.
            unsafe { libc::kill(pid, signal) };
            wait_until("the server to exit", || has_exited(pid));
        }
    }

    /// Sends a signal to every `cfgstored` of this host.
    pub fn signal_servers(&self, signal: i32) {
        for pid in self.servers() {
            // SAFETY: kill has no memory effects; the pid was found by its path in this host's own directory.
            unsafe { libc::kill(pid, signal) };
        }
    }
}

impl Drop for Host {
    fn drop(&mut self) {
        self.signal_servers(libc::SIGKILL);
        self.remove_mirrors();
        if std::thread::panicking() {
            for name in [
                "cfgstored.err",
                "store/cfgstored.log",
                "member.err",
                "fpm/nginx.log",
            ] {
                if let Ok(log) = std::fs::read_to_string(self.path(name)) {
                    eprintln!("{name}:\n{log}");
                }
            }
        }
    }
}

/// Returns a blocking client of `address` whose timeout is long enough for a busy machine.
pub fn client_of(address: &str) -> Client {
    let options = Options {
        address: Address::parse(address).expect("a valid address"),
        call_timeout: TIMEOUT,
        ..Options::default()
    };
    Client::new(options, Mode::NoThread).expect("client")
}

/// Builds a stock `etcdctl` command for these comma-separated endpoints.
pub fn etcdctl_command(endpoints: &str) -> Command {
    let mut command = Command::new("etcdctl");
    command
        .env("ETCDCTL_API", "3")
        .args(["--endpoints", endpoints, "--dial-timeout=20s"]);
    command
}

/// Returns the output directory of `scripts/build.sh`.
///
/// # Panics
/// Panics if nothing was built.
pub fn build_dir() -> PathBuf {
    std::env::var_os("CFGSTORE_BUILD_DIR")
        .map_or_else(
            || Path::new(env!("CARGO_MANIFEST_DIR")).join("../../build"),
            PathBuf::from,
        )
        .canonicalize()
        .expect("the build directory: run `make build` first")
}

/// Returns the version in the names of Debian's PHP programs, such as `8.4`.
pub(crate) fn php_version() -> String {
    succeed(Command::new("php").args(["-nr", "echo PHP_MAJOR_VERSION, '.', PHP_MINOR_VERSION;"]))
}

/// Returns the path of a third-party program that `scripts/fetch/foreign.sh` has fetched.
///
/// # Panics
/// Panics if it is missing.
pub fn foreign(name: &str) -> PathBuf {
    let directory = std::env::var_os("CFGSTORE_FOREIGN_DIR").map_or_else(
        || Path::new(env!("CARGO_MANIFEST_DIR")).join("../../target/foreign"),
        PathBuf::from,
    );
    let path = directory.join(name);
    assert!(
        path.exists(),
        "{} is not there: tests/run fetches what tests/suites.txt names",
        path.display()
    );
    path
}

/// Runs a command to its end and returns its standard output.
///
/// # Panics
/// Panics with the command's output if it fails.
pub fn succeed(command: &mut Command) -> String {
    let Output {
        status,
        stdout,
        stderr,
    } = command.output().expect("start");
    let (stdout, stderr) = (String::from_utf8_lossy(&stdout), String::from_utf8_lossy(&stderr));
    assert!(
        status.success(),
        "{command:?} ended with {status}:\n{stdout}{stderr}"
    );
    stdout.into_owned()
}
