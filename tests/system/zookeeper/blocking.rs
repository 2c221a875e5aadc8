//! A blocking session, and short forms of the usual requests.

use std::io::Write as _;
use std::sync::LazyLock;

use cfgstore_tests::{TIMEOUT, wait_for};
use cfgstore_zookeeper::{
    AddWatchMode, Client, ClientError, ConnectRequest, Create, CreateMode, ErrorCode, Event, EventKind,
    Incoming, Read, Reply, Request, Response, Stat, Write,
};
use tokio::net::TcpStream;
use tokio::runtime::{Builder, Runtime};

pub fn block_on<T>(work: impl Future<Output = T>) -> T {
    static RUNTIME: LazyLock<Runtime> =
        LazyLock::new(|| Builder::new_current_thread().enable_all().build().unwrap());
    RUNTIME.block_on(async {
        tokio::time::timeout(TIMEOUT, work)
            .await
            .expect("a message of the server")
    })
}

/// A session that pings only while it waits for the server.
pub struct Session(pub Client);

impl Session {
    /// Opens a session with the longest timeout.
    pub fn open(address: &str) -> Session {
        Session::connect(address, &ConnectRequest::new(i32::MAX)).unwrap()
    }

    /// Connects until the server responds. Returns `None` if it reports that the session has expired.
    pub fn connect(address: &str, request: &ConnectRequest<'_>) -> Option<Session> {
        wait_for("a handshake", || match Session::connect_once(address, request) {
            Err(ClientError::Connection(_)) => None,
            Err(ClientError::Refused(ErrorCode::SessionExpired)) => Some(None),
            other => Some(Some(other.unwrap())),
        })
    }

    pub fn connect_once(address: &str, request: &ConnectRequest<'_>) -> Result<Session, ClientError> {
        block_on(async {
            let socket = TcpStream::connect(address).await?;
            socket.set_nodelay(true)?;
            Client::connect(socket, request).await.map(Session)
        })
    }

    pub fn resume_at(&self, address: &str) -> Option<Session> {
        Session::connect(address, &self.0.session())
    }

    pub fn send<'a>(&mut self, request: impl Into<Request<'a>>) {
        self.0.send(&request.into());
    }

    pub fn reply(&mut self) -> Result<Reply, ClientError> {
        block_on(self.0.reply())
    }

    pub fn receive(&mut self) -> Result<Incoming, ClientError> {
        block_on(self.0.receive())
    }

    pub fn call<'a>(&mut self, request: impl Into<Request<'a>>) -> Result<Reply, ClientError> {
        self.send(request);
        self.reply()
    }

    #[track_caller]
    pub fn succeed<'a>(&mut self, request: impl Into<Request<'a>>) -> Reply {
        let reply = self.call(request).unwrap();
        assert_eq!(reply.header.error, None);
        reply
    }

    #[track_caller]
    pub fn fail<'a>(&mut self, request: impl Into<Request<'a>>) -> ErrorCode {
        self.call(request).unwrap().header.error.expect("an error")
    }

    #[track_caller]
    pub fn event(&mut self) -> Event {
        match self.receive().unwrap() {
            Incoming::Event(event) => event,
            reply => panic!("{reply:?} arrived instead of an event"),
        }
    }

    /// Checks the events that arrived before the last reply.
    #[track_caller]
    pub fn assert_events(&mut self, expected: &[(EventKind, &str)]) {
        let events = self.0.take_events();
        assert_eq!(
            Vec::from_iter(events.iter().map(|event| (event.kind, &*event.path))),
            expected
        );
    }

    /// Waits until the server closes the connection.
    #[track_caller]
    pub fn assert_closed(&mut self) {
        match self.reply() {
            Err(ClientError::Connection(error)) => assert_ne!(error.kind(), std::io::ErrorKind::TimedOut),
            other => panic!("{other:?} arrived instead of the end of the connection"),
        }
    }

    /// Creates `parent` with `count` children.
    pub fn fill(&mut self, parent: &str, count: usize, mode: CreateMode) {
        self.succeed(create(parent));
        let paths = Vec::from_iter((0..count).map(|index| format!("{parent}/{index}")));
        for paths in paths.chunks(1_000) {
            let writes = paths
                .iter()
                .map(|path| Write::Create(Create::new(path, b"", mode)));
            self.succeed(Request::Multi(writes.collect()));
        }
    }
}

/// A client that sends requests but reads no responses.
pub struct Stalled {
    pub session: Session,
    socket: std::net::TcpStream,
}

impl Stalled {
    pub fn open(address: &str, timeout_ms: i32) -> Stalled {
        let socket = std::net::TcpStream::connect(address).unwrap();
        socket.set_nonblocking(true).unwrap();
        let session = block_on(async {
            let socket = TcpStream::from_std(socket.try_clone().unwrap()).unwrap();
            Session(
                Client::connect(socket, &ConnectRequest::new(timeout_ms))
                    .await
                    .unwrap(),
            )
        });
        Stalled { session, socket }
    }

    pub fn send(&mut self, request: &Request<'_>) {
        let mut frame = Vec::new();
        request.encode(1, &mut frame);
        self.socket.write_all(&frame).expect("an open connection");
    }
}

pub const SYNC: Request<'static> = Request::Sync { path: "/" };

pub fn create(path: &str) -> Write<'_> {
    Write::Create(Create::new(path, b"", CreateMode::Persistent))
}

pub fn set<'a>(path: &'a str, data: &'a [u8], version: i32) -> Write<'a> {
    let data = Some(data);
    Write::SetData { path, data, version }
}

pub fn delete(path: &str) -> Write<'_> {
    Write::Delete { path, version: -1 }
}

pub fn get(path: &str, watch: bool) -> Read<'_> {
    Read::GetData { path, watch }
}

pub fn list(path: &str, watch: bool) -> Read<'_> {
    let with_stat = true;
    Read::GetChildren {
        path,
        watch,
        with_stat,
    }
}

pub fn watch_below(path: &str) -> Request<'_> {
    let mode = AddWatchMode::Recursive;
    Request::AddWatch { path, mode }
}

#[track_caller]
pub fn stat(reply: &Reply) -> Stat {
    match reply.response().unwrap() {
        Response::Stat(stat) | Response::Data { stat, .. } | Response::Children { stat: Some(stat), .. } => {
            stat
        }
        other => panic!("{other:?} has no Stat"),
    }
}
