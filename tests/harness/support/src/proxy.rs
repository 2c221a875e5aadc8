//! A TCP proxy with which tests break, stall and redirect connections.

use std::collections::BTreeMap;
use std::io::{Read, Write};
use std::net::{Shutdown, SocketAddr, TcpListener, TcpStream};
use std::sync::{Arc, Condvar, Mutex, MutexGuard};
use std::thread;
use std::time::Duration;

/// Forwards connections from a port on loopback. Clones control the same proxy, which stops with the last one.
#[derive(Clone)]
pub struct Proxy(Arc<Listener>);

/// The directions in which a proxy loses data.
#[derive(Clone, Copy, Debug, Default)]
pub struct Loss {
    /// Loses data to the target.
    pub requests: bool,
    /// Loses data from the target.
    pub responses: bool,
}

struct Listener {
    address: SocketAddr,
    shared: Arc<Shared>,
}

#[derive(Default)]
struct Shared {
    state: Mutex<State>,
    changed: Condvar,
}

#[derive(Default)]
struct State {
    target: Option<SocketAddr>,
    refuses: bool,
    is_stopped: bool,
    accepted: usize,
    /// The client's and the target's socket of each connection, by its number.
    open: BTreeMap<usize, Arc<[TcpStream; 2]>>,
    loss: Loss,
    holds_responses: bool,
    slow_requests: Option<(&'static [u8], Duration)>,
    fatal_response: Option<&'static [u8]>,
    pause_after_bytes: Option<usize>,
    /// The number of the paused connection.
    paused: Option<usize>,
}

impl Proxy {
    /// Forwards to a port on loopback.
    pub fn start(port: u16) -> Proxy {
        Proxy::to(SocketAddr::from(([127, 0, 0, 1], port)))
    }

    /// Forwards to `target`. Without one, connections are closed as soon as they are accepted.
    pub fn to(target: impl Into<Option<SocketAddr>>) -> Proxy {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let shared = Arc::new(Shared::default());
        shared.state().target = target.into();
        let proxy = Proxy(Arc::new(Listener {
            address: listener.local_addr().unwrap(),
            shared: shared.clone(),
        }));
        thread::spawn(move || shared.accept(&listener));
        proxy
    }

    /// The proxy's own port.
    pub fn port(&self) -> u16 {
        self.0.address.port()
    }

    /// The proxy's own URL.
    pub fn url(&self) -> String {
        format!("http://{}", self.0.address)
    }

    /// The target of new connections.
    pub fn target(&self) -> Option<SocketAddr> {
        self.0.shared.state().target
    }

    /// The number of connections so far, including refused ones.
    pub fn accepted(&self) -> usize {
        self.0.shared.state().accepted
    }

    /// The number of open connections.
    pub fn open(&self) -> usize {
        self.0.shared.state().open.len()
    }

    /// Closes every connection.
    pub fn cut(&self) {
        self.0.shared.change(State::close_all);
    }

    /// Closes every connection, and changes the target.
    pub fn redirect(&self, target: Option<SocketAddr>) {
        self.0.shared.change(|state| {
            state.target = target;
            state.close_all();
        });
    }

    /// Changes the target, and keeps the open connections.
    pub fn redirect_new_connections(&self, target: impl Into<Option<SocketAddr>>) {
        self.0.shared.state().target = target.into();
    }

    /// While set, new connections are closed.
    pub fn refuse(&self, refuse: bool) {
        self.0.shared.state().refuses = refuse;
    }

    /// Loses data silently, like a broken network. A connection that has lost data is closed when the loss ends.
    pub fn lose(&self, loss: Loss) {
        self.0.shared.change(|state| state.loss = loss);
    }

    /// While set, responses wait in the proxy.
    pub fn hold_responses(&self, hold: bool) {
        self.0.shared.change(|state| state.holds_responses = hold);
    }

    /// Delays each request that contains these bytes.
    pub fn delay_requests(&self, containing: &'static [u8], delay: Duration) {
        self.0.shared.state().slow_requests = Some((containing, delay));
    }

