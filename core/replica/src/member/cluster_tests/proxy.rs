//! A TCP proxy with which tests cut, delay and throttle the links between members.

use std::net::SocketAddr;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream, tcp};
use tokio::sync::{mpsc, watch};
use tokio::task::JoinHandle;
use tokio::time::{Instant, sleep_until};

/// The directions in which a link drops data.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Cut {
    /// Drops data to the member behind the proxy.
    pub inward: bool,
    /// Drops data from that member.
    pub outward: bool,
}

/// Latency and bandwidth of a slow link.
#[derive(Clone, Copy, Debug)]
pub struct LinkSpeed {
    /// One-way latency.
    pub delay: Duration,
    /// Bandwidth of each connection in each direction.
    pub bytes_per_sec: f64,
}

/// Forwards the connections from one member to another. A cut link drops data silently and resets no
/// connection, like a network that loses packets.
pub struct Proxy {
    pub address: SocketAddr,
    target: Arc<Mutex<Option<SocketAddr>>>,
    cut: watch::Sender<Cut>,
    speed: Arc<Mutex<Option<LinkSpeed>>>,
    resets: watch::Sender<u64>,
    task: JoinHandle<()>,
}

impl Proxy {
    pub async fn start() -> Proxy {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap();
        let target = Arc::new(Mutex::new(None));
        let cut = watch::Sender::new(Cut::default());
        let speed = Arc::default();
        let resets = watch::Sender::new(0);
        let task = tokio::spawn(accept(
            listener,
            target.clone(),
            cut.clone(),
            Arc::clone(&speed),
            resets.clone(),
        ));
        Proxy {
            address,
            target,
            cut,
            speed,
            resets,
            task,
        }
    }

    /// Sets the target of new connections. With `None` they are closed, as if the member had stopped.
    pub fn set_target(&self, target: Option<SocketAddr>) {
        *self.target.lock().unwrap() = target;
    }

    pub fn cut(&self, cut: Cut) {
        self.cut.send_replace(cut);
    }

    /// Slows down new connections. Slow connections cannot be cut.
    pub fn slow_down(&self, speed: LinkSpeed) {
        *self.speed.lock().unwrap() = Some(speed);
    }

    /// Resets all open connections.
    pub fn reset(&self) {
        self.resets.send_modify(|resets| *resets += 1);
    }
}

impl Drop for Proxy {
    fn drop(&mut self) {
        self.task.abort();
    }
}

async fn accept(
    listener: TcpListener,
    target: Arc<Mutex<Option<SocketAddr>>>,
    cut: watch::Sender<Cut>,
    speed: Arc<Mutex<Option<LinkSpeed>>>,
    resets: watch::Sender<u64>,
) {
    // The connections end with this task.
    let mut connections = tokio::task::JoinSet::new();
    loop {
        let (client, _) = listener.accept().await.unwrap();
        let target = *target.lock().unwrap();
        let cut = cut.subscribe();
        let speed = *speed.lock().unwrap();
        let mut resets = resets.subscribe();
        connections.spawn(async move {
            let Some(target) = target else { return };
            let Ok(server) = TcpStream::connect(target).await else {
                return;
            };
            let (client_read, client_write) = client.into_split();
            let (server_read, server_write) = server.into_split();
            if let Some(speed) = speed {
                tokio::select! {
                    () = slow_pump(client_read, server_write, speed) => {}
                    () = slow_pump(server_read, client_write, speed) => {}
                }
                return;
            }
            // The end of either direction ends both, as does a reset.
            tokio::select! {
                () = pump(client_read, server_write, cut.clone(), |cut| cut.inward) => {}
                () = pump(server_read, client_write, cut, |cut| cut.outward) => {}
                _ = resets.changed() => {}
            }
        });
    }
}

async fn slow_pump(mut from: tcp::OwnedReadHalf, mut to: tcp::OwnedWriteHalf, speed: LinkSpeed) {
    let (sent, mut arriving) = mpsc::channel::<(Instant, Vec<u8>)>(4096);
    let send = async move {
        let mut buffer = vec![0; 16 << 10];
        let mut free = Instant::now();
        while let Ok(length @ 1..) = from.read(&mut buffer).await {
            // The sender's socket fills while the link is busy.
            let takes = Duration::from_secs_f64(length as f64 / speed.bytes_per_sec);
            free = free.max(Instant::now()) + takes;
            sleep_until(free).await;
            if sent
                .send((free + speed.delay, buffer[..length].to_vec()))
                .await
                .is_err()
            {
                return;
            }
        }
    };
    let arrive = async move {
        while let Some((at, bytes)) = arriving.recv().await {
            sleep_until(at).await;
            if to.write_all(&bytes).await.is_err() {
                return;
            }
        }
    };
    tokio::join!(send, arrive);
}

async fn pump(
    mut from: tcp::OwnedReadHalf,
    mut to: tcp::OwnedWriteHalf,
    mut cut: watch::Receiver<Cut>,
    is_cut: fn(&Cut) -> bool,
) {
    let mut buffer = vec![0; 64 << 10];
    let mut swallowed = false;
    loop {
        let Ok(length @ 1..) = from.read(&mut buffer).await else {
            // A cut hides the end of a connection too.
            let _ = cut.wait_for(|cut| !is_cut(cut)).await;
            return;
        };
        swallowed |= is_cut(&cut.borrow_and_update());
        if swallowed {
            // Data was dropped, so the connection is unusable. It is closed only when the cut ends.
            if cut.wait_for(|cut| !is_cut(cut)).await.is_err() {
                return;
            }
            return;
        }
        if to.write_all(&buffer[..length]).await.is_err() {
            return;
        }
    }
}
