//! Runs php-fpm with unprivileged workers behind nginx.

use crate::free_port;
use crate::host::Host;
use crate::http::{HttpConnection, HttpResponse};
use crate::{Process, TIMEOUT, children, is_root, wait_until};
use std::fmt::Write as _;
use std::io::ErrorKind;
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Command, ExitStatus};

/// Debian's user and group of web servers.
const WWW_DATA: u32 = 33;

/// Settings of the pool.
#[derive(Debug, Clone)]
pub struct FpmOptions {
    /// Fixed number of worker processes.
    pub workers: usize,
    /// Requests after which a worker is replaced; 0 for never.
    pub max_requests: usize,
    /// More PHP settings, `name=value`.
    pub settings: Vec<String>,
    /// Variables of the master's environment.
    pub environment: Vec<(String, String)>,
    /// Runs the master as the workers' user instead of root.
    pub unprivileged_master: bool,
    /// Further pools, each with one worker of the unix user of that name. `?pool=NAME` selects one.
    pub other_pools: Vec<String>,
}

impl Default for FpmOptions {
    fn default() -> FpmOptions {
        FpmOptions {
            workers: 8,
            max_requests: 0,
            settings: Vec::new(),
            environment: Vec::new(),
            unprivileged_master: false,
            other_pools: Vec::new(),
        }
    }
}

/// A running pool, serving the scripts of `tests/system/php`.
#[derive(Debug)]
pub struct Fpm {
    master: Process,
    _nginx: Process,
    port: u16,
}

impl Fpm {
    /// Starts the pool and nginx and waits until a request is answered.
    ///
    /// # Panics
    /// Panics if they cannot be started.
    pub fn start(host: &Host, options: &FpmOptions) -> Fpm {
        let port = free_port();
        let directory = host.path("fpm");
        copy_scripts(&directory);
        let root = is_root();
        own_by_www_data(host);

        let mut pool = String::from("[global]\ndaemonize = no\nprocess_control_timeout = 20s\n");
        let _ = writeln!(pool, "error_log = {}", directory.join("fpm.log").display());
        let _ = writeln!(
            pool,
            "[app]\nlisten = {}\nlisten.backlog = 511",
            directory.join("fpm.sock").display()
        );
        if root && !options.unprivileged_master {
            pool.push_str(
                "user = www-data\ngroup = www-data\nlisten.owner = www-data\nlisten.group = www-data\n",
            );
        }
        let _ = writeln!(pool, "pm = static\npm.max_children = {}", options.workers);
        let _ = writeln!(
            pool,
            "pm.max_requests = {}\ncatch_workers_output = yes",
            options.max_requests
        );
        for name in &options.other_pools {
            let _ = writeln!(
                pool,
                "[{name}]\nlisten = {}/fpm{name}.sock\nuser = {name}\ngroup = www-data\nlisten.owner = www-data\n\
                 listen.mode = 0600\npm = static\npm.max_children = 1",
                directory.display()
            );
        }
        std::fs::write(directory.join("fpm.conf"), pool).expect("pool file");
        let mut command = Command::new(format!("php-fpm{}", crate::host::php_version()));
        command
            .env("PATH", path_with_sbin())
            .arg("--fpm-config")
            .arg(directory.join("fpm.conf"));
        command
            .args(host.php_settings())
            // A busy disk can take longer than the default. The pool's own settings come later, and win.
            .arg(format!("-dcfgstore.timeout={}", TIMEOUT.as_secs() / 2))
            .envs(options.environment.clone());
        for setting in &options.settings {
            command.arg("-d").arg(setting);
        }
        if root && options.unprivileged_master {
            command.uid(WWW_DATA).gid(WWW_DATA);
            std::os::unix::fs::chown(&directory, Some(WWW_DATA), Some(WWW_DATA)).expect("chown");
        }
        let master = Process::spawn(&mut command);

        std::fs::create_dir_all(directory.join("nginx")).expect("directory");
        let f = directory.display();
        let mut site =
            format!("daemon off;\nworker_processes 1;\npid {f}/nginx.pid;\nerror_log {f}/nginx.log;\n");
        if root {
            site.push_str("user www-data;\n");
        }
        let _ = write!(
            site,
            "events {{ worker_connections 512; }}\nhttp {{ access_log off; keepalive_requests 1000000;\n\
             client_body_temp_path {f}/nginx; fastcgi_temp_path {f}/nginx; proxy_temp_path {f}/nginx;\n\
             scgi_temp_path {f}/nginx; uwsgi_temp_path {f}/nginx;\n\
             server {{ listen 127.0.0.1:{port}; location / {{ fastcgi_pass unix:{f}/fpm$arg_pool.sock;\n\
             fastcgi_param SCRIPT_FILENAME {f}/scripts$fastcgi_script_name; fastcgi_param QUERY_STRING $query_string;\n\
             fastcgi_param REQUEST_METHOD $request_method; fastcgi_param REQUEST_URI $request_uri;\n\
             fastcgi_param SERVER_PROTOCOL $server_protocol; }} }} }}\n"
        );
        std::fs::write(directory.join("nginx.conf"), site).expect("nginx file");
        let mut command = Command::new("nginx");
        command
            .env("PATH", path_with_sbin())
            .arg("-c")
            .arg(directory.join("nginx.conf"));
        command.arg("-e").arg(directory.join("nginx.log"));
        let fpm = Fpm {
            master,
            _nginx: Process::spawn(&mut command),
            port,
        };
        wait_until("the pool to respond", || {
            HttpConnection::get_once(port, "/ping.php").is_ok_and(|r| r.status == 200)
        });
        // The first worker answers before the last is forked.
        wait_until("all workers to be there", || {
            fpm.workers().len() == options.workers + options.other_pools.len()
        });
        fpm
    }

