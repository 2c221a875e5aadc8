//! Arguments of `cfgctl cluster`.

use std::path::PathBuf;

use clap::{Args, Subcommand};

#[derive(Debug, Subcommand)]
pub enum ClusterCommand {
    /// Write the certificates and the settings of a new cluster, which starts closed
    ///
    /// Writes the files of `tls init` for the members and the user root, NAME.env with the settings of each
    /// member, and cfgctl.sh with those of cfgctl. Start the members, and then run `cfgctl auth init` on the
    /// host of one. The command is safe to repeat, because it keeps every file that exists.
    Init(ClusterInit),
}

#[derive(Debug, Args)]
pub struct ClusterInit {
    /// A member, the IP address or host name at which others reach it, and further hosts for its certificate.
    /// Repeat it for each member
    #[arg(long = "member", required = true, value_name = "NAME=ADDRESS[,HOST…]")]
    pub members: Vec<String>,
    /// Directory for the files, created if it is missing
    #[arg(long, default_value = "tls", value_name = "DIR")]
    pub dir: PathBuf,
    /// Directory in which the members will find their certificates
    #[arg(long, default_value = "/etc/cfgstore/tls", value_name = "DIR")]
    pub member_dir: PathBuf,
    /// The members join the running cluster of --dir. Append the settings that `member add` prints to NAME.env
    #[arg(long)]
    pub join: bool,
}
