//! Serves the web console that `cfgctl ui enable` has turned on.
//!
//! It runs beside the member, which neither restarts for it nor depends on it. Its folder in the data directory has
//! `settings.json`, and copies of the certificate and the key. Those are read again every few seconds, and a problem
//! with them is reported in the server's status. A console at `--listen-console-urls` is another listener, which this
//! file does not manage.

use std::convert::Infallible;
use std::fs;
use std::io::ErrorKind::NotFound;
use std::net::{Ipv4Addr, SocketAddr};
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use cfgstore_client::{Message, cause};
use cfgstore_console::team::{Enable, Enabled, Settings};
use cfgstore_console::{Page, Transport};
use cfgstore_join::Address;
use cfgstore_os::data_dir::CONSOLE;
use cfgstore_server::{Context, TokenKind};
use cfgstore_store::ROOT;
use cfgstore_tls::{KeyFiles, ServerSettings, ServerTls};
use serde_json::{Value, json};
use tokio::net::TcpListener;
use tokio::task::{JoinSet, spawn_blocking};

use super::wording::{ConsoleError, request_error_with_hint};
use super::{Host, LOG, RunningServer};
use crate::listeners::console::serve;
use crate::listeners::sign_on::SingleSignOn;

const SETTINGS_FILE: &str = "settings.json";
/// The default port on loopback, if a proxy in front of the console provides its TLS.
const DEFAULT_PORT_BEHIND_PROXY: u16 = 2390;
const REFRESH_INTERVAL: Duration = Duration::from_secs(3);

type Result<T> = std::result::Result<T, Message>;
pub(super) type Console = tokio::sync::Mutex<ConsoleState>;

/// The state of the console's listener.
#[derive(Default)]
pub(super) struct ConsoleState {
    /// The task that serves the port. The set has at most one, and aborts it when dropped.
    task: JoinSet<()>,
    /// The settings with which the task runs, or `None` while the console is closed.
    open: Option<OpenConsole>,
}

/// The settings whose change makes the console reopen.
#[derive(PartialEq)]
struct OpenConsole {
    location: ConsoleAddress,
    has_sso: bool,
}

/// Where the console is served, according to settings that have been checked.
#[derive(PartialEq)]
struct ConsoleAddress {
    /// The host name in the console's URL.
    name: String,
    /// The scheme, host and port of that URL.
    origin: String,
    listen: SocketAddr,
    /// Whether the console itself provides TLS, and not a proxy in front of it.
    has_tls: bool,
}

fn to_message(error: impl ToString) -> Message {
    Message::new(error.to_string())
}

/// Checks the settings, and chooses the address to listen on if they name none.
fn resolve_console_address(settings: &Settings, folder: &Path) -> Result<ConsoleAddress> {
    let url = cfgstore_oidc::parse_secure_url(&settings.url).map_err(to_message)?;
    let origin = url.origin().ascii_serialization();
    let name = url.host_str().unwrap_or_default().to_owned();
    let has_tls = settings.files.is_some();

    let address = Address {
        host: name.trim_matches(['[', ']']).to_owned(),
        client_port: url.port_or_known_default().unwrap_or_default(),
        ..Address::default()
    };
    let is_behind_proxy = url.scheme() == "https" && !has_tls;
    let listen: SocketAddr = if let Some(chosen) = settings.listen {
        chosen
    } else if is_behind_proxy {
        (Ipv4Addr::LOCALHOST, DEFAULT_PORT_BEHIND_PROXY).into()
    } else if name == "localhost" {
        (Ipv4Addr::LOCALHOST, address.client_port).into()
    } else {
        // Listen on the IP address in the URL. `bind_addresses_on_restart` may fall back to all interfaces, see
        // `load_settings`.
        let [for_clients, _for_peers] = address.bind_addresses_on_restart(folder);
        for_clients
    };

    if url.as_str() != format!("{origin}/") || listen.port() == 0 {
        return Err(ConsoleError::UnusableUrl.into());
    }
    let protects_passwords = has_tls || listen.ip().is_loopback();
    if !protects_passwords && !settings.allows_plain_text {
        return Err(ConsoleError::PlainTextPasswords { listen }.into());
    }
    Ok(ConsoleAddress {
        name,
        origin,
        listen,
        has_tls,
    })
}

