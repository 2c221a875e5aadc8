//! Requests to the store on behalf of a client.

use std::rc::Rc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use cfgstore_client::blocking::Client;
use cfgstore_client::paths::path;
use cfgstore_client::trace::within;
use cfgstore_client::{
    DeleteOptions, PathOptions, PutOptions, Range, Result as ClientResult, checked_comment, checked_ttl,
};
use cfgstore_local::Dependency;

use crate::failure::{Result, invalid};
use crate::read::Scope;
use crate::{interrupts, trace};

/// The scope and the timeout of a client. Calls, transactions, watches and locks keep their own copy, so
/// they are not affected if the client is destroyed or constructed again.
#[derive(Clone)]
pub struct Session {
    pub scope: Rc<Scope>,
    pub timeout: Duration,
}

impl Session {
    /// Fails if this is a web request, and an outage has outlasted the timeout.
    pub fn check_outage(&self, need: Dependency) -> Result {
        interrupts::deferring(|| {
            self.scope
                .store
                .source_for_wait()
                .check_outage(need, self.timeout)
        })
    }

    /// Sends a request that needs the members, unless [`Session::check_outage`] fails.
    pub fn call<T>(&self, request: impl FnOnce(&Client) -> ClientResult<T>) -> Result<T> {
        self.call_waiting(Duration::ZERO, request)
    }

    /// Like [`Session::call`], for a request with a `wait`. A caller who asks to wait also does so during an outage.
    pub fn call_waiting<T>(
        &self,
        wait: Duration,
        request: impl FnOnce(&Client) -> ClientResult<T>,
    ) -> Result<T> {
        if wait.is_zero() {
            self.check_outage(Dependency::Quorum)?;
        }
        self.send_recorded(Dependency::Quorum, request)
    }

    /// Like [`Session::run`], for a request that the host's server may answer without a majority.
    pub fn ask_agent<T>(
        &self,
        request: impl AsyncFnOnce(cfgstore_client::Client) -> ClientResult<T>,
    ) -> Result<T> {
        self.check_outage(Dependency::Agent)?;
        self.send_recorded(Dependency::Agent, |client| client.run(request))
    }

    fn send_recorded<T>(
        &self,
        need: Dependency,
        request: impl FnOnce(&Client) -> ClientResult<T>,
    ) -> Result<T> {
        self.send(|client| {
            let began = Instant::now();
            let result = request(client);
            let source = self.scope.store.source_for_wait();
            source.record_call(need, self.timeout, began.elapsed(), result.as_ref().err());
            result
        })
    }

    /// Sends a request. A tracer may run before it, and signal handlers while it waits.
    pub fn send<T>(&self, request: impl FnOnce(&Client) -> ClientResult<T>) -> Result<T> {
        let context = trace::context()?;
        let client = self.scope.store.source().client(self.timeout)?;
        interrupts::allowing(|| within(context, || request(&client)))
    }

    /// Like [`Session::call`], with the asynchronous client.
    pub fn run<T>(&self, request: impl AsyncFnOnce(cfgstore_client::Client) -> ClientResult<T>) -> Result<T> {
        self.call(|client| client.run(request))
    }

    /// Sends a request that returns a revision, and ensures that later reads see that revision. After a
    /// conflict, they see the write that won.
    pub fn write(
        &self,
        request: impl AsyncFnOnce(cfgstore_client::Client) -> ClientResult<i64>,
    ) -> Result<i64> {
        let mut current = None;
        let written = self.call(|client| {
            let written = client.run(request);
            current = client.revision_after(written.as_ref().copied())?;
            written
        });
        if let Some(current) = current {
            self.scope.store.require(current.revision, current.cluster_id);
            if written.is_err() {
                // A retry that was based on a candidate would conflict for ever.
                self.scope.store.drop_ended_releases();
            }
        }
        written
    }

    /// Like [`Session::write`], for a request that may delete a key which [`is_released`](crate::read::Store::is_released).
    pub fn write_deletion(
        &self,
        is_released: bool,
        request: impl AsyncFnOnce(cfgstore_client::Client) -> ClientResult<i64>,
    ) -> Result<i64> {
        let revision = self.write(request)?;
        if is_released {
            self.scope.store.drop_ended_releases();
        }
        Ok(revision)
    }

    /// Ensures that later reads see everything that other clients have written so far.
    pub fn catch_up(&self) -> Result {
        let current = self.send_recorded(Dependency::Quorum, Client::store_revision)?;
        self.scope.store.require(current.revision, current.cluster_id);
        self.scope.store.drop_ended_releases();
        Ok(())
    }

