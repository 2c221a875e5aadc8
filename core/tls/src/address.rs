//! Checks that a member connects from a host that its certificate names.

use std::io;
use std::net::{IpAddr, ToSocketAddrs};

use tokio::task::JoinSet;

use crate::certificate::Hosts;
use crate::error::HandshakeError;
use crate::sys;

/// Applies etcd's rule: the certificate names no host, or the address, or a host that DNS connects with the
/// address in either direction.
pub(crate) async fn check(hosts: Hosts, address: IpAddr) -> io::Result<()> {
    let address = address.to_canonical();
    let is_unrestricted = hosts.addresses.is_empty() && hosts.names.is_empty();
    if is_unrestricted || hosts.addresses.contains(&address) || is_in_dns(&hosts.names, address).await {
        return Ok(());
    }
    let valid: Vec<String> = hosts
        .addresses
        .iter()
        .map(IpAddr::to_string)
        .chain(hosts.names)
        .collect();
    Err(HandshakeError::new(format!(
        "x509: certificate is valid for {}, not {address}: add the address to the certificate, or set \
         --peer-skip-client-san-verification",
        valid.join(", ")
    ))
    .into())
}

async fn is_in_dns(names: &[String], address: IpAddr) -> bool {
    if names.is_empty() {
        return false;
    }
    // The queries run concurrently, so that a slow one does not delay a match.
    let mut queries = JoinSet::new();
    let patterns = names.to_vec();
    queries.spawn_blocking(move || {
        sys::host_name(address).is_some_and(|name| patterns.iter().any(|pattern| matches(pattern, &name)))
    });
    for name in names.iter().filter(|name| !name.starts_with('*')) {
        let host = (name.clone(), 0);
        queries.spawn_blocking(move || {
            host.to_socket_addrs()
                .is_ok_and(|mut found| found.any(|found| found.ip() == address))
        });
    }
    while let Some(found) = queries.join_next().await {
        if found.unwrap_or(false) {
            return true;
        }
    }
    false
}

fn matches(pattern: &str, name: &str) -> bool {
    match pattern.strip_prefix('*') {
        Some(suffix) if suffix.starts_with('.') => name.ends_with(suffix),
        _ => name == pattern,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_wildcard_matches_the_hosts_of_its_domain() {
        assert!(matches("*.store.test", "m1.store.test"));
        assert!(!matches("*.store.test", "restore.test"));
        assert!(!matches("store.test", "m1.store.test"));
    }

    #[test]
    fn the_loopback_address_has_a_name() {
        assert!(sys::host_name([127, 0, 0, 1].into()).is_some_and(|name| !name.is_empty()));
    }
}
