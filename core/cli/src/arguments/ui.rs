//! The arguments of `cfgctl ui`.

use std::net::SocketAddr;
use std::path::PathBuf;

use clap::{Args, Subcommand};

#[derive(Debug, Args)]
#[group(skip)]
pub struct Ui {
    /// Port on 127.0.0.1 [default: a free one]
    #[arg(long, default_value_t = 0, hide_default_value = true)]
    pub port: u16,
    /// Listen on this IP address and port, such as 0.0.0.0:8800 in a container
    ///
    /// The console has no TLS, so publish the port only on the host's loopback address. The browser still needs the
    /// one-time code, and must use localhost or 127.0.0.1, with any port.
    #[arg(long, value_name = "ADDRESS", conflicts_with = "port")]
    pub listen: Option<SocketAddr>,
    /// Print the address without opening a browser
    #[arg(long)]
    pub no_open: bool,
}

#[derive(Debug, Subcommand)]
pub enum ConsoleCommand {
    /// Serve the console from now on, change its settings, or load a renewed certificate
    ///
    /// The command checks the files and the port first, and copies the files into the data directory. The member is not
    /// restarted. If no administrator can log in, it creates the user admin, and prints a random password.
    Enable(EnableConsole),
    /// Stop serving the console, and delete the copy of its key. The users stay
    Disable,
}

#[derive(Debug, Args)]
pub struct EnableConsole {
    /// The address that people open: https://HOST[:PORT], or http://localhost:PORT for a tunnel or a container
    pub url: String,
    /// The certificate, followed by its intermediate certificates, as PEM
    #[arg(long = "cert-file", value_name = "FILE")]
    pub certificate: Option<PathBuf>,
    /// Its unencrypted private key, as PEM [default: the file of the certificate]
    #[arg(long = "key-file", value_name = "FILE", requires = "certificate")]
    pub private_key: Option<PathBuf>,
    /// Serve plain HTTP to a proxy that has the certificate
    #[arg(long, conflicts_with = "certificate")]
    pub behind_proxy: bool,
    /// The address to listen on [default: the URL's port, or 127.0.0.1:2390 behind a proxy]
    #[arg(long, value_name = "IP:PORT")]
    pub listen: Option<SocketAddr>,
    /// Allow plain HTTP, and thus passwords, on a --listen address that is not loopback
    #[arg(long, requires = "listen", conflicts_with = "certificate")]
    pub allow_plain_text: bool,
    /// Create this administrator, even if there are others
    #[arg(long, value_name = "USER")]
    pub admin: Option<String>,
}
