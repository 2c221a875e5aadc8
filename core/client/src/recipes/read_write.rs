//! The reader-writer lock. A reader waits for all older writers, and a writer for all older participants.

use super::keys::{Keys, PARTICIPANTS};
use super::participant::{Participant, admitted};
use super::waiter::Waiter;
use crate::client::Client;
use crate::error::Result;
use crate::lock::{Lock, LockOptions};

const WRITERS: &str = "writers/";

impl Client {
    /// Acquires the reader-writer lock `name` together with other readers. It waits for the writers that
    /// arrived earlier, and fails with [`Timeout`](crate::ErrorKind::Timeout) after [`LockOptions::wait`].
    pub async fn read_lock(&self, name: &[u8], options: &LockOptions) -> Result<Lock> {
        acquire(self, name, options, &[], WRITERS).await
    }

    /// Like [`Client::read_lock`], but waits for all earlier readers and writers, and excludes later ones.
    pub async fn write_lock(&self, name: &[u8], options: &LockOptions) -> Result<Lock> {
        acquire(self, name, options, &[WRITERS], PARTICIPANTS).await
    }
}

async fn acquire(
    client: &Client,
    name: &[u8],
    options: &LockOptions,
    joins: &[&str],
    waits_for: &str,
) -> Result<Lock> {
    let keys = Keys::new(client, "rwlock", name)?;
    let (lock, me) = Participant::join(client, keys, options.ttl, joins, b"").await?;
    let turn = Waiter::new(client, &me, options.wait).none_ahead(waits_for);
    match admitted(lock, Box::pin(turn)).await? {
        Some((lock, ())) => Ok(lock),
        None => Err(me.timed_out("another client holds it or is ahead", options.wait)),
    }
}
