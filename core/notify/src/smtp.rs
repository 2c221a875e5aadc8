//! Sends e-mail over SMTP.

use std::time::Duration;

use lettre::transport::smtp::authentication::{Credentials, DEFAULT_MECHANISMS};
use lettre::transport::smtp::client::{AsyncSmtpConnection, TlsParameters};
use lettre::transport::smtp::extension::ClientId;

use crate::allowed::AllowedTargets;
use crate::failure::Failure;
use crate::secret::scrub;
use crate::validate::{Encryption, SmtpServer};

/// Sends an e-mail, with an optional `(user, password)`. It fails if the server rejects any recipient.
pub(crate) async fn send(
    allowed: &AllowedTargets,
    server: &SmtpServer,
    login: Option<(&str, &str)>,
    email: lettre::Message,
    timeout: Duration,
) -> Result<(), Failure> {
    let addresses = allowed.resolve(&server.host, server.port).await?;
    let (implicit_tls, starttls) = match server.encryption {
        Encryption::None => (None, None),
        Encryption::StartTls => (None, Some(tls(server)?)),
        Encryption::Tls => (Some(tls(server)?), None),
    };
    // lettre's transport would resolve the name again, so the session uses a connection directly.
    let session = async {
        let hello = hello();
        let mut connection =
            AsyncSmtpConnection::connect_tokio1(&addresses[..], Some(timeout), &hello, implicit_tls, None)
                .await?;
        if let Some(parameters) = starttls {
            connection.starttls(parameters, &hello).await?;
        }
        if let Some((user, password)) = login {
            let credentials = Credentials::new(user.to_owned(), password.to_owned());
            connection.auth(DEFAULT_MECHANISMS, &credentials).await?;
        }
        connection.send(email.envelope(), &email.formatted()).await?;
        // This sends QUIT and ignores errors, because the server has accepted the message.
        connection.abort().await;
        Ok(())
    };
    let password = login.map(|(_, password)| password);
    session
        .await
        .map_err(|error| failure(&server.host, &error, password.as_slice()))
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
