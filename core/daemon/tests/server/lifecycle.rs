//! Server startup and shutdown.

use std::os::unix::fs::PermissionsExt;

use cfgstore_proto::etcdserverpb as pb;
use cfgstore_server::{Server, ServerThread};
use cfgstore_server_base::config::ListenAddress;
use cfgstore_server_base::start_error::StartError;
use pb::kv_client::KvClient;
use tonic::Code;

use crate::common::{ReleasedFiles, TestServer, config_in, get, put, soon, watch_prefix};

#[tokio::test]
async fn tcp_and_socket_serve_the_same() {
    let server = TestServer::start().await;
    let mut over_socket = KvClient::new(server.connect_socket().await);
    over_socket.put(put("k", "v")).await.unwrap();
    assert_eq!(server.get("k").await.as_deref(), Some("v"));
    let mode = std::fs::metadata(server.server.socket())
        .unwrap()
        .permissions()
        .mode();
    assert_eq!(mode & 0o777, 0o660);
}

#[tokio::test]
async fn data_survives_a_restart() {
    let dir = tempfile::tempdir().unwrap();
    let mut config = config_in(&dir);
    config.listen = ListenAddress::parse("http://127.0.0.1:0").unwrap();
    let mut header = None;
    for round in 0..3 {
        let server = Server::start(config.clone()).await.unwrap();
        let mut kv = KvClient::connect(server.urls()[0].clone()).await.unwrap();
        let response = kv
            .put(put("k", &round.to_string()))
            .await
            .unwrap()
            .into_inner()
            .header
            .unwrap();
        assert_eq!(response.revision, 2 + round);
        let ids = (response.cluster_id, response.member_id);
        assert_eq!(*header.get_or_insert(ids), ids);
        drop(kv);
        server.shutdown().await;
        assert!(!config.socket_path().exists());
    }
}

#[tokio::test]
async fn shutdown_fails_waiting_calls_with_unavailable() {
    let server =
        TestServer::start_with(|config| config.shutdown_grace = std::time::Duration::from_secs(5)).await;
    let mut watches = server.watches().await;
    watches.create(watch_prefix("k")).await;
    let lease = server.grant(3600).await;
    let lock = || cfgstore_proto::v3lockpb::LockRequest {
        name: "l".into(),
        lease: 0,
    };
    server.locks().lock(lock()).await.unwrap();
    let mut locks = server.locks();
    let waiter = tokio::spawn(async move { locks.lock(lock()).await });
    let (_keep, stream) = tokio::sync::mpsc::unbounded_channel::<pb::LeaseKeepAliveRequest>();
    _keep.send(pb::LeaseKeepAliveRequest { id: lease }).unwrap();
    let stream = tokio_stream::wrappers::UnboundedReceiverStream::new(stream);
    let mut renewals = server
        .leases()
        .lease_keep_alive(stream)
        .await
        .unwrap()
        .into_inner();
    soon(renewals.message()).await.unwrap().unwrap();
    crate::common::eventually("the lock is waited for", async || {
        server
            .kv()
            .range(crate::common::prefix("l/"))
            .await
            .unwrap()
            .into_inner()
            .count
            == 2
    })
    .await;

    let TestServer {
        server,
        channel,
        dir: _dir,
    } = server;
    let ending = tokio::task::spawn_blocking(|| server.shutdown());
    let status = soon(watches.responses.message()).await.unwrap_err();
    assert_eq!(
        (status.code(), status.message()),
        (Code::Unavailable, "etcdserver: server stopped")
    );
    assert_eq!(soon(waiter).await.unwrap().unwrap_err().code(), Code::Unavailable);
    assert_eq!(
        soon(renewals.message()).await.unwrap_err().code(),
        Code::Unavailable
    );
    drop(channel);
    soon(ending).await.unwrap();
}

#[tokio::test]
async fn a_connected_client_does_not_block_shutdown() {
    let server = TestServer::start().await;
    let TestServer {
        server,
        channel,
        dir: _dir,
    } = server;
    server.shutdown();
    KvClient::new(channel).range(get("k")).await.unwrap_err();
}

