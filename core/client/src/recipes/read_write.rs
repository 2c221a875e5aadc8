//! The reader-writer lock. A reader waits for all older writers, and a writer for all older participants.
//!
//! A reader becomes a writer by joining the writers later, which stops the readers that arrive after that. It then
//! waits for the readers that came before. Waiting writers need no attention, because they wait for it already.

use std::collections::HashMap;
use std::time::Duration;

use cfgstore_proto::etcdserverpb::RangeRequest;
use cfgstore_proto::mvccpb::KeyValue;

use super::hold::ReadWriteClaim;
use super::holders::{fetch_read_write_holder, holds_read_write, pick_other_holder};
use super::keys::{Keys, PARTICIPANTS, WRITERS};
use super::mismatch::check_kind;
use super::participant::{Participant, admitted_or};
use super::requests::{Step, delete, put, single, written_at};
use super::waiter::Waiter;
use crate::client::Client;
use crate::error::{Error, Result};
use crate::lock::{Lock, LockKind, LockOptions, describe_caller, holder_to_report};

impl Client {
    /// Acquires the reader-writer lock `name` together with other readers. It waits for the writers that
    /// arrived earlier, and fails with [`Timeout`](crate::ErrorKind::Timeout) after [`LockOptions::wait`]. It fails at
    /// once with [`InvalidArgument`](crate::ErrorKind::InvalidArgument) if the name is in use as another
    /// [kind](LockKind) of lock.
    pub async fn read_lock(&self, name: &[u8], options: &LockOptions) -> Result<Lock> {
        acquire(self, name, options, false).await
    }

    /// Like [`Client::read_lock`], but waits for all earlier readers and writers, and excludes later ones.
    pub async fn write_lock(&self, name: &[u8], options: &LockOptions) -> Result<Lock> {
        acquire(self, name, options, true).await
    }
}

async fn acquire(client: &Client, name: &[u8], options: &LockOptions, is_writer: bool) -> Result<Lock> {
    let keys = Keys::new(client, "rwlock", name)?;
    let claim = ReadWriteClaim {
        writes: is_writer,
        waits: !options.wait.is_zero(),
    };
    let busy = |holder| {
        keys.timed_out("another client holds it or is ahead", options.wait)
            .busy(holder)
    };
    // An attempt gives up at this time if the store does not respond.
    let deadline = client.deadline();
    let (sets, tag) = (&claim.sets_to_join()[1..], claim.tag());
    let caller = describe_caller(client)?;
    let (lock, me) = match Participant::join_tagged(client, &keys, options.ttl, sets, &caller, &tag).await? {
        Ok(joined) => joined,
        Err(_) if claim.waits || tokio::time::Instant::now() >= deadline => {
            return Err(keys.no_response());
        }
        Err(refusal) => {
            let holder = match refusal.holders {
                Some(holders) => holder_to_report(&holders),
                None => Box::pin(fetch_read_write_holder(client, &keys, 0)).await,
            };
            return Err(busy(holder));
        }
    };

    let turn = async {
        let (turn, ()) = tokio::try_join!(
            Waiter::new(client, &me, options.wait).none_ahead(claim.waits_for()),
            check_kind(client, &me, LockKind::Semaphore, options.wait),
        )?;
        Ok(turn)
    };
    let holder = fetch_read_write_holder(client, &keys, me.lease);
    match admitted_or(lock, Box::pin(turn), Box::pin(holder)).await? {
        Ok((mut lock, ())) => {
            let client = client.clone();
            lock.read_write = Some(Box::new(ReadWrite {
                client,
                me,
                is_writer,
                may_be_among_writers: is_writer,
            }));
            Ok(lock)
        }
        Err(holder) => Err(busy(holder)),
    }
}

impl Lock {
    /// Turns a read lock into a write lock once the other readers have left. It goes ahead of waiting writers and
    /// keeps its token. If it fails with [`Error::is_busy`], the read lock is still held. A caller that drops the
    /// future should call [`Lock::withdraw_upgrade`].
    pub async fn upgrade(&mut self, wait: Duration) -> Result<()> {
        self.confirm().await?;
        let holder = self.holder()?;
        if holder.is_writer {
            return Ok(());
        }
        if let Err(error) = Box::pin(holder.exclude_readers(wait)).await {
            self.withdraw_upgrade().await?;
            return Err(error);
        }
        holder.is_writer = true;
        self.confirm().await
    }