async fn bind(address: SocketAddr) -> Result<TcpListener> {
    TcpListener::bind(address)
        .await
        .map_err(|error| ConsoleError::Bind { address, error }.into())
}

/// Returns the running member's handles, or fails unless people can log in there.
fn require_member_with_auth(running: &RunningServer) -> Result<(&cfgstore_host::listeners::Host, &Context)> {
    let RunningServer::Member(server) = running else {
        return Err(ConsoleError::NotMember.into());
    };
    let (member, ctx) = server
        .host()
        .zip(server.context())
        .ok_or("the server has stopped")?;

    let has_tokens = !matches!(ctx.config.auth.tokens, TokenKind::Disabled);
    if has_tokens && member.is_auth_enabled() {
        return Ok((member, ctx));
    }
    let error = if !has_tokens {
        ConsoleError::TokensDisabled
    } else if ctx.config.peer_urls.is_empty() {
        ConsoleError::AuthDisabledOnSingleHost
    } else {
        ConsoleError::AuthDisabledInCluster
    };
    Err(error.into())
}

struct SavedConsole {
    settings: Settings,
    /// A problem with the certificate, if there is one. The console is served nevertheless.
    certificate_problem: Option<String>,
}

/// Reads the console's folder, or returns `None` if the console is not enabled. This blocks.
fn load_settings(folder: &Path) -> Result<Option<SavedConsole>> {
    let settings: Settings = match fs::read(folder.join(SETTINGS_FILE)) {
        Err(error) if error.kind() == NotFound => return Ok(None),
        read => read
            .and_then(|json| Ok(serde_json::from_slice(&json)?))
            .map_err(|error| cause!("cannot read {}/{SETTINGS_FILE}: {error}", folder.display()))?,
    };
    let location = resolve_console_address(&settings, folder)?;

    // `check_if_address_lost` records in the folder whether this machine has the IP address. Early in a later boot, the
    // network may not be up yet. The record then keeps `resolve_console_address` from falling back to all interfaces.
    if !location.listen.ip().is_unspecified() {
        let address = Address {
            host: location.listen.ip().to_string(),
            ..Address::default()
        };
        address.check_if_address_lost(folder);
    }

    // Without TLS, the files are empty and the result of this check is ignored.
    let files = KeyFiles::named(folder, "tls");
    let pem = [&files.cert_file, &files.key_file].map(|file| fs::read_to_string(file).unwrap_or_default());
    let checked = files.check_for_browsers(&pem, &location.name);
    let problem = checked.unwrap_or_else(|error| Some(error.to_string()));
    let certificate_problem = if location.has_tls { problem } else { None };
    Ok(Some(SavedConsole {
        settings,
        certificate_problem,
    }))
}

/// Writes the console's folder, or removes it if there is no request to enable the console. This blocks.
fn save_settings(folder: &Path, request: Option<Enable>) -> std::io::Result<()> {
    let Some(Enable { settings, pem, .. }) = request else {
        if folder.exists() {
            fs::remove_dir_all(folder)?;
        }
        return Ok(());
    };

    let files = KeyFiles::named(folder, "tls");
    let json = json!(settings).to_string();
    let paths = [files.cert_file, files.key_file, folder.join(SETTINGS_FILE)];
    // `pem` has the certificate and the key, in the order of `paths`.
    let contents = paths.iter().zip(pem.iter().chain([&json]));
    cfgstore_os::create_dirs(folder, 0o700)?;
    cfgstore_os::write_files(contents.map(|(path, text)| (&**path, text.as_bytes(), 0o600)))
        .map_err(|(_path, error)| error)
}

impl ConsoleState {
    async fn close(&mut self) {
        self.open = None;
        self.task.shutdown().await;
    }

