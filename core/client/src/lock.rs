//! Distributed locks with increasing fencing tokens.

mod agent;
mod dependent;
mod in_use_marker;
mod keeper;
mod kind;
mod lease;
mod refusal;
mod revocation;
mod take;
mod value;

use std::any::Any;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use tokio::time::Instant;

use crate::client::Client;
use crate::data::keyspace::printable;
pub(crate) use crate::error::RESTORED;
use crate::error::{Error, ErrorKind, Result, lock_lost};
use crate::lock_holder::LockHolder;
use agent::AgentHold;
use cfgstore_vocabulary::StoreRevision;
use dependent::{Dependent, EndDependentsOnDrop};
pub(crate) use dependent::{Part, WeakLock};
pub use kind::LockKind;
use lease::LeaseHold;
pub(crate) use lease::{is_queue_entry, older_in_queue};
pub(crate) use refusal::LockOutcome;
pub use refusal::{LockRefusal, MAX_REPORTED_HOLDERS};
pub use value::MAX_HOLDER_BYTES;
pub(crate) use value::{describe_caller, holder_to_report, parse_holder};

/// No recipe's name may contain this, so the keys of one recipe never lie among those of another.
pub(crate) const SEPARATOR: &[u8] = b"##";

/// The recipes that no exclusive lock may name. `share` is missing, because released programs may use such a name.
const RESERVED_KINDS: [&str; 5] = ["rwlock", "semaphore", "latch", "barrier", "queue"];

/// How long a waiting caller leaves a stopping server alone before it asks again.
const RETRY_PAUSE: Duration = Duration::from_millis(50);

const RELEASED: &str = "it was released";

/// Options for acquiring a lock.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LockOptions {
    /// How long the lock stays held after its holder or agent crashes. Servers round up to whole seconds and
    /// enforce a minimum. Default: 10 s.
    pub ttl: Duration,
    /// Maximum time to wait while another client holds the lock. Default: zero.
    pub wait: Duration,
}

impl Default for LockOptions {
    fn default() -> LockOptions {
        LockOptions {
            ttl: Duration::from_secs(10),
            wait: Duration::ZERO,
        }
    }
}

/// A held lock. Dropping it releases it in the background, while [`Lock::release`] waits for confirmation.
///
/// Over a unix socket, the host's agent keeps the lock alive and releases it as soon as this process exits.
/// Otherwise a task of this client renews a lease, and the lock of a killed process expires after its time to
/// live. In both cases, the lock counts as lost before its lease can have expired.
pub struct Lock {
    name: String,
    key: Bytes,
    token: i64,
    granted_at: Option<StoreRevision>,
    /// The cluster that has granted the lock, or 0 if that is unknown.
    pub(crate) cluster_id: u64,
    /// Set while other locks may depend on this one. Declared before `hold`, so that they end first.
    anchor: Option<EndDependentsOnDrop>,
    hold: Option<Arc<Hold>>,
    /// Set in place of `hold` for a lock that rests on another one.
    dependent: Option<Box<Dependent>>,
    lost: Option<String>,
    /// The state of a reader-writer lock, which only that recipe knows.
    pub(crate) read_write: Option<Box<dyn Any + Send + Sync>>,
}

enum Hold {
    Agent(Box<AgentHold>),
    Lease(LeaseHold),
}

/// What a [`Lock`] is made of.
struct Taken {
    hold: Hold,
    key: Bytes,
    token: i64,
    granted_at: Option<StoreRevision>,
}

impl Client {
    /// Acquires the lock `name`, waiting for at most [`LockOptions::wait`]. A refusal has the
    /// [holder](Error::holder). Fails with [`ErrorKind::InvalidArgument`] if the name is in use as another
    /// [kind](LockKind) of lock.
    pub async fn lock(&self, name: impl AsRef<[u8]>, options: &LockOptions) -> Result<Lock> {
        let key = self.keyspace().lock(name.as_ref())?;
        check_outside_recipes(&key)?;
        let name = printable(name.as_ref());
        let refusal = match Lock::take_through_restarts(self, &name, &key, options).await? {
            Ok(lock) => return Ok(lock),
            Err(refusal) => refusal,
        };

        let holders = match refusal.holders {
            Some(holders) => holders,
            None => Box::pin(refusal::read_holder(self, &key, 0)).await,
        };
        Err(wait_timed_out(&name, options.wait, holder_to_report(&holders)))
    }