/// The next process binds its socket as soon as the directory is free.
#[tokio::test]
async fn a_start_that_fails_removes_its_socket_before_the_directory_is_free() {
    let dir = tempfile::tempdir().unwrap();
    let config = config_in(&dir);
    std::fs::create_dir(&config.data_dir).unwrap();
    let mirror_dir = config.mirror_dir.clone().unwrap();
    std::fs::create_dir(&mirror_dir).unwrap();
    std::fs::write(mirror_dir.join("letter.txt"), "dear all").unwrap();
    let left = ReleasedFiles::record(&config.data_dir);
    let error = Server::start(config).await.unwrap_err();
    assert!(matches!(error, StartError::Mirror(_)), "{error}");
    left.assert_order("cfgstore.sock~frames", "lock");
}

#[tokio::test]
async fn startup_errors_name_their_cause() {
    let server = TestServer::start().await;
    let second = Server::start(config_in(&server.dir)).await.unwrap_err();
    assert!(
        matches!(second, StartError::InUse { pid: Some(_), .. }),
        "{second}"
    );

    let dir = tempfile::tempdir().unwrap();
    let mut config = config_in(&dir);
    config.listen = ListenAddress::parse(&server.server.urls()[0]).unwrap();
    let busy = Server::start(config).await.unwrap_err();
    assert!(matches!(busy, StartError::AddressInUse { .. }), "{busy}");

    let mut config = config_in(&dir);
    config.socket = Some(server.server.socket().to_path_buf());
    let busy = Server::start(config).await.unwrap_err();
    assert!(matches!(busy, StartError::AddressInUse { .. }), "{busy}");

    let mut config = config_in(&dir);
    config.data_dir = dir.path().join("d".repeat(120));
    let long = Server::start(config).await.unwrap_err();
    assert!(matches!(long, StartError::SocketPathTooLong { .. }), "{long}");

    // None of them left anything in use.
    let config = config_in(&dir);
    Server::start(config).await.unwrap().shutdown().await;
}

#[tokio::test]
async fn a_dropped_server_unlocks_its_directory_after_it_has_stopped() {
    let dir = tempfile::tempdir().unwrap();
    drop(Server::start(config_in(&dir)).await.unwrap());
    let second = Server::start(config_in(&dir)).await.unwrap_err();
    assert!(matches!(second, StartError::InUse { .. }), "{second}");
    crate::common::eventually("the directory is free", async || {
        match Server::start(config_in(&dir)).await {
            Ok(server) => {
                server.shutdown().await;
                true
            }
            Err(_) => false,
        }
    })
    .await;
}

#[tokio::test]
async fn a_directory_without_rights_is_named() {
    // Permissions do not stop root, so use a path below a regular file.
    let dir = tempfile::tempdir().unwrap();
    std::fs::write(dir.path().join("file"), b"").unwrap();
    let mut config = config_in(&dir);
    config.data_dir = dir.path().join("file/data");
    let error = Server::start(config).await.unwrap_err().to_string();
    assert!(
        error.contains("create the data directory") && error.contains("file/data"),
        "{error}"
    );
}

#[test]
fn a_thread_serves_a_program_without_a_runtime() {
    let dir = tempfile::tempdir().unwrap();
    let mut config = config_in(&dir);
    config.listen = ListenAddress::parse("http://127.0.0.1:0").unwrap();
    let server = ServerThread::start(config.clone()).unwrap();
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()
        .unwrap();
    runtime.block_on(async {
        let mut kv = KvClient::connect(server.urls()[0].clone()).await.unwrap();
        kv.put(put("k", "v")).await.unwrap();
    });
    assert!(matches!(
        ServerThread::start(config.clone()),
        Err(StartError::InUse { .. })
    ));
    server.shutdown();
    assert!(!config.socket_path().exists());
    ServerThread::start(config).unwrap();
}

