//! Arguments of `cfgctl cluster`.

use std::path::PathBuf;

use clap::{Args, Subcommand};

#[derive(Debug, Subcommand)]
pub enum ClusterCommand {
    /// Turn this host's store into a cluster, and print the commands that add other hosts
    ///
    /// The store keeps its data, and gets TLS and authentication. Local programs keep their access to the keys. Only
    /// root and the server's user can administer the cluster, until `token create user` adds others.
    #[command(mut_arg("address", |address| address.required(true)))]
    Create(ClusterCreate),
    /// Show whether the cluster is healthy, and what to do if it is not
    ///
    /// Exits with 1 if there is a problem, but not for warnings and advice. Lag is counted in revisions, as of the last
    /// report. Only administrators, such as root on a member, see more than their own connection.
    Status,
    /// Permanently remove a member or an application host
    ///
    /// Each environment whose secrets it could decrypt gets a new encryption key.
    Remove {
        /// Its name in `cluster status`
        name: String,
    },
    /// Rotate the cluster's certificate authority (CA) without downtime
    RotateCa,
    /// Write the certificates and settings for a cluster that you set up by hand
    ///
    /// Writes the files of `tls init` for the members and the user root, NAME.env with the settings of each
    /// member, and cfgctl.sh with those of cfgctl. Start the members, and then run `cfgctl auth init` on the
    /// host of one. The command is safe to repeat, because it keeps every file that exists.
    ///
    /// The settings include `--secure`. A member then refuses to start if a client port on a non-loopback address lacks
    /// TLS, or if a peer port, even on loopback, does not verify members. DNS has no TLS and is exempt.
    ///
    /// Until `auth init` runs, and whenever authentication is off, the members are locked, even on loopback. They
    /// reject requests to gRPC, the JSON gateway, the console, Consul's API and DNS, and end open watches and sessions.
    /// ZooKeeper connections are closed, and the four-letter words report no figures.
    ///
    /// The host's socket, the peer port, /health, /livez, /readyz, /version, /debug/vars and gRPC's health service
    /// still work. So does /metrics, which reveals no values, and no key names except the prefixes of
    /// `--metrics-prefixes`.
    Init(ClusterInit),
}

#[derive(Debug, Args)]
pub struct ClusterCreate {
    /// Accept an address that is not this host's own, but is forwarded to it
    #[arg(long)]
    pub nat: bool,
    /// Confirm that you trust all existing users with passwords, who can then log in over the network
    #[arg(long)]
    pub keep_users: bool,
    #[command(flatten)]
    pub placement: super::join::Placement,
    /// How long certificates are valid. They are renewed automatically after half of that time
    #[arg(long, default_value = "90d", value_parser = crate::time::max_age, value_name = "DURATION")]
    pub certificate_ttl: u64,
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
    /// Prepare members that will join the running cluster whose files are in --dir. Append the settings that `member
    /// add` prints to NAME.env
    #[arg(long)]
    pub join: bool,
}
