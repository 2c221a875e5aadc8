//! Listening on an address that the machine may get only later.

use std::io;
use std::net::{SocketAddr, TcpListener};

use rustix::net::{self, AddressFamily, SocketFlags, SocketType, sockopt};

/// The number of connections that may wait to be accepted.
const BACKLOG: i32 = 1024;

/// Returns a non-blocking listener, even if no interface has the address. Connections arrive as soon as one does.
pub fn listen_with_freebind(address: SocketAddr) -> io::Result<TcpListener> {
    let family = if address.is_ipv4() {
        AddressFamily::INET
    } else {
        AddressFamily::INET6
    };
    let flags = SocketFlags::CLOEXEC | SocketFlags::NONBLOCK;
    let socket = net::socket_with(family, SocketType::STREAM, flags, None)?;
    sockopt::set_socket_reuseaddr(&socket, true)?;
    // Linux applies this option to IPv6 too. A sandbox may lack it, and `bind` then fails only for an absent address.
    let _ = sockopt::set_ip_freebind(&socket, true);
    net::bind(&socket, &address)?;
    net::listen(&socket, BACKLOG)?;
    Ok(socket.into())
}