/// Some clients send a path or a URL as `:authority`. See the server's module `authority`.
#[tokio::test]
async fn an_invalid_authority_is_accepted() {
    use tokio::io::{AsyncReadExt, AsyncWriteExt};

    let server = TestServer::start().await;
    let mut socket = tokio::net::UnixStream::connect(server.server.socket())
        .await
        .unwrap();
    let frame = |kind: u8, flags: u8, stream: u8, payload: &[u8]| {
        [
            &(payload.len() as u32).to_be_bytes()[1..],
            &[kind, flags, 0, 0, 0, stream],
            payload,
        ]
        .concat()
    };
    let path = b"/etcdserverpb.KV/Range";
    // POST, http, then path, authority and content type written out.
    let headers = [
        b"\x83\x86\x44".as_slice(),
        &[path.len() as u8],
        path,
        b"\x41\x05/a/b/\x5f\x10application/grpc\x40\x02te\x08trailers",
    ]
    .concat();
    // A request for the key "k".
    let message = b"\0\0\0\0\x03\x0a\x01k";
    let sent = [
        b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n".to_vec(),
        frame(4, 0, 0, &[]),
        frame(1, 4, 1, &headers),
        frame(0, 1, 1, message),
    ];
    socket.write_all(&sent.concat()).await.unwrap();
    // The first frame of the response is its headers, not a reset (3).
    let response = soon(async {
        loop {
            let mut header = [0; 9];
            socket.read_exact(&mut header).await.unwrap();
            let mut payload = vec![0; u32::from_be_bytes([0, header[0], header[1], header[2]]) as usize];
            socket.read_exact(&mut payload).await.unwrap();
            if header[8] == 1 && matches!(header[3], 0 | 1 | 3) {
                return header[3];
            }
        }
    })
    .await;
    assert_eq!(response, 1);
}

/// The HTTP/2 client preface and an empty SETTINGS frame.
const HTTP2_HELLO: &[u8] = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n\x00\x00\x00\x04\x00\x00\x00\x00\x00";
const HTTP2_PING: &[u8] = b"\x00\x00\x08\x06\x00\x00\x00\x00\x00cfgstore";

#[tokio::test]
async fn a_silent_client_is_dropped_on_tcp_but_not_on_the_hosts_socket() {
    use tokio::io::{AsyncReadExt, AsyncWriteExt};
    let server = TestServer::start_with(|config| {
        config.grpc_keepalive_interval = std::time::Duration::from_millis(20);
        config.grpc_keepalive_timeout = std::time::Duration::from_millis(20);
    })
    .await;
    let mut unix = tokio::net::UnixStream::connect(server.server.socket())
        .await
        .unwrap();
    unix.write_all(HTTP2_HELLO).await.unwrap();
    let address = server.server.urls()[0].trim_start_matches("http://").to_owned();
    let mut tcp = tokio::net::TcpStream::connect(address).await.unwrap();
    tcp.write_all(HTTP2_HELLO).await.unwrap();
    let mut received = Vec::new();
    // The server closes or resets the connection after an unanswered ping.
    let _ = soon(tcp.read_to_end(&mut received)).await;

    // The local connection was silent for just as long, like that of a busy PHP worker.
    unix.write_all(HTTP2_PING).await.unwrap();
    let mut response = Vec::new();
    while !response.ends_with(b"cfgstore") {
        let n = soon(unix.read_buf(&mut response)).await.unwrap();
        assert_ne!(n, 0, "the connection over the unix socket was closed");
    }
}

#[test]
fn an_in_process_member_is_started_again_after_its_directory_was_moved() {
    let dir = tempfile::tempdir().unwrap();
    let data = dir.path().join("data");
    let address = format!("embedded:{}", data.display());
    let options = cfgstore_client::Options {
        call_timeout: std::time::Duration::from_secs(60),
        ..Default::default()
    };
    let open = || cfgstore_server::embedded::Store::open(&address, options.clone()).unwrap();
    let put =
        |store: &cfgstore_server::embedded::Store| store.client().put("k", "v", &Default::default()).unwrap();
    let first = open();
    let revision = put(&first);
    std::fs::rename(&data, dir.path().join("moved")).unwrap();
    assert_eq!(put(&open()), revision, "the store should be a new one");
    let mirror = data.join("mirror").read_link();
    drop(first);
    mirror
        .into_iter()
        .for_each(|mirror| std::fs::remove_dir_all(mirror).unwrap());
}
