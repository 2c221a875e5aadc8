//! The calls that change the role of this host's server.

use std::time::Duration;

use cfgstore_client::{Address, Client, Error, ErrorCode, ErrorKind, MAY_HAVE_HAPPENED, Options, cause};
use cfgstore_join::local::Role;
use serde::Serialize;
use serde::de::DeserializeOwned;
use tokio::time::{Instant, sleep};

use crate::arguments::Connection;
use crate::clients;
use crate::failure::Failure;

/// A new member may have to receive a large store.
const TIMEOUT: Duration = Duration::from_secs(120);
const POLL: Duration = Duration::from_millis(50);
const MAX_RETRIES: usize = 200;

fn is_restart(error: &Error) -> bool {
    error.code == Some(ErrorCode::Disconnected)
}

/// The socket and the method would only hide the cause.
fn without_preamble(error: Error) -> Error {
    let mut message = match error.kind {
        ErrorKind::Unsupported => cause!("the running cfgstored is too old").hint("upgrade and restart it"),
        _ => error.without_call(),
    };
    message.hint = message.hint.replace(MAY_HAVE_HAPPENED, "then repeat the command");
    Error::new(error.kind, message)
}

/// The server of this host.
pub struct LocalServer(pub Client);

impl LocalServer {
    /// Starts the server if necessary, even where `require_endpoints` keeps programs from that.
    pub async fn connect(connection: &Connection) -> Result<LocalServer, Failure> {
        let options = Options {
            autostart: !connection.no_start,
            ..clients::options(connection, false)?
        };
        if !matches!(options.address, Address::Embedded | Address::Unix(_)) {
            return Err(Failure::invalid(
                "this command works only on this host's server; remove the endpoints from the command, \
                 $CFGSTORE_ENDPOINTS and /etc/cfgstore/client.conf"
                    .to_owned(),
            ));
        }
        // A server that is down is reported after the usual time.
        LocalServer(Client::new(options.clone())?)
            .call::<Role>("role", &serde_json::Map::new())
            .await?;
        Ok(LocalServer(Client::new(Options {
            call_timeout: options.call_timeout.max(TIMEOUT),
            ..options
        })?))
    }

    /// Every such call is safe to repeat.
    pub async fn call<T: DeserializeOwned>(&self, name: &str, request: &impl Serialize) -> Result<T, Error> {
        let body = serde_json::json!(request).to_string();
        let (method, body) = (format!("local/{name}"), bytes::Bytes::from(body));
        let mut retries = 0..MAX_RETRIES;
        let answer = loop {
            match self.0.call_json(method.as_bytes(), body.clone()).await {
                // An earlier command has finished meanwhile, and the server restarts.
                Err(error) if is_restart(&error) && retries.next().is_some() => sleep(POLL).await,
                result => break result.map_err(without_preamble)?,
            }
        };
        serde_json::from_slice(&answer).map_err(|error| Error::new(ErrorKind::Internal, error.to_string()))
    }

    /// Makes a call, and waits until the server works in its new role.
    pub async fn switch(&self, name: &str, request: &impl Serialize) -> Result<Role, Failure> {
        self.call::<serde_json::Value>(name, request).await?;
        let deadline = Instant::now() + self.0.options().call_timeout;
        while Instant::now() < deadline {
            match self.call::<Role>("role", &serde_json::Map::new()).await {
                // The server has found a write while it stopped, and has kept its role. The repetition names the cause.
                Ok(Role { node: None, .. }) if name != "restore" => {
                    self.call::<serde_json::Value>(name, request).await?;
                }
                Ok(role) if role.is_ready => return Ok(role),
                _ => sleep(POLL).await,
            }
        }
        Err(Failure::unreachable(
            "the server is not ready in its new role yet; see its log (journalctl -u cfgstored), and repeat the command".to_owned(),
        ))
    }
}
