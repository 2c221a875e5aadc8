//! The messages of the call `console/enable`, with which `cfgctl` sets up a console for a whole team.
//!
//! Such a console is served by a member, a server of the cluster. `cfgctl` makes the call on the member's own host.

use std::net::SocketAddr;

use serde::{Deserialize, Serialize};

/// The console's settings, which the member saves.
#[derive(Serialize, Deserialize)]
pub struct Settings {
    /// The address that people open in their browsers.
    pub url: String,
    /// The address to listen on. The default depends on the URL.
    pub listen: Option<SocketAddr>,
    /// The paths of the certificate and of its private key, for messages. With `None`, the port serves plain text.
    pub files: Option<[String; 2]>,
    /// Whether plain text may leave this host.
    pub allows_plain_text: bool,
    /// The command that repeats these settings, for messages.
    pub command: String,
}

/// Enables the console, or changes it.
#[derive(Serialize, Deserialize)]
pub struct Enable {
    /// The settings that replace the present ones.
    pub settings: Settings,
    /// The content of [`Settings::files`], which the server's user often cannot read.
    pub pem: [String; 2],
    /// Whether the member only checks the request, and changes nothing.
    pub dry_run: bool,
}

/// The response to [`Enable`].
#[derive(Serialize, Deserialize)]
pub struct Enabled {
    /// The address of the port.
    pub listen: SocketAddr,
    /// The users who have a password and the root role.
    pub administrators: Vec<String>,
    /// Whether `cfgctl` should add an administrator.
    pub needs_administrator: bool,
    /// A problem that does not keep the console from being served.
    pub warning: Option<String>,
}
