//! Chooses an endpoint, connects to it and logs in, with retries.

use std::borrow::Cow;
use std::io;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use cfgstore_common::IgnorePoison;
use cfgstore_proto::ErrorCode;
use cfgstore_proto::etcdserverpb::MemberListRequest;
use cfgstore_proto::etcdserverpb::cluster_client::ClusterClient;
use cfgstore_tls::{HandshakeError, SettingsError};
use futures_util::future::BoxFuture;
use tokio::time::{Instant, timeout, timeout_at};

use crate::autostart::Autostart;
use crate::error::{Error, ErrorKind, Result};
use crate::message::Message;
use crate::settings::address::Address;
use crate::settings::host::HostPaths;
use crate::settings::join_token;
use crate::settings::options::Options;
use crate::settings::trust::UntrustedPath;
use crate::transport::call::{on, request_requiring_leader};
use crate::transport::connect_mutex::ConnectMutex;
use crate::transport::connection::{Connection, Protocols, Setup, jittered};
use crate::transport::endpoint::Endpoint;
use crate::transport::interrupt;
use crate::transport::login::Login;
use crate::transport::pin::{self, ClusterPin};
use crate::transport::refusal::Failure;

const BACKOFF_FIRST: Duration = Duration::from_millis(20);
const BACKOFF_LAST: Duration = Duration::from_millis(500);
/// Idle time after which a connection is tested before a write.
const TEST_AFTER: Duration = Duration::from_secs(1);

/// The endpoint that was tried last, and the reason why it could not be used.
type LastError = Option<(Endpoint, io::Error)>;

/// The endpoints of a client and its connection to one of them.
pub(crate) struct Connections {
    endpoints: Vec<Endpoint>,
    setup: Setup,
    login: Option<Arc<Login>>,
    autostart: Option<Autostart>,
    /// The host, if a token forbids the use of its private store.
    must_join: Option<HostPaths>,
    /// Command that starts the server, for error messages.
    program: String,
    shared: Mutex<Option<Connection>>,
    /// An unshared connection that no call uses any more.
    spare: Mutex<Option<Connection>>,
    connecting: ConnectMutex,
    /// The endpoint to try first, modulo their number.
    preferred: AtomicUsize,
    /// If set, only servers of this cluster are accepted.
    cluster: Option<ClusterPin>,
    /// Whether unreachable endpoints are tried again until the deadline, rather than each once.
    persistent: bool,
}

impl Connections {
    pub fn new(options: &Options, may_spawn: bool) -> Connections {
        Connections {
            endpoints: Endpoint::of(options),
            setup: Setup::new(options, may_spawn),
            login: options
                .credentials
                .clone()
                .map(|credentials| Arc::new(Login::new(credentials, may_spawn))),
            autostart: Autostart::of(options),
            must_join: (options.address == Address::Embedded && join_token::is_set())
                .then(|| options.host_paths()),
            program: match &options.address {
                Address::Agent(_) | Address::SocketAgent(_) => {
                    let urls = options.address.urls();
                    let dir = options.host_paths();
                    let dir = dir.data_dir().display();
                    format!("cfgstored --endpoints {} --data-dir {dir}", urls.join(","))
                }
                Address::Embedded | Address::Unix(_) | Address::Members(_) => "cfgstored".to_owned(),
            },
            shared: Mutex::default(),
            spare: Mutex::default(),
            connecting: ConnectMutex::default(),
            preferred: AtomicUsize::new(0),
            cluster: None,
            persistent: true,
        }
    }

    /// Treats endpoints of other clusters as unreachable.
    pub fn pinned_to(mut self, cluster: ClusterPin) -> Connections {
        self.cluster = Some(cluster);
        self
    }

    /// Suits the connections to an agent, where a stalled stream must not block the others.
    pub fn for_forwarding(mut self) -> Connections {
        self.setup.forwards = true;
        self
    }

    /// Tries each endpoint once instead of retrying until the deadline.
    pub fn without_retries(mut self) -> Connections {
        self.persistent = false;
        self
    }

    /// Uses the token of `other`, which has the same credentials.
    pub fn with_login_of(mut self, other: &Connections) -> Connections {
        self.login = other.login.clone();
        self
    }

    pub fn without_login(mut self) -> Connections {
        self.login = None;
        self
    }

