//! `CFGSTORE_ENDPOINTS` and `CFGSTORE_TOKEN`, which choose a store only for `cfgctl`.
//!
//! A library does not obey them, or the tests in a shell or a CI job would reach production. But it must not fall back
//! to the private store either: two programs of one shell would have different values, and could hold the same lock.

use std::path::{Path, PathBuf};
use std::sync::OnceLock;

use crate::error::Result;
use crate::settings::address::Address;
use crate::settings::environment::variable;
use crate::settings::host::{HostPaths, data_dir_from_env, default_data_dir};
use crate::settings::join_token;
use crate::settings::wording::SelectionError;

const ENDPOINTS: &str = "CFGSTORE_ENDPOINTS";
const TOKEN: &str = "CFGSTORE_TOKEN";

/// The store that the environment named when [`capture`] was called.
static CAPTURED: OnceLock<Option<NamedStore>> = OnceLock::new();

/// How the environment names the store of `cfgctl`.
#[derive(Clone)]
enum NamedStore {
    Token,
    Endpoints(String),
}

impl NamedStore {
    /// An empty variable counts as unset, as it does for `cfgctl`.
    fn of_environment() -> Option<NamedStore> {
        let text = |name| {
            let value = variable(name)?.to_string_lossy().trim().to_owned();
            (!value.is_empty()).then_some(value)
        };
        if text(TOKEN).is_some() {
            return Some(NamedStore::Token);
        }
        text(ENDPOINTS).map(NamedStore::Endpoints)
    }
}

/// Remembers the variables. A web server's main process calls this before it forks its workers, which lack its
/// environment.
pub fn capture() {
    CAPTURED.get_or_init(NamedStore::of_environment);
}

/// Fails if a program would fall back to the host's private store, although the environment names another one.
/// `endpoints` and `data_dir` are what the program's and the host's settings say.
pub(super) fn check(endpoints: &str, data_dir: Option<&Path>) -> Result<()> {
    let Some(named) = NamedStore::of_environment().or_else(|| CAPTURED.get().cloned().flatten()) else {
        return Ok(());
    };
    let has_chosen = !endpoints.trim().is_empty() || data_dir.is_some() || data_dir_from_env().is_some();
    if has_chosen {
        return Ok(());
    }
    // The server of a host that has joined a cluster, runs an agent or has client URLs is not private.
    let host = HostPaths::new(default_data_dir());
    if join_token::is_set() || host.is_networked() {
        return Ok(());
    }

    let variable = match named {
        NamedStore::Endpoints(address) if is_socket_of(&host, &address) => return Ok(()),
        NamedStore::Endpoints(_) => ENDPOINTS,
        NamedStore::Token => TOKEN,
    };
    Err(SelectionError::OnlyCfgctlObeys { variable }.into())
}

fn is_socket_of(host: &HostPaths, address: &str) -> bool {
    let resolve = |path: PathBuf| path.canonicalize().unwrap_or(path);
    match Address::parse(address) {
        Ok(Address::Unix(socket)) => resolve(socket) == resolve(host.socket()),
        _ => false,
    }
}
