//! The console of `cfgctl ui enable`. It runs beside the member, which neither restarts for it nor depends on it.
//!
//! Its folder in the data directory has `settings.json`, and copies of the certificate and the key.

use std::convert::Infallible;
use std::fs;
use std::io::ErrorKind::{AddrInUse, NotFound, PermissionDenied};
use std::net::{Ipv4Addr, SocketAddr};
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use cfgstore_client::{Error, ErrorKind, Message, cause};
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

use super::{Host, LOG, Running};
use crate::listeners::console::serve;

const SETTINGS: &str = "settings.json";
const PORT_FOR_PROXY: u16 = 2390;
const CHECK_PERIOD: Duration = Duration::from_secs(3);

type Result<T> = std::result::Result<T, Message>;
pub(super) type Console = tokio::sync::Mutex<Serving>;

#[derive(Default)]
pub(super) struct Serving {
    task: JoinSet<()>,
    /// What the task serves, and whether that includes single sign-on.
    open: Option<(Site, bool)>,
}

/// Settings that have been checked.
#[derive(PartialEq)]
struct Site {
    name: String,
    origin: String,
    listen: SocketAddr,
    has_tls: bool,
}

fn failed(error: impl ToString) -> Message {
    Message::new(error.to_string())
}

fn site(settings: &Settings, folder: &Path) -> Result<Site> {
    let url = cfgstore_oidc::protected_url(&settings.url).map_err(failed)?;
    let (origin, has_tls) = (url.origin().ascii_serialization(), settings.files.is_some());
    let name = url.host_str().unwrap_or_default().to_owned();
    let address = Address {
        host: name.trim_matches(['[', ']']).to_owned(),
        client_port: url.port_or_known_default().unwrap_or_default(),
        ..Address::default()
    };
    let listen = settings.listen.unwrap_or_else(|| match url.scheme() {
        "https" if !has_tls => (Ipv4Addr::LOCALHOST, PORT_FOR_PROXY).into(),
        _ if name == "localhost" => (Ipv4Addr::LOCALHOST, address.client_port).into(),
        _ => address.to_bind_again(folder)[0],
    });
    if url.as_str() != format!("{origin}/") || listen.port() == 0 {
        return Err(cause!("the console needs a fixed port, and a URL without a path")
            .hint("give it a host name or a port of its own"));
    }
    if !(has_tls || listen.ip().is_loopback() || settings.allows_plain_text) {
        let hint = "use 127.0.0.1, or add --allow-plain-text if that network is private";
        return Err(cause!("{listen} would receive passwords in plain text").hint(hint));
    }
    Ok(Site {
        name,
        origin,
        listen,
        has_tls,
    })
}

async fn bind(address: SocketAddr) -> Result<TcpListener> {
    TcpListener::bind(address).await.map_err(|error| {
        cause!("cannot listen on {address}: {error}").hint(match error.kind() {
            PermissionDenied => "use a port above 1023 in the URL, such as :2390, or use --behind-proxy",
            AddrInUse => "stop the program that has the port, or give `cfgctl ui enable` another one",
            _ => "give `cfgctl ui enable` an address of this host with --listen",
        })
    })
}

/// Fails unless people can log in at this host.
fn member(running: &Running) -> Result<(&cfgstore_server::Host, &Context)> {
    let Running::Member(server) = running else {
        return Err(cause!("an application host cannot serve the console").hint("enable it on a member"));
    };
    let (member, ctx) = server
        .host()
        .zip(server.context())
        .ok_or("the server has stopped")?;
    let hint = match ctx.config.peer_urls.is_empty() {
        _ if matches!(ctx.config.auth.tokens, TokenKind::Disabled) => "remove the empty --auth-token",
        _ if member.is_auth_enabled() => return Ok((member, ctx)),
        // Unlike `auth enable`, this does not lock out the host's programs.
        true => ctx.unless_data_is_lost(
            "run `sudo cfgctl cluster create --address 127.0.0.1`, with this host's own address if others will join",
        ),
        false => "run `sudo cfgctl auth init`",
    };
    Err(cause!("nobody can log in, because authentication is off").hint(hint))
}

