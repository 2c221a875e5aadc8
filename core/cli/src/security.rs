//! Collects the settings for TLS and the login from options, the environment and the terminal.

use std::io::{self, IsTerminal};
use std::sync::OnceLock;

use cfgstore_client::{Credentials, Password, Secret, SecuritySettings, TlsOptions};

use crate::arguments::{Security, SourceSecurity};
use crate::failure::Failure;
use crate::sys;

pub type Resolved = (TlsOptions, Option<Credentials>);

/// Returns the settings for --endpoints. A command that creates several clients asks for the password once.
pub fn of_endpoints(given: &Security) -> Result<Resolved, Failure> {
    static RESOLVED: OnceLock<Resolved> = OnceLock::new();
    if let Some(resolved) = RESOLVED.get() {
        return Ok(resolved.clone());
    }
    let settings = SecuritySettings {
        user: None,
        password: given.password.clone(),
        password_file: given.password_file.clone(),
        ca_file: given.ca_file.clone(),
        cert_file: given.cert_file.clone(),
        key_file: given.key_file.clone(),
        server_name: given.server_name.clone(),
    };
    let mut environment = SecuritySettings::from_environment();
    if let Some(tls) = given.of_context.clone() {
        // The variables are meant for another store.
        environment = SecuritySettings {
            ca_file: tls.ca_file,
            cert_file: tls.cert_file,
            key_file: tls.key_file,
            ..SecuritySettings::default()
        };
    }
    let login = environment.user.take().map(Secret::new);
    let settings = with_user(settings, given.user.as_ref())
        .or(with_user(environment, login.as_ref()))
        .or(given.of_host.clone());
    let (mut tls, credentials) = resolve(settings, "")?;
    tls.skip_verify = given.insecure_skip_tls_verify;
    Ok(RESOLVED.get_or_init(|| (tls, credentials)).clone())
}

/// Returns the settings for the source of a migration.
pub fn of_source(given: &SourceSecurity) -> Result<Resolved, Failure> {
    let settings = SecuritySettings {
        password_file: given.from_password_file.clone(),
        ca_file: given.tls.from_cacert.clone(),
        cert_file: given.tls.from_cert.clone(),
        key_file: given.tls.from_key.clone(),
        server_name: given.tls.from_server_name.clone(),
        ..SecuritySettings::default()
    };
    resolve(with_user(settings, given.from_user.as_ref()), " at the source")
}

/// As in etcdctl, a colon belongs to the name if another option gives the password.
fn with_user(mut settings: SecuritySettings, user: Option<&Secret>) -> SecuritySettings {
    let user = user.map(Secret::expose);
    match user.and_then(|user| user.split_once(':')) {
        Some((name, password)) if !settings.has_password() => {
            settings.user = Some(name.to_owned());
            settings.password = Some(Secret::new(password));
        }
        _ => settings.user = user.map(str::to_owned),
    }
    settings
}

fn resolve(mut settings: SecuritySettings, place: &str) -> Result<Resolved, Failure> {
    let has_user = settings.user.as_ref().is_some_and(|user| !user.is_empty());
    if has_user && !settings.has_password() && io::stdin().is_terminal() {
        settings.password = Some(read_password(&format!("Password{place}: "))?);
    }
    let (tls, mut credentials) = settings.resolve()?;
    // A pipe can be read only once, and a command may have to log in several times.
    if let Some(Credentials { password, .. }) = &mut credentials
        && matches!(password, Password::File(path) if !path.is_file())
    {
        *password = Password::Text(password.read()?);
    }
    Ok((tls, credentials))
}

/// Reads a new password from standard input. On a terminal, it must be typed twice.
pub fn new_password(user: &str) -> Result<Secret, Failure> {
    let password = read_password(&format!("New password of {user}: "))?;
    if io::stdin().is_terminal() && read_password("Repeat the password: ")? != password {
        return Err(Failure::invalid(
            "the two passwords differ; nothing was changed".to_owned(),
        ));
    }
    Ok(password)
}

pub fn read_password(prompt: &str) -> Result<Secret, Failure> {
    let password = if io::stdin().is_terminal() {
        sys::without_echo(|| {
            eprint!("{prompt}");
            Secret::read_line(io::stdin())
        })
    } else {
        Secret::read_line(io::stdin())
    };
    password.map_err(|error| Failure::invalid(format!("cannot read a password from standard input: {error}")))
}
