//! Opens sessions at the source, with TLS and credentials.

use std::io;
use std::path::Path;
use std::time::Duration;

use cfgstore_client::{Error, ErrorKind, Message, Secret, cause};
use cfgstore_tls::{ClientSettings, Connector, HandshakeError};
use cfgstore_zookeeper::{Client, ClientError, ConnectRequest, Request};
use tokio::net::TcpStream;

use super::Interruption;
use crate::arguments::Import;
use crate::failure::Failure;

const SESSION_TIMEOUT_MS: i32 = 30_000;

pub struct Dialer {
    servers: Vec<(String, u16)>,
    tls: Option<Connector>,
    logins: Vec<Secret>,
    pub timeout: Duration,
}

impl Dialer {
    pub fn new(import: &Import, timeout: Duration) -> Result<Dialer, Failure> {
        let settings = ClientSettings {
            ca_file: import.tls.from_cacert.clone(),
            cert_file: import.tls.from_cert.clone(),
            key_file: import.tls.from_key.clone(),
            server_name: import.tls.from_server_name.clone(),
            skip_verify: false,
        };
        let uses_tls = import.from_tls || settings != ClientSettings::default();
        let tls = uses_tls.then(|| Connector::new(&settings)).transpose();
        let logins = import.from_digest_file.as_deref().map(read_logins).transpose()?;
        Ok(Dialer {
            servers: import.from.servers.clone(),
            tls: tls.map_err(|error| Failure::invalid(cause!("{error}")))?,
            logins: logins.unwrap_or_default(),
            timeout,
        })
    }

    /// Tries each server once. A server that is behind `last_zxid_seen` refuses, so one that has lost its data
    /// cannot empty the copy.
    pub async fn open(&mut self, last_zxid_seen: i64) -> Result<Client, Interruption> {
        let mut reasons = Vec::new();
        for _ in 0..self.servers.len() {
            let (host, port) = self.servers[0].clone();
            self.servers.rotate_left(1);
            let opened = tokio::time::timeout(self.timeout, self.open_at(&host, port, last_zxid_seen)).await;
            let error = match opened.unwrap_or_else(|elapsed| Err(io::Error::from(elapsed).into())) {
                Ok(client) => return Ok(client),
                Err(error) => error,
            };
            let refusal = match &error {
                ClientError::Refused(code) => Some((ErrorKind::Unauthenticated, code.to_string())),
                ClientError::Connection(error) => {
                    HandshakeError::find(error).map(|error| (ErrorKind::Tls, error.to_string()))
                }
                _ => None,
            };
            if let Some((kind, why)) = refusal {
                let message = format!("cannot open a session at {host}:{port}: {why}");
                return Err(Failure::from(Error::new(kind, message)).into());
            }
            reasons.push(format!("{host}:{port}: {error}"));
        }
        let reasons = reasons.join("; ");
        Err(Interruption::Disconnected(format!(
            "cannot reach the source ({reasons})"
        )))
    }

    async fn open_at(&self, host: &str, port: u16, last_zxid_seen: i64) -> Result<Client, ClientError> {
        let socket = TcpStream::connect((host, port)).await?;
        socket.set_nodelay(true)?;
        let request = ConnectRequest {
            last_zxid_seen,
            ..ConnectRequest::new(SESSION_TIMEOUT_MS)
        };
        let mut client = match &self.tls {
            Some(tls) => Client::connect(tls.connect_for(host, socket, b"").await?, &request).await?,
            None => Client::connect(socket, &request).await?,
        };
        for login in &self.logins {
            let request = Request::Auth {
                scheme: "digest",
                credentials: login.expose().as_bytes(),
            };
            client.call(&request).await?.response()?;
        }
        Ok(client)
    }
}

fn read_logins(file: &Path) -> Result<Vec<Secret>, Failure> {
    let invalid = |why: Message| Failure::invalid(cause!("cannot use {}", file.display()).because(why));
    let bytes = std::fs::read(file).map_err(|error| invalid(Message::of_io(&error)))?;
    let text = Secret::new(
        cfgstore_common::text::decode(&bytes)
            .map_err(|error| invalid(Message::ending_in(&error, error.cause.hint())))?,
    );
    let lines = text.expose().lines().filter(|line| !line.is_empty());
    let logins: Vec<Secret> = lines.map(Secret::new).collect();
    if logins.is_empty() || logins.iter().any(|login| !login.expose().contains(':')) {
        return Err(invalid(cause!("expected lines of the form NAME:PASSWORD")));
    }
    Ok(logins)
}
