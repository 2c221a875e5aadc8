//! Marks the variables that a process passes on, so that a PHP child drops them and follows its own link.
//!
//! The mark has a short hash of each name with its value. So a value that the parent has changed for its child stays.

use std::collections::{BTreeMap, BTreeSet};
use std::ffi::{OsStr, OsString};
use std::hash::Hasher;
use std::os::unix::ffi::OsStrExt;
use std::sync::LazyLock;
use std::{env, fs};

use crate::app_env::APP_ENV;
use crate::frameworks::symfony::FROM_FILES;

/// Error trackers hide a variable with such a name.
pub const MARK: &str = "CFGSTORE_INJECTED_SECRETS";

/// The variables of a process.
pub type Variables = BTreeMap<OsString, OsString>;

/// Parent and child know the key, but no dump of their variables has it. So the mark does not help to guess a password.
#[allow(
    deprecated,
    reason = "the algorithm of its successor may differ between two builds"
)]
pub fn hash(name: &[u8], value: &[u8]) -> String {
    static KEY: LazyLock<u128> = LazyLock::new(|| {
        let id = fs::read_to_string("/proc/sys/kernel/random/boot_id").unwrap_or_default();
        u128::from_str_radix(&id.trim().replace('-', ""), 16).unwrap_or_default()
    });
    let mut hasher = std::hash::SipHasher::new_with_keys((*KEY >> 64) as u64, *KEY as u64);
    hasher.write(&[name, b"=", value].concat());
    format!("{:x}", hasher.finish() as u32)
}

/// Adds the mark for all these variables.
pub fn add(variables: &mut BTreeMap<String, String>) {
    let hashes = Vec::from_iter(
        variables
            .iter()
            .map(|(name, value)| hash(name.as_bytes(), value.as_bytes())),
    );
    variables.insert(MARK.into(), hashes.join(","));
}

/// Takes these variables off an inherited list of Symfony, which would overwrite them with its files' values.
pub fn protect_from_files(variables: &mut BTreeMap<String, String>) {
    if let Ok(all) = env::var(FROM_FILES) {
        let others = Vec::from_iter(all.split(',').filter(|it| !variables.contains_key(*it)));
        variables.insert(FROM_FILES.into(), others.join(","));
    }
}

/// Returns a process's variables that a linked parent has passed on, with the mark itself.
pub fn inherited(variables: &Variables) -> Variables {
    let text = |name: &str| variables.get(OsStr::new(name))?.to_str();
    let Some(mark) = text(MARK) else {
        return Variables::new();
    };
    let hashes = BTreeSet::from_iter(mark.split(','));
    let mut names = BTreeSet::from_iter(text(FROM_FILES).unwrap_or_default().split(','));
    // A parent may have changed APP_ENV for a test.
    names.remove(APP_ENV);
    names.extend([MARK, FROM_FILES]);

    let mut inherited = variables.clone();
    inherited.retain(|name, value| {
        let is_marked = hashes.contains(&*hash(name.as_bytes(), value.as_bytes()));
        is_marked || name.to_str().is_some_and(|it| names.contains(it))
    });
    inherited
}
