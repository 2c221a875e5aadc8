//! Limits the connections of each unix user, so that one user cannot lock the others out of a socket.
//!
//! A user gets another connection only while it has no more than remain free. One user can therefore take half
//! of the slots, and a second one half of the rest.

use std::collections::HashMap;
use std::collections::hash_map::Entry;
use std::sync::{Arc, Mutex};
use std::time::Instant;

use cfgstore_common::IgnorePoison;

use crate::net::per_address::LOG_INTERVAL;

/// The unix users that have connections in one pool of slots.
#[derive(Debug, Default)]
pub(super) struct UserLimits(Arc<Mutex<State>>);

#[derive(Debug, Default)]
struct State {
    connections: HashMap<u32, usize>,
    logged: Option<Instant>,
}

/// Counts one connection until it is dropped.
#[derive(Debug)]
pub(super) struct Counted {
    state: Arc<Mutex<State>>,
    uid: u32,
}

impl UserLimits {
    /// Returns `None` if the user has reached its limit.
    pub fn admit(&self, uid: u32, free_slots: usize) -> Option<Counted> {
        let mut state = self.0.lock().ignore_poison();
        let connections = state.connections.entry(uid).or_default();
        if *connections <= free_slots {
            *connections += 1;
            return Some(Counted {
                state: self.0.clone(),
                uid,
            });
        }
        if state.logged.is_none_or(|logged| logged.elapsed() >= LOG_INTERVAL) {
            state.logged = Some(Instant::now());
            tracing::warn!(
                uid,
                "closing new connections of a unix user that has more than remain free for the others"
            );
        }
        None
    }
}

impl Drop for Counted {
    fn drop(&mut self) {
        let mut state = self.state.lock().ignore_poison();
        if let Entry::Occupied(mut connections) = state.connections.entry(self.uid) {
            *connections.get_mut() -= 1;
            if *connections.get() == 0 {
                connections.remove();
            }
        }
    }
}
