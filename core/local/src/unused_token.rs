//! Tells a CI job that only `cfgctl` logs in with its token.

use std::io::Write;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};

const WARNING: &str = "cfgstore: warning: only cfgctl logs in with CFGSTORE_TOKEN. This program uses the store in its own \
    settings, which by default is private and starts empty; to use the cluster, set CFGSTORE_JOIN_TOKEN to a token from \
    `cfgctl token create host`, or else unset CFGSTORE_TOKEN for this program\n";

/// Warns once for each process. It is no error, because a job may test on a private store before it deploys with `cfgctl`.
pub fn warn_of_unused_token(may_print: impl FnOnce() -> bool) {
    static HAS_WARNED: AtomicBool = AtomicBool::new(false);
    let is_unused = std::env::var_os("CFGSTORE_TOKEN").is_some() && !cfgstore_client::join_token::is_set();
    if is_unused && !HAS_WARNED.swap(true, Relaxed) && may_print() {
        let _ = std::io::stderr().write_all(WARNING.as_bytes());
    }
}