    /// Prepends the client's prefix to the name of a recipe.
    pub fn full_name(&self, name: &[u8]) -> Result<Vec<u8>> {
        if name.is_empty() {
            return Err(invalid("the name is empty; name at least one byte"));
        }
        Ok(self.scope.prefixed(name))
    }

    pub fn put(
        &self,
        key: &[u8],
        value: Bytes,
        if_revision: Option<i64>,
        comment: &[u8],
        ttl: Option<f64>,
    ) -> Result<i64> {
        let options = PutOptions {
            if_revision: check_condition(if_revision, 3)?,
            comment: checked_comment(comment)?.to_owned(),
            ttl: ttl.map(checked_ttl).transpose()?,
            ..PutOptions::default()
        };
        let key = self.scope.full_key(key)?;
        self.write(async |client| client.put(key, value, &options).await)
    }

    /// Sets a path to `json`, or removes it.
    pub fn write_path(
        &self,
        name: &[u8],
        json: Option<Bytes>,
        if_revision: Option<i64>,
        comment: &[u8],
    ) -> Result<i64> {
        let options = PathOptions {
            if_revision: check_condition(if_revision, 2 + u32::from(json.is_some()))?,
            comment: checked_comment(comment)?.to_owned(),
        };
        let mut keys = path::documents(name).map(|(key, _)| key).chain([name]);
        let is_released =
            json.is_none() && keys.any(|key| self.scope.store.is_released(&self.scope.prefixed(key)));
        let prefix = self.scope.prefix();
        self.write_deletion(is_released, async |client| {
            client.write_path(prefix, name, json.as_deref(), &options).await
        })
    }

    pub fn expire(&self, key: &[u8], ttl: f64, if_revision: Option<i64>) -> Result<i64> {
        let (key, ttl) = (self.scope.full_key(key)?, checked_ttl(ttl)?);
        let if_revision = check_condition(if_revision, 3)?;
        self.write(async |client| client.expire(&key, ttl, if_revision).await)
    }

    pub fn try_increment(
        &self,
        key: &[u8],
        amount: i64,
        (if_key, if_revision): (&[u8], i64),
        ttl: Option<f64>,
    ) -> Result<Option<i64>> {
        let (key, if_key) = (self.scope.full_key(key)?, self.scope.full_key(if_key)?);
        let ttl = ttl.map(checked_ttl).transpose()?;
        let (counted, cluster_id) = self.run(async |client| {
            let counted = client
                .try_increment(&key, amount, (&if_key, if_revision), ttl)
                .await?;
            Ok((counted, client.cluster_id()))
        })?;
        Ok(counted.map(|(sum, revision)| {
            self.scope.store.require(revision, cluster_id);
            sum
        }))
    }

    pub fn delete(&self, key: &[u8], if_revision: Option<i64>, comment: &[u8]) -> Result<i64> {
        let options = DeleteOptions {
            if_revision: check_condition(if_revision, 2)?,
            comment: checked_comment(comment)?.to_owned(),
        };
        let full_key = self.scope.full_key(key)?;
        self.write_deletion(self.scope.store.is_released(&full_key), async |client| {
            Ok(client.delete(full_key, &options).await?.revision)
        })
    }

    /// Returns the range of one key, or of all keys that start with it.
    pub fn range(&self, key: &[u8], is_prefix: bool) -> Result<Range> {
        if is_prefix {
            return Ok(Range::prefix(self.scope.prefixed(key)));
        }
        Ok(Range::key(self.scope.full_key(key)?))
    }

    /// Removes the client's prefix from a key that starts with it.
    pub fn relative(&self, key: &Bytes) -> Bytes {
        key.slice(self.scope.prefix().len()..)
    }
}

fn check_condition(if_revision: Option<i64>, position: u32) -> Result<Option<i64>> {
    match if_revision {
        Some(revision) if revision < 0 => Err(invalid(format!(
            "argument #{position} ($ifRevision) is {revision}; expected a revision, or 0 for \
             \"only if the key does not exist\""
        ))),
        _ => Ok(if_revision),
    }
}

pub fn check_revision(revision: i64) -> Result<i64> {
    if revision < 1 {
        return Err(invalid(format!(
            "revision {revision} is invalid; revisions begin at 1"
        )));
    }
    Ok(revision)
}

/// Formats a float for a message, with PHP's spelling of `NAN` and `INF`.
pub fn format_float(number: f64) -> String {
    // Unlike `Display`, `Debug` uses an exponent in place of hundreds of digits.
    format!("{number:?}").trim_end_matches(".0").to_uppercase()
}