    /// Like [`Client::lock`], but uses `name` without any prefix, and this client renews the lease even over a
    /// unix socket. Returns `None` if another client still holds the lock after the wait.
    /// [`ErrorKind::Timeout`] means that the server did not respond.
    pub async fn lock_as_is(&self, name: Bytes, options: &LockOptions) -> Result<Option<Lock>> {
        let answer = self.lock_on_behalf(name, describe_caller(self)?, options).await?;
        Ok(answer.ok())
    }

    /// Like [`Client::lock_as_is`], for an agent. `holder` is the description that its caller has sent, or empty.
    pub async fn lock_on_behalf(
        &self,
        name: Bytes,
        holder: Bytes,
        options: &LockOptions,
    ) -> Result<std::result::Result<Lock, LockRefusal>> {
        if name.is_empty() {
            return Err(Error::invalid(
                cause!("the lock has no name").hint("name at least one byte"),
            ));
        }
        // An agent would release the lock when this process exits, which `Lock::leave` must prevent.
        let label = printable(&name);
        let taken = LeaseHold::acquire(self, &label, name, holder, options).await?;
        Ok(taken.map(|taken| Lock::new(label, taken)))
    }

    /// Takes over a lock of [`Client::lock_as_is`] after [`Lock::leave`]. Returns `None` if it has ended.
    pub async fn resume_lock(&self, name: &[u8], token: i64, lease: i64) -> Result<Option<Lock>> {
        let key = Bytes::from([name, format!("/{lease:x}").as_bytes()].concat());
        let taken = LeaseHold::resume(self, name, key, token, lease).await?;
        Ok(taken.map(|taken| Lock::new(printable(name), taken)))
    }
}

impl Lock {
    /// A caller loses its place in the queue when its own server restarts. It then queues again for the rest of its wait.
    async fn take_through_restarts(
        client: &Client,
        name: &str,
        key: &Bytes,
        options: &LockOptions,
    ) -> Result<LockOutcome<Lock>> {
        let started_at = Instant::now();
        let mut attempt = options.clone();
        loop {
            let error = match Lock::take(client, name.to_owned(), key.clone(), &attempt).await {
                Err(error) if error.code == Some(cfgstore_proto::ErrorCode::Disconnected) => error,
                outcome => return outcome,
            };

            attempt.wait = options.wait.saturating_sub(started_at.elapsed() + RETRY_PAUSE);
            if attempt.wait.is_zero() {
                return Err(error.with_hint("the server may be restarting, so take the lock again"));
            }
            tokio::time::sleep(RETRY_PAUSE).await;
        }
    }

    async fn take(
        client: &Client,
        name: String,
        key: Bytes,
        options: &LockOptions,
    ) -> Result<LockOutcome<Lock>> {
        let holder = describe_caller(client)?;
        let taken = match Lock::ask_agent(client, &name, &key, &holder, options).await {
            Some(taken) => taken?,
            None => LeaseHold::acquire(client, &name, key, holder, options).await?,
        };
        Ok(taken.map(|taken| Lock::new(name, taken)))
    }

    /// Returns a lock that only keeps a lease alive. The caller attaches keys to the lease and then calls
    /// [`Lock::set_fence`]. An agent needs a lock to hold, so `unique` must be a name that nobody else uses.
    /// `holder` is for a server that enters the caller into a reader-writer lock. Only an agent refuses.
    pub(crate) async fn for_lease(
        client: &Client,
        name: String,
        unique: Bytes,
        holder: &Bytes,
        ttl: Duration,
    ) -> Result<LockOutcome<Lock>> {
        let wait = client.options().call_timeout;
        let taken = match Lock::ask_agent(client, &name, &unique, holder, &LockOptions { ttl, wait }).await {
            Some(taken) => taken?,
            None => {
                lease::check_renewable(client, &name)?;
                Ok(Taken {
                    hold: Hold::Lease(LeaseHold::begin(client, ttl).await?),
                    key: unique,
                    token: 0,
                    granted_at: None,
                })
            }
        };
        // The recipe is granted later than its lease.
        Ok(taken.map(|taken| {
            Lock::new(
                name,
                Taken {
                    granted_at: None,
                    ..taken
                },
            )
        }))
    }

    /// Returns `None` if the options are valid but no agent serves the client's address.
    async fn ask_agent(
        client: &Client,
        name: &str,
        key: &Bytes,
        holder: &Bytes,
        options: &LockOptions,
    ) -> Option<Result<LockOutcome<Taken>>> {
        if options.ttl.is_zero() {
            return Some(Err(Error::invalid(
                "a lock needs a time to live of more than zero",
            )));
        }
        if !client.connections().endpoints()[0].is_unix() {
            return None;
        }
        match AgentHold::acquire(client, name, key.clone(), holder.clone(), options).await {
            Err(error) if error.kind == ErrorKind::Unsupported => None,
            taken => Some(taken),
        }
    }

