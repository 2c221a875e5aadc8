//! What a caller's locks mean for its writes, and for its next lock.
//!
//! A *caller* is a request, job, thread, task or fiber. Each language decides who that is, and keeps a [`Claim`] beside
//! each of its locks. From then until the release, the lock *fences* the caller's writes of keys under the same login:
//! they are conditional on the lock. A lost lock goes on fencing, so that all later writes fail too.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};
use std::time::Instant;

use cfgstore_client::blocking::{Client, Lock, Mode};
use cfgstore_client::{Error, ErrorKind, Fence, FencingLock, Message, Options, Result};

/// What the rules know of one lock. An upgrade or a downgrade changes none of it.
#[derive(Debug)]
pub struct Claim {
    name: String,
    lock: FencingLock,
    /// They say as whom, and at which store, the lock was taken.
    options: Options,
    /// The id that the lock's store had when it was last asked, or 0.
    later_cluster_id: AtomicU64,
    /// The id of the last store that has turned out to be another one, or 0.
    foreign_cluster_id: AtomicU64,
    /// A forked child does not hold its parent's locks.
    process: u32,
    is_ended: AtomicBool,
    is_dropped: AtomicBool,
}

/// A language's handle of a lock.
pub trait CallerLock {
    /// Returns the claim that was made when the lock was taken.
    fn claim(&self) -> &Claim;

    /// See [`Lock::check`]. It succeeds while an upgrade or a downgrade has taken the lock out.
    fn check(&self) -> Result<()>;
}

/// The locks of a caller at one moment, oldest first. Its methods may wait for a server.
pub struct CallerLocks<L>(Vec<L>);

impl Claim {
    /// Makes the claim for a lock that this process has just taken.
    pub fn new(lock: &Lock) -> Claim {
        Claim {
            name: lock.name().to_owned(),
            lock: lock.for_fence(),
            options: lock.client_options().clone(),
            later_cluster_id: AtomicU64::new(0),
            foreign_cluster_id: AtomicU64::new(0),
            process: std::process::id(),
            is_ended: AtomicBool::new(false),
            is_dropped: AtomicBool::new(false),
        }
    }

    /// Stops the fencing. Every release does that, also one that fails.
    pub fn end(&self) {
        self.is_ended.store(true, Relaxed);
    }

    /// Returns whether the lock was released, or lost and taken again.
    pub fn is_ended(&self) -> bool {
        self.is_ended.load(Relaxed)
    }

    /// Notes that the program has no object left with which it could release the lock.
    pub fn mark_dropped(&self) {
        self.is_dropped.store(true, Relaxed);
    }

    /// Returns whether [`Claim::mark_dropped`] was called.
    pub fn is_dropped(&self) -> bool {
        self.is_dropped.load(Relaxed)
    }

    /// Returns whether the lock is in the store of `client`. If their addresses differ, the cluster's id decides, for
    /// which a client that has not written yet needs a call.
    pub fn is_in_store_of(&self, client: &Client) -> Result<bool> {
        let options = client.options();
        if self.options.address == options.address && self.options.data_dir == options.data_dir {
            return Ok(true);
        }
        let known_ids = [self.lock.cluster_id, self.later_cluster_id.load(Relaxed)];
        Ok(known_ids.contains(&cluster_id_of(client)?))
    }

    /// Returns whether the lock's address now leads to the store of `client`. It asks once for each store.
    fn has_moved_to_store_of(&self, client: &Client) -> Result<bool> {
        let cluster_id = cluster_id_of(client)?;
        if cluster_id == self.foreign_cluster_id.load(Relaxed) {
            return Ok(false);
        }
        match Client::new(self.options.clone(), Mode::NoThread)?.store_revision() {
            Ok(now) if now.cluster_id == cluster_id => {
                self.later_cluster_id.store(cluster_id, Relaxed);
                Ok(true)
            }
            Err(error) if error.kind == ErrorKind::Canceled => Err(error),
            // The outage of one store must not stop the writes to another.
            _ => {
                self.foreign_cluster_id.store(cluster_id, Relaxed);
                Ok(false)
            }
        }
    }

    /// Returns the folder of the lock's key, which all holders of one name and kind share.
    fn queue(&self) -> &[u8] {
        let key = &self.lock.key;
        &key[..key.iter().rposition(|&byte| byte == b'/').unwrap_or(0)]
    }
}

