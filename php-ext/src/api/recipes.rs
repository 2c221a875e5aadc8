//! `Cfgstore\LeaderLatch`, `Cfgstore\DoubleBarrier`, `Cfgstore\Job` and `Cfgstore\Share`. Each of them lasts as long as
//! its lock.

use std::rc::Rc;
use std::time::Duration;

use cfgstore_client::{self as client, LockOptions, blocking};
use cfgstore_local::Writes;
use ext_php_rs::{php_class, php_impl};

use super::lock::{self, Lock, LockState, Tenure};
use super::session::Session;
use crate::engine::arguments::Optional;
use crate::engine::class::{Class, Object, init_properties};
use crate::engine::convert::{Converted, Map, Return, ToPhp, convert, method};
use crate::engine::json::Stored;
use crate::engine::protect;
use crate::failure::{Failure, Result};
use crate::module::globals;

#[php_class]
#[php(name = "Cfgstore\\LeaderLatch")]
#[derive(Default)]
pub struct LeaderLatch {
    held: Option<Held<client::LeaderLatch>>,
}

#[php_class]
#[php(name = "Cfgstore\\DoubleBarrier")]
#[derive(Default)]
pub struct DoubleBarrier {
    held: Option<Held<client::DoubleBarrier>>,
}

#[php_class]
#[php(name = "Cfgstore\\Job")]
#[derive(Default)]
pub struct Job {
    held: Option<Held<client::Job>>,
}

#[php_class]
#[php(name = "Cfgstore\\Share")]
#[derive(Default)]
pub struct Share {
    held: Option<Held<blocking::Share>>,
}

/// A recipe with its lock. Nothing here is borrowed mutably during a wait, so signal handlers may use it.
struct Held<T> {
    recipe: T,
    lock: Rc<LockState>,
    session: Session,
}

impl<T> Held<T> {
    fn new(session: Session, (lock, recipe): (blocking::Lock, T)) -> Held<T> {
        let lock = LockState::new(&session, lock);
        Held {
            recipe,
            lock,
            session,
        }
    }

    fn of(held: &Option<Held<T>>) -> Result<&Held<T>> {
        held.as_ref()
            .ok_or_else(|| Failure::of_class("Error", r"The object was not created by Cfgstore\Client"))
    }

    /// Makes the recipe's last call, and ends the lock if the call succeeds.
    fn finish(
        &self,
        wait: Duration,
        call: impl AsyncFnOnce(client::Client, &T) -> client::Result<()>,
    ) -> Result {
        self.lock.check_not_released()?;
        self.session.call_waiting(wait, |client| {
            client.run(async |client| call(client, &self.recipe).await)
        })?;
        self.lock.discard();
        Ok(())
    }
}

pub fn register() -> ext_php_rs::error::Result<()> {
    Class::register_native::<LeaderLatch>(|_| ())?;
    Class::register_native::<DoubleBarrier>(|_| ())?.declare_readonly::<Object<Lock>>("lock");
    Class::register_native::<Share>(|_| ())?;
    let job = Class::register_native::<Job>(|_| ())?;
    job.declare_readonly::<String>("id");
    job.declare_readonly::<i64>("attempts");
    job.declare_readonly::<Object<Lock>>("lock");
    Ok(())
}

impl LeaderLatch {
    pub fn start(session: Session, name: &[u8], id: &[u8], ttl: f64) -> Result<Object<LeaderLatch>> {
        let (name, options) = (session.full_name(name)?, lock::options(ttl, 0.0)?);
        let started = session.call(|client| client.leader_latch(&name, id, options.ttl))?;
        Object::new(LeaderLatch {
            held: Some(Held::new(session, started)),
        })
    }
}

#[php_impl]
impl LeaderLatch {
    #[php(defaults(wait = 0.0))]
    fn await_leadership(&self, wait: Optional<f64>) -> Return<Option<Object<Lock>>> {
        method(|| {
            let (held, wait) = (Held::of(&self.held)?, lock::duration("wait", wait.0)?);
            held.lock.check()?;
            if !held
                .session
                .call_waiting(wait, |client| client.await_leadership(&held.recipe, wait))?
            {
                return Ok(None);
            }
            held.session.catch_up()?;
            held.lock.check()?;
            globals().locks.callers.add(&held.lock, b"", Tenure::Leader)?;
            held.lock.to_object().map(Some)
        })
    }

