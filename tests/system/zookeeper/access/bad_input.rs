//! Clients that send nonsense, never read, or come in great numbers.

use std::io::{ErrorKind, Read as _, Write as _};
use std::net::TcpStream;

use cfgstore_tests::{memory_kib, succeed};
use cfgstore_zookeeper::ReplyHeader;
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};
use tokio::net::UnixStream;
use tokio::task::JoinSet;

use super::*;

fn connect_packet(timeout_ms: i32) -> Vec<u8> {
    let mut packet = Vec::new();
    ConnectRequest::new(timeout_ms).encode(&mut packet);
    packet
}

fn packet(request: &Request<'_>) -> Vec<u8> {
    let mut packet = Vec::new();
    request.encode(1, &mut packet);
    packet
}

fn framed(body: &[u8]) -> Vec<u8> {
    [&(body.len() as u32).to_be_bytes(), body].concat()
}

/// Sends bytes and returns the next frame, or `None` if the server closes the connection.
fn exchange(socket: &mut TcpStream, bytes: &[u8]) -> Option<Vec<u8>> {
    let mut exchange = || -> std::io::Result<Vec<u8>> {
        socket.write_all(bytes)?;
        let mut length = [0; 4];
        socket.read_exact(&mut length)?;
        let mut frame = vec![0; u32::from_be_bytes(length) as usize];
        socket.read_exact(&mut frame).map(|()| frame)
    };
    exchange()
        .inspect_err(|error| assert_ne!(error.kind(), ErrorKind::WouldBlock, "the server is silent"))
        .ok()
}

fn refusal(socket: &mut TcpStream, bytes: &[u8]) -> Option<ErrorCode> {
    match exchange(socket, bytes) {
        Some(frame) => ReplyHeader::decode(&frame).unwrap().0.error,
        None => Some(ErrorCode::ConnectionLoss),
    }
}

fn raw(store: &Store) -> TcpStream {
    let socket = TcpStream::connect(&store.address).unwrap();
    socket.set_read_timeout(Some(TIMEOUT)).unwrap();
    socket
}

fn raw_session(store: &Store) -> TcpStream {
    let mut socket = raw(store);
    exchange(&mut socket, &connect_packet(SESSION_MS)).unwrap();
    socket
}

#[test]
fn a_connection_that_stalls_or_speaks_another_protocol_is_closed() {
    let store = Store::start(&["--handshake-timeout=2s", "--zookeeper-min-session-timeout=1s"]);
    let connect = connect_packet(1_000);
    let unfinished = [&connect, &packet(&get("/"))[..9]].concat();
    let mut sockets = Vec::new();
    for bytes in [
        b"",
        &b"ru"[..],
        &connect[..20],
        &framed(&connect[4..20]),
        &[0; 4],
        &[0xff; 4],
        b"GET / HTTP/1.1\r\n\r\n",
        b"\x16\x03\x01\x02",
        &unfinished,
    ] {
        let mut socket = raw(&store);
        socket.write_all(bytes).unwrap();
        sockets.push(socket);
    }
    // Only the last connection gets a session.
    exchange(sockets.last_mut().unwrap(), b"");
    for socket in &mut sockets {
        assert_eq!(exchange(socket, b""), None);
    }
}