/// Returns the settings, and what is wrong with the certificate.
fn load(folder: &Path) -> Result<Option<(Settings, Option<String>)>> {
    let settings: Settings = match fs::read(folder.join(SETTINGS)) {
        Err(error) if error.kind() == NotFound => return Ok(None),
        read => read
            .and_then(|json| Ok(serde_json::from_slice(&json)?))
            .map_err(|error| cause!("cannot read {}/{SETTINGS}: {error}", folder.display()))?,
    };
    let (files, site) = (KeyFiles::named(folder, "tls"), site(&settings, folder)?);
    if !site.listen.ip().is_unspecified() {
        let address = Address {
            host: site.listen.ip().to_string(),
            ..Address::default()
        };
        address.track_absence(folder);
    }
    let pem = [&files.cert_file, &files.key_file].map(|it| fs::read_to_string(it).unwrap_or_default());
    let checked = files.check_for_browsers(&pem, &site.name);
    let flaw = checked.unwrap_or_else(|error| Some(error.to_string()));
    Ok(Some((settings, flaw.filter(|_| site.has_tls))))
}

fn save(folder: &Path, request: Option<Enable>) -> std::io::Result<()> {
    let Some(Enable { settings, pem, .. }) = request else {
        return if folder.exists() {
            fs::remove_dir_all(folder)
        } else {
            Ok(())
        };
    };
    let (files, json) = (KeyFiles::named(folder, "tls"), json!(settings).to_string());
    let paths = [files.cert_file, files.key_file, folder.join(SETTINGS)];
    let all = paths.iter().zip(pem.iter().chain([&json]));
    cfgstore_os::create_dirs(folder, 0o700)?;
    cfgstore_os::write_files(all.map(|(path, text)| (&**path, text.as_bytes(), 0o600))).map_err(|it| it.1)
}

impl Serving {
    async fn close(&mut self) {
        self.open = None;
        self.task.shutdown().await;
    }

    /// Serves as much as the saved settings allow, and reports the rest in the log and the status.
    async fn refresh(&mut self, host: &Host, running: &Running) -> Result<()> {
        let mut command = "sudo cfgctl ui enable URL …".to_owned();
        let result = self.follow(host, running, &mut command).await;
        let url = self.open.as_ref().map(|it| it.0.origin.clone());
        host.supervisor.console_url.send_replace(url);
        let problem = result.clone().err().map(|it| match it.hint.is_empty() {
            true => (it.cause, format!("run `{command}`")),
            false => (it.cause, it.hint),
        });
        if host.supervisor.console.send_replace(problem.clone()) != problem
            && let Some((reason, remedy)) = problem
        {
            tracing::warn!(target: LOG, reason, remedy, "the console needs attention");
        }
        result
    }

    async fn follow(&mut self, host: &Host, running: &Running, command: &mut String) -> Result<()> {
        let folder = host.data_dir.join(CONSOLE);
        let files = KeyFiles::named(&folder, "tls");
        let Some((settings, flaw)) = spawn_blocking(move || load(&folder)).await.map_err(failed)?? else {
            self.close().await;
            let is_unused = host.flags.oidc.is_set() && running.listening("console").is_empty();
            return if is_unused {
                Err(cause!("single sign-on is set up, but the console is off"))
            } else {
                Ok(())
            };
        };
        command.clone_from(&settings.command);
        let (member, site) = (member(running)?.0, site(&settings, &host.data_dir.join(CONSOLE))?);
        let mut wanted = (site, host.flags.oidc.is_set());
        let is_open = self.open.as_ref() == Some(&wanted);
        // Passwords work even if single sign-on does not.
        let mut sso = if is_open { Ok(None) } else { host.flags.oidc.read() };
        wanted.1 &= sso.is_ok();
        if self.open.as_ref() != Some(&wanted) {
            self.close().await;
            let (site, page) = (&wanted.0, Arc::new(Page::load().map_err(failed)?));
            let tls = ServerSettings {
                identity: Some(files),
                protocol: member.config().client_tls.settings.protocol.clone(),
                ..ServerSettings::default()
            };
            let tls = site.has_tls.then(|| ServerTls::start("console", tls));
            let socket = member.adopt(bind(site.listen).await?, tls.transpose().map_err(failed)?);
            let transport = match site.has_tls {
                true => Transport::Tls,
                false => Transport::Loopback {
                    other_hosts: vec![site.name.clone(), site.listen.ip().to_string()],
                    public_origin: Some(site.origin.clone()),
                },
            };
            let sso = sso.as_mut().ok().and_then(Option::take).map(Arc::new);
            self.task
                .spawn(serve(socket, member.clone(), page, transport, sso));
            self.open = Some(wanted);
        }
        sso.map_err(|error| failed(error).hint("correct that flag of cfgstored, or its file"))?;
        flaw.map_or(Ok(()), |flaw| Err(failed(flaw)))
    }