    /// Applies the saved settings as far as possible, and reports any problem in the log and the status.
    async fn refresh(&mut self, host: &Host, running: &RunningServer) -> Result<()> {
        let mut command = "sudo cfgctl ui enable URL …".to_owned();
        let result = self.apply_saved_settings(host, running, &mut command).await;
        let url = self.open.as_ref().map(|open| open.location.origin.clone());
        host.supervisor.console_url.send_replace(url);

        // A problem without a remedy of its own is solved by enabling the console again.
        let problem = result.clone().err().map(|message| {
            let remedy = if message.hint.is_empty() {
                format!("run `{command}`")
            } else {
                message.hint
            };
            (message.cause, remedy)
        });
        let former_problem = host.supervisor.console.send_replace(problem.clone());
        if problem != former_problem
            && let Some((reason, remedy)) = problem
        {
            tracing::warn!(target: LOG, reason, remedy, "the console needs attention");
        }
        result
    }

    /// Opens, reopens or closes the console as its folder says. It may return an error although the console is open.
    /// `command` is set to the command line that enabled the console, for use in a remedy.
    async fn apply_saved_settings(
        &mut self,
        host: &Host,
        running: &RunningServer,
        command: &mut String,
    ) -> Result<()> {
        let folder = host.data_dir.join(CONSOLE);
        let loaded_folder = folder.clone();
        let Some(saved) = spawn_blocking(move || load_settings(&loaded_folder))
            .await
            .map_err(to_message)??
        else {
            self.close().await;
            if host.flags.oidc.is_set() && running.listener_urls("console").is_empty() {
                return Err(ConsoleError::SsoWithoutConsole.into());
            }
            return Ok(());
        };
        command.clone_from(&saved.settings.command);
        let (member, _) = require_member_with_auth(running)?;
        let mut wanted = OpenConsole {
            location: resolve_console_address(&saved.settings, &folder)?,
            has_sso: host.flags.oidc.is_set(),
        };

        // Reading the flags of single sign-on (SSO) opens files, so that is skipped if the console is open as wanted.
        // If the reading fails, the console opens without SSO, because passwords still work. The next refresh then
        // finds that `has_sso` differs, and tries again.
        let is_open = self.open.as_ref() == Some(&wanted);
        let mut sso = if is_open {
            Ok(None)
        } else {
            host.flags.oidc.build_single_sign_on()
        };
        wanted.has_sso &= sso.is_ok();
        if self.open.as_ref() != Some(&wanted) {
            let usable_sso = sso.as_mut().ok().and_then(Option::take);
            self.reopen(member, &folder, wanted, usable_sso).await?;
        }

        // The console is open. Report the problems that did not prevent that.
        sso.map_err(|error| to_message(error).hint("correct that flag of cfgstored, or its file"))?;
        saved
            .certificate_problem
            .map_or(Ok(()), |problem| Err(to_message(problem)))
    }

    async fn reopen(
        &mut self,
        member: &cfgstore_host::listeners::Host,
        folder: &Path,
        wanted: OpenConsole,
        sso: Option<SingleSignOn>,
    ) -> Result<()> {
        self.close().await;
        let location = &wanted.location;
        let page = Arc::new(Page::load().map_err(to_message)?);

        // If both the port and the certificate fail, the port's error is reported.
        let tls_settings = ServerSettings {
            identity: Some(KeyFiles::named(folder, "tls")),
            protocol: member.config().client_tls.settings.protocol.clone(),
            ..ServerSettings::default()
        };
        let tls = location
            .has_tls
            .then(|| ServerTls::start("console", tls_settings));
        let listener = bind(location.listen).await?;
        let socket = member.socket_from_listener(listener, tls.transpose().map_err(to_message)?);

        let transport = if location.has_tls {
            Transport::Tls
        } else {
            Transport::Loopback {
                other_hosts: vec![location.name.clone(), location.listen.ip().to_string()],
                public_origin: Some(location.origin.clone()),
            }
        };
        self.task
            .spawn(serve(socket, member.clone(), page, transport, sso.map(Arc::new)));
        self.open = Some(wanted);
        Ok(())
    }

