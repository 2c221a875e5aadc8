use tokio::io::{AsyncReadExt, AsyncWriteExt, DuplexStream};

use super::*;
use crate::{EventKind, Response, opcode};

const SESSION: ConnectResponse = ConnectResponse {
    timeout_ms: 3000,
    session_id: 7,
    password: b"secret",
    read_only: Some(false),
};
const SYNC: Request = Request::Sync { path: "/" };

/// The server's end of a connection that buffers less than one frame.
struct Server(DuplexStream);

impl Server {
    async fn frame(&mut self) -> Vec<u8> {
        let mut frame = vec![0; self.0.read_u32().await.unwrap() as usize];
        self.0.read_exact(&mut frame).await.unwrap();
        frame
    }

    async fn request(&mut self) -> RequestHeader {
        RequestHeader::decode(&self.frame().await).unwrap().0
    }

    async fn send(&mut self, encode: impl FnOnce(&mut Vec<u8>)) {
        let mut output = Vec::new();
        encode(&mut output);
        self.0.write_all(&output).await.unwrap();
    }
}

async fn connect(response: ConnectResponse<'_>) -> (Result<Client, ClientError>, Server) {
    let (near, far) = tokio::io::duplex(7);
    let request = ConnectRequest::new(1);
    tokio::join!(Client::connect(near, &request), async {
        let mut server = Server(far);
        server.frame().await;
        server.send(|output| response.encode(output)).await;
        server
    })
}

#[tokio::test(start_paused = true)]
async fn pipelined_replies_and_events_keep_their_order() {
    let (client, mut server) = connect(SESSION).await;
    let mut client = client.unwrap();
    tokio::spawn(async move {
        for zxid in 1..=100 {
            let (xid, kind, path) = (server.request().await.xid, EventKind::Created, "/");
            server
                .send(|output| WatchEvent { kind, path }.encode(zxid, output))
                .await;
            server
                .send(|output| Response::Path(path).encode(xid, zxid, output))
                .await;
        }
    });
    (0..100).for_each(|_| client.send(&SYNC));
    for zxid in 1..100 {
        assert!(matches!(client.receive().await, Ok(Incoming::Event(event)) if event.zxid == zxid));
        assert!(matches!(client.receive().await, Ok(Incoming::Reply(reply)) if reply.header.zxid == zxid));
    }
    assert_eq!(
        client.reply().await.unwrap().response().unwrap(),
        Response::Path("/")
    );
    assert_eq!(client.take_events().len(), 1);
    assert!(matches!(client.receive().await, Err(ClientError::Connection(_))));

    let resume = client.session();
    assert_eq!(
        (resume.session_id, resume.password, resume.last_zxid_seen),
        (7, SESSION.password, 100)
    );
}

#[tokio::test(start_paused = true)]
async fn an_idle_client_pings_until_the_server_is_silent_for_a_session_timeout() {
    let (client, mut server) = connect(SESSION).await;
    let mut client = client.unwrap();
    let (received, last_response) = tokio::join!(client.receive(), async {
        for _ in 0..10 {
            assert_eq!(server.request().await.opcode, opcode::PING);
            server
                .send(|output| Response::Empty.encode(xid::PING, 0, output))
                .await;
        }
        Instant::now()
    });
    assert!(matches!(received, Err(ClientError::Connection(_))));
    assert!((3..=4).contains(&last_response.elapsed().as_secs()));
}

#[tokio::test(start_paused = true)]
async fn a_response_that_overtakes_another_is_an_error() {
    let (client, mut server) = connect(SESSION).await;
    let mut client = client.unwrap();
    client.send(&SYNC);
    client.send(&SYNC);
    let (reply, ()) = tokio::join!(
        client.reply(),
        server.send(|output| ErrorCode::NoNode.encode(2, 0, output))
    );
    assert!(matches!(reply, Err(ClientError::OutOfOrder(2))));
}

#[tokio::test]
async fn an_expired_session_is_reported() {
    let (client, _) = connect(ConnectResponse::expired(&ConnectRequest::new(1))).await;
    assert!(matches!(
        client,
        Err(ClientError::Refused(ErrorCode::SessionExpired))
    ));
}
