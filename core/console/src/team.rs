//! The local call `console/enable`, with which `cfgctl` sets up a member's console.

use std::net::SocketAddr;

use serde::{Deserialize, Serialize};

/// What the member saves.
#[derive(Serialize, Deserialize)]
pub struct Settings {
    /// What people open.
    pub url: String,
    /// The default depends on the URL.
    pub listen: Option<SocketAddr>,
    /// Where the certificate and its key came from, for messages. Without them, the port serves plain text.
    pub files: Option<[String; 2]>,
    /// Whether plain text may leave this host.
    pub allows_plain_text: bool,
    /// The command that repeats these settings, for messages.
    pub command: String,
}

/// Enables the console, or changes it.
#[derive(Serialize, Deserialize)]
pub struct Enable {
    /// They replace the present ones.
    pub settings: Settings,
    /// The content of [`Settings::files`], which the server's user often cannot read.
    pub pem: [String; 2],
    /// Only checks.
    pub dry_run: bool,
}

/// The response to [`Enable`].
#[derive(Serialize, Deserialize)]
pub struct Enabled {
    /// The address of the port.
    pub listen: SocketAddr,
    /// The users who have a password and the root role.
    pub administrators: Vec<String>,
    /// Whether `cfgctl` should add one.
    pub needs_administrator: bool,
    /// What is wrong although the console is served.
    pub warning: Option<String>,
}