    fn close(&self) -> Return {
        method(|| Held::of(&self.held)?.lock.release())
    }
}

impl DoubleBarrier {
    pub fn enter(
        session: Session,
        name: &[u8],
        parties: i64,
        options: LockOptions,
    ) -> Result<Object<DoubleBarrier>> {
        let name = session.full_name(name)?;
        let entered = session.call_waiting(options.wait, |client| {
            client.double_barrier(&name, parties, &options)
        })?;
        session.catch_up()?;
        let held = Held::new(session, entered);
        let lock = held.lock.to_object()?;
        let object = Object::new(DoubleBarrier { held: Some(held) })?;
        protect(|| init_properties(&object.0, [lock.to_php()]))?;
        Ok(object)
    }
}

#[php_impl]
impl DoubleBarrier {
    #[php(defaults(wait = 60.0))]
    fn leave(&self, wait: Optional<f64>) -> Return {
        method(|| {
            let (held, wait) = (Held::of(&self.held)?, lock::duration("wait", wait.0)?);
            held.finish(wait, async |client, barrier| {
                client.leave_barrier(barrier, wait).await
            })?;
            held.session.catch_up()
        })
    }
}

impl Job {
    pub fn take(session: Session, queue: &[u8], options: LockOptions) -> Result<Option<Object<Job>>> {
        let queue = session.full_name(queue)?;
        let Some(taken) = session.call_waiting(options.wait, |client| client.take_job(&queue, &options))?
        else {
            return Ok(None);
        };
        session.catch_up()?;
        let held = Held::new(session, taken);
        let (id, attempts, lock) = (held.recipe.id(), held.recipe.attempts(), held.lock.to_object()?);
        let object = Object::new(Job { held: Some(held) })?;
        protect(|| init_properties(&object.0, [id.to_php(), attempts.to_php(), lock.to_php()]))?;
        Ok(Some(object))
    }
}

#[php_impl]
impl Job {
    fn value(&self) -> Return<Stored> {
        method(|| Ok(Stored::Bytes(Held::of(&self.held)?.recipe.payload()?.clone())))
    }

    fn complete(&self) -> Return {
        method(|| {
            Held::of(&self.held)?.finish(Duration::ZERO, async |client, job| client.complete_job(job).await)
        })
    }

    fn release(&self) -> Return {
        method(|| Held::of(&self.held)?.lock.release())
    }
}

impl Share {
    pub fn join(session: Session, name: &[u8], parts: i64, standbys: i64, ttl: f64) -> Result<Object<Share>> {
        let (name, ttl) = (session.full_name(name)?, lock::duration("ttl", ttl)?);
        let joined = session.call(|client| client.share(&name, parts, standbys, ttl))?;
        Object::new(Share {
            held: Some(Held::new(session, joined)),
        })
    }
}

#[php_impl]
impl Share {
    #[php(defaults(wait = 0.0))]
    fn rebalance(&self, wait: Optional<f64>) -> Return<Converted<Map<'static>>> {
        method(|| {
            let (Held { recipe, session, .. }, wait) =
                (Held::of(&self.held)?, lock::duration("wait", wait.0)?);
            let client::Assignment { parts, revision } =
                session.call_waiting(wait, |_| recipe.rebalance(wait))?;
            session.follow_others(revision);
            // PHP turns these keys into integers.
            let numbers: Vec<String> = parts.iter().map(|(part, _)| part.to_string()).collect();
            let mut locks = Vec::new();
            for (number, (_, lock)) in numbers.iter().zip(parts) {
                locks.push((
                    number.as_bytes(),
                    LockState::unbound(session, lock).to_object()?.0,
                ));
            }
            convert(&Map(&locks)).map(Converted::new)
        })
    }

    fn standby_parts(&self) -> Return<Vec<i64>> {
        method(|| {
            let held = Held::of(&self.held)?;
            held.lock.check()?;
            Ok(held.recipe.standby_parts()?)
        })
    }

    fn close(&self) -> Return {
        method(|| Held::of(&self.held)?.lock.release())
    }
}
