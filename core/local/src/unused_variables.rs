//! Warns a program whose environment has `CFGSTORE_TOKEN` or `CFGSTORE_ENDPOINTS`.
//!
//! These variables choose a store only for `cfgctl`. The program ignores them, and would otherwise use an empty private
//! store without anybody noticing.

use std::io::Write;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};

use cfgstore_client::host::{HostPaths, default_data_dir};
use cfgstore_client::{Address, RequireEndpoints, Selection, join_token};

const TOKEN_WARNING: &str = "cfgstore: warning: only cfgctl logs in with CFGSTORE_TOKEN. This program uses the store in its own \
    settings, which by default is private and starts empty; to use the cluster, set CFGSTORE_JOIN_TOKEN to a token from \
    `cfgctl token create host`, or else unset CFGSTORE_TOKEN for this program\n";
const ENDPOINTS_WARNING: &str = "cfgstore: warning: CFGSTORE_ENDPOINTS applies to cfgctl, but this program uses the private store \
    of this host or container; start the container with `cfgctl entrypoint`, or set the endpoints in \
    /etc/cfgstore/client.conf or the program's own settings. If that store is intended, set CFGSTORE_REQUIRE_ENDPOINTS=0\n";

/// Prints the warning once for each process, unless `may_print` objects. It is no error, because a job may test on a
/// private store before it deploys with `cfgctl`.
pub fn warn_of_unused_variables(selected: &Selection, may_print: impl FnOnce() -> bool) {
    static HAS_WARNED: AtomicBool = AtomicBool::new(false);
    // With a join token, the program uses the cluster, and no private store.
    if join_token::is_set() {
        return;
    }

    let warning = if std::env::var_os("CFGSTORE_TOKEN").is_some() {
        TOKEN_WARNING
    } else if let Ok(endpoints) = std::env::var("CFGSTORE_ENDPOINTS")
        && uses_private_store_instead(selected, &endpoints)
    {
        ENDPOINTS_WARNING
    } else {
        return;
    };
    if !HAS_WARNED.swap(true, Relaxed) && may_print() {
        let _ = std::io::stderr().write_all(warning.as_bytes());
    }
}

/// Returns whether the program uses the host's private store, although `endpoints` names another one.
fn uses_private_store_instead(selected: &Selection, endpoints: &str) -> bool {
    let paths = HostPaths::new(selected.data_dir.clone().unwrap_or_else(default_data_dir));
    let resolve = |path: std::path::PathBuf| path.canonicalize().unwrap_or(path);
    let names_private_store = match Address::parse(endpoints) {
        Ok(Address::Unix(socket)) => resolve(socket) == resolve(paths.socket()),
        _ => endpoints.trim().is_empty(),
    };
    let is_intended =
        RequireEndpoints::of_environment().max(selected.require_endpoints) == RequireEndpoints::Off;
    let has_no_own_endpoints = selected.endpoints.trim().is_empty();
    has_no_own_endpoints && !names_private_store && !is_intended && !paths.is_networked()
}
