//! Tells a program that variables in its environment choose a store only for `cfgctl`.

use std::io::Write;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};

use cfgstore_client::host::{HostPaths, default_data_dir};
use cfgstore_client::{Address, RequireEndpoints, Selection, join_token};

const TOKEN: &str = "cfgstore: warning: only cfgctl logs in with CFGSTORE_TOKEN. This program uses the store in its own \
    settings, which by default is private and starts empty; to use the cluster, set CFGSTORE_JOIN_TOKEN to a token from \
    `cfgctl token create host`, or else unset CFGSTORE_TOKEN for this program\n";
const ENDPOINTS: &str = "cfgstore: warning: CFGSTORE_ENDPOINTS applies to cfgctl, but this program uses the private store \
    of this host or container; start the container with `cfgctl entrypoint`, or set the endpoints in \
    /etc/cfgstore/client.conf or the program's own settings. If that store is intended, set CFGSTORE_REQUIRE_ENDPOINTS=0\n";

/// Warns once for each process. It is no error, because a job may test on a private store before it deploys with `cfgctl`.
pub fn warn_of_unused_variables(selected: &Selection, may_print: impl FnOnce() -> bool) {
    static HAS_WARNED: AtomicBool = AtomicBool::new(false);
    let warning = match std::env::var("CFGSTORE_ENDPOINTS") {
        _ if join_token::is_set() => return,
        _ if std::env::var_os("CFGSTORE_TOKEN").is_some() => TOKEN,
        Ok(endpoints) if uses_private_store_instead(selected, &endpoints) => ENDPOINTS,
        _ => return,
    };
    if !HAS_WARNED.swap(true, Relaxed) && may_print() {
        let _ = std::io::stderr().write_all(warning.as_bytes());
    }
}

fn uses_private_store_instead(selected: &Selection, endpoints: &str) -> bool {
    let paths = HostPaths::new(selected.data_dir.clone().unwrap_or_else(default_data_dir));
    let resolve = |path: std::path::PathBuf| path.canonicalize().unwrap_or(path);
    let is_same = match Address::parse(endpoints) {
        Ok(Address::Unix(socket)) => resolve(socket) == resolve(paths.socket()),
        _ => endpoints.trim().is_empty(),
    };
    let is_intended =
        RequireEndpoints::of_environment().max(selected.require_endpoints) == RequireEndpoints::Off;
    selected.endpoints.trim().is_empty() && !is_same && !is_intended && !paths.is_networked()
}