    fn new(name: String, taken: Taken) -> Lock {
        Lock {
            name,
            key: taken.key,
            token: taken.token,
            granted_at: taken.granted_at,
            cluster_id: taken.granted_at.map_or(0, |granted| granted.cluster_id),
            anchor: None,
            hold: Some(Arc::new(taken.hold)),
            dependent: None,
            lost: None,
            read_write: None,
        }
    }

    /// Returns what keeps the lease alive, or `None` after the release.
    fn hold(&self) -> Option<Arc<Hold>> {
        self.hold.clone().or_else(|| self.dependent.as_ref()?.hold())
    }

    /// Sets the key that guards writes, and its create revision.
    pub(crate) fn set_fence(&mut self, key: Bytes, token: i64) {
        (self.key, self.token) = (key, token);
    }

    pub(crate) fn name(&self) -> &str {
        &self.name
    }

    /// Returns the fencing token, which is greater than that of every earlier holder. Pass it to the
    /// protected resource, which should reject smaller tokens.
    pub fn token(&self) -> i64 {
        self.token
    }

    /// Returns a revision that includes everything that earlier holders wrote. Recipes report
    /// none, and [`Client::store_revision`] is then such a revision. The token is not: it dates from before the wait.
    pub fn granted_at(&self) -> Option<StoreRevision> {
        self.granted_at
    }

    /// Returns the full key that exists while the lock is held. It is not relative to the client's prefix.
    pub fn key(&self) -> &[u8] {
        &self.key
    }

    /// Returns the lease id, or 0 after the release.
    pub fn lease(&self) -> i64 {
        match self.hold().as_deref() {
            Some(Hold::Lease(hold)) => hold.lease(),
            Some(Hold::Agent(hold)) => hold.lease,
            None => 0,
        }
    }

    /// Returns the time before which the lease cannot expire. After a loss, it is in the future only if the agent has
    /// crashed, and so has left the lease to expire.
    pub fn valid_until(&self) -> Instant {
        match self.hold().as_deref() {
            Some(Hold::Lease(hold)) => hold.valid_until(),
            Some(Hold::Agent(hold)) => hold.valid_until(),
            None => Instant::now(),
        }
    }

    /// Stops renewing a lock of [`Client::lock_as_is`] without releasing it, and returns its lease. The lock
    /// then lasts until the lease expires, unless [`Client::resume_lock`] takes it over.
    pub fn leave(mut self) -> i64 {
        let lease = self.lease();
        if let Some(Hold::Lease(hold)) = self.hold.take().as_deref() {
            hold.leave();
        }
        lease
    }

    /// Waits until the lock is lost and returns the reason. Never completes after the release. This method is
    /// cancel-safe.
    pub async fn lease_lost(&self) -> String {
        match self.main_lock_handle() {
            Some(shared) => Box::pin(shared.wait_until_ended(self.hold_lost())).await,
            None => self.hold_lost().await,
        }
    }

    /// Waits until the lock's key is deleted, as by the revocation of its lease, which [`Lock::lease_lost`] notices only
    /// at the next renewal. Never completes for a lock that an agent keeps, because the agent reports that as a loss.
    pub async fn key_deleted(&self) {
        if let Some(Hold::Lease(hold)) = self.hold().as_deref()
            && hold.wait_for_deletion(&self.key, self.token).await.is_ok()
        {
            return;
        }
        // Without a watch, the lock still ends with its lease.
        std::future::pending().await
    }

    async fn hold_lost(&self) -> String {
        match self.hold().as_deref() {
            Some(Hold::Lease(hold)) => hold.wait_until_lost().await,
            Some(Hold::Agent(hold)) => hold.wait_until_lost().await,
            None => std::future::pending().await,
        }
    }

    /// Like [`Lock::lease_lost`], but returns an error of kind [`ErrorKind::LockLost`].
    pub async fn lost(&mut self) -> Error {
        let reason = self.lease_lost().await;
        lock_lost(&self.name, self.lost.get_or_insert(reason))
    }

    /// Returns whether [`Lock::check`] succeeds.
    pub fn is_held(&mut self) -> bool {
        self.check().is_ok()
    }

    /// Fails with [`ErrorKind::LockLost`] unless local state shows that the lock is held. Does not wait for the
    /// server. A failure is final, so prefer [`Lock::confirm`] in a process that may have been paused.
    pub fn check(&mut self) -> Result<()> {
        if self.lost.is_none() {
            self.lost = match self.hold().as_deref() {
                Some(Hold::Agent(hold)) => self.propagate_loss(hold.lost()),
                Some(Hold::Lease(hold)) => self.propagate_loss(hold.lost()),
                None => self.propagate_loss(None).or_else(|| Some(RELEASED.to_owned())),
            };
        }
        self.known_loss()
    }

