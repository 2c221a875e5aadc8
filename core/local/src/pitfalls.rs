//! Warnings about calls that work as documented, but hardly ever as their caller expects.
//!
//! This file lists the mistakes, and `wording.rs` words them. `journal.rs` and `keys.rs` have the evidence for them.
//! PHP and Python log each kind once in a process. A *field* is a dotted name such as `app.port` that is no key, but a
//! part of the JSON document in the key `app`.

mod journal;
mod keys;
mod wording;

use std::sync::atomic::{AtomicU32, Ordering::Relaxed};

use cfgstore_common::quoted_key;

pub use journal::ReadJournal;
pub use keys::{KeySource, LayeredKeys};

/// One bit for each [`Pitfall`] that this process has logged.
static LOGGED: AtomicU32 = AtomicU32::new(0);

/// A kind of mistake.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Pitfall {
    /// A watch names a field of a document, and so never fires.
    WatchOfField,
    /// A deletion names a field, and so deletes nothing.
    DeletionOfField,
    /// A call for the history of a key names a field, which has none.
    HistoryOfField,
    /// A watch delivers a change that an earlier watch of the same keys has delivered.
    Replay,
    /// A watch starts after a change that the program has not read.
    UnreadChange,
    /// The program only tests or drops the object of a lock, which releases it.
    UnkeptLock,
    /// A client's prefix is the address of a server.
    AddressAsPrefix,
    /// A coroutine waits for a lock with the blocking call, which stops its event loop.
    BlockedLoop,
    /// A program evaluates a flag that it may not read, and so always gets its default.
    DeniedFlag,
}

/// The names, in the program's language, of the calls that a warning recommends instead.
pub struct SuggestedCalls {
    /// The method that watches a value.
    pub watch_value: &'static str,
    /// The way to hold a lock for a block.
    pub with_lock: &'static str,
}

impl Pitfall {
    /// Returns whether it is still worth looking for this mistake, because this process has not logged it yet.
    pub fn is_unlogged(self) -> bool {
        LOGGED.load(Relaxed) & self.bit() == 0
    }

    /// Returns the line for the log, unless this process has had one for this mistake. `name` is the call's argument.
    pub fn take_warning(self, name: &[u8], suggested: &SuggestedCalls) -> Option<String> {
        let is_first = LOGGED.fetch_or(self.bit(), Relaxed) & self.bit() == 0;
        is_first.then(|| self.warning(&quoted_key(name), suggested))
    }

    fn bit(self) -> u32 {
        1 << self as u32
    }
}

/// Returns whether a client's key prefix looks like the address of a server, which the program has passed by mistake.
/// `localhost:2379` does, and `tenant:42` does not.
pub fn looks_like_address(prefix: &[u8]) -> bool {
    let Ok(text) = str::from_utf8(prefix) else {
        return false;
    };
    let endpoint = text.trim().split(',').next().unwrap_or_default();
    let endpoint = endpoint
        .strip_prefix("agent:")
        .unwrap_or(endpoint)
        .to_ascii_lowercase();

    let schemes = ["http://", "https://", "tcp://", "unix:/", "embedded:/"];
    if schemes.iter().any(|scheme| endpoint.starts_with(scheme)) || endpoint.ends_with(".sock") {
        return true;
    }

    let is_machine = |host: &str| {
        let address = host.trim_start_matches('[').trim_end_matches(']');
        host == "localhost" || address.parse::<std::net::IpAddr>().is_ok()
    };
    // `HOST:PORT` counts only if the host looks like a machine or a domain, or the port like etcd's 2379.
    match endpoint.rsplit_once(':') {
        Some((host, port)) if port.parse::<u16>().is_ok() && !host.contains('/') => {
            is_machine(host) || host.contains('.') || port.starts_with("2379")
        }
        _ => is_machine(&endpoint),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn addresses_differ_from_prefixes() {
        let addresses = "http://a:2379 HTTPS://a agent:http://a:1,http://b:1 unix:///run/c.sock /run/c.sock localhost \
            localhost:1 10.0.0.1 10.0.0.1:23790 [::1]:2379 config.example.org:443 etcd:2379 config1:23790 a:2379,b:2379";
        for address in addresses.split_whitespace() {
            assert!(looks_like_address(address.as_bytes()), "{address}");
        }
        for prefix in [
            "",
            "/shop/",
            "shop:",
            "tenant:42",
            "agent:7/",
            "/hosts/a.b:80",
            "example.org/",
        ] {
            assert!(!looks_like_address(prefix.as_bytes()), "{prefix}");
        }
    }
}