fn has_login_of(lock: &impl CallerLock, client: &Client) -> Result<bool> {
    let (claim, options) = (lock.claim(), client.options());
    let user = user_of(&claim.options);
    // The client certificate counts only without a user.
    if user != user_of(options) || (user.is_none() && claim.options.tls.cert_file != options.tls.cert_file) {
        return Ok(false);
    }
    if claim.is_in_store_of(client)? {
        return Ok(true);
    }
    // A restore ends the lock, and gives its store a new id.
    let is_id_in_doubt = claim.lock.cluster_id == 0 || is_loss(lock.check())?;
    Ok(is_id_in_doubt && claim.has_moved_to_store_of(client)?)
}

fn cluster_id_of(client: &Client) -> Result<u64> {
    match client.cluster_id() {
        0 => Ok(client.store_revision()?.cluster_id),
        known => Ok(known),
    }
}

fn user_of(options: &Options) -> Option<&str> {
    Some(&options.credentials.as_ref()?.user)
}

impl<L: CallerLock> FromIterator<L> for CallerLocks<L> {
    fn from_iter<I: IntoIterator<Item = L>>(locks: I) -> CallerLocks<L> {
        let mut locks = Vec::from_iter(locks);
        if !locks.is_empty() {
            let process = std::process::id();
            locks.retain(|lock| lock.claim().process == process && !lock.claim().is_ended());
        }
        CallerLocks(locks)
    }
}

impl<L: CallerLock> CallerLocks<L> {
    /// Returns whether the caller has no lock that fences.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Refuses a further lock, of any name, while the caller holds one whose object it has dropped. A program that
    /// counts on a variable's scope would otherwise pile up locks unnoticed. `cure` names the language's calls.
    pub fn check_none_dropped(&self, cure: &str) -> Result<()> {
        for lock in self.0.iter().filter(|lock| lock.claim().is_dropped()) {
            if !is_loss(lock.check())? {
                let name = &lock.claim().name;
                let cause = format!("lock {name} is still held, although its object was dropped");
                let message = Message::new(cause).hint(cure);
                return Err(Error::new(ErrorKind::InvalidArgument, message));
            }
        }
        Ok(())
    }

    /// Ends the claims of the lost locks that the caller has taken again as `new`, through `client`.
    pub fn end_replaced(&self, new: &Claim, client: &Client) -> Result<()> {
        let mut unsure = Vec::new();
        for lock in self.0.iter().filter(|lock| lock.claim().queue() == new.queue()) {
            if !has_login_of(lock, client)? {
                continue;
            }
            if is_loss(lock.check())? {
                lock.claim().end();
            } else {
                unsure.push(lock.claim());
            }
        }

        // These are further permits or read locks, unless the news of their loss is still on its way.
        let is_any_lost = |claims: &[&Claim]| {
            let fence = claims.iter().map(|claim| claim.lock.clone()).collect();
            is_loss(client.run(async |client| client.fenced(fence).confirm_fence().await))
        };
        if !unsure.is_empty() && is_any_lost(&unsure)? {
            for claim in unsure {
                if is_any_lost(&[claim])? {
                    claim.end();
                }
            }
        }
        Ok(())
    }

    /// Returns the locks on which a write through `client` depends. Fails with [`ErrorKind::LockLost`] if this process
    /// knows of a loss already.
    pub fn fence(&self, client: &Client) -> Result<Fence> {
        let mut fence = Fence::new();
        for lock in &self.0 {
            if !has_login_of(lock, client)? {
                continue;
            }
            match lock.check() {
                Ok(()) => fence.push(lock.claim().lock.clone()),
                // Another thread has released it meanwhile.
                Err(_) if lock.claim().is_ended() => {}
                Err(error) => return Err(error),
            }
        }
        Ok(fence)
    }
}

fn is_loss(checked: Result<()>) -> Result<bool> {
    match checked {
        Err(error) if error.kind == ErrorKind::LockLost => Ok(true),
        checked => checked.map(|()| false),
    }
}

/// Releases a lock whose work has just ended, and fails with [`ErrorKind::LockLost`] unless it was valid until then.
///
/// A release that merely fails is not the work's failure: the agent finishes it, or the lease expires. An error would
/// make the caller repeat work that is done.
pub fn release_after_work(lock: &mut Lock, release: impl FnOnce(&mut Lock) -> Result<()>) -> Result<()> {
    // A process without a thread learns of renewals only when it asks.
    let was_valid = if Instant::now() < lock.valid_until() {
        Ok(())
    } else {
        lock.check()
    };
    let valid_until = lock.valid_until();
    let released = release(lock);
    was_valid?;
    match released {
        Err(error) if error.kind == ErrorKind::Canceled => Err(error),
        // The lease cannot have expired yet, so the lock was taken away, which may have happened during the work.
        Err(error) if error.kind == ErrorKind::LockLost && Instant::now() < valid_until => Err(error),
        _ => Ok(()),
    }
}