    /// Closes the connection instead of delivering the next response that contains these bytes.
    pub fn cut_at_response(&self, containing: &'static [u8]) {
        self.0.shared.state().fatal_response = Some(containing);
    }

    /// Holds the responses of the first connection on which they exceed `bytes`, until [`Proxy::resume`].
    pub fn pause_after(&self, bytes: usize) {
        self.0.shared.state().pause_after_bytes = Some(bytes);
    }

    /// Whether a connection has reached the limit of [`Proxy::pause_after`].
    pub fn is_paused(&self) -> bool {
        self.0.shared.state().paused.is_some()
    }

    /// Lets the paused connection continue.
    pub fn resume(&self) {
        self.0.shared.change(|state| state.paused = None);
    }
}

impl Drop for Listener {
    fn drop(&mut self) {
        self.shared.change(|state| {
            state.is_stopped = true;
            state.close_all();
        });
        // This wakes the thread that accepts.
        let _ = TcpStream::connect(self.address);
    }
}

impl State {
    fn close(&mut self, number: usize) {
        for socket in self.open.remove(&number).as_deref().into_iter().flatten() {
            let _ = socket.shutdown(Shutdown::Both);
        }
    }

    fn close_all(&mut self) {
        while let Some(&number) = self.open.keys().next() {
            self.close(number);
        }
    }
}

impl Shared {
    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap()
    }

    fn change(&self, change: impl FnOnce(&mut State)) {
        change(&mut self.state());
        self.changed.notify_all();
    }

    /// Waits while the connection is open and `condition` holds.
    fn wait_while(&self, number: usize, condition: impl Fn(&State) -> bool) {
        let waits = |state: &mut State| state.open.contains_key(&number) && condition(state);
        drop(self.changed.wait_while(self.state(), waits).unwrap());
    }

    fn accept(self: Arc<Self>, listener: &TcpListener) {
        for client in listener.incoming().flatten() {
            // The lock is held while connecting, so that no connection to an old target survives a redirection.
            let mut state = self.state();
            if state.is_stopped {
                return;
            }
            state.accepted += 1;
            if state.refuses {
                continue;
            }
            let Some(Ok(server)) = state.target.map(TcpStream::connect) else {
                continue;
            };

            let number = state.accepted;
            let sockets = Arc::new([client, server]);
            state.open.insert(number, sockets.clone());
            for from in [0, 1] {
                let shared = self.clone();
                let sockets = sockets.clone();
                thread::spawn(move || shared.forward(number, &sockets[from], &sockets[1 - from], from == 1));
            }
        }
    }

    fn forward(&self, number: usize, mut from: &TcpStream, mut to: &TcpStream, is_response: bool) {
        let _ = to.set_nodelay(true);
        let is_lost = |state: &State| {
            if is_response {
                state.loss.responses
            } else {
                state.loss.requests
            }
        };

        let mut buffer = vec![0; 64 << 10];
        let mut total_bytes = 0;
        while let Ok(length @ 1..) = from.read(&mut buffer) {
            let data = &buffer[..length];
            let contains = |bytes: &[u8]| data.windows(bytes.len()).any(|window| window == bytes);
            total_bytes += length;

            let mut state = self.state();
            if is_lost(&state)
                || state
                    .fatal_response
                    .take_if(|bytes| is_response && contains(bytes))
                    .is_some()
            {
                break;
            }
            if is_response
                && state
                    .pause_after_bytes
                    .take_if(|limit| total_bytes > *limit)
                    .is_some()
            {
                state.paused = Some(number);
            }
            let slow_requests = state.slow_requests;
            drop(state);

            if is_response {
                self.wait_while(number, |state| {
                    state.holds_responses || state.paused == Some(number)
                });
            } else if let Some((_, delay)) = slow_requests.filter(|(bytes, _)| contains(bytes)) {
                thread::sleep(delay);
            }
            if to.write_all(data).is_err() {
                break;
            }
        }

        // A loss hides the end of a connection too.
        self.wait_while(number, is_lost);
        self.change(|state| state.close(number));
    }
}
