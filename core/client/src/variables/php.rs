//! Decides which stored variables may reach a PHP script.
//!
//! The setting `cfgstore.env` names keys whose members become the variables of each request, and `cfgstore.env_allow`
//! limits their names. Whoever may write such a key must not thereby control PHP or the web server, so some names are
//! reserved. The extension applies these rules, and `cfgctl doctor` checks them.

use std::collections::BTreeMap;

use cfgstore_common::quoted_key;
use cfgstore_documents::Value;
use cfgstore_environment::Name;
use cfgstore_seal::is_envelope;

use super::{DOTENV_KEY, Problem, Reason, ResolvedVariables, Variable, Variables, matches, runs_code};
use crate::error::{Error, ErrorKind, Result};

/// The names by which a web server describes a request, and those that choose a proxy, trusted certificates or PHP
/// code. Applications use names such as `REDIRECT_URI` and `REQUEST_TIMEOUT`, so few prefixes are reserved whole.
#[rustfmt::skip]
const RESERVED_PATTERNS: &[&str] = &[
    "HTTP_*", "PHP_*", "FCGI_*", "FRANKENPHP_*", "XDEBUG_*", "ARGC", "ARGV", "AUTH_TYPE", "AUTH_USER",
    "CONTENT_LENGTH", "CONTENT_MD5", "CONTENT_TYPE", "CONTEXT_DOCUMENT_ROOT", "CONTEXT_PREFIX", "DOCUMENT_ROOT",
    "DOCUMENT_URI", "GATEWAY_INTERFACE", "HTTPS", "ORIG_PATH_*", "ORIG_SCRIPT_*", "PATH_INFO", "PATH_TRANSLATED",
    "QUERY_STRING", "REDIRECT_HTTP*", "REDIRECT_QUERY_STRING", "REDIRECT_REDIRECT_*", "REDIRECT_REMOTE_*",
    "REDIRECT_SSL_*", "REDIRECT_STATUS", "REDIRECT_URL", "REMOTE_ADDR", "REMOTE_HOST", "REMOTE_IDENT", "REMOTE_PORT",
    "REMOTE_USER", "REQUEST_METHOD", "REQUEST_SCHEME", "REQUEST_TIME", "REQUEST_TIME_FLOAT", "REQUEST_URI",
    "SCRIPT_FILENAME", "SCRIPT_NAME", "SCRIPT_URI", "SCRIPT_URL", "SERVER_ADDR", "SERVER_ADMIN", "SERVER_NAME",
    "SERVER_PORT", "SERVER_PROTOCOL", "SERVER_SIGNATURE", "SERVER_SOFTWARE", "SSL_CLIENT_*", "SSL_SERVER_*",
    "IIS_WASURLREWRITTEN", "UNENCODED_URL", "ALL_PROXY", "CGI_HTTP_PROXY", "FTP_PROXY", "HTTPS_PROXY", "NO_PROXY",
    "CURL_CA_BUNDLE", "SSL_CERT_DIR", "SSL_CERT_FILE", "SSLKEYLOGFILE", "WORDPRESS_CONFIG_EXTRA*",
];

/// Names that match the reserved patterns `LD_*` and `PHP_*` by accident. Laravel's standard `.env` has
/// `PHP_CLI_SERVER_WORKERS`, which only PHP's development server reads.
#[rustfmt::skip]
const HARMLESS_NAMES: &[&str] = &[
    "LD_CLIENT_ID", "LD_CLIENT_SIDE_ID", "LD_SDK_KEY", "PHP_CLI_SERVER_WORKERS", "PHP_VERSION",
];

/// Returns whether a declared environment, which is a set of variables that `cfgctl env` manages, refuses a name.
/// `allowed` has the exceptions in its declaration.
pub fn is_reserved(name: &str, allowed: &[String]) -> bool {
    controls_programs(name) && !allowed.iter().any(|exception| exception == name)
}

fn controls_programs(name: &str) -> bool {
    if HARMLESS_NAMES.contains(&name) {
        return false;
    }
    runs_code(name) || matches(&name.to_uppercase(), RESERVED_PATTERNS.iter().copied())
}