    /// Admits the readers again that an unfinished upgrade keeps waiting. If the store does not confirm that, the whole
    /// lock ends with [`LockLost`](crate::ErrorKind::LockLost), because an agent can finish only the end of a lease.
    pub async fn withdraw_upgrade(&mut self) -> Result<()> {
        let holder = self.holder()?;
        if holder.is_writer {
            return Ok(());
        }
        match Box::pin(holder.leave_writers()).await {
            Ok(()) => Ok(()),
            Err(error) => self.give_up(format!("its upgrade could not be withdrawn ({error})")),
        }
    }

    /// Turns a write lock into a read lock, without letting another writer in between.
    pub async fn downgrade(&mut self) -> Result<()> {
        self.confirm().await?;
        let holder = self.holder()?;
        holder.is_writer = false;
        Box::pin(holder.leave_writers()).await
    }

    fn holder(&mut self) -> Result<&mut ReadWrite> {
        let message =
            cause!("lock {} is not a reader-writer lock", self.name()).hint("acquire a read or write lock");
        self.read_write
            .as_deref_mut()
            .and_then(|state| state.downcast_mut())
            .ok_or_else(|| Error::invalid(message))
    }
}

/// The holder of a reader-writer lock.
struct ReadWrite {
    client: Client,
    me: Participant,
    is_writer: bool,
    /// Whether it may have an entry in [`WRITERS`].
    may_be_among_writers: bool,
}

impl ReadWrite {
    async fn exclude_readers(&mut self, wait: Duration) -> Result<()> {
        let (me, entry) = (&self.me, self.me.entry(WRITERS));
        // An entry that exists is written again, so that an earlier delete that is still on its way cannot remove it.
        // A repetition of this write only makes readers wait.
        let join = Step {
            conditions: Vec::new(),
            writes: vec![put(entry.clone(), "", me.lease)],
            reads: vec![single(entry)],
        };
        let was_among_writers = std::mem::replace(&mut self.may_be_among_writers, true);
        let joined = me.send(&self.client, join).await.inspect_err(|error| {
            self.may_be_among_writers = was_among_writers || error.maybe_committed;
        })?;
        let since = joined.first(0).ok_or_else(|| me.gone())?.create_revision;
        let mut waiter = Waiter::new(&self.client, me, wait);
        let participants = RangeRequest {
            keys_only: false,
            ..me.keys.all(PARTICIPANTS)
        };
        loop {
            let [all, writers] = waiter.read([participants.clone(), me.keys.all(WRITERS)]).await?;
            let other_holder = || {
                let holds = |participant: &&KeyValue| holds_read_write(participant, &all.kvs, &writers.kvs);
                pick_other_holder(all.kvs.iter().filter(holds), me.lease)
            };
            let writing_since: HashMap<_, _> = writers
                .kvs
                .iter()
                .map(|kv| (kv.lease, kv.create_revision))
                .collect();
            let earlier = all
                .kvs
                .iter()
                .filter(|kv| kv.lease != me.lease && kv.create_revision < since);
            let (waiting_writers, readers): (Vec<_>, Vec<_>) =
                earlier.partition(|kv| writing_since.get(&kv.lease) == Some(&kv.create_revision));
            // A reader behind a waiting writer counts too, because it is admitted if that writer gives up.
            let Some(last_reader) = readers.iter().max_by_key(|kv| kv.create_revision) else {
                return Ok(());
            };
            let is_behind_writer = waiting_writers
                .iter()
                .any(|kv| kv.create_revision < last_reader.create_revision);
            let has_rival = readers
                .iter()
                .any(|kv| writing_since.get(&kv.lease).is_some_and(|&other| other < since));
            if is_behind_writer || has_rival {
                let obstacle =
                    "another reader waits for this one, so release the lock and acquire a write lock";
                return Err(me.keys.timed_out(obstacle, Duration::ZERO).busy(other_holder()));
            }
            if !waiter.changed(single(last_reader.key.clone())).await? {
                return Err(me
                    .keys
                    .timed_out("other readers hold it", wait)
                    .busy(other_holder()));
            }
        }
    }

    /// The delete has a condition, because an attempt that commits late must not undo a later upgrade.
    async fn leave_writers(&mut self) -> Result<()> {
        if !self.may_be_among_writers {
            return Ok(());
        }
        let entry = self.me.entry(WRITERS);
        let mut step = Step::reading(vec![single(entry.clone())]);
        while let Some(found) = self.me.send(&self.client, step.clone()).await?.first(0) {
            step.conditions = vec![written_at(entry.clone(), found.mod_revision)];
            step.writes = vec![delete(single(entry.clone()))];
        }
        self.may_be_among_writers = false;
        Ok(())
    }
}
