//! Arguments of the commands that examine this host.

use clap::Subcommand;

#[derive(Debug, Subcommand)]
pub enum DoctorCommand {
    /// Diagnose problems on this host, and suggest fixes
    ///
    /// Run this command first. After it, `cluster status` checks the whole cluster, `env status` says whether processes
    /// have an environment's values, and `status` prints the state of one server.
    ///
    /// It shows which store cfgctl, PHP and Python use, and checks permissions, free space, versions, staleness,
    /// members, certificates and control groups. It does not start or change anything. Run it as root to check every
    /// php-fpm pool as its own user. It exits with 1 if it finds a problem.
    ///
    /// It also lists up to 100 keys that hide a field, as database.host does for the document database, each with the
    /// `set --fold` command that moves its value into the document.
    ///
    /// Each line is ok, warning, problem or unexamined. With --json, one object has the counts and `findings`, each
    /// with `level`, `check`, `message` and `remedy`. The checks are store, php, python, server, permissions, mirror,
    /// cluster, certificates, space, versions and service.
    ///
    /// /dev/shm needs free space for the mirror (this host's copy of the store) plus 1 MiB, and the data directory's
    /// disk for the mirror plus 16 MiB. Less than four times that causes a warning. Each call is limited by --timeout.
    /// PHP and Python get 10 seconds more. Checking one program takes at most eight times --timeout plus 10 seconds.
    ///
    /// It uses the first php and python3 in `$PATH`, so activate a virtual environment first. As root, it runs no
    /// program that another user can change, uses no such file in `PYTHONPATH`, `PHPRC` or `PHP_INI_SCAN_DIR`, and
    /// reports these as unexamined. It trusts the default php.ini and site-packages of root's programs, and queries
    /// php-fpm as the user of its master process.
    ///
    /// It reads settings files as they are now, even if php-fpm has not reloaded them. It cannot see the options and
    /// environment of a php-fpm master, Apache's PHP settings, .user.ini, or arguments in a program's code. It does
    /// not run a keyring's command.
    Doctor {
        /// Examine only the program that standard input describes. The command runs itself with this option.
        #[arg(long, hide = true)]
        probe: bool,
    },
}
