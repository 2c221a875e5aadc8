//! The setting `require_endpoints`.
//!
//! A client without endpoints starts a store of its own on its host. That is convenient for development. But a
//! production host that has lost its settings would silently run on an empty store, so this setting makes the client
//! warn or fail.

use std::os::unix::ffi::OsStrExt;
use std::path::Path;

use crate::error::Result;
use crate::settings::host::{HostPaths, data_dir_from_env, default_data_dir};
use crate::settings::wording::SelectionError;
use crate::settings::{container, join_token};

/// The setting `require_endpoints`. If the program and the environment differ, the variant that is declared later wins.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum RequireEndpoints {
    /// Like `Warn` in a container, and like `Off` elsewhere.
    #[default]
    Auto,
    /// A client that starts the host's own store logs a warning. The frameworks choose this in production.
    Warn,
    /// The host's own store is intended.
    Off,
    /// A client without endpoints fails, unless its host has joined a cluster or has a token for that.
    On,
}

impl RequireEndpoints {
    /// The warning about a store that may be private by accident.
    pub const WARNING: &str = "no endpoints are set, so this store is private to this host or container, and other \
        hosts share neither its values nor its locks";
    /// The remedy for [`RequireEndpoints::WARNING`].
    pub const REMEDY: &str = "join a cluster with CFGSTORE_JOIN_TOKEN or `cfgctl join`, or set cfgstore.endpoints; if \
        one host is intended, set cfgstore.require_endpoints=Off or CFGSTORE_REQUIRE_ENDPOINTS=0";

    /// Parses the setting. An unknown word counts as `On`, so that a typing error cannot turn the guard off. php.ini
    /// turns `Off` into an empty text.
    pub fn parse(text: &[u8]) -> RequireEndpoints {
        match &text.trim_ascii().to_ascii_lowercase()[..] {
            b"auto" => RequireEndpoints::Auto,
            b"warn" => RequireEndpoints::Warn,
            b"" | b"0" | b"off" | b"no" | b"false" => RequireEndpoints::Off,
            _ => RequireEndpoints::On,
        }
    }

    /// Reads `$CFGSTORE_REQUIRE_ENDPOINTS`. Unlike the client's other variables, it is also read in a setuid program,
    /// because it grants no access.
    pub fn of_environment() -> RequireEndpoints {
        let text = std::env::var_os("CFGSTORE_REQUIRE_ENDPOINTS").filter(|text| !text.is_empty());
        text.map_or_else(Default::default, |text| RequireEndpoints::parse(text.as_bytes()))
    }

    /// Returns whether the start of the host's own store deserves a warning.
    pub fn warns(self, data_dir: &Path) -> bool {
        let effective = self.max(RequireEndpoints::of_environment());
        if RequireEndpoints::is_met_by_joining(data_dir) {
            return false;
        }
        match effective {
            RequireEndpoints::Auto => cfgstore_os::container::is_in_container(),
            chosen => chosen == RequireEndpoints::Warn,
        }
    }

    /// Returns whether the host's own server belongs to a cluster, or must join one before this process uses it.
    pub fn is_met_by_joining(data_dir: &Path) -> bool {
        join_token::is_set() || HostPaths::new(data_dir).has_joined()
    }

    /// Fails if endpoints are required and there are none, or if a private store would take the place of a container's.
    pub fn check(self, endpoints: &str, data_dir: Option<&Path>) -> Result<()> {
        if !endpoints.trim().is_empty() {
            return Ok(());
        }

        let effective = self.max(RequireEndpoints::of_environment());
        if effective == RequireEndpoints::On
            && !RequireEndpoints::is_met_by_joining(data_dir.unwrap_or(&default_data_dir()))
        {
            return Err(SelectionError::EndpointsRequired.into());
        }

        // In a container with an agent (a local `cfgstored` that follows a cluster), a program must not choose a data
        // directory that has no connection to a cluster. The entrypoint keeps the join token to itself, so a server in
        // that directory would start with an empty store.
        if effective != RequireEndpoints::Off
            && let Some(dir) = data_dir.map(Path::to_owned).or_else(data_dir_from_env)
            && container::file(container::AGENT).is_some()
            && !RequireEndpoints::is_met_by_joining(&dir)
            && !HostPaths::new(&dir).is_networked()
        {
            return Err(SelectionError::BypassesContainerStore { dir: &dir }.into());
        }
        Ok(())
    }
}
