//! Tells the shell's variables from those that a linked parent has passed on, as Symfony's Process does with `$_ENV`.
//!
//! The mark has a short hash of each name with its value. So a value that the parent has changed for its child stays.

use std::collections::{BTreeMap, BTreeSet};
use std::hash::Hasher;
use std::os::unix::ffi::OsStrExt;
use std::sync::LazyLock;
use std::{env, fs};

use crate::engine::sapi_name;

/// Error trackers hide a variable with such a name.
const MARK: &str = "CFGSTORE_INJECTED_SECRETS";

/// Returns whether the process's own variables outrank the stored ones. Such a PHP has one thread.
pub fn has_shell() -> bool {
    matches!(sapi_name(), "cli" | "cli-server" | "phpdbg")
}

/// Returns the value that outranks a stored one. Another `APP_ENV` does not, but turns the link off.
pub fn of_shell(name: &str) -> Option<String> {
    let value = (has_shell() && name != "APP_ENV").then(|| env::var_os(name))??;
    Some(value.to_string_lossy().into())
}

/// Parent and child know the key, but no dump of their variables has it. So the mark does not help to guess a password.
#[allow(
    deprecated,
    reason = "the algorithm of its successor may differ between two builds"
)]
fn hash(name: &[u8], value: &[u8]) -> String {
    static KEY: LazyLock<u128> = LazyLock::new(|| {
        let id = fs::read_to_string("/proc/sys/kernel/random/boot_id").unwrap_or_default();
        u128::from_str_radix(&id.trim().replace('-', ""), 16).unwrap_or_default()
    });
    let mut hasher = std::hash::SipHasher::new_with_keys((*KEY >> 64) as u64, *KEY as u64);
    hasher.write(&[name, b"=", value].concat());
    format!("{:x}", hasher.finish() as u32)
}

pub fn mark(variables: &mut BTreeMap<String, String>) {
    let hashes = Vec::from_iter(
        variables
            .iter()
            .map(|(name, value)| hash(name.as_bytes(), value.as_bytes())),
    );
    variables.insert(MARK.into(), hashes.join(","));
}

/// Removes the marked variables from the process. It may be called only during module startup.
pub fn drop_marked() {
    let Some(mark) = env::var(MARK).ok().filter(|_| has_shell()) else {
        return;
    };
    let hashes = BTreeSet::from_iter(mark.split(','));
    for (name, value) in env::vars_os() {
        if name == MARK || hashes.contains(&*hash(name.as_bytes(), value.as_bytes())) {
            // SAFETY: only one thread runs.
            unsafe { env::remove_var(name) };
        }
    }
}
