//! `cfgctl ui enable` and `disable` turn the web console of this host's server on and off.
//!
//! Enabling checks the settings in a dry run first, and then creates an administrator if nobody could log in otherwise.

mod wording;

use std::path::{Path, absolute};

use base64::prelude::{BASE64_URL_SAFE_NO_PAD, Engine};
use cfgstore_client::{Client, ErrorKind, Secret, cause};
use cfgstore_common::text::decode_lossy;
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
    crate::clients::check_new_store(connection)?;
    let server = LocalServer::connect(connection).await?;
    let ConsoleCommand::Enable(arguments) = command else {
        return disable(&server, output).await;
    };

    let mut request = build_dry_run_request(&arguments)?;
    let preview: Enabled = server.call("console/enable", &request).await?;

    // A user is created if --admin names a new one, or as "admin" if nobody could log in otherwise.
    let wanted_admin = arguments
        .admin
        .or(preview.needs_administrator.then(|| "admin".to_owned()));
    let password = match &wanted_admin {
        Some(name) if !preview.administrators.contains(name) => {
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
    if Machine::detect() == Machine::Container && arguments.listen.is_none() && listen.ip().is_loopback() {
        output.warn(&wording::unreachable_in_container(listen.port()));
    }

    let admin = wanted_admin.or(preview.administrators.into_iter().next());
    let mut text = wording::how_to_log_in(admin.as_deref(), password.as_deref());
    if arguments.behind_proxy {
        text += &wording::how_to_set_up_proxy(listen);
    } else if arguments.certificate.is_some() {
        text += wording::REPEAT_AFTER_RENEWAL;
    }
    let url = arguments.url;
    let json = json!({ "enabled": true, "url": url, "listen": listen, "user": admin, "password": password });
    output.print(
        Machine::detect().adapt_hint(&format!("{text}The console is at {url}")),
        json,
    )
}

async fn disable(server: &LocalServer, output: &mut Output) -> Result<(), Failure> {
    let response: serde_json::Value = server.call("console/disable", &json!({})).await?;
    let text = match response["url"].as_str() {
        Some(url) => wording::still_served_at(url),
        None => "The console is off.".to_owned(),
    };
    output.print(text, response)
}

/// Builds the request from the options, with the content of the certificate's files. The caller clears `dry_run` to
/// apply it.
fn build_dry_run_request(arguments: &EnableConsole) -> Result<Enable, Failure> {
    let is_https = arguments.url.to_lowercase().starts_with("https://");
    let has_tls = arguments.behind_proxy || arguments.certificate.is_some();
    if is_https != has_tls {
        return Err(wording::url_contradicts_options());
    }

    // The settings include the command line that recreates them, which the server's messages quote.
    let mut command = format!("sudo cfgctl ui enable {}", quoted(&arguments.url));
    if arguments.behind_proxy {
        command += " --behind-proxy";
    }
    if let Some(address) = arguments.listen {
        command += &format!(" --listen {}", quoted(address.to_string()));
    }
    if arguments.allow_plain_text {
        command += " --allow-plain-text";
    }

    let mut files = None;
    let mut pem = Default::default();
    if let Some(cert) = &arguments.certificate {
        // Without --key-file, the key is in the certificate's file.
        let key = arguments.private_key.as_ref().unwrap_or(cert);
        pem = [read_pem(cert)?, read_pem(key)?];
        let [cert, key] = [cert, key].map(|path| quoted(absolute(path).unwrap_or_default()));
        command += &format!(" --cert-file {cert} --key-file {key}");
        files = Some([cert, key]);
    }

    let settings = Settings {
        url: arguments.url.clone(),
        listen: arguments.listen,
        files,
        allows_plain_text: arguments.allow_plain_text,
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
    let text = decode_lossy(&bytes)
        .map_err(|error| Failure::invalid(cause!("cannot read {}: {error}", quoted(path))))?;
    // A certificate chain is often pasted, or concatenated from several files. That can leave a byte order mark in the
    // middle, or `-----END …` and `-----BEGIN …` on one line.
    Ok(text
        .replace("-----BEGIN", "\n-----BEGIN")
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
            return Err(wording::user_is_no_administrator(name));
        }
        added => added?,
    }
    client.grant_role(name, "root").await?;
    Ok(password)
}
