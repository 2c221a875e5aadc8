//! The login at an OpenID Connect provider, by the authorization code flow with PKCE. It knows nothing of the store.
//!
//! The browser keeps the secrets of a login between [`Provider::start`] and [`Provider::finish`], so any member can
//! finish it.

#![forbid(unsafe_code)]

mod discovery;
mod error;
mod http;
mod id_token;
mod provider;

pub use error::Error;
pub use http::protected_url;
pub use id_token::Identity;
pub use provider::{Callback, Provider, Settings, Started};
