//! Marks the linked variables that a process passes on to its children. *Linked* variables are those that cfgstore has
//! given to a PHP process from the store, because its script lies in a linked directory.
//!
//! A PHP child may belong to another site, or be a test, so it must drop those variables and follow its own link. It
//! recognises them by the *marker*: one more variable, with a short hash of each name and its value. A value that the
//! parent has changed for its child no longer matches its hash, and so stays.

use std::collections::{BTreeMap, BTreeSet};
use std::env;
use std::ffi::{OsStr, OsString};
use std::hash::Hasher;
use std::os::unix::ffi::OsStrExt;
use std::sync::LazyLock;

use crate::app_env::APP_ENV;
use crate::frameworks::symfony::DOTENV_VARS_VARIABLE;

/// The variable that holds the hashes. Error trackers hide it, because its name contains `SECRET`.
pub const MARKER_VARIABLE: &str = "CFGSTORE_INJECTED_SECRETS";

/// The variables of a process.
pub type Variables = BTreeMap<OsString, OsString>;

/// Returns the hash by which the marker names one variable.
///
/// The hash is keyed with the kernel's boot id. Parent and child can both read that, but no dump of their variables
/// contains it. So the marker does not help to guess a password.
#[allow(
    deprecated,
    reason = "the algorithm of its successor may differ between two builds"
)]
pub fn hash_variable(name: &[u8], value: &[u8]) -> String {
    static KEY: LazyLock<u128> = LazyLock::new(|| {
        u128::from_str_radix(&cfgstore_os::boot_id().replace('-', ""), 16).unwrap_or_default()
    });
    let mut hasher = std::hash::SipHasher::new_with_keys((*KEY >> 64) as u64, *KEY as u64);
    hasher.write(&[name, b"=", value].concat());
    format!("{:x}", hasher.finish() as u32)
}

/// Adds the marker for all these variables.
pub fn add_marker(variables: &mut BTreeMap<String, String>) {
    let hashes = Vec::from_iter(
        variables
            .iter()
            .map(|(name, value)| hash_variable(name.as_bytes(), value.as_bytes())),
    );
    variables.insert(MARKER_VARIABLE.into(), hashes.join(","));
}

/// Keeps Symfony from overwriting the `variables` with values from its dotenv files.
///
/// Symfony lists the names that it has loaded from files in `SYMFONY_DOTENV_VARS`, and overwrites those when it loads
/// the files again. If this process has inherited that list, a copy without the names of the `variables` is added to
/// them.
pub fn protect_from_dotenv_reload(variables: &mut BTreeMap<String, String>) {
    if let Ok(list) = env::var(DOTENV_VARS_VARIABLE) {
        let others = Vec::from_iter(list.split(',').filter(|name| !variables.contains_key(*name)));
        variables.insert(DOTENV_VARS_VARIABLE.into(), others.join(","));
    }
}

/// Returns a process's variables that a linked parent has passed on, with the marker itself.
pub fn find_inherited(variables: &Variables) -> Variables {
    let text = |name: &str| variables.get(OsStr::new(name))?.to_str();
    let Some(marker) = text(MARKER_VARIABLE) else {
        return Variables::new();
    };
    let hashes = BTreeSet::from_iter(marker.split(','));

    // The variables that a Symfony parent has loaded from its files count as inherited too, although they have no hash.
    // APP_ENV does not, because the parent may have changed it for a test.
    let mut unmarked_names = BTreeSet::from_iter(text(DOTENV_VARS_VARIABLE).unwrap_or_default().split(','));
    unmarked_names.remove(APP_ENV);
    unmarked_names.extend([MARKER_VARIABLE, DOTENV_VARS_VARIABLE]);

    let mut inherited = variables.clone();
    inherited.retain(|name, value| {
        let is_marked = hashes.contains(&*hash_variable(name.as_bytes(), value.as_bytes()));
        is_marked || name.to_str().is_some_and(|name| unmarked_names.contains(name))
    });
    inherited
}
