//! The semaphore. Its holders are the participants that have left [`WAITING`].

use std::time::Duration;

use super::holders::fetch_permit_holder;
use super::keys::{Keys, PARTICIPANTS, WAITING};
use super::mismatch::{check_kind, check_permits, set_of_permits};
use super::participant::{Participant, admitted_or};
use super::requests::{Step, delete, single, written_at};
use super::waiter::Waiter;
use crate::client::Client;
use crate::error::{Error, Result};
use crate::lock::{Lock, LockKind, LockOptions, describe_caller};

impl Client {
    /// Acquires one of the `permits` of the semaphore `name`, in order of arrival. Fails with
    /// [`Timeout`](crate::ErrorKind::Timeout) after [`LockOptions::wait`], and at once with
    /// [`InvalidArgument`](crate::ErrorKind::InvalidArgument) if a present caller has passed another number, or uses the
    /// name for another [kind](LockKind) of lock.
    pub async fn semaphore(&self, name: &[u8], permits: i64, options: &LockOptions) -> Result<Lock> {
        if permits < 1 {
            return Err(Error::invalid(format!(
                "permits is {permits}; a semaphore needs at least 1"
            )));
        }
        let keys = Keys::new(self, "semaphore", name)?;
        let caller = describe_caller(self)?;
        let sets = [WAITING, &set_of_permits(permits)];
        let (lock, me) = Participant::join(self, keys, options.ttl, &sets, &caller).await?;

        let permit = Box::pin(async {
            let (permit, (), ()) = tokio::try_join!(
                take_permit(self, &me, permits, options.wait),
                check_permits(self, &me, permits, options.wait),
                check_kind(self, &me, LockKind::ReadWrite, options.wait),
            )?;
            Ok(permit)
        });
        let holder = Box::pin(fetch_permit_holder(self, &me.keys, me.lease));
        match admitted_or(lock, permit, holder).await? {
            Ok((lock, ())) => Ok(lock),
            Err(holder) => Err(me.keys.timed_out("no permit is free", options.wait).busy(holder)),
        }
    }
}

async fn take_permit(client: &Client, me: &Participant, permits: i64, wait: Duration) -> Result<Option<()>> {
    let mut waiter = Waiter::new(client, me, wait);
    loop {
        let [all, waiting] = waiter
            .read([me.keys.count(PARTICIPANTS), me.ahead(WAITING, permits)])
            .await?;
        let holders = all.count - waiting.count;
        // Everyone leaves a permit for each older waiter, so nobody can take this one before the write below.
        if holders + (waiting.kvs.len() as i64) < permits {
            break;
        }
        if !waiter.changed_in_turn(&waiting, PARTICIPANTS).await? {
            return Ok(None);
        }
    }
    let step = Step {
        conditions: vec![written_at(me.entry(WAITING), me.ticket)],
        writes: vec![delete(single(me.entry(WAITING)))],
        reads: Vec::new(),
    };
    me.send(client, step).await?;
    Ok(Some(()))
}
