//! Client-side encryption of values whose keys match chosen patterns.
//!
//! A sealed value exists in plaintext only in processes that have the keyring. Clients seal it before
//! building a request and open it after reading, so members, agents, mirrors and files see only envelopes. If
//! the keyring cannot be loaded, writes fail.
//!
//! - [`Keyring`] contains the keys and patterns, and seals and opens values.
//! - [`Source`] loads a keyring from a file, an environment variable or a command.
//! - [`LiveKeyring`], which clients use, loads a keyring on first use and reloads it for key rotation.
//! - [`master`] has the keys with which members encrypt the secrets of environments.
//!
//! The cipher is XChaCha20-Poly1305, whose nonces are long enough to be random for any number of values. The
//! stored key is authenticated with the value, so a value copied to another key does not open.
//! `docs/other/keyrings.md` describes the format and the threat model.
//!
//! This crate does no network I/O. Secrets never appear in messages or `Debug` output and are zeroed on drop.
//!
//! The server's `secrets/` holds a cluster's keys and decides who gets them, and its `features/secrets` creates and
//! replaces them. Agents receive theirs with their permissions.

#![forbid(unsafe_code)]

mod command;
mod envelope;
mod error;
mod keyring;
mod live;
pub mod master;
mod source;

pub use cfgstore_common::Pattern;
use cfgstore_common::quoted_key as printable;
pub use envelope::{is_envelope, is_managed, key_id_of, managed_id};
pub use error::{KeyringError, SealError};
pub use keyring::{KEY_BYTES, Keyring, MAX_ID_BYTES, MAX_KEYRING_BYTES, MAX_KEYS, MAX_PATTERNS};
pub use live::LiveKeyring;
pub use source::Source;
