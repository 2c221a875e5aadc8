//! Limits on password guessing.
//!
//! Only failed logins count, and a login is refused only because of failures from its own address. An attacker
//! therefore cannot lock a user out elsewhere. The same wrong password counts once: repeating it tells an attacker
//! nothing, and a program that still has the old password must not lock out those that have the new one.

use std::hash::{BuildHasher, Hash, RandomState};
use std::net::SocketAddr;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use cfgstore_common::IgnorePoison;
use cfgstore_server_base::errors;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::time::Instant;
use tonic::Status;

use super::recent::Recent;

/// The period for which failures are counted, from the first one.
const WINDOW: Duration = Duration::from_secs(60);
/// Maximum number of failures of one user at one address.
const MAX_PAIR_FAILURES: u32 = 10;
/// After this many failures at one address, only users who have logged in from there may try.
const MAX_ADDRESS_FAILURES: u32 = 100;
/// After this many failures of one user, each address has a single attempt.
const MAX_USER_FAILURES: u32 = 100;

/// The recent logins at this member. Users and addresses are stored as keyed hashes, whose size is fixed.
pub(crate) struct LoginLimits {
    hasher: RandomState,
    turns_per_address: usize,
    logins: Arc<Mutex<Logins>>,
}

#[derive(Default)]
struct Logins {
    failures: Recent<u64, Failures>,
    /// The pairs of user and address that have logged in.
    known: Recent<u64, ()>,
    /// The guesses that have failed.
    wrong: Recent<u64, ()>,
    turns: Recent<u64, Arc<Semaphore>>,
}

#[derive(Clone, Copy)]
struct Failures {
    count: u32,
    until: Instant,
}

#[derive(Clone, Copy)]
struct Keys {
    user: u64,
    address: u64,
    pair: u64,
    guess: u64,
}

/// The permission to check one password.
pub(crate) struct Attempt {
    keys: Keys,
    logins: Arc<Mutex<Logins>>,
    _turn: OwnedSemaphorePermit,
}

impl LoginLimits {
    /// One address may have `turns_per_address` attempts in progress. Its other logins wait, so they do not
    /// fill the queue of the hashing threads.
    pub fn new(turns_per_address: usize) -> LoginLimits {
        LoginLimits {
            hasher: RandomState::new(),
            turns_per_address,
            logins: Arc::default(),
        }
    }

    /// Waits for a turn of the address. Fails with `ResourceExhausted` if a limit is reached. `guess` is all that
    /// decides whether the attempt succeeds.
    pub async fn attempt(&self, user: &str, address: &str, guess: impl Hash) -> Result<Attempt, Status> {
        let keys = self.keys(user, address, guess);
        let turns = {
            let mut logins = self.logins.lock().ignore_poison();
            logins.check(keys)?;
            let turns = logins.turns.get(&keys.address).cloned();
            let turns = turns.unwrap_or_else(|| Arc::new(Semaphore::new(self.turns_per_address)));
            logins.turns.insert(keys.address, turns.clone());
            turns
        };
        let turn = turns.acquire_owned().await.map_err(|_| errors::stopped())?;
        // Guesses that were sent together have all passed the first check.
        self.logins.lock().ignore_poison().check(keys)?;
        Ok(Attempt {
            keys,
            logins: self.logins.clone(),
            _turn: turn,
        })
    }

    fn keys(&self, user: &str, address: &str, guess: impl Hash) -> Keys {
        let address = match address
            .parse()
            .map(|socket: SocketAddr| socket.ip().to_canonical())
        {
            Ok(ip) => self.hasher.hash_one(("ip", ip)),
            Err(_) => self.hasher.hash_one(("local", address)),
        };
        Keys {
            user: self.hasher.hash_one(("user", user)),
            address,
            pair: self.hasher.hash_one(("pair", user, address)),
            guess: self.hasher.hash_one(("guess", user, address, guess)),
        }
    }
}

impl Logins {
    fn failures(&mut self, key: u64) -> Failures {
        let now = Instant::now();
        match self.failures.get(&key) {
            Some(failures) if now < failures.until => *failures,
            _ => Failures {
                count: 0,
                until: now + WINDOW,
            },
        }
    }