    /// Returns the port of nginx on 127.0.0.1.
    pub fn port(&self) -> u16 {
        self.port
    }

    /// Sends one request on a new connection.
    ///
    /// # Panics
    /// Panics if the request fails.
    pub fn get(&self, path: &str) -> HttpResponse {
        HttpConnection::get_once(self.port, path).expect("a request")
    }

    /// Returns the master process.
    pub fn master(&self) -> &Process {
        &self.master
    }

    /// Kills the master, the workers and nginx with SIGKILL.
    pub fn kill(self) {
        self.master.kill();
    }

    /// Returns the process ids of the current workers.
    pub fn workers(&self) -> Vec<i32> {
        children(self.master.pid())
    }

    /// Sends SIGQUIT, which makes the master exit after the requests in flight have completed.
    pub fn quit(&self) {
        self.master.signal(libc::SIGQUIT);
    }

    /// Waits for the master to exit. The caller must have sent the signal.
    ///
    /// # Panics
    /// Panics on timeout.
    pub fn wait(self) -> ExitStatus {
        self.master.wait()
    }
}

/// Copies `tests/system/php` into a subdirectory of `directory` and returns its path.
pub(crate) fn copy_scripts(directory: &Path) -> PathBuf {
    let scripts = directory.join("scripts");
    std::fs::create_dir_all(&scripts).expect("directory");
    for script in std::fs::read_dir(Path::new(env!("CARGO_MANIFEST_DIR")).join("php"))
        .expect("scripts")
        .flatten()
    {
        std::fs::copy(script.path(), scripts.join(script.file_name())).expect("copy of a script");
    }
    scripts
}

/// Creates the data directory and makes the workers' user its owner. Without root, the workers keep the test's user.
pub(crate) fn own_by_www_data(host: &Host) {
    if !is_root() {
        return;
    }
    std::fs::create_dir_all(host.data_dir()).expect("data directory");
    chown_tree(&host.data_dir());
}

/// Unlike `chown -R`, it skips a temporary file that a running server renames in the meantime.
fn chown_tree(path: &Path) {
    match std::os::unix::fs::lchown(path, Some(WWW_DATA), Some(WWW_DATA)) {
        Err(error) if error.kind() == ErrorKind::NotFound => return,
        result => result.expect("chown"),
    }
    if path.is_dir() && !path.is_symlink() {
        for entry in std::fs::read_dir(path).expect("directory") {
            chown_tree(&entry.expect("directory entry").path());
        }
    }
}

fn path_with_sbin() -> String {
    format!("{}:/usr/sbin:/sbin", std::env::var("PATH").unwrap_or_default())
}
