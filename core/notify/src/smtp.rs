//! Sends e-mail over SMTP.

use std::time::Duration;

use cfgstore_http::try_each;
use lettre::transport::smtp::authentication::{Credentials, DEFAULT_MECHANISMS};
use lettre::transport::smtp::client::{AsyncSmtpConnection, TlsParameters};
use lettre::transport::smtp::extension::ClientId;

use crate::allowed::AllowedTargets;
use crate::failure::Failure;
use crate::secret::scrub;
use crate::step::within;
use crate::validate::{Encryption, SmtpServer};

/// The limit for each step before the message. It is long, because mail servers delay their replies on purpose.
const REPLY_TIMEOUT: Duration = Duration::from_secs(30);
/// The limit for the recipients and the message. Giving up while the server scans the message would send it twice.
const MESSAGE_TIMEOUT: Duration = Duration::from_secs(120);
const QUIT_TIMEOUT: Duration = Duration::from_secs(1);
/// The time that one address has for its greeting before the next one is tried too.
const HEAD_START: Duration = Duration::from_secs(1);

/// Sends an e-mail, with an optional `(user, password)`. It fails if the server rejects any recipient.
pub(crate) async fn send(
    allowed: &AllowedTargets,
    server: &SmtpServer,
    login: Option<(&str, &str)>,
    email: lettre::Message,
) -> Result<(), Failure> {
    let addresses = allowed.resolve(&server.host, server.port).await?;
    let (implicit_tls, starttls) = match server.encryption {
        Encryption::None => (None, None),
        Encryption::StartTls => (None, Some(tls(server)?)),
        Encryption::Tls => (Some(tls(server)?), None),
    };
    let host = &server.host;
    let password = login.map(|(_, password)| password);
    let fail = |error| failure(host, &error, password.as_slice());

    // lettre's transport would resolve the name again, so the session uses a connection directly.
    let hello = hello();
    let open =
        |address| AsyncSmtpConnection::connect_tokio1(address, None, &hello, implicit_tls.clone(), None);
    let opened = within(
        REPLY_TIMEOUT,
        host,
        "greeting",
        try_each(&addresses, HEAD_START, open),
    )
    .await?;
    let opened = opened.ok_or_else(|| Failure::transient(format!("{host} has no address")))?;
    let mut connection = opened.map_err(fail)?;
    if let Some(parameters) = starttls {
        let securing = connection.starttls(parameters, &hello);
        within(REPLY_TIMEOUT, host, "response to STARTTLS", securing)
            .await?
            .map_err(fail)?;
    }
    if let Some((user, password)) = login {
        let credentials = Credentials::new(user.to_owned(), password.to_owned());
        let logging_in = connection.auth(DEFAULT_MECHANISMS, &credentials);
        within(REPLY_TIMEOUT, host, "response to the login", logging_in)
            .await?
            .map_err(fail)?;
    }
    let content = email.formatted();
    let sending = connection.send(email.envelope(), &content);
    within(MESSAGE_TIMEOUT, host, "response to the message", sending)
        .await?
        .map_err(fail)?;

    // The server has accepted the message. So the caller does not wait for QUIT, where it might give up and send again.
    tokio::spawn(async move { tokio::time::timeout(QUIT_TIMEOUT, connection.abort()).await });
    Ok(())
}

/// Returns the host's name, with which a client must greet (RFC 5321, 4.1.4). Some relays refuse the library's
/// default, `[127.0.0.1]`, which remains for a host without a usable name.
fn hello() -> ClientId {
    let name = std::fs::read_to_string("/proc/sys/kernel/hostname").unwrap_or_default();
    let name = name.trim();
    let is_usable = !name.is_empty()
        && name
            .chars()
            .all(|c| c.is_ascii_alphanumeric() || "-._".contains(c));
    match is_usable {
        true => ClientId::Domain(name.to_owned()),
        false => ClientId::default(),
    }
}

fn tls(server: &SmtpServer) -> Result<TlsParameters, Failure> {
    TlsParameters::new(server.host.clone())
        .map_err(|error| Failure::transient(format!("{}: TLS can't be set up: {error}", server.host)))
}

fn failure(host: &str, error: &lettre::transport::smtp::Error, secrets: &[&str]) -> Failure {
    // Do not quote a non-SMTP reply, or rules could be used to read the output of other services.
    let reason = match error.is_response() {
        true => format!("{host} did not send a valid SMTP response"),
        false => format!("{host}: {}", scrub(&error.to_string(), secrets, 300)),
    };
    match error.is_permanent() {
        true => Failure::permanent(reason),
        false => Failure::transient(reason),
    }
}