    /// Returns the configured endpoints, followed by the other members that a pinned cluster has listed.
    pub fn endpoints(&self) -> Cow<'_, [Endpoint]> {
        let mut endpoints = Cow::Borrowed(&self.endpoints[..]);
        for member in self
            .cluster
            .iter()
            .flat_map(ClusterPin::members)
            .map(Endpoint::Tcp)
        {
            if !endpoints.contains(&member) {
                endpoints.to_mut().push(member);
            }
        }
        endpoints
    }

    /// Returns the shared connection with the current token, after reconnecting or logging in if necessary.
    pub async fn shared(&self, deadline: Instant) -> Result<Connection> {
        if let Some(connection) = self.ready_shared() {
            return Ok(connection);
        }
        if interrupt::has_interrupted() && self.connecting.is_locked() {
            // The lock may be held by the interrupted call, which cannot resume until this call returns.
            return self.dedicated(deadline).await;
        }
        let renewed = self
            .connecting
            .run(deadline, Box::pin(self.renew_shared(deadline)))
            .await;
        renewed
            .unwrap_or_else(|| Err(self.unreachable("another call of this client is still connecting", None)))
    }

    async fn renew_shared(&self, deadline: Instant) -> Result<Connection> {
        if let Some(connection) = self.ready_shared() {
            return Ok(connection);
        }
        if let Some(connection) = self.log_in_shared(deadline).await? {
            return Ok(connection);
        }
        // A pin ends the calls to a wrong server by shutting the connection's socket down.
        let protocols = match self.cluster {
            Some(_) => Protocols::Http2,
            None => Protocols::FramesIfOffered,
        };
        let connection = self.connect(deadline, self.autostart.as_ref(), protocols).await?;
        *self.shared.lock().ignore_poison() = Some(connection.clone().without_token());
        Ok(connection)
    }

    /// Moves to another member if that of a new or idle shared connection has died, hangs or is not current. A write that
    /// found this out could not be repeated. Pings would cost idle members work, and etcd forbids them without a call.
    pub async fn test_shared(&self, deadline: Instant) -> Result<()> {
        let members = if self.endpoints[0].is_unix() {
            0
        } else {
            self.endpoints().len()
        };
        for _ in 0..members {
            let connection = self.shared(deadline).await?;
            // The kernel of a frozen member still accepts connections.
            if connection
                .idle_for()
                .map_or(members == 1, |idle| idle < TEST_AFTER)
            {
                break;
            }
            let limit = self
                .setup
                .connect_timeout
                .min(deadline.saturating_duration_since(Instant::now()) / 4);
            let mut cluster = on!(ClusterClient, connection.clone());
            match timeout(
                limit,
                Box::pin(cluster.member_list(request_requiring_leader(MemberListRequest::default()))),
            )
            .await
            {
                Ok(Err(status)) if connection.failure(&status).kind == ErrorKind::Unavailable => {}
                Ok(_) => break,
                // In a burst, each call sends a test. A member that has answered another one is only busy.
                Err(_) if connection.idle_for().is_some_and(|idle| idle < limit) => break,
                Err(_) => self
                    .cluster
                    .iter()
                    .for_each(|pin| pin.report_silent(connection.endpoint())),
            }
            self.abandon(&connection);
        }
        Ok(())
    }

    /// Like [`Connections::shared`], with a token that the server has just accepted.
    pub async fn shared_for_stream(&self, deadline: Instant) -> Result<Connection> {
        self.test_shared(deadline).await?;
        match self.log_in_shared(deadline).await? {
            Some(connection) => Ok(connection),
            None => self.shared(deadline).await,
        }
    }

    /// Verifies or replaces the token on the shared connection. Returns `None` if a new connection is needed.
    async fn log_in_shared(&self, deadline: Instant) -> Result<Option<Connection>> {
        let Some(connection) = self.open_shared() else {
            return Ok(None);
        };
        let remaining = deadline.saturating_duration_since(Instant::now());
        match self.log_in(connection.clone(), remaining).await {
            Err(error) if error.retryable() => {
                self.abandon(&connection);
                Ok(None)
            }
            result => result.map(Some),
        }
    }

    fn ready_shared(&self) -> Option<Connection> {
        let connection = self.open_shared()?;
        match &self.login {
            Some(login) => Some(connection.with_token(login.current()?)),
            None => Some(connection),
        }
    }

    fn open_shared(&self) -> Option<Connection> {
        let mut shared = self.shared.lock().ignore_poison();
        shared.take_if(|connection| connection.is_closed() || self.has_moved_from(connection));
        shared.clone()
    }

    /// Returns whether new calls go to another member than that of `connection`.
    pub fn has_moved_from(&self, connection: &Connection) -> bool {
        let cluster = self.cluster.as_ref();
        cluster.is_some_and(|cluster| cluster.favours_other_than(connection.endpoint()))
    }

    /// See [`Client::move_to_leader`](crate::Client::move_to_leader).
    pub async fn move_to_leader(&self, deadline: Instant) -> io::Result<bool> {
        let Some(cluster) = &self.cluster else {
            return Ok(false);
        };
        let Some(leader) = cluster.leader_to_move_to() else {
            return Ok(false);
        };

        // Opening a connection reads the member list again, this time from the leader itself.
        let connection = self.open(&leader, deadline, Protocols::Http2).await?;
        if cluster.leader_to_move_to().as_ref() != Some(&leader) {
            return Err(io::Error::other("it serves many watches, or no longer leads"));
        }

        *self.shared.lock().ignore_poison() = Some(connection.without_token());
        cluster.favour(leader);
        Ok(true)
    }

    /// Stops using a connection for new calls, and tries another endpoint first.
    pub fn abandon(&self, connection: &Connection) {
        let mut shared = self.shared.lock().ignore_poison();
        if shared.as_ref().is_some_and(|shared| shared.is_same(connection)) {
            *shared = None;
        }
        self.avoid(connection.endpoint());
    }

    /// Prefers the next endpoint if this one is preferred.
    fn avoid(&self, endpoint: &Endpoint) {
        if let Some(cluster) = &self.cluster {
            cluster.stop_favouring(endpoint);
        }
        let endpoints = self.endpoints();
        if endpoints[self.preferred.load(Ordering::Relaxed) % endpoints.len()] == *endpoint {
            self.preferred.fetch_add(1, Ordering::Relaxed);
        }
    }

    /// Opens an unshared connection to the first endpoint that is reachable before the deadline. The server
    /// has just accepted its token.
    pub async fn dedicated(&self, deadline: Instant) -> Result<Connection> {
        self.connect(deadline, self.autostart.as_ref(), Protocols::Http2)
            .await
    }

    /// Keeps an unshared connection whose call has ended for [`Connections::take_spare`], or closes it.
    pub fn keep_spare(&self, connection: Connection) {
        let connection = connection.with_metadata(None).without_token();
        if let Some(surplus) = self.spare.lock().ignore_poison().replace(connection) {
            surplus.socket().shut_down();
        }
    }

    /// Like [`Connections::dedicated`], but returns the spare connection, or `None` if there is no usable one.
    pub async fn take_spare(&self, deadline: Instant) -> Option<Connection> {
        let spare = self.spare.lock().ignore_poison().take()?;
        if spare.is_closed() || spare.socket().is_hung_up() {
            return None;
        }
        let remaining = deadline.saturating_duration_since(Instant::now());
        self.log_in(spare, remaining).await.ok()
    }

    /// Like [`Connections::dedicated`], but never starts a server.
    pub async fn dedicated_to_running(&self, deadline: Instant) -> Result<Connection> {
        self.connect(deadline, None, Protocols::Http2).await
    }

    async fn connect(
        &self,
        deadline: Instant,
        autostart: Option<&Autostart>,
        protocols: Protocols,
    ) -> Result<Connection> {
        let began = Instant::now();
        let mut backoff = BACKOFF_FIRST;
        loop {
            let mut last = match self.try_each(deadline, protocols).await? {
                Ok(connection) => return Ok(connection),
                Err(last) => last,
            };
            if let Some(autostart) = autostart {
                autostart.ensure(deadline).await?;
                last = match self.try_each(deadline, protocols).await? {
                    Ok(connection) => return Ok(connection),
                    Err(last) => last,
                };
            }
            let next = Instant::now() + jittered(backoff);
            if next >= deadline || !self.persistent {
                let tried = format!("tried for {:.1} s", began.elapsed().as_secs_f64());
                return Err(self.unreachable(&tried, last));
            }
            tokio::time::sleep_until(next).await;
            backoff = (backoff * 2).min(BACKOFF_LAST);
        }
    }

    /// Tries each endpoint once. The outer error is permanent, and the inner one may pass.
    async fn try_each(
        &self,
        deadline: Instant,
        protocols: Protocols,
    ) -> Result<std::result::Result<Connection, LastError>> {
        let mut last = None;
        let mut failed_handshakes = 0;
        let endpoints = self.endpoints();
        let first = self.first_choice(&endpoints);
        for index in first..first + endpoints.len() {
            let endpoint = &endpoints[index % endpoints.len()];
            let error = match self.open(endpoint, deadline, protocols).await {
                Ok(connection) => {
                    self.must_join.iter().try_for_each(join_token::check_joined)?;
                    return Ok(Ok(connection));
                }
                Err(error) => error,
            };
            if let Some(error) = permanent_error(endpoint, &error) {
                return Err(error);
            }
            // One member with a bad certificate must not keep the client from using the others.
            if let Some(cause) = HandshakeError::find(&error) {
                failed_handshakes += 1;
                if failed_handshakes == endpoints.len() {
                    return Err(Error::new(
                        ErrorKind::Tls,
                        cause!("cannot connect to {endpoint}")
                            .because(Message::ending_in(&cause, cause.hint)),
                    )
                    .with_code(cause.is_expired.then_some(ErrorCode::CertificateExpired)));
                }
            }
            last = Some((endpoint.clone(), error));
            self.avoid(endpoint);
        }
        Ok(Err(last))
    }

    /// Returns the index of the endpoint to try first, modulo their number.
    fn first_choice(&self, endpoints: &[Endpoint]) -> usize {
        if let Some(cluster) = &self.cluster
            && let Some(favourite) = cluster.favourite()
        {
            match endpoints.iter().position(|endpoint| *endpoint == favourite) {
                Some(index) => return index,
                // It is no longer a voter.
                None => cluster.stop_favouring(&favourite),
            }
        }
        self.preferred.load(Ordering::Relaxed)
    }

    /// Connects, logs in and checks the cluster. The error of a failed call is wrapped in the I/O error.
    async fn open(
        &self,
        endpoint: &Endpoint,
        deadline: Instant,
        protocols: Protocols,
    ) -> io::Result<Connection> {
        let timed_out = || io::Error::new(io::ErrorKind::TimedOut, "the connection attempt timed out");
        let began = Instant::now();
        let remaining = deadline.saturating_duration_since(began);
        let limit = remaining.min(self.setup.connect_timeout);
        let connection = within(limit, Connection::open(endpoint, &self.setup, protocols))
            .await
            .ok_or_else(timed_out)??;
        let spent = began.elapsed().min(limit);
        let check_deadline = || deadline.min(Instant::now() + (limit - spent));
        // A listed address may belong to another machine by now, and only TLS would keep the password from it.
        let is_unverified =
            matches!(endpoint, Endpoint::Tcp(member) if !member.tls) && !self.endpoints.contains(endpoint);
        if is_unverified && self.login.is_some() {
            let found = timeout_at(check_deadline(), pin::id_without_login(&connection)).await;
            if found.ok().flatten() != self.cluster.as_ref().map(ClusterPin::id) {
                return Err(io::Error::other("it has not confirmed that it is still a member"));
            }
        }
        let logged_in = self.log_in(connection.clone(), remaining - spent).await;
        let Some(cluster) = &self.cluster else {
            return logged_in.map_err(io::Error::other);
        };
        let error = match logged_in {
            Ok(connection) => match timeout_at(check_deadline(), cluster.check(&connection)).await {
                // A member without a leader passes that check too.
                Ok(Ok(())) => return Ok(connection.untested()),
                Ok(Err(error)) => error,
                Err(_) => timed_out(),
            },
            Err(error) => io::Error::other(error),
        };
        let kind = cause::<Error>(&error).map(|error| error.kind);
        if matches!(kind, Some(ErrorKind::Unauthenticated | ErrorKind::Denied)) {
            timeout_at(check_deadline(), cluster.check_refusal(&connection))
                .await
                .map_err(|_| timed_out())??;
        }
        Err(error)
    }

    async fn log_in(&self, connection: Connection, remaining: Duration) -> Result<Connection> {
        let Some(login) = &self.login else {
            return Ok(connection);
        };
        // Leave time to try another member if this one hangs.
        let limit = if self.endpoints().len() > 1 {
            remaining / 2
        } else {
            remaining
        };
        let token = within(limit, login.verified(&connection)).await.ok_or_else(|| {
            let message = format!(
                "the login got no response from {}; the server is overloaded, stuck, or has no leader",
                connection.endpoint()
            );
            Error::new(ErrorKind::Unavailable, message)
        })??;
        Ok(connection.with_token(token))
    }

    fn unreachable(&self, tried: &str, last: LastError) -> Error {
        if let Some(error) = last.as_ref().and_then(|(_, error)| cause::<Error>(error)) {
            return error.clone();
        }
        let code = last.as_ref().and_then(|(_, error)| cause::<Failure>(error)?.code);
        let named: Vec<String> = self.endpoints().iter().map(Endpoint::to_string).collect();
        let message = cause!("cannot reach cfgstored at {}", named.join(", "));
        let message = match last {
            Some((endpoint, error)) if named.len() > 1 => cause!("{message} (last, {endpoint}: {error})"),
            Some((_, error)) => message.because(match cause::<Failure>(&error) {
                Some(failure) => Message::ending_in(&error, &failure.hint),
                None => Message::of_io(&error),
            }),
            None => message,
        };
        let hint = match &self.endpoints[0] {
            Endpoint::Unix(socket) if socket.as_os_str() == crate::settings::container::NOT_JOINED => {
                let message =
                    "this host has not joined its cluster yet; it joins as soon as the members respond";
                return Error::new(ErrorKind::Unavailable, message);
            }
            Endpoint::Unix(socket) if HostPaths::new(socket.with_file_name("")).belongs_to_service() => {
                "this store runs as a service: see `systemctl status cfgstored`, and start it".to_owned()
            }
            Endpoint::Unix(_) if self.autostart.is_none() => {
                format!(
                    "start {}, because this client does not autostart it",
                    self.program
                )
            }
            Endpoint::Unix(_) => String::new(),
            Endpoint::Tcp(_) => "are the members running, and is the address right?".to_owned(),
        };
        Error::new(
            ErrorKind::Unavailable,
            message.followed_by("; ", tried.into()).hint(hint),
        )
        .with_code(code)
    }
}