#[test]
fn each_invalid_packet_gets_an_error_or_ends_its_connection() {
    let store = Store::start(&[]);
    let mut socket = raw_session(&store);
    let room = (1 << 20) - 1 - packet(&create("/large", ""))[4..].len();
    let [largest, too_large] = [room, room + 1].map(|bytes| packet(&create("/large", &"x".repeat(bytes))));
    assert_eq!(refusal(&mut socket, &largest), None);
    for bytes in [
        &too_large[..],
        &i32::MAX.to_be_bytes(),
        &[0xff; 4],
        &[0; 4],
        &framed(&[0; 7]),
    ] {
        assert_eq!(exchange(&mut raw_session(&store), bytes), None);
    }

    let multi = Request::Multi(vec![
        Write::Create(Create::new("/m", b"1", CreateMode::Ephemeral));
        2
    ]);
    let packets = [
        create_for("/a", "ip", "10.0.0.0/8"),
        set("/a", "1"),
        delete("/a"),
        children("/a"),
        multi,
    ]
    .map(|request| packet(&request));
    let mut random = StdRng::seed_from_u64(1);
    for whole in &packets {
        for end in 12..whole.len() {
            assert_eq!(
                refusal(&mut socket, &framed(&whole[4..end])),
                Some(ErrorCode::MarshallingError)
            );
        }
    }
    for mut damaged in packets.into_iter().cycle().take(500) {
        let at = random.random_range(11..damaged.len());
        damaged[at] = random.random();
        if exchange(&mut socket, &damaged).is_none() {
            socket = raw_session(&store);
        }
    }
    let mut socket = raw_session(&store);
    assert_eq!(
        refusal(&mut socket, &framed(&[0, 0, 0, 1, 0, 0, 3, 0])),
        Some(ErrorCode::Unimplemented)
    );
    assert_eq!(exchange(&mut socket, b""), None);
    assert!(!store.log().contains("panicked"), "{}", store.log());
}

#[test]
fn a_client_that_never_reads_holds_little_memory_and_is_closed() {
    let store = Store::start(&[]);
    let mut client = store.session();
    run(&mut client, create("/large", &"x".repeat(1_000_000))).unwrap();
    let before = memory_kib(store.process.pid());
    let mut reader = raw(&store);
    exchange(&mut reader, &connect_packet(4_000)).unwrap();
    reader.write_all(&packet(&get("/large")).repeat(2_000)).unwrap();
    reader.peek(&mut [0]).unwrap();
    run(&mut client, get("/large")).unwrap();
    let connections = || monitored(&store.address, "zk_num_alive_connections");
    wait_until("the reader is closed", || {
        assert!(memory_kib(store.process.pid()) < before + (32 << 10));
        connections() == Some(1)
    });
}

#[test]
fn the_connections_of_one_address_are_limited() {
    let store = Store::start(&["--max-connections-per-address=50"]);
    let mut open = Vec::new();
    while let Ok(client) = connect(&store.address) {
        open.push(client);
        assert!(open.len() <= 50);
    }
    run(&mut open[0], get("/")).unwrap();
}

#[test]
fn ten_thousand_idle_sessions_need_little_memory() {
    const SESSIONS: usize = 10_000;
    let raise_open_files = format!("prlimit --pid {} --nofile=$(ulimit -Hn)", std::process::id());
    succeed(std::process::Command::new("sh").args(["-c", &raise_open_files]));
    // TCP gets only half of the server's limit on open files, so half of the clients use a unix socket.
    let host = Host::new();
    let path = host.path("zookeeper.sock");
    let store = Store::start_on(
        host,
        &[&format!("--listen-zookeeper-urls=unix://{}", path.display())],
    );
    let before = memory_kib(store.process.pid());
    let (mut clients, request) = (Vec::new(), ConnectRequest::new(SESSION_MS));
    while clients.len() < SESSIONS {
        clients.extend(block_on(async {
            let mut opening = JoinSet::new();
            for _ in 0..100 {
                let tcp = tokio::net::TcpStream::connect(&store.address).await.unwrap();
                let unix = UnixStream::connect(&path).await.unwrap();
                opening.spawn(async move { Client::connect(tcp, &request).await.map(Session).unwrap() });
                opening.spawn(async move { Client::connect(unix, &request).await.map(Session).unwrap() });
            }
            opening.join_all().await
        }));
    }
    let read = |mut client: Session| async {
        assert_eq!(client.0.call(&get("/")).await.unwrap().header.error, None);
        client
    };
    let clients = block_on(async { JoinSet::from_iter(clients.into_iter().map(read)).join_all().await });
    assert_eq!(monitored(&store.address, "zk_global_sessions"), Some(SESSIONS));
    let grown_kib = memory_kib(store.process.pid()) - before;
    println!("{SESSIONS} idle sessions use {grown_kib} KiB");
    assert!(grown_kib < 12 * SESSIONS as u64, "{grown_kib} KiB");
    assert_eq!(word(&store.address, "stat").matches("recved=").count(), 1_000);
    drop(clients);
    wait_until("the connections are released", || {
        monitored(&store.address, "zk_num_alive_connections") == Some(0)
    });
}
