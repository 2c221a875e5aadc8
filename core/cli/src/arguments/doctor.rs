//! Arguments of the commands that examine this host.

use clap::Subcommand;

#[derive(Debug, Subcommand)]
pub enum DoctorCommand {
    /// Examine this host, and say what to do about each finding
    ///
    /// It shows which store cfgctl, PHP and Python use, and checks permissions, free space, versions, staleness,
    /// members, certificates and control groups. It starts and changes nothing. Run it as root to examine every
    /// php-fpm pool as its own user. It exits with 1 if it finds a problem.
    Doctor {
        /// Examine only the program that standard input describes. The command runs itself with this option.
        #[arg(long, hide = true)]
        probe: bool,
    },
}
