//! The settings for TLS and the login, and the removal of passwords from everything that PHP can print.
//!
//! The removal protects against accidents, such as a public `phpinfo()` page or an error tracker that uploads
//! `$_SERVER`. It cannot protect against a script, which may use the password as this process does.

use std::cell::{Cell, RefCell};
use std::ffi::{CStr, CString, OsStr};
use std::os::unix::ffi::OsStrExt;
use std::path::PathBuf;
use std::sync::{LazyLock, Mutex};

use cfgstore_client::{ErrorKind, PASSWORD_VARIABLE, Secret, SecuritySettings};
use cfgstore_common::IgnorePoison;

use crate::engine::{is_within_basedir, sys};
use crate::failure::{Failure, Result, invalid};

const PASSWORD_SETTING: &CStr = c"cfgstore.password";

/// Replaces the value of `cfgstore.password`. When the engine restores it, it stands for the master value.
const MASK: u8 = b'*';

/// The settings from the environment. php-fpm clears the environment of its workers and then adds the
/// variables of the pool, so this is read at startup and again before the first request.
static ENVIRONMENT: LazyLock<Mutex<SecuritySettings>> = LazyLock::new(Mutex::default);

/// The settings from php.ini, for one thread.
#[derive(Default)]
pub struct Configured {
    current: RefCell<SecuritySettings>,
    /// The password that applies unless a directory or a virtual host has its own.
    master_password: RefCell<Option<Secret>>,
    /// Whether all passwords that the engine has seen so far are hidden.
    is_hidden: Cell<bool>,
}

impl Configured {
    /// Stores any value. An invalid one fails on use, because a default could stand for another identity.
    pub fn set(&self, name: &[u8], value: &[u8]) {
        let mut current = self.current.borrow_mut();
        let value = Some(value).filter(|value| !value.is_empty());
        match name {
            b"cfgstore.user" => current.user = value.map(text),
            b"cfgstore.password" if value == Some(&[MASK]) => {
                current.password = self.master_password.borrow().clone();
            }
            b"cfgstore.password" => {
                current.password = value.map(secret);
                self.is_hidden.set(false);
            }
            b"cfgstore.password_file" => current.password_file = value.map(path),
            b"cfgstore.ca_file" => current.ca_file = value.map(path),
            b"cfgstore.cert_file" => current.cert_file = value.map(path),
            b"cfgstore.key_file" => current.key_file = value.map(path),
            b"cfgstore.server_name" => current.server_name = value.map(text),
            _ => unreachable!("only these settings use this handler"),
        }
    }

    /// Completes the constructor's arguments from php.ini, and then from the environment.
    pub fn complete(&self, arguments: SecuritySettings) -> Result<SecuritySettings> {
        let settings = arguments
            .or(self.current.borrow().clone())
            .or(ENVIRONMENT.lock().ignore_poison().clone());
        // A worker changes its working directory with each script.
        if let Some((what, _)) = files(&settings).find(|(_, file)| file.is_relative()) {
            return Err(invalid(format!("the path of the {what} is not absolute")));
        }
        Ok(settings)
    }

    /// Runs before each request, when the settings of its pool and its directory are in place.
    #[inline]
    pub fn hide_passwords(&self) {
        if !self.is_hidden.get() {
            self.hide_new_passwords();
        }
    }

    #[cold]
    fn hide_new_passwords(&self) {
        // SAFETY: the setting is registered and has a value, which is copied before it is replaced.
        unsafe {
            let master = CStr::from_ptr(sys::cfg_master_setting(PASSWORD_SETTING.as_ptr())).to_bytes();
            if master != [MASK] {
                self.master_password.replace(Some(secret(master)));
            }
            sys::cfg_mask_setting(PASSWORD_SETTING.as_ptr(), MASK);
        }
        // The master of php-fpm needs its environment when it executes itself again for a reload.
        if !sys::cfg_is_preload_request() {
            let mut saved = ENVIRONMENT.lock().ignore_poison();
            *saved = SecuritySettings::from_environment().or(saved.clone());
            let name = CString::new(PASSWORD_VARIABLE).unwrap_or_default();
            // SAFETY: `name` is a C string, and a request is starting.
            unsafe { sys::cfg_remove_variable(name.as_ptr()) };
            self.is_hidden.set(true);
        }
    }
}

/// Runs at module startup, after the settings are registered.
pub fn start() {
    *ENVIRONMENT.lock().ignore_poison() = SecuritySettings::from_environment();
    // SAFETY: only one thread runs during startup.
    unsafe { sys::cfg_forget_configured(PASSWORD_SETTING.as_ptr()) };
}

/// Converts the constructor's arguments, and ensures that they do not bypass `open_basedir`.
pub fn of_arguments(arguments: [Option<&[u8]>; 7]) -> Result<SecuritySettings> {
    let [
        user,
        password,
        password_file,
        ca_file,
        cert_file,
        key_file,
        server_name,
    ] = arguments;
    let settings = SecuritySettings {
        user: user.map(text),
        password: password.map(secret),
        password_file: password_file.map(path),
        ca_file: ca_file.map(path),
        cert_file: cert_file.map(path),
        key_file: key_file.map(path),
        server_name: server_name.map(text),
    };
    for (what, file) in files(&settings).filter(|(_, file)| file.is_absolute()) {
        let file = CString::new(file.as_os_str().as_bytes())
            .map_err(|_| invalid(format!("the path of the {what} has a NUL byte")))?;
        if !is_within_basedir(&file)? {
            let message = format!("the {what} is outside of open_basedir; php.ini may name it");
            return Err(Failure::new(ErrorKind::Denied, message));
        }
    }
    Ok(settings)
}

/// Returns the files that are set, with their names for messages.
fn files(settings: &SecuritySettings) -> impl Iterator<Item = (&'static str, &PathBuf)> {
    [
        ("password file", &settings.password_file),
        ("CA file", &settings.ca_file),
        ("certificate file", &settings.cert_file),
        ("key file", &settings.key_file),
    ]
    .into_iter()
    .filter_map(|(what, file)| Some((what, file.as_ref()?)))
    .filter(|(_, file)| !file.as_os_str().is_empty())
}

fn text(value: &[u8]) -> String {
    String::from_utf8_lossy(value).into_owned()
}

fn secret(value: &[u8]) -> Secret {
    Secret::new(text(value))
}

fn path(value: &[u8]) -> PathBuf {
    OsStr::from_bytes(value).into()
}
