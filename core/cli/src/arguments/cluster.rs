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
    ///
    /// The settings include `--secure`. A member then refuses to start if a port for clients beyond loopback
    /// lacks TLS, or if a peer port, even on loopback, does not verify members. DNS has no TLS and is exempt.
    ///
    /// While authentication is off, the members are closed, also on loopback. They refuse gRPC, the JSON
    /// gateway, the console, Consul's API and DNS, and end open watches and sessions. ZooKeeper connections are
    /// closed, and the four-letter words report no figures.
    ///
    /// The host's socket, the peer port, /health, /livez, /readyz, /version, /debug/vars and gRPC's health
    /// service still work. So does /metrics, which has no value, and no key except the prefixes of
    /// `--metrics-prefixes`.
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
