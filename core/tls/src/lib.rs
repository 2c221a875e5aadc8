//! TLS for the listeners and the connections of cfgstore.
//!
//! - [`Connector`] is for clients. It starts no thread and can be used after `fork`.
//! - [`ServerTls`] is for members. It runs handshakes on a thread of its own.
//! - [`Authority`] issues certificates as files, and [`PrivateKey`] for hosts that join.
//!
//! Each handshake uses the current content of the certificate, key, CA and revocation files. Sessions are
//! never resumed, because a resumed session would skip the checks against these files.

mod address;
mod authority;
mod certificate;
mod client;
mod cluster;
mod error;
mod expiry;
mod files;
mod protocol;
mod refusals;
mod registered;
mod reload;
mod revocation;
mod server;
mod stream;
mod sys;
#[cfg(test)]
mod tests;
mod thread;
mod trust;
mod verifier;

pub use authority::{Authority, CLOCK_TOLERANCE, IssueError, Issued, Subject};
pub use client::{ClientSettings, Connector};
pub use cluster::{PrivateKey, PublicKey, UnverifiedCertificate, fingerprint};
pub use error::{HandshakeError, SettingsError};
pub use expiry::{Expiries, Expiry};
pub use files::KeyFiles;
pub use protocol::{Protocol, Version};
pub use registered::PeerIdentity;
pub use server::{Alpn, ServerSettings, ServerTls, Socket};
pub use stream::Stream;
pub use sys::is_environment_trusted;
pub use tokio_rustls::client::TlsStream as ClientStream;
pub use tokio_rustls::rustls;
pub use trust::share_an_authority;
pub use verifier::AllowedNames;