    fn check(&mut self, keys: Keys) -> Result<(), Status> {
        let is_attacked = self.failures(keys.user).count >= MAX_USER_FAILURES;
        let allowed = if is_attacked { 1 } else { MAX_PAIR_FAILURES };
        let is_guessing = self.failures(keys.address).count >= MAX_ADDRESS_FAILURES;
        if self.failures(keys.pair).count >= allowed || (is_guessing && self.known.get(&keys.pair).is_none())
        {
            return Err(errors::too_many_requests());
        }
        Ok(())
    }
}

impl Attempt {
    /// Returns whether the same guess from this address has failed before.
    pub fn is_known_to_fail(&self) -> bool {
        self.logins
            .lock()
            .ignore_poison()
            .wrong
            .get(&self.keys.guess)
            .is_some()
    }

    /// Records the result. A success resets no count, because an attacker may share the user's address.
    pub fn finish(self, succeeded: bool) {
        let mut logins = self.logins.lock().ignore_poison();
        if succeeded {
            return logins.known.insert(self.keys.pair, ());
        }
        if logins.wrong.get(&self.keys.guess).is_some() {
            return;
        }
        logins.wrong.insert(self.keys.guess, ());
        for key in [self.keys.user, self.keys.address, self.keys.pair] {
            let mut failures = logins.failures(key);
            failures.count += 1;
            logins.failures.insert(key, failures);
        }
    }
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt;

    use super::*;

    /// Returns whether the password would be checked.
    async fn tries(limits: &LoginLimits, user: &str, host: u32, is_right: bool) -> bool {
        let address = format!("10.0.0.{host}:{}", rand::random::<u16>());
        let attempt = limits.attempt(user, &address, rand::random::<u64>()).await;
        attempt.map(|attempt| attempt.finish(is_right)).is_ok()
    }

    #[tokio::test(start_paused = true)]
    async fn failures_block_one_user_at_one_address_for_a_while() {
        let limits = LoginLimits::new(1);
        for _ in 0..MAX_PAIR_FAILURES {
            assert!(tries(&limits, "a", 1, true).await && tries(&limits, "a", 1, false).await);
        }
        assert!(!tries(&limits, "a", 1, true).await);
        assert!(tries(&limits, "a", 2, true).await && tries(&limits, "b", 1, true).await);
        tokio::time::advance(WINDOW).await;
        assert!(tries(&limits, "a", 1, true).await);
    }

    #[tokio::test(start_paused = true)]
    async fn an_address_that_tries_many_users_keeps_only_its_known_users() {
        let limits = LoginLimits::new(1);
        assert!(tries(&limits, "known", 1, true).await);
        for user in 0..MAX_ADDRESS_FAILURES {
            assert!(tries(&limits, &user.to_string(), 1, false).await);
        }
        assert!(!tries(&limits, "new", 1, true).await);
        assert!(tries(&limits, "known", 1, true).await);
    }

    #[tokio::test(start_paused = true)]
    async fn an_attack_from_many_addresses_is_slowed_and_locks_nobody_out() {
        let limits = LoginLimits::new(1);
        for host in 0..MAX_USER_FAILURES {
            assert!(tries(&limits, "a", host, false).await);
        }
        assert!(!tries(&limits, "a", 0, false).await);
        for _ in 0..1_000 {
            assert!(tries(&limits, "a", 200, true).await);
        }
    }

    #[tokio::test]
    async fn the_same_guess_counts_once_also_if_it_is_sent_at_the_same_time() {
        let (limits, mut attempts) = (LoginLimits::new(100), Vec::new());
        for _ in 0..2 * MAX_PAIR_FAILURES {
            attempts.push(limits.attempt("a", "10.0.0.1:1", "old").await.unwrap());
        }
        attempts.into_iter().for_each(|attempt| attempt.finish(false));
        for (address, guess, is_known) in [
            ("10.0.0.1:2", "old", true),
            ("10.0.0.1:2", "new", false),
            ("10.0.0.2:1", "old", false),
        ] {
            assert_eq!(
                limits
                    .attempt("a", address, guess)
                    .await
                    .unwrap()
                    .is_known_to_fail(),
                is_known
            );
        }
    }

    #[tokio::test]
    async fn an_address_waits_only_for_its_own_attempts() {
        let limits = LoginLimits::new(1);
        let _running = limits.attempt("a", "10.0.0.1:1", "").await.unwrap();
        assert!(tries(&limits, "b", 1, true).now_or_never().is_none());
        assert!(tries(&limits, "b", 2, true).await);
    }
}