    /// Fails unless the console could open as requested, and says who could log in to it. It changes nothing.
    async fn check_enable_request(
        &self,
        host: &Host,
        running: &RunningServer,
        request: &Enable,
    ) -> Result<Enabled> {
        let folder = host.data_dir.join(CONSOLE);
        let location = resolve_console_address(&request.settings, &folder)?;
        if let Some(files) = &request.settings.files {
            let [cert_file, key_file] = files.clone().map(Into::into);
            let checked = KeyFiles { cert_file, key_file }.check_for_browsers(&request.pem, &location.name);
            checked.map_err(to_message)?;
        }
        Page::load().map_err(to_message)?;
        let (_, ctx) = require_member_with_auth(running)?;
        let state = ctx.member.state();

        // If the console has this port itself, only the IP address can be tried, with any free port.
        let holds_port =
            (self.open.as_ref()).is_some_and(|open| open.location.listen.port() == location.listen.port());
        let trial_address = if holds_port {
            (location.listen.ip(), 0).into()
        } else {
            location.listen
        };
        bind(trial_address).await?;

        let password_users = || {
            state
                .auth()
                .users()
                .filter(|(_, user)| user.password_hash.is_some())
        };
        let administrators: Vec<String> = password_users()
            .filter(|(_, user)| user.has_role(ROOT))
            .map(|(name, _)| name.into())
            .collect();
        // Administrators repeat `cfgctl ui enable` to renew a certificate. If the console is already in use, that must
        // not ask for a new administrator, because the team may have deleted that user on purpose.
        let is_in_use = folder.exists() && password_users().count() > 0;
        Ok(Enabled {
            listen: location.listen,
            needs_administrator: administrators.is_empty() && !host.flags.oidc.is_set() && !is_in_use,
            administrators,
            warning: None,
        })
    }
}

/// Refreshes the console periodically, so that it also opens when a port or a file becomes usable later.
pub(super) async fn refresh_periodically(host: &Host, running: &RunningServer) -> Infallible {
    let RunningServer::Member(server) = running else {
        return std::future::pending().await;
    };
    // Until the log is applied, authentication may seem to be off.
    let _ = tokio::time::timeout(REFRESH_INTERVAL, server.ready()).await;
    let mut refreshes = host.supervisor.console.subscribe();
    loop {
        let is_healthy = host.console.lock().await.refresh(host, running).await.is_ok();
        // Every refresh signals this channel. Ignore the signal of the one above.
        refreshes.mark_unchanged();
        // A console that is off needs no checks until a command has refreshed it.
        if is_healthy && host.console.lock().await.open.is_none() {
            let _ = refreshes.changed().await;
        }
        tokio::time::sleep(REFRESH_INTERVAL).await;
    }
}

/// Closes the console after the server has stopped, which ends the remaining connections.
pub(super) async fn close(host: &Host) {
    host.console.lock().await.close().await;
}

/// Enables the console as requested, or disables it if `request` is `None`. The answer to disabling names any console
/// that `--listen-console-urls` keeps open.
pub(super) async fn set_enabled(
    host: &Host,
    running: &RunningServer,
    request: Option<Enable>,
) -> cfgstore_client::Result<Value> {
    let mut console = host.console.lock().await;
    let url_from_flags = running.listener_urls("console").first();
    let mut response = json!({ "enabled": url_from_flags.is_some(), "url": url_from_flags });
    if let Some(request) = &request {
        response = json!(
            console
                .check_enable_request(host, running, request)
                .await
                .map_err(request_error_with_hint)?
        );
        if request.dry_run {
            return Ok(response);
        }
    }

    let folder = host.data_dir.join(CONSOLE);
    let enables = request.is_some();
    let saved = async { spawn_blocking(move || save_settings(&folder, request)).await? }.await;
    saved.map_err(|error| request_error_with_hint(cause!("cannot save the console's settings: {error}")))?;

    // A problem fails the command only if the console should be open and is not.
    match console.refresh(host, running).await {
        Err(problem) if enables && console.open.is_none() => return Err(request_error_with_hint(problem)),
        Err(problem) if enables => response["warning"] = problem.to_string().into(),
        _ => {}
    }
    Ok(response)
}
