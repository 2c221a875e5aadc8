//! Reserves ports for test servers.

use std::net::TcpListener;
use std::os::linux::net::SocketAddrExt;
use std::os::unix::net::{SocketAddr, UnixListener};
use std::sync::atomic::{AtomicU16, Ordering};

/// These ports are below the ephemeral range, so an outgoing connection cannot take one before its server
/// starts or during a restart.
const PORTS: std::ops::Range<u16> = 12_000..32_000;

/// Returns an unused port on 127.0.0.1. No other call, in any process, returns it until this process exits.
pub fn free_port() -> u16 {
    static TRIED: AtomicU16 = AtomicU16::new(0);
    let count = PORTS.end - PORTS.start;
    // Each process starts at a different port to avoid collisions.
    let first = (std::process::id().wrapping_mul(97) % u32::from(count)) as u16;
    for _ in 0..count {
        let tried = TRIED.fetch_add(1, Ordering::Relaxed);
        let port = PORTS.start + ((u32::from(first) + u32::from(tried)) % u32::from(count)) as u16;
        // An abstract socket name serves as a lock that the kernel releases when the process exits.
        let name =
            SocketAddr::from_abstract_name(format!("cfgstore-test-port-{port}")).expect("a short name");
        if let Ok(reservation) = UnixListener::bind_addr(&name)
            && TcpListener::bind(("127.0.0.1", port)).is_ok()
        {
            std::mem::forget(reservation);
            return port;
        }
    }
    panic!("no free port among {PORTS:?}");
}
