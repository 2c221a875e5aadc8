//! A TCP proxy that can close connections, delay responses or refuse connections.

use std::io::{Read, Write};
use std::net::{Shutdown, TcpListener, TcpStream};
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

/// Forwards connections to a port of this host.
pub struct Proxy {
    port: u16,
    control: Arc<Control>,
}

#[derive(Default)]
struct Control {
    /// Requests that contain these bytes are delayed for this time.
    slow_requests: Mutex<Option<(&'static [u8], Duration)>>,
    /// While set, the server's responses are delayed.
    holds_responses: AtomicBool,
    /// Connections are closed as soon as they are accepted.
    refuses: AtomicBool,
    /// Number of connections accepted so far.
    accepted: AtomicUsize,
    fatal_response: Mutex<Option<&'static [u8]>>,
    open: Mutex<Vec<TcpStream>>,
    /// Number of open connections.
    alive: AtomicUsize,
}

impl Proxy {
    pub fn start(target: u16) -> Proxy {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let port = listener.local_addr().unwrap().port();
        let control = Arc::new(Control::default());
        let shared = control.clone();
        // The thread runs until the test process exits.
        std::thread::spawn(move || {
            for client in listener.incoming().flatten() {
                shared.accepted.fetch_add(1, Ordering::SeqCst);
                if shared.refuses.load(Ordering::SeqCst) {
                    continue;
                }
                let Ok(server) = TcpStream::connect(("127.0.0.1", target)) else {
                    continue;
                };
                let mut open = shared.open.lock().unwrap();
                open.push(client.try_clone().unwrap());
                open.push(server.try_clone().unwrap());
                shared.alive.fetch_add(1, Ordering::SeqCst);
                forward(
                    client.try_clone().unwrap(),
                    server.try_clone().unwrap(),
                    shared.clone(),
                    false,
                );
                forward(server, client, shared.clone(), true);
            }
        });
        Proxy { port, control }
    }

    pub fn port(&self) -> u16 {
        self.port
    }

    pub fn hold_responses(&self, hold: bool) {
        self.control.holds_responses.store(hold, Ordering::SeqCst);
    }

    pub fn delay_requests(&self, containing: &'static [u8], delay: Duration) {
        *self.control.slow_requests.lock().unwrap() = Some((containing, delay));
    }

    /// Closes the connection instead of delivering the next response that contains these bytes.
    pub fn cut_at_response(&self, containing: &'static [u8]) {
        *self.control.fatal_response.lock().unwrap() = Some(containing);
    }

    pub fn refuse(&self, refuse: bool) {
        self.control.refuses.store(refuse, Ordering::SeqCst);
    }

    pub fn accepted(&self) -> usize {
        self.control.accepted.load(Ordering::SeqCst)
    }

    /// Number of open connections.
    pub fn open(&self) -> usize {
        self.control.alive.load(Ordering::SeqCst)
    }

    /// Closes every connection.
    pub fn cut(&self) {
        for stream in self.control.open.lock().unwrap().drain(..) {
            let _ = stream.shutdown(Shutdown::Both);
        }
    }
}

fn forward(mut from: TcpStream, mut to: TcpStream, control: Arc<Control>, is_response: bool) {
    std::thread::spawn(move || {
        let mut buffer = [0; 64 * 1024];
        while let Ok(length @ 1..) = from.read(&mut buffer) {
            let contains = |bytes: &[u8]| {
                buffer[..length]
                    .windows(bytes.len())
                    .any(|window| window == bytes)
            };
            let is_fatal = |bytes: &mut &[u8]| is_response && contains(bytes);
            if control.fatal_response.lock().unwrap().take_if(is_fatal).is_some() {
                break;
            }
            let slow_requests = *control.slow_requests.lock().unwrap();
            if let Some((bytes, delay)) = slow_requests
                && !is_response
                && contains(bytes)
            {
                std::thread::sleep(delay);
            }
            while is_response && control.holds_responses.load(Ordering::SeqCst) {
                std::thread::sleep(Duration::from_millis(2));
            }
            if to.write_all(&buffer[..length]).is_err() {
                break;
            }
        }
        let _ = to.shutdown(Shutdown::Both);
        let _ = from.shutdown(Shutdown::Both);
        if is_response {
            control.alive.fetch_sub(1, Ordering::SeqCst);
        }
    });
}
