//! Requests to the store on behalf of a client.

use std::rc::Rc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use cfgstore_client::blocking::Client;
use cfgstore_client::paths::Layers;
use cfgstore_client::trace::within;
use cfgstore_client::{Fence, Range, Result as ClientResult, StoreRevision, checked_comment, checked_ttl};
use cfgstore_local::{Dependency, NameChange, Writes};

use crate::failure::{Failure, Result, invalid};
use crate::module::globals;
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
        let client = self.client()?;
        interrupts::allowing(|| within(context, || request(&client)))
    }

    /// Returns the client that sends the requests. It makes no call.
    pub fn client(&self) -> Result<Client> {
        Ok(self.scope.store.source().client(self.timeout)?)
    }

    /// Like [`Session::call`], with the asynchronous client.
    pub fn run<T>(&self, request: impl AsyncFnOnce(cfgstore_client::Client) -> ClientResult<T>) -> Result<T> {
        self.call(|client| client.run(request))
    }

    /// Prepends the client's prefix to the name of a recipe.
    pub fn full_name(&self, name: &[u8]) -> Result<Vec<u8>> {
        if name.is_empty() {
            return Err(invalid("the name is empty; name at least one byte"));
        }
        Ok(self.scope.prefixed(name))
    }

    /// Changes one name, and returns the new revision.
    pub fn change_name(
        &self,
        name: &[u8],
        change: NameChange,
        if_revision: Option<i64>,
        comment: &[u8],
    ) -> Result<i64> {
        let has_value = !matches!(change, NameChange::Delete | NameChange::Remove);
        let if_revision = check_condition(if_revision, 2 + u32::from(has_value))?;
        Ok(self
            .change(name, change, if_revision, checked_comment(comment)?)?
            .revision)
    }

    pub fn expire_key(&self, key: &[u8], ttl: f64, if_revision: Option<i64>) -> Result<i64> {
        self.scope.full_key(key)?;
        self.expire(key, checked_ttl(ttl)?, check_condition(if_revision, 3)?)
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
        let fence = self.fence()?;
        let (counted, cluster_id) = self.run(async |client| {
            let client = client.fenced(fence);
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

impl Writes for Session {
    type Error = Failure;

    fn layers(&self) -> &Layers {
        &self.scope.layers
    }

    /// Sends a request that needs the members, unless [`Session::check_outage`] fails.
    fn call<T>(&self, request: impl FnOnce(&Client) -> ClientResult<T>) -> Result<T> {
        self.call_waiting(Duration::ZERO, request)
    }

    fn fence(&self) -> Result<Fence> {
        globals().locks.callers.fence(self)
    }

    fn require(&self, revision: StoreRevision) {
        self.scope.store.require(revision.revision, revision.cluster_id);
    }

    fn is_released(&self, key: &[u8]) -> bool {
        self.scope.store.is_released(key)
    }

    fn drop_ended_releases(&self) {
        self.scope.store.drop_ended_releases();
    }

    fn catch_up(&self) -> Result {
        self.follow_others(self.send_recorded(Dependency::Quorum, Client::store_revision)?);
        Ok(())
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
