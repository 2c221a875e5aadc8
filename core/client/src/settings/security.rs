//! The settings for TLS and the login, in the form in which programs and language bindings receive them.

use std::path::{self, PathBuf};

use crate::error::{Error, Result};
use crate::settings::credentials::{Credentials, Secret, TlsOptions};
use crate::settings::environment;

/// Name of the environment variable that holds a password.
pub const PASSWORD_VARIABLE: &str = "CFGSTORE_PASSWORD";

/// The settings from one source, such as arguments or the environment. `None` leaves a setting to the next
/// source, and an empty value turns it off. Each field names its environment variable.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct SecuritySettings {
    /// `CFGSTORE_USER`: the user to log in as.
    pub user: Option<String>,
    /// `CFGSTORE_PASSWORD`: the user's password.
    pub password: Option<Secret>,
    /// `CFGSTORE_PASSWORD_FILE`: a file whose first line is the password.
    pub password_file: Option<PathBuf>,
    /// `CFGSTORE_CACERT`: the certificate authorities that sign the members' certificates.
    pub ca_file: Option<PathBuf>,
    /// `CFGSTORE_CERT`: the client certificate.
    pub cert_file: Option<PathBuf>,
    /// `CFGSTORE_KEY`: the private key of the client certificate.
    pub key_file: Option<PathBuf>,
    /// `CFGSTORE_SERVER_NAME`: the name that the members' certificates must have, in place of their hosts.
    pub server_name: Option<String>,
}

impl SecuritySettings {
    /// Reads the environment. An empty variable counts as unset, and so do all in a setuid program.
    pub fn from_environment() -> SecuritySettings {
        let variable = |name| environment::variable(name).filter(|value| !value.is_empty());
        let text = |name| variable(name).map(|value| value.to_string_lossy().into_owned());
        let path = |name| variable(name).map(PathBuf::from);
        SecuritySettings {
            user: text("CFGSTORE_USER"),
            password: text(PASSWORD_VARIABLE).map(Secret::new),
            password_file: path("CFGSTORE_PASSWORD_FILE"),
            ca_file: path("CFGSTORE_CACERT"),
            cert_file: path("CFGSTORE_CERT"),
            key_file: path("CFGSTORE_KEY"),
            server_name: text("CFGSTORE_SERVER_NAME"),
        }
    }

    /// Takes the missing settings from `next`. The two forms of the password come from one source, and so do
    /// a certificate and its key. The password of another user is not taken.
    pub fn or(mut self, next: SecuritySettings) -> SecuritySettings {
        let is_other_user = matches!((&self.user, &next.user), (Some(own), Some(other)) if own != other);
        if !self.has_password() && !is_other_user && self.user.as_deref() != Some("") {
            (self.password, self.password_file) = (next.password, next.password_file);
        }
        if self.cert_file.is_none() && self.key_file.is_none() {
            (self.cert_file, self.key_file) = (next.cert_file, next.key_file);
        }
        self.user = self.user.or(next.user);
        self.ca_file = self.ca_file.or(next.ca_file);
        self.server_name = self.server_name.or(next.server_name);
        self
    }

    /// Returns whether a password or a password file is given.
    pub fn has_password(&self) -> bool {
        self.password.is_some() || self.password_file.is_some()
    }

    /// Returns the values for [`Options::tls`](crate::Options::tls) and
    /// [`Options::credentials`](crate::Options::credentials), without opening a file.
    ///
    /// # Errors
    /// Returns [`InvalidArgument`](crate::ErrorKind::InvalidArgument) if the settings are incomplete or
    /// contradict each other.
    pub fn resolve(self) -> Result<(TlsOptions, Option<Credentials>)> {
        let tls = TlsOptions {
            ca_file: absolute(self.ca_file)?,
            cert_file: absolute(self.cert_file)?,
            key_file: absolute(self.key_file)?,
            server_name: self.server_name.filter(|name| !name.is_empty()),
            ..TlsOptions::default()
        };
        if tls.cert_file.is_some() != tls.key_file.is_some() {
            return Err(Error::invalid(
                cause!("only one of the client certificate and its key is set").hint("set both files"),
            ));
        }
        let credentials = Credentials::from_parts(self.user, self.password, absolute(self.password_file)?)?;
        Ok((tls, credentials))
    }
}

/// The files are read again later, possibly by an agent that has another working directory.
fn absolute(file: Option<PathBuf>) -> Result<Option<PathBuf>> {
    let Some(file) = file.filter(|file| !file.as_os_str().is_empty()) else {
        return Ok(None);
    };
    // Later errors quote the path, which would reveal a private key.
    if file.to_string_lossy().contains("-----BEGIN") {
        return Err(Error::invalid(
            cause!("a TLS setting contains PEM data").hint("set it to the path of a file"),
        ));
    }
    path::absolute(&file).map(Some).map_err(|error| {
        Error::invalid(cause!("cannot resolve {}: {error}", file.display()).hint("use an absolute path"))
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::settings::credentials::Password;

    #[test]
    fn an_earlier_source_replaces_or_disables_the_settings_of_a_later_one() {
        let later = SecuritySettings {
            user: Some("shop".into()),
            password: Some(Secret::new("hunter2")),
            cert_file: Some("/shop.crt".into()),
            key_file: Some("/shop.key".into()),
            ..Default::default()
        };
        let resolve = |change: fn(&mut SecuritySettings)| {
            let mut earlier = SecuritySettings::default();
            change(&mut earlier);
            earlier.or(later.clone()).resolve()
        };
        let (_, credentials) = resolve(|it| it.password_file = Some("/file".into())).unwrap();
        assert_eq!(credentials.unwrap().password, Password::File("/file".into()));
        assert_eq!(resolve(|it| it.user = Some("".into())).unwrap().1, None);
        assert_eq!(
            resolve(|it| it.cert_file = Some("".into())).unwrap().0,
            TlsOptions::default()
        );
        resolve(|it| it.user = Some("shop".into())).unwrap();
        resolve(|it| it.user = Some("alice".into())).unwrap_err();
        resolve(|it| it.cert_file = Some("/other.crt".into())).unwrap_err();
        resolve(|it| it.ca_file = Some("-----BEGIN PRIVATE KEY-----".into())).unwrap_err();
    }
}
