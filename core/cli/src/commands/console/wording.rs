//! The messages of `cfgctl ui enable` and `cfgctl ui disable`.

use std::net::SocketAddr;

use cfgstore_client::cause;

use crate::failure::Failure;
use crate::value::quoted;

pub const REPEAT_AFTER_RENEWAL: &str =
    "The member has a copy of the certificate, so repeat this command after each renewal.\n";

pub fn unreachable_in_container(port: u16) -> String {
    format!(
        "warning: the console listens on the container's loopback, which only `kubectl port-forward` reaches; for a published port, add --listen 0.0.0.0:{port} --allow-plain-text"
    )
}

pub fn how_to_set_up_proxy(listen: SocketAddr) -> String {
    format!("Point your proxy at it. For nginx: location / {{ proxy_pass http://{listen}; }}\n")
}

pub fn still_served_at(url: &str) -> String {
    format!("Only --listen-console-urls still serves the console, at {url}. Remove that option to end it.")
}

/// Returns the line that says how to log in. `new_password` is set only for an administrator who was just created.
pub fn how_to_log_in(admin: Option<&str>, new_password: Option<&str>) -> String {
    match (admin.map(quoted), new_password) {
        (Some(name), Some(password)) => {
            format!("Log in as {name} with this password, which is shown only once: {password}\n")
        }
        (Some(name), None) => {
            format!("Log in as {name}. To set a new password, run `sudo cfgctl user passwd {name}`.\n")
        }
        (None, _) => String::new(),
    }
}

pub fn url_contradicts_options() -> Failure {
    let hint = "use https://HOST with --cert-file and --key-file or with --behind-proxy, or else http://localhost:PORT";
    Failure::invalid(cause!("the URL does not match the options").hint(hint))
}

pub fn user_is_no_administrator(name: &str) -> Failure {
    let message = cause!("the user {name:?} exists, but lacks a password or the root role");
    Failure::invalid(message.hint("name a new one with --admin USER"))
}
