//! The settings in php.ini. Each value is validated when it is set.

use std::cell::{Cell, RefCell};
use std::ffi::{CStr, c_int, c_void};
use std::os::unix::ffi::OsStrExt;
use std::sync::LazyLock;
use std::time::Duration;

use cfgstore_client::{RequireEndpoints, Selection, container};
use cfgstore_local::releases::ReleaseMode;
use ext_php_rs::ffi::{self, zend_ini_entry};
use ext_php_rs::flags::IniEntryPermission as Permission;
use ext_php_rs::types::{ZendStr, Zval};
use ext_php_rs::zend::{IniEntryDef, IniEntryDefs};

use crate::engine::{self, sys, zval};
use crate::failure::{boundary, invalid};
use crate::module::globals;
use crate::{env, keyring, security};

const PER_DIRECTORY: Permission = Permission::System.union(Permission::PerDir);

static ENTRIES: IniEntryDefs<33> = IniEntryDefs::new([
    entry(c"cfgstore.endpoints", c"", Permission::All),
    entry(c"cfgstore.require_endpoints", c"auto", Permission::All),
    entry(c"cfgstore.prefix", c"", Permission::All),
    entry(c"cfgstore.data_dir", c"", PER_DIRECTORY),
    entry(c"cfgstore.mirror_dir", c"", PER_DIRECTORY),
    entry(c"cfgstore.cfgstored", c"", Permission::System),
    entry(c"cfgstore.seed", c"", Permission::System),
    entry(c"cfgstore.keyring", c"", Permission::System),
    entry(c"cfgstore.client_name", c"", Permission::System),
    entry(c"cfgstore.autostart", c"1", Permission::System),
    entry(c"cfgstore.timeout", c"5", Permission::All),
    entry(c"cfgstore.fail_fast", c"auto", Permission::All),
    entry(c"cfgstore.value_mode", c"auto", Permission::System),
    entry(c"cfgstore.shared_values", c"1", Permission::System),
    entry(c"cfgstore.consistency", c"auto", Permission::All),
    entry(c"cfgstore.release", c"auto", Permission::All),
    entry(c"cfgstore.subject_cookie", c"", Permission::All),
    entry(c"cfgstore.stale_after", c"30", Permission::All),
    entry(c"cfgstore.on_stale", c"serve", Permission::All),
    entry(c"cfgstore.trace", c"1", Permission::All),
    entry(c"cfgstore.stats", c"1", Permission::System),
    env_entry(c"cfgstore.env", c""),
    env_entry(c"cfgstore.env_allow", c"*"),
    env_entry(c"cfgstore.env_children", c"0"),
    env_entry(c"cfgstore.environment", c""),
    security_entry(c"cfgstore.user"),
    security_entry(c"cfgstore.password"),
    security_entry(c"cfgstore.password_file"),
    security_entry(c"cfgstore.ca_file"),
    security_entry(c"cfgstore.cert_file"),
    security_entry(c"cfgstore.key_file"),
    security_entry(c"cfgstore.server_name"),
    IniEntryDef::end(),
]);

/// The host's settings file. Like php.ini, it is read at startup, so that all workers use the same store.
pub static HOST: LazyLock<cfgstore_client::Result<Selection>> = LazyLock::new(Selection::of_host);
/// php-fpm clears the environment of its workers, so this is read at startup too.
static REQUIRED_AT_START: LazyLock<RequireEndpoints> = LazyLock::new(RequireEndpoints::of_environment);

/// The current settings, with "auto" already resolved. An empty string means "not set".
#[derive(Default)]
pub struct Settings {
    pub endpoints: RefCell<Vec<u8>>,
    pub require_endpoints: Cell<RequireEndpoints>,
    pub prefix: RefCell<Vec<u8>>,
    pub data_dir: RefCell<Vec<u8>>,
    pub mirror_dir: RefCell<Vec<u8>>,
    pub cfgstored: RefCell<Vec<u8>>,
    pub seed: RefCell<Vec<u8>>,
    pub keyring: RefCell<Vec<u8>>,
    pub client_name: RefCell<Vec<u8>>,
    pub security: security::Configured,
    pub autostart: Cell<bool>,
    pub timeout: Cell<Duration>,
    /// `None` stands for "auto", which depends on the unit of work.
    pub fail_fast: Cell<Option<bool>>,
    pub immutable_values: Cell<bool>,
    pub shared_values: Cell<bool>,
    pub revision_per_request: Cell<bool>,
    /// Whether each request decides `revision_per_request`, because php-cgi also runs scripts, and
    /// FrankenPHP's workers run between requests.
    consistency_follows_request: Cell<bool>,
    /// `None` stands for "auto", which depends on the unit of work.
    pub release: Cell<Option<ReleaseMode>>,
    pub subject_cookie: RefCell<Vec<u8>>,
    /// Zero means that the mirror never counts as stale.
    pub stale_after: Cell<Duration>,
    pub throw_on_stale: Cell<bool>,
    pub trace: Cell<bool>,
    pub stats: Cell<bool>,
}

