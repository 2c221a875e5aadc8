//! `cfgctl ui enable` and `disable` turn the web console of this host's server on and off.
//!
//! Enabling checks the settings in a dry run first, and then creates an administrator if nobody could log in otherwise.

use std::path::{Path, absolute};

use base64::prelude::{BASE64_URL_SAFE_NO_PAD, Engine};
use cfgstore_client::{Client, ErrorKind, Secret, cause};
use cfgstore_common::text::decode_or_keep;
use cfgstore_console::team::{Enable, Enabled, Settings};
use cfgstore_os::Machine;
use serde_json::json;

use crate::arguments::{Connection, ConsoleCommand, EnableConsole};
use crate::failure::Failure;
use crate::input::read_file;
use crate::output::Output;
use crate::steps::local::LocalServer;
use crate::value::quoted;

/// The limit for a certificate's or a key's file. Both must fit into one call to the server.
const MAX_FILE_BYTES: usize = 28 << 10;

pub async fn run(
    connection: &Connection,
    command: ConsoleCommand,
    output: &mut Output,
) -> Result<(), Failure> {
    let server = LocalServer::connect(connection).await?;
    let ConsoleCommand::Enable(asked) = command else {
        return disable(&server, output).await;
    };

    let mut request = dry_run_request(&asked)?;
    let checked: Enabled = server.call("console/enable", &request).await?;

    // A user is created if --admin names a new one, or as "admin" if nobody could log in otherwise.
    let wanted_admin = asked
        .admin
        .or(checked.needs_administrator.then(|| "admin".to_owned()));
    let password = match &wanted_admin {
        Some(name) if !checked.administrators.contains(name) => {
            Some(add_administrator(&server.0, name).await?)
        }
        _ => None,
    };

    request.dry_run = false;
    let Enabled { listen, warning, .. } = server.call("console/enable", &request).await?;
    if let Some(warning) = warning {
        output.warn(&format!("warning: {warning}"));
    }
    // In a container, the default address cannot be reached through a published port.
    if Machine::this() == Machine::Container && asked.listen.is_none() && listen.ip().is_loopback() {
        output.warn(&format!(
            "warning: the console listens on the container's loopback, which only `kubectl port-forward` reaches; for a published port, add --listen 0.0.0.0:{} --allow-plain-text",
            listen.port()
        ));
    }

    let admin = wanted_admin.or(checked.administrators.into_iter().next());
    let mut text = how_to_log_in(admin.as_deref(), password.as_deref());
    if asked.behind_proxy {
        text += &format!("Point your proxy at it. For nginx: location / {{ proxy_pass http://{listen}; }}\n");
    } else if asked.certificate.is_some() {
        text += "The member has a copy of the certificate, so repeat this command after each renewal.\n";
    }
    let url = asked.url;
    let json = json!({ "enabled": true, "url": url, "listen": listen, "user": admin, "password": password });
    output.print(
        // `fit` adapts the commands in the text if this is a container.
        Machine::this().fit(&format!("{text}The console is at {url}")),
        json,
    )
}

async fn disable(server: &LocalServer, output: &mut Output) -> Result<(), Failure> {
    let answer: serde_json::Value = server.call("console/disable", &json!({})).await?;
    let text = match answer["url"].as_str() {
        Some(url) => format!(
            "Only --listen-console-urls still serves the console, at {url}. Remove that option to end it."
        ),
        None => "The console is off.".to_owned(),
    };
    output.print(text, answer)
}

/// Returns the line that says how to log in. `new_password` is set only for an administrator who was just created.
fn how_to_log_in(admin: Option<&str>, new_password: Option<&str>) -> String {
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

/// Builds the request from the options, with the content of the certificate's files. The caller clears `dry_run` to
/// apply it.
fn dry_run_request(asked: &EnableConsole) -> Result<Enable, Failure> {
    let is_https = asked.url.to_lowercase().starts_with("https://");
    let has_tls = asked.behind_proxy || asked.certificate.is_some();
    if is_https != has_tls {
        let hint = "use https://HOST with --cert-file and --key-file or with --behind-proxy, or else http://localhost:PORT";
        return Err(Failure::invalid(
            cause!("the URL does not match the options").hint(hint),
        ));
    }

    // The settings include the command line that recreates them, which the server's messages quote.
    let mut command = format!("sudo cfgctl ui enable {}", quoted(&asked.url));
    if asked.behind_proxy {
        command += " --behind-proxy";
    }
    if let Some(address) = asked.listen {
        command += &format!(" --listen {}", quoted(address.to_string()));
    }
    if asked.allow_plain_text {
        command += " --allow-plain-text";
    }

    let mut files = None;
    let mut pem = Default::default();
    if let Some(cert) = &asked.certificate {
        // Without --key-file, the key is in the certificate's file.
        let key = asked.private_key.as_ref().unwrap_or(cert);
        pem = [read_pem(cert)?, read_pem(key)?];
        let [cert, key] = [cert, key].map(|path| quoted(absolute(path).unwrap_or_default()));
        command += &format!(" --cert-file {cert} --key-file {key}");
        files = Some([cert, key]);
    }

    let settings = Settings {
        url: asked.url.clone(),
        listen: asked.listen,
        files,
        allows_plain_text: asked.allow_plain_text,
        command,
    };
    Ok(Enable {
        settings,
        pem,
        dry_run: true,
    })
}

/// Reads a PEM file, and normalises its encoding and its line breaks.
fn read_pem(path: &Path) -> Result<String, Failure> {
    let failed = |error| Failure::invalid(cause!("cannot read {}: {error}", quoted(path)));
    let bytes = read_file(path, MAX_FILE_BYTES).map_err(failed)?;
    // A certificate chain is often pasted, or concatenated from several files. That can leave a byte order mark in the
    // middle, or `-----END …` and `-----BEGIN …` on one line.
    let text = String::from_utf8_lossy(&decode_or_keep(&bytes)).replace("-----BEGIN", "\n-----BEGIN");
    Ok(text
        .replace('\u{feff}', "")
        .lines()
        .flat_map(|line| [line.trim(), "\n"])
        .collect())
}

/// Creates a user with the root role, and returns its random password. An existing user is never given that role,
/// because somebody else may be able to log in as that user.
async fn add_administrator(client: &Client, name: &str) -> Result<String, Failure> {
    let mut random = [0; 15];
    getrandom::fill(&mut random).map_err(|error| Failure::new(&error.to_string()))?;
    let password = BASE64_URL_SAFE_NO_PAD.encode(random);
    match client.add_user(name, Some(&Secret::new(&password))).await {
        Err(error) if error.kind == ErrorKind::Conflict => {
            let taken = cause!("the user {name:?} exists, but lacks a password or the root role");
            return Err(Failure::invalid(taken.hint("name a new one with --admin USER")));
        }
        added => added?,
    }
    client.grant_role(name, "root").await?;
    Ok(password)
}