/// Runs `future` for at most `limit`. A pause in which nothing polls it counts only as a fraction of the
/// limit. A watch that a program polls rarely can therefore finish the round trips of TLS and of a login.
async fn within<T>(limit: Duration, mut future: BoxFuture<'_, T>) -> Option<T> {
    const STEPS: u32 = 8;
    for _ in 0..STEPS {
        if let Ok(output) = timeout(limit / STEPS, &mut future).await {
            return Some(output);
        }
    }
    None
}

fn cause<T: std::error::Error + 'static>(error: &io::Error) -> Option<&T> {
    error.get_ref()?.downcast_ref()
}

/// Returns an error if retrying the connection cannot help.
fn permanent_error(endpoint: &Endpoint, error: &io::Error) -> Option<Error> {
    use std::io::ErrorKind as Io;
    if let Some(error) = cause::<Error>(error) {
        return (!error.retryable()).then(|| error.clone());
    }
    if let Some(error) = cause::<SettingsError>(error) {
        return Some(Error::new(
            ErrorKind::Tls,
            format!("cannot connect to {endpoint}: {error}"),
        ));
    }
    if let Some(untrusted) = cause::<UntrustedPath>(error) {
        return Some(Error::new(
            ErrorKind::Denied,
            cause!("{endpoint} is not trusted").because(untrusted.message()),
        ));
    }
    match error.kind() {
        Io::PermissionDenied => Some(Error::new(
            ErrorKind::Denied,
            match endpoint {
                Endpoint::Unix(socket) => cause!("no permission to connect to {endpoint}")
                    .because(crate::settings::host::explain_denial(socket)),
                Endpoint::Tcp(_) => cause!("no permission to connect to {endpoint}: {error}"),
            },
        )),
        Io::InvalidInput if endpoint.is_unix() => Some(Error::invalid(format!(
            "{endpoint} cannot be a socket: {error}; its path may have at most 107 bytes"
        ))),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_pause_does_not_use_up_the_time_to_connect() {
        let limit = Duration::from_secs(1);
        let mut attempt = Box::pin(within(limit, std::future::pending::<()>().boxed()));
        for _ in 0..4 {
            assert_eq!(attempt.as_mut().now_or_never(), None);
            tokio::time::advance(limit * 10).await;
        }
        assert_eq!(timeout(limit, attempt).await, Ok(None));
    }
}
