//! Runs Apache with mod_php (mpm_prefork) and unprivileged workers.

use crate::fpm::{copy_scripts, own_by_www_data};
use crate::free_port;
use crate::host::Host;
use crate::http::{HttpConnection, HttpResponse};
use crate::{Process, children, wait_until};
use std::fmt::Write as _;
use std::process::Command;

/// Directory of Apache's modules on Debian.
const MODULES: &str = "/usr/lib/apache2/modules";

/// A running Apache that serves the scripts in `tests/system/php`.
#[derive(Debug)]
pub struct Apache {
    parent: Process,
    port: u16,
    workers: usize,
}

impl Apache {
    /// Starts Apache with a fixed number of workers and waits until it serves requests.
    ///
    /// # Panics
    /// Panics if it cannot be started.
    pub fn start(host: &Host, workers: usize) -> Apache {
        let port = free_port();
        let directory = host.path("apache");
        let scripts = copy_scripts(&directory);
        own_by_www_data(host);
        // Apache takes no settings for PHP on its command line.
        let mut ini = String::new();
        for setting in host.php_settings().iter().filter(|word| *word != "-d") {
            let _ = writeln!(ini, "{setting}");
        }
        std::fs::write(directory.join("php.ini"), ini).expect("php.ini");
        let (f, scripts) = (directory.display(), scripts.display());
        let php = crate::host::php_version();
        let config = format!(
            "ServerRoot {f}\nServerName localhost\nPidFile {f}/pid\nErrorLog {f}/error.log\nListen 127.0.0.1:{port}\n\
             User www-data\nGroup www-data\nDefaultRuntimeDir {f}\n\
             LoadModule mpm_prefork_module {MODULES}/mod_mpm_prefork.so\nLoadModule authz_core_module {MODULES}/mod_authz_core.so\n\
             LoadModule mime_module {MODULES}/mod_mime.so\nLoadModule php_module {MODULES}/libphp{php}.so\n\
             TypesConfig /dev/null\nPHPIniDir {f}\nDocumentRoot {scripts}\n<Directory {scripts}>\nRequire all granted\n\
             SetHandler application/x-httpd-php\n</Directory>\n\
             StartServers {workers}\nMinSpareServers {workers}\nMaxSpareServers {workers}\nMaxRequestWorkers {workers}\n\
             MaxKeepAliveRequests 0\nGracefulShutdownTimeout 20\n"
        );
        std::fs::write(directory.join("apache.conf"), config).expect("Apache's file");
        let mut command = Command::new("/usr/sbin/apache2");
        command
            .args(["-D", "FOREGROUND", "-f"])
            .arg(directory.join("apache.conf"));
        let apache = Apache {
            parent: Process::spawn(&mut command),
            port,
            workers,
        };
        wait_until("Apache to respond", || {
            HttpConnection::get_once(port, "/ping.php").is_ok_and(|r| r.status == 200)
        });
        apache.wait_for_workers();
        apache
    }

    /// Waits until all workers are running.
    ///
    /// # Panics
    /// Panics on timeout.
    pub fn wait_for_workers(&self) {
        wait_until("all workers to be there", || self.workers().len() == self.workers);
    }

    /// Returns the port on 127.0.0.1.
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

    /// Returns the process that forks the workers.
    pub fn parent(&self) -> &Process {
        &self.parent
    }

    /// Waits for Apache to exit. The caller must have sent the signal.
    ///
    /// # Panics
    /// Panics on timeout.
    pub fn wait(self) -> std::process::ExitStatus {
        self.parent.wait()
    }

    /// Returns the process ids of the current workers.
    pub fn workers(&self) -> Vec<i32> {
        children(self.parent.pid())
    }
}
