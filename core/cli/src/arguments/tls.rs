//! Arguments of `cfgctl tls`.

use std::path::PathBuf;

use clap::{Args, Subcommand};

#[derive(Debug, Subcommand)]
pub enum TlsCommand {
    /// Create a development CA and certificates for members and clients
    ///
    /// Writes ca.crt and ca.key, and NAME.crt and NAME.key for each member and client. A second CA in the
    /// subdirectory peer issues the certificates for the connections between members, so that no client can
    /// pose as a member. Run the command again to add certificates: it keeps the existing CAs.
    ///
    /// The CAs are valid for ten years. Only this command needs the two files ca.key, which are not encrypted,
    /// so keep them away from the servers. It writes no revocation lists.
    Init(TlsInit),
}

#[derive(Debug, Args)]
pub struct TlsInit {
    /// Directory for the files, created if it is missing
    #[arg(long, default_value = "tls", value_name = "DIR")]
    pub dir: PathBuf,
    /// A member and its host names or IP addresses; loopback is always included. May be repeated [default
    /// without --client: localhost]
    #[arg(long = "member", value_name = "NAME[=HOST,…]")]
    pub members: Vec<String>,
    /// A user who gets a client certificate. May be repeated
    #[arg(long = "client", value_name = "USER")]
    pub clients: Vec<String>,
    /// Validity of the new certificates
    #[arg(long, default_value_t = 1, value_name = "YEARS", value_parser = clap::value_parser!(u32).range(1..=10))]
    pub years: u32,
    /// The same in days, for certificates that should not all expire together
    #[arg(long, conflicts_with = "years", value_parser = clap::value_parser!(u32).range(1..=3650))]
    pub days: Option<u32>,
    /// Replace the certificates and keys of the given members and clients if they exist. A member without
    /// =HOST keeps its hosts
    #[arg(long)]
    pub renew: bool,
}
