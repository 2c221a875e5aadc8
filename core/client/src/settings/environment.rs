//! The environment, which appears empty in a setuid program because the program's caller controls it.

use std::ffi::OsString;

use cfgstore_tls::is_environment_trusted;

pub(crate) fn variable(name: &str) -> Option<OsString> {
    std::env::var_os(name).filter(|_| is_environment_trusted())
}

pub(crate) fn variables() -> impl Iterator<Item = (OsString, OsString)> {
    std::env::vars_os().filter(|_| is_environment_trusted())
}