/// The usual keys of `cfgstore.env` below an application's prefix. The first wins.
pub const DOCUMENTS: [&str; 3] = ["secret/env", "secrets/env", "env"];

/// Returns the environment that replaces one of the [`DOCUMENTS`], once it is declared: `shop/prod` for the key
/// `/shop/prod/env`. Returns `None` for any other key.
pub fn successor(key: &[u8]) -> Option<Name> {
    let key = str::from_utf8(key).ok()?.strip_prefix('/')?;
    let prefix = DOCUMENTS
        .iter()
        .find_map(|document| key.strip_suffix(document)?.strip_suffix('/'))?;
    prefix.parse().ok()
}

/// Returns the items of `cfgstore.env` or `cfgstore.env_allow`.
pub fn items(setting: &str) -> impl Iterator<Item = &str> {
    setting.split(',').map(str::trim_ascii)
}

/// Returns the error for a key of `cfgstore.env` that does not exist.
pub fn missing(key: &str) -> Error {
    let key = quoted_key(key.as_bytes());
    let message = cause!("key {key} does not exist")
        .hint("store it with `cfgctl apply`, or name a full key such as /shop/env");
    Error::new(ErrorKind::NotFound, message)
}

/// Returns the problems of a decrypted document. `allowed` is the setting `cfgstore.env_allow`. No message quotes a
/// variable's value.
pub fn problems(key: &str, value: &[u8], allowed: &str) -> Vec<Problem> {
    let mut variables = Variables::default();
    let position = 0;
    match variables.add_for_php(position, key, value) {
        Ok(()) => {
            variables
                .resolve(|name| why_name_is_refused(name, allowed))
                .problems
        }
        Err(error) => vec![Problem::of_document(error.message)],
    }
}

impl Variables {
    /// Adds the members of the decrypted document at this position of `cfgstore.env`.
    pub fn add_for_php(&mut self, position: usize, key: &str, value: &[u8]) -> Result<()> {
        let key = key.as_bytes();
        if is_envelope(value) {
            return Err(Error::needs_keyring(key));
        }
        // The parser's message may quote a secret, and this one can reach a page.
        if !matches!(Value::of_stored(value), Ok(Value::Object(_))) {
            let message = cause!("key {} is not a JSON object with distinct names", quoted_key(key))
                .hint("store a .env file with `cfgctl apply`");
            return Err(Error::new(ErrorKind::InvalidArgument, message));
        }
        // Whatever the key is called, its members are treated like those of `env`, and keep their names.
        self.add(position, key, DOTENV_KEY, value)
    }

    /// Returns the variables under this value of `cfgstore.env_allow`, and why others are left out. Fails with the
    /// problems that [fail requests](Problem::fails_requests).
    pub fn checked_for_php(self, allowed: &str) -> Result<(BTreeMap<String, Variable>, Vec<Problem>)> {
        let ResolvedVariables { usable, problems } = self.resolve(|name| why_name_is_refused(name, allowed));
        let (fatal, left_out): (Vec<_>, _) = problems.into_iter().partition(Problem::fails_requests);
        Problem::fail_if_any(&fatal)?;
        Ok((usable, left_out))
    }
}

/// Returns why a name is not accepted under this value of `cfgstore.env_allow`, with a clause that follows the name.
fn why_name_is_refused(name: &str, allowed: &str) -> Option<(Reason, String)> {
    if name.bytes().all(|byte| byte.is_ascii_digit()) {
        let clause = "which PHP would take for an array index; rename it";
        return Some((Reason::MalformedName, clause.to_owned()));
    }
    // Only an exact item allows a reserved name. A pattern with `*` does not.
    if items(allowed).any(|item| item == name) {
        return None;
    }

    let is_covered = matches(name, items(allowed));
    let is_dangerous = controls_programs(name);
    if is_covered && !is_dangerous {
        return None;
    }

    let reason = if is_covered {
        Reason::Reserved
    } else {
        Reason::NotAllowed
    };
    let clause = if is_dangerous {
        "can control PHP, the web server or other programs"
    } else {
        "is not allowed"
    };
    Some((
        reason,
        format!("which {clause}; remove it, or set cfgstore.env_allow=\"{allowed},{name}\""),
    ))
}
