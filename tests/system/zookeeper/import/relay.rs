//! A TCP relay in the role of a load balancer.

use std::io::{self, Read, Write};
use std::net::{Shutdown, TcpListener, TcpStream};
use std::sync::{Arc, Mutex};
use std::thread;

use cfgstore_zookeeper::LENGTH_BYTES;

type Inspect = Box<dyn FnMut(&mut [u8]) + Send>;

pub struct Relay {
    pub address: String,
    shared: Arc<Mutex<Shared>>,
}

struct Shared {
    server: Option<String>,
    clients: Vec<TcpStream>,
    inspect: Inspect,
}

impl Relay {
    /// `inspect` receives each frame of a client before the server does.
    pub fn start(server: &str, inspect: impl FnMut(&mut [u8]) + Send + 'static) -> Relay {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let address = listener.local_addr().unwrap().to_string();
        let shared = Arc::new(Mutex::new(Shared {
            server: Some(server.to_owned()),
            clients: Vec::new(),
            inspect: Box::new(inspect),
        }));
        let weak = Arc::downgrade(&shared);
        thread::spawn(move || {
            while let (Ok((client, _)), Some(shared)) = (listener.accept(), weak.upgrade()) {
                thread::spawn(move || forward(client, &shared));
            }
        });
        Relay { address, shared }
    }

    /// Closes all connections, and sends new ones to `server` or closes them too.
    pub fn switch(&self, server: Option<&str>) {
        let mut shared = self.shared.lock().unwrap();
        shared.server = server.map(str::to_owned);
        for client in shared.clients.drain(..) {
            let _ = client.shutdown(Shutdown::Both);
        }
    }
}

fn forward(mut client: TcpStream, shared: &Mutex<Shared>) -> io::Result<()> {
    let mut server = {
        let mut shared = shared.lock().unwrap();
        let server = TcpStream::connect(shared.server.as_ref().ok_or(io::ErrorKind::ConnectionRefused)?)?;
        shared.clients.push(client.try_clone()?);
        server
    };
    client.set_nodelay(true)?;
    server.set_nodelay(true)?;
    let (mut from, mut to) = (server.try_clone()?, client.try_clone()?);
    thread::spawn(move || {
        let _ = io::copy(&mut from, &mut to);
        to.shutdown(Shutdown::Both)
    });
    let mut length = [0; LENGTH_BYTES];
    while client.read_exact(&mut length).is_ok() {
        let mut frame = vec![0; u32::from_be_bytes(length) as usize];
        client.read_exact(&mut frame)?;
        (shared.lock().unwrap().inspect)(&mut frame);
        server.write_all(&[&length[..], &frame].concat())?;
    }
    server.shutdown(Shutdown::Both)
}