    /// Like [`Lock::check`], but if this process did not run for so long that its knowledge has expired, it
    /// first waits for the agent, which has kept the lock meanwhile.
    pub async fn confirm(&mut self) -> Result<()> {
        self.lost = self.lost.take().or_else(|| self.propagate_loss(None));
        let hold = self.hold();
        let (Some(Hold::Agent(hold)), None) = (hold.as_deref(), &self.lost) else {
            return self.check();
        };
        let seen = hold.confirm().await.err();
        self.lost = self.propagate_loss(seen);
        self.known_loss()
    }

    /// Ends the lock in the background, and fails with its loss.
    pub(crate) fn give_up(&mut self, reason: String) -> Result<()> {
        self.lost.get_or_insert(reason);
        self.known_loss()
    }

    fn known_loss(&self) -> Result<()> {
        let Some(reason) = &self.lost else {
            return Ok(());
        };
        // An agent or a renewal that recovers would otherwise keep the lock for a holder that has given it up.
        match self.hold().as_deref() {
            Some(Hold::Agent(hold)) => hold.give_up(),
            Some(Hold::Lease(hold)) => hold.give_up(),
            None => {}
        }
        Err(lock_lost(&self.name, reason))
    }

    /// Releases the lock and waits for confirmation. Fails with [`ErrorKind::LockLost`] if the lock was
    /// already lost. After any other failure, the agent or a task of this client finishes the release. A second call
    /// does nothing.
    pub async fn release(&mut self) -> Result<()> {
        if self.hold.is_none() && self.dependent.is_none() {
            return Ok(());
        }
        let held = self.confirm().await;
        self.lost = None;
        if let Some(part) = self.dependent.take().and_then(|dependent| dependent.part) {
            held?;
            return part.give_up().await;
        }
        self.anchor = None;
        match self.hold.take().as_deref() {
            Some(Hold::Agent(hold)) if held.is_ok() => hold.release(&self.name).await,
            Some(Hold::Lease(hold)) => {
                let had_lease = held.and(hold.release().await)?;
                if !had_lease {
                    return Err(lock_lost(&self.name, "its lease has expired or was revoked"));
                }
                Ok(())
            }
            // A silent agent would not respond. It will see the closed connection when it recovers.
            _ => held,
        }
    }
}

impl std::fmt::Debug for Lock {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Lock")
            .field("name", &self.name)
            .field("token", &self.token)
            .finish()
    }
}

pub(crate) fn inherited(name: &str) -> Error {
    let message = format!("lock {name} belongs to the process that took it, not to its forked child");
    Error::new(ErrorKind::LockLost, message)
}

pub(crate) fn no_response(name: &str) -> Error {
    let message = cause!("lock {name}: the server did not respond in time").hint("try again");
    Error::new(ErrorKind::Unavailable, message)
}

fn wait_timed_out(name: &str, wait: Duration, holder: Option<LockHolder>) -> Error {
    let message = format!("lock {name} is held by another client; {}", waited(wait));
    Error::new(ErrorKind::Timeout, message).busy(holder)
}

/// Describes a wait for an error message.
pub(crate) fn waited(wait: Duration) -> String {
    match wait {
        Duration::ZERO => "did not wait".to_owned(),
        wait => format!("waited {:.1} s", wait.as_secs_f64()),
    }
}

/// Converts to milliseconds, rounding up so that a non-zero duration never becomes 0.
fn millis(duration: Duration) -> u64 {
    let rounded_up = duration.as_nanos().div_ceil(1_000_000);
    rounded_up.try_into().unwrap_or(u64::MAX)
}

/// Refuses the full name of an exclusive lock whose keys would lie among those of a recipe. The recipe would
/// take them for its own, and could delete them.
fn check_outside_recipes(lock: &[u8]) -> Result<()> {
    let after_separators = (0..lock.len()).filter_map(|start| lock[start..].strip_prefix(SEPARATOR));
    for rest in after_separators {
        let segment = rest.split(|&byte| byte == b'/').next();
        if let Some(kind) = RESERVED_KINDS
            .iter()
            .find(|kind| segment == Some(kind.as_bytes()))
        {
            return Err(Error::invalid(
                cause!("the lock's name or its prefix contains \"##{kind}\", which is reserved")
                    .hint("choose another name"),
            ));
        }
    }
    Ok(())
}
