//! The login at an OpenID Connect provider, by the authorization code flow with PKCE. It knows nothing of the store.
//!
//! The browser keeps the secrets of a login between [`Provider::start`] and [`Provider::finish`], so any member (a
//! server of the cluster) can finish it.
//!
//! A member loads the provider's keys at the start of a login and for an unknown key. It sends the client's secret as
//! `client_secret_basic`, or as `client_secret_post` if the provider does not offer that.
//!
//! The person's name is the claim `name`, or else `preferred_username` or `email`. The server keeps at most 64 letters,
//! marks, digits, spaces and a few signs such as `@.-_+'` of it, and writes it to the audit log as `local_user`.
//!
//! The server's `features/sign_on.rs` makes the user and the token.

#![warn(clippy::disallowed_names, clippy::match_bool, clippy::too_many_lines)]
#![forbid(unsafe_code)]

mod claims;
mod discovery;
mod error;
mod http;
mod id_token;
mod provider;

pub use claims::Identity;
pub use error::Error;
pub use http::parse_secure_url;
pub use provider::{Callback, Provider, Settings, StartedLogin};