    async fn check(&self, host: &Host, running: &Running, request: &Enable) -> Result<Enabled> {
        let site = site(&request.settings, &host.data_dir.join(CONSOLE))?;
        if let Some(files) = &request.settings.files {
            let [cert_file, key_file] = files.clone().map(Into::into);
            let checked = KeyFiles { cert_file, key_file }.check_for_browsers(&request.pem, &site.name);
            checked.map_err(failed)?;
        }
        Page::load().map_err(failed)?;
        let state = member(running)?.1.member.state();
        // If the console has this port itself, only the IP address can be tried.
        let is_held = self
            .open
            .iter()
            .any(|it| it.0.listen.port() == site.listen.port());
        bind(if is_held {
            (site.listen.ip(), 0).into()
        } else {
            site.listen
        })
        .await?;
        let people = || state.auth().users().filter(|it| it.1.password_hash.is_some());
        let administrators = Vec::from_iter(people().filter(|it| it.1.has_role(ROOT)).map(|it| it.0.into()));
        // The renewal of a certificate must not bring back an administrator whom the team has deleted.
        let is_in_use = host.data_dir.join(CONSOLE).exists() && people().count() > 0;
        Ok(Enabled {
            listen: site.listen,
            needs_administrator: administrators.is_empty() && !host.flags.oidc.is_set() && !is_in_use,
            administrators,
            warning: None,
        })
    }
}

/// Opens the console, also when a port or a file becomes usable later.
pub(super) async fn maintain(host: &Host, running: &Running) -> Infallible {
    let Running::Member(server) = running else {
        return std::future::pending().await;
    };
    // Until the log is applied, authentication may seem to be off.
    let _ = tokio::time::timeout(CHECK_PERIOD, server.ready()).await;
    let mut refreshes = host.supervisor.console.subscribe();
    loop {
        let is_well = host.console.lock().await.refresh(host, running).await.is_ok();
        refreshes.mark_unchanged();
        if is_well && host.console.lock().await.open.is_none() {
            let _ = refreshes.changed().await;
        }
        tokio::time::sleep(CHECK_PERIOD).await;
    }
}

/// Ends the connections that have outlived their server.
pub(super) async fn close(host: &Host) {
    host.console.lock().await.close().await;
}

/// Enables the console, or disables it and names a console that flags keep open.
pub(super) async fn change(
    host: &Host,
    running: &Running,
    request: Option<Enable>,
) -> cfgstore_client::Result<Value> {
    let refused = |message| Error::new(ErrorKind::InvalidArgument, message);
    let (mut serving, of_flags) = (host.console.lock().await, running.listening("console").first());
    let mut answer = json!({ "enabled": of_flags.is_some(), "url": of_flags });
    if let Some(request) = &request {
        answer = json!(serving.check(host, running, request).await.map_err(refused)?);
        if request.dry_run {
            return Ok(answer);
        }
    }
    let (folder, enables) = (host.data_dir.join(CONSOLE), request.is_some());
    let saved = async { spawn_blocking(move || save(&folder, request)).await? }.await;
    saved.map_err(|error| refused(cause!("cannot save the console's settings: {error}")))?;
    match serving.refresh(host, running).await {
        Err(problem) if enables && serving.open.is_none() => return Err(refused(problem)),
        Err(problem) if enables => answer["warning"] = problem.to_string().into(),
        _ => {}
    }
    Ok(answer)
}
