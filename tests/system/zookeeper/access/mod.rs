//! What a single store permits, refuses and reports to ZooKeeper's clients.

mod acls;
mod bad_input;
mod features;
mod operation;
mod users;

use cfgstore_tests::{Host, Process, TIMEOUT, free_port, wait_until};
use cfgstore_tls::{ClientSettings, Connector};
use cfgstore_zookeeper::{
    Acl, Client, ClientError, ConnectRequest, Create, CreateMode, ErrorCode, Read, Request, Response, Write,
};
use tokio::net::TcpStream;

use crate::zookeeper::blocking::{self, Session, block_on};

/// Sessions outlast a test without pings.
const SESSION_MS: i32 = 600_000;
/// The digest of `super:secret`.
const SUPER_DIGEST: &str = "--zookeeper-super-digest=super:lK75jTNcA+U9vtVEw5vB51mj/w4=";

/// An embedded store with a ZooKeeper port.
struct Store {
    process: Process,
    host: Host,
    address: String,
}

impl Store {
    /// In `flags`, `ADDRESS` stands for the store's ZooKeeper address.
    fn start(flags: &[&str]) -> Store {
        Store::start_on(Host::new(), flags)
    }

    fn start_on(host: Host, flags: &[&str]) -> Store {
        let address = format!("127.0.0.1:{}", free_port());
        let usual = [
            "--listen-zookeeper-urls=http://ADDRESS",
            "--zookeeper-max-session-timeout=10m",
            "--bcrypt-cost=4",
        ];
        let flags = usual
            .iter()
            .chain(flags)
            .map(|flag| flag.replace("ADDRESS", &address));
        let process = host.start_cfgstored(host.cfgstored_command().args(flags));
        wait_until("sessions are accepted", || word(&address, "isro") == "rw");
        Store {
            process,
            host,
            address,
        }
    }

    /// Runs commands that are separated by `; `, and returns their output.
    fn cfgctl(&self, commands: &str) -> String {
        let run = |command: &str| {
            self.host
                .cfgctl(&command.split(' ').chain(["--timeout=60"]).collect::<Vec<_>>())
        };
        commands.split("; ").map(run).collect()
    }

    fn log(&self) -> String {
        std::fs::read_to_string(self.host.path("cfgstored.err")).unwrap()
    }

    fn session(&self) -> Session {
        connect(&self.address).unwrap()
    }

    fn session_as(&self, credentials: &str) -> Session {
        let mut client = self.session();
        run(&mut client, digest(credentials)).unwrap();
        client
    }

    fn tls_session(&self, settings: &ClientSettings) -> Result<Session, ClientError> {
        block_on(async {
            let socket = TcpStream::connect(&self.address).await?;
            let stream = Connector::new(settings)
                .unwrap()
                .connect("127.0.0.1", socket)
                .await?;
            Client::connect(stream, &ConnectRequest::new(SESSION_MS))
                .await
                .map(Session)
        })
    }
}

fn connect(address: &str) -> Result<Session, ClientError> {
    Session::connect_once(address, &ConnectRequest::new(SESSION_MS))
}

/// Returns the response to a four-letter word, or nothing if the port is closed.
fn word(address: &str, word: &str) -> String {
    let Ok(mut socket) = std::net::TcpStream::connect(address) else {
        return String::new();
    };
    socket.set_read_timeout(Some(TIMEOUT)).unwrap();
    std::io::Write::write_all(&mut socket, format!("{word}\n").as_bytes()).unwrap();
    std::io::read_to_string(socket).unwrap()
}

/// Returns one number of the word `mntr`.
fn monitored(address: &str, name: &str) -> Option<usize> {
    word(address, "mntr")
        .lines()
        .find_map(|line| line.strip_prefix(name)?.strip_prefix('\t')?.parse().ok())
}

fn run(client: &mut Session, request: Request<'_>) -> Result<(), ErrorCode> {
    client.send(request);
    result(client)
}

/// Returns the result of the oldest pending request.
fn result(client: &mut Session) -> Result<(), ErrorCode> {
    match client.reply() {
        Ok(reply) => reply.header.error.map_or(Ok(()), Err),
        Err(ClientError::Connection(_)) => Err(ErrorCode::ConnectionLoss),
        Err(error) => panic!("{error}"),
    }
}

/// Sends all requests at once, and checks their results.
#[track_caller]
fn expect(client: &mut Session, steps: &[(Request<'_>, Result<(), ErrorCode>)]) {
    for (request, _) in steps {
        client.0.send(request);
    }
    for (step, (request, expected)) in steps.iter().enumerate() {
        assert_eq!(
            result(client),
            *expected,
            "step {step}: {:.200}",
            format!("{request:?}")
        );
    }
}

/// Returns the data, ACL, children or identities in the response as text.
fn text(client: &mut Session, request: Request<'_>) -> String {
    let mut parts: Vec<String> = match client.call(request).unwrap().response().unwrap() {
        Response::Data { data, .. } => vec![String::from_utf8_lossy(data.unwrap_or_default()).into()],
        Response::Acl { acl, .. } => acl
            .iter()
            .map(|entry| format!("{}:{}", entry.scheme, entry.id))
            .collect(),
        Response::Children { names, .. } => names.into_iter().map(str::to_owned).collect(),
        Response::Identities(ids) => ids
            .iter()
            .map(|id| format!("{}:{}", id.scheme, id.user))
            .collect(),
        other => panic!("{other:?}"),
    };
    parts.sort();
    parts.join(" ")
}

fn digest(credentials: &str) -> Request<'_> {
    Request::Auth {
        scheme: "digest",
        credentials: credentials.as_bytes(),
    }
}

fn create<'a>(path: &'a str, data: &'a str) -> Request<'a> {
    Create::new(path, data.as_bytes(), CreateMode::Persistent).into()
}

/// Creates a node that only one id may use.
fn create_for<'a>(path: &'a str, scheme: &'a str, id: &'a str) -> Request<'a> {
    Create {
        acl: vec![Acl {
            scheme,
            id,
            ..Acl::OPEN
        }],
        ..Create::new(path, b"", CreateMode::Persistent)
    }
    .into()
}

fn set<'a>(path: &'a str, data: &'a str) -> Request<'a> {
    blocking::set(path, data.as_bytes(), -1).into()
}

fn delete(path: &str) -> Request<'_> {
    blocking::delete(path).into()
}

fn get(path: &str) -> Request<'_> {
    blocking::get(path, false).into()
}

fn children(path: &str) -> Request<'_> {
    blocking::list(path, false).into()
}