/// The error describes the expected value.
type Parsed<T = ()> = Result<T, &'static str>;

impl Settings {
    pub fn value_mode(&self) -> &'static str {
        if self.immutable_values.get() {
            "immutable"
        } else {
            "refcounted"
        }
    }

    pub fn consistency(&self) -> &'static str {
        if self.revision_per_request.get() {
            "request"
        } else {
            "latest"
        }
    }

    /// Runs before each request.
    #[inline]
    pub fn begin_request(&self) {
        if self.consistency_follows_request.get() {
            self.revision_per_request.set(is_web_request());
        }
    }

    /// Runs when a worker of FrankenPHP begins or ends a request.
    pub fn follow_request(&self, is_serving: bool) {
        if self.consistency_follows_request.get() {
            self.revision_per_request.set(is_serving);
        }
    }

    fn set(&self, name: &[u8], value: &[u8]) -> Parsed {
        globals().registry.reconsider();
        match name {
            b"cfgstore.endpoints" => set_text(&self.endpoints, value)?,
            b"cfgstore.require_endpoints" => {
                let chosen = RequireEndpoints::parse(value).max(*REQUIRED_AT_START);
                self.require_endpoints.set(chosen);
                if chosen == RequireEndpoints::On {
                    globals().registry.reset_default_scope();
                }
            }
            b"cfgstore.prefix" => set_text(&self.prefix, value)?,
            b"cfgstore.data_dir" => set_path(&self.data_dir, value)?,
            b"cfgstore.mirror_dir" => set_path(&self.mirror_dir, value)?,
            b"cfgstore.cfgstored" => set_path(&self.cfgstored, value)?,
            b"cfgstore.seed" => set_path(&self.seed, value)?,
            // An invalid keyring fails on use. Falling back to the default would store secrets in plaintext.
            b"cfgstore.keyring" => set_text(&self.keyring, value)?,
            b"cfgstore.client_name" => set_text(&self.client_name, value)?,
            b"cfgstore.autostart" => self.autostart.set(parse_switch(value)?),
            b"cfgstore.shared_values" => self.shared_values.set(parse_switch(value)?),
            b"cfgstore.trace" => self.trace.set(parse_switch(value)?),
            b"cfgstore.stats" => self.stats.set(parse_switch(value)?),
            b"cfgstore.timeout" => self.timeout.set(parse_seconds(value)?),
            b"cfgstore.fail_fast" => self.fail_fast.set(match value {
                b"auto" => None,
                _ => Some(parse_switch(value).map_err(|_| r#""auto", on or off"#)?),
            }),
            b"cfgstore.value_mode" => self.immutable_values.set(match value {
                b"auto" => variables_end_with_request(),
                b"immutable" => true,
                b"refcounted" => false,
                _ => return Err(r#""auto", "immutable" or "refcounted""#),
            }),
            b"cfgstore.consistency" => {
                self.revision_per_request.set(match value {
                    // A web request needs one consistent configuration. A long-running script needs the newest.
                    b"auto" => is_web_request(),
                    b"request" => true,
                    b"latest" => false,
                    _ => return Err(r#""auto", "request" or "latest""#),
                });
                self.consistency_follows_request
                    .set(value == b"auto" && matches!(engine::sapi_name(), "cgi-fcgi" | "frankenphp"));
            }
            b"cfgstore.release" => self.release.set(match value {
                b"auto" => None,
                // php.ini turns the word off into an empty text.
                b"" => Some(ReleaseMode::Off),
                _ => {
                    Some(ReleaseMode::parse(value).ok_or(r#""auto", "off", "request", "host" or "canary""#)?)
                }
            }),
            b"cfgstore.subject_cookie" => set_text(&self.subject_cookie, value)?,
            b"cfgstore.stale_after" => self.stale_after.set(parse_seconds(value)?),
            b"cfgstore.on_stale" => self.throw_on_stale.set(match value {
                b"serve" => false,
                b"throw" => true,
                _ => return Err(r#""serve" or "throw""#),
            }),
            _ => return Err("a known setting"),
        }
        Ok(())
    }
}

pub fn is_web_request() -> bool {
    match engine::sapi_name() {
        "fpm-fcgi" | "litespeed" | "cli-server" | "apache2handler" | "frankenphp" => true,
        "cgi-fcgi" => sys::cfg_has_request_method(),
        _ => false,
    }
}

fn log_in_web_request(message: &str) {
    if is_web_request() {
        engine::log(message);
    }
}

/// These servers also give each worker a process of its own.
pub fn variables_end_with_request() -> bool {
    match engine::sapi_name() {
        "fpm-fcgi" | "cgi-fcgi" | "litespeed" => true,
        "apache2handler" => !ext_php_rs::PHP_ZTS,
        _ => false,
    }
}

fn set_text(setting: &RefCell<Vec<u8>>, value: &[u8]) -> Parsed {
    if value.contains(&0) {
        return Err("text without NUL bytes");
    }
    value.clone_into(&mut setting.borrow_mut());
    globals().registry.reset_default_scope();
    Ok(())
}

fn set_path(setting: &RefCell<Vec<u8>>, value: &[u8]) -> Parsed {
    match value {
        [] | [b'/', ..] => set_text(setting, value),
        _ => Err("an absolute path, or nothing"),
    }
}

pub fn parse_switch(value: &[u8]) -> Parsed<bool> {
    match &value.to_ascii_lowercase()[..] {
        b"1" | b"on" | b"yes" | b"true" => Ok(true),
        b"" | b"0" | b"off" | b"no" | b"false" => Ok(false),
        _ => Err("on or off"),
    }
}

fn parse_seconds(value: &[u8]) -> Parsed<Duration> {
    duration(
        String::from_utf8_lossy(value)
            .trim_ascii_start()
            .parse()
            .unwrap_or(f64::NAN),
    )
}

/// Validates a duration of at most one day.
pub fn duration(seconds: f64) -> Parsed<Duration> {
    if !(0.0..=86_400.0).contains(&seconds) {
        return Err("a number of seconds from 0 to 86400");
    }
    Ok(Duration::from_secs_f64(seconds))
}

const fn entry(name: &'static CStr, default: &'static CStr, permission: Permission) -> IniEntryDef {
    let mut entry = IniEntryDef::new(name, default, permission);
    entry.on_modify = Some(on_modify);
    entry
}

const fn security_entry(name: &'static CStr) -> IniEntryDef {
    let mut entry = IniEntryDef::new(name, c"", Permission::System);
    entry.on_modify = Some(on_modify_security);
    entry
}

const fn env_entry(name: &'static CStr, default: &'static CStr) -> IniEntryDef {
    let mut entry = IniEntryDef::new(name, default, Permission::System);
    entry.on_modify = Some(env::on_modify);
    entry
}

/// A pool's `php_value` opens any setting to scripts, so its permission does not suffice.
pub fn is_by_application(stage: c_int) -> bool {
    matches!(stage, sys::INI_STAGE_RUNTIME | sys::INI_STAGE_HTACCESS)
}

/// # Safety
/// The arguments must be those that the engine passed to a running handler.
pub unsafe fn name_and_value<'a>(entry: *mut zend_ini_entry, value: *mut ZendStr) -> (&'a [u8], &'a [u8]) {
    // SAFETY: the entry is registered, and the value is a string or null.
    unsafe {
        (
            zval::bytes(&*(*entry).name),
            value.as_ref().map_or(&[][..], zval::bytes),
        )
    }
}

/// Unlike `on_modify`, this never puts the value into a message.
unsafe extern "C" fn on_modify_security(
    entry: *mut zend_ini_entry,
    value: *mut ZendStr,
    _: *mut c_void,
    _: *mut c_void,
    _: *mut c_void,
    stage: c_int,
) -> c_int {
    // A script could otherwise read files outside `open_basedir`.
    // SAFETY: the engine passes a registered entry.
    if is_by_application(stage) || globals().env.refuses_store_setting(unsafe { &*entry }, stage) {
        return sys::FAILURE;
    }
    // SAFETY: the engine passes a registered entry, and a string or null.
    let (name, value) = unsafe { name_and_value(entry, value) };
    let status = boundary(|| {
        globals().settings.security.set(name, value);
        globals().registry.reset_default_scope();
        Ok(sys::SUCCESS)
    });
    status.unwrap_or(sys::FAILURE)
}

/// An invalid value is an exception in a running script, and otherwise a warning.
unsafe extern "C" fn on_modify(
    entry: *mut zend_ini_entry,
    value: *mut ZendStr,
    _: *mut c_void,
    _: *mut c_void,
    _: *mut c_void,
    stage: c_int,
) -> c_int {
    // SAFETY: the engine passes a registered entry, and a string or null.
    let (name, value) = unsafe { name_and_value(entry, value) };
    let chooses_store = matches!(
        name,
        b"cfgstore.endpoints" | b"cfgstore.data_dir" | b"cfgstore.mirror_dir" | b"cfgstore.keyring"
    );
    // SAFETY: as above.
    if chooses_store && globals().env.refuses_store_setting(unsafe { &*entry }, stage) {
        return sys::FAILURE;
    }
    let status = boundary(|| {
        let Err(expected) = globals().settings.set(name, value) else {
            return Ok(sys::SUCCESS);
        };
        let printable = value.split(|&byte| byte == 0).next().unwrap_or_default();
        let [name, value] = [name, printable].map(String::from_utf8_lossy);
        let message = format!("{name} cannot be \"{value}\": expected {expected}");
        let level = match stage {
            sys::INI_STAGE_RUNTIME if !engine::current_frame().is_null() => return Err(invalid(message)),
            sys::INI_STAGE_STARTUP => ffi::E_CORE_WARNING,
            _ => ffi::E_WARNING,
        };
        engine::warn(level, format!("{message}; the previous or default value is used"))?;
        Ok(sys::FAILURE)
    });
    status.unwrap_or(sys::FAILURE)
}

pub fn register(module: i32) -> ext_php_rs::error::Result<()> {
    take_from_environment("cfgstore.seed", "CFGSTORE_SEED")?;
    take_from_environment("cfgstore.keyring", cfgstore_client::variables::EXEC_KEYRING)?;
    // Kubernetes' `command` skips the entrypoint, and the application must not start with its defaults then.
    // An application may have a variable of that name for its own purposes, with a value such as "production".
    if container::own_variable(container::ENVIRONMENT_VARIABLE)
        .is_some_and(|it| it.as_bytes().contains(&b'/'))
    {
        take_from_environment("cfgstore.environment", container::ENVIRONMENT_VARIABLE)?;
    }
    IniEntryDef::register(ENTRIES.as_slice(), module);
    security::start();
    LazyLock::force(&HOST);
    LazyLock::force(&REQUIRED_AT_START);
    cfgstore_client::join_token::capture();
    if engine::sapi_name() != "cli" {
        cfgstore_client::cfgctl_variables::capture();
    }
    cfgstore_client::autostart::PROGRAM_LOG.get_or_init(|| log_in_web_request);
    boundary(warn_about_unknown_settings);
    keyring::capture_environment(&globals().settings.keyring.borrow());
    Ok(())
}

/// Reads a setting's default in the master process, because php-fpm clears the environment of its workers.
fn take_from_environment(setting: &str, variable: &str) -> ext_php_rs::error::Result<()> {
    // SAFETY: the parsed php.ini exists at startup, when only one thread runs.
    let configured = unsafe { &mut *sys::php_ini_get_configuration_hash() };
    let text = std::env::var_os(variable).unwrap_or_default();
    if text.is_empty() || configured.get(setting).is_some() {
        return Ok(());
    }
    let mut value = Zval::new();
    value.set_zend_string(ZendStr::new(text.as_bytes(), true));
    configured.insert(setting, value)
}

/// PHP ignores unregistered settings, so a misspelled name would go unnoticed.
fn warn_about_unknown_settings() -> crate::failure::Result {
    // SAFETY: both tables exist at startup, when only one thread runs.
    let (configured, registered) = unsafe {
        (
            &*sys::php_ini_get_configuration_hash(),
            &*(*ffi::ext_php_rs_executor_globals()).ini_directives,
        )
    };
    for name in zval::entries(configured).filter_map(|(name, _)| name) {
        if name.starts_with(b"cfgstore.") && zval::find(registered, name).is_none() {
            let name = String::from_utf8_lossy(name);
            let message = format!("{name} is not a setting of the cfgstore extension; it is ignored");
            engine::warn(ffi::E_CORE_WARNING, message)?;
        }
    }
    Ok(())
}
