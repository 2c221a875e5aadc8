//! `Cfgstore\Client`.
//!
//! The methods that run in every request are raw handlers in [`getters`] and the submodules, because `#[php_impl]` calls
//! `setjmp`, which costs more than a cached read.

#![expect(
    non_snake_case,
    reason = "PHP's named arguments use the names of the Rust parameters"
)]

mod array_access;
mod constructor;

use std::cell::{Cell, RefCell};
use std::rc::Rc;
use std::time::Duration;

use bytes::Bytes;
use cfgstore_client::checked_ttl;
use cfgstore_client::{HistoryQuery, Violation};
use cfgstore_local::{NameChange, Writes};
use ext_php_rs::builders::{ClassBuilder, FunctionBuilder};
use ext_php_rs::flags::MethodFlags;
use ext_php_rs::types::{ZendObject, Zval};
use ext_php_rs::zend::{ExecuteData, ce};
use ext_php_rs::{php_class, php_impl};

use super::change_set::{self, ChangeSet};
use super::diff::{self, Difference};
use super::entry::Entry;
use super::flags;
use super::getters::{self, Origin};
use super::history::{self, BlamedValue, HistoryEntry};
use super::lock::{self, Lock, Mode};
use super::notifications::{self, DeadLetter, Notification};
use super::protection::{self, Protection};
use super::recipes::{DoubleBarrier, Job, LeaderLatch, Share};
use super::retention::{self, Retention};
use super::schema::{self, Schema};
use super::services::Services;
use super::session::Session;
use super::status::Status;
use super::transaction::Transaction;
use super::value_watch;
use super::view::View;
use super::watch::{Subscription, Watch};
use crate::engine::arguments::{
    Array, Callback, EMPTY, EMPTY_LIST, Id, List, Nullable, Optional, Required, Text,
};
use crate::engine::class::{self, Class, Object};
use crate::engine::convert::{self, Converted, Map, Return, Type, method};
use crate::engine::json::{self, Stored};
use crate::engine::zval::Shared;
use crate::failure::{Failure, Result, invalid};
use crate::module::globals;
use crate::read::{FrozenView, Reader, Scope};

#[php_class]
#[php(name = "Cfgstore\\Client", modifier = add_raw_methods)]
#[php(implements(ce = ce::arrayaccess, stub = "\\ArrayAccess"))]
#[derive(Default)]
pub struct Client {
    /// `None` until the constructor has run.
    scope: RefCell<Option<Rc<Scope>>>,
    /// If `None`, `cfgstore.timeout` applies.
    timeout: Cell<Option<Duration>>,
}

fn add_raw_methods(builder: ClassBuilder) -> ClassBuilder {
    let methods = [constructor::signature(), watch_value_signature()]
        .into_iter()
        .chain(getters::signatures::<Client>())
        .chain(flags::signatures::<Client>());
    methods.fold(builder, |builder, method| {
        builder.method(method, MethodFlags::Public)
    })
}

pub fn watch_value_signature() -> FunctionBuilder<'static> {
    extern "C" fn watch_value(frame: &mut ExecuteData, result: &mut Zval) {
        let client = getters::origin::<Client>(frame);
        value_watch::open(frame, result, || client.session());
    }
    value_watch::signature(watch_value)
}

pub fn register() -> ext_php_rs::error::Result<()> {
    let class = Class::register_native::<Client>(array_access::install)?;
    class.widen_parameter("__construct", 1, Type::ARRAY);
    class.widen_parameter("setSubject", 0, Id::SCALARS);
    getters::make_defaults_nullable(class);
    flags::widen_default_parameters(class);
    class::complete_function("cfgstore_get");
    Ok(())
}

impl Client {
    #[inline(always)]
    fn scope(&self) -> Result<Rc<Scope>> {
        let scope = self.scope.borrow().clone();
        scope.ok_or_else(|| Failure::of_class("Error", r"The Cfgstore\Client has not been constructed"))
    }

    fn session(&self) -> Result<Session> {
        let timeout = self.timeout.get().unwrap_or(globals().settings.timeout.get());
        Ok(Session {
            scope: self.scope()?,
            timeout,
        })
    }

    /// Encodes a value before it takes the session, because `jsonSerialize()` may change the client.
    fn encode(&self, value: &Zval) -> Result<(Bytes, Session)> {
        Ok((json::encode(value)?, self.session()?))
    }
}

impl Origin for Client {
    #[inline(always)]
    unsafe fn of<'a>(object: *mut ZendObject) -> &'a Client {
        // SAFETY: the caller passes the object of a method of this class.
        unsafe { class::native(object) }
    }

    #[inline(always)]
    unsafe fn cache(&self) -> Option<&Scope> {
        // SAFETY: the caller runs nothing that could change the cell.
        unsafe { (*self.scope.as_ptr()).as_deref() }
    }

    #[inline(always)]
    fn reader(&self) -> Result<Reader> {
        Reader::of(self.scope()?)
    }
}

#[php_impl]
impl Client {
    #[php(defaults(prefix = EMPTY))]
    fn all(&self, prefix: Optional<&[u8]>) -> Return<Converted<Map<'_>>> {
        method(|| self.reader()?.all(prefix.0).map(Converted::new))
    }

    #[php(defaults(prefix = EMPTY))]
    fn tree(&self, prefix: Optional<&[u8]>) -> Return<Converted<Map<'_>>> {
        method(|| self.reader()?.tree(prefix.0).map(Converted::new))
    }

    fn entry(&self, key: Text) -> Return<Entry> {
        method(|| Entry::read(&self.reader()?, key.0))
    }

    fn cache_key(&self) -> Return<String> {
        method(|| self.reader()?.cache_key())
    }

    fn view(&self) -> Return<Object<View>> {
        method(|| {
            let frozen = Some(FrozenView::new(self.scope()?)?);
            Object::new(View { frozen })
        })
    }

    fn with_prefix(&self, prefix: Text) -> Return<Object<Client>> {
        method(|| {
            cfgstore_client::paths::prefix::check_client_prefix(prefix.0)
                .map_err(cfgstore_client::Error::from)?;
            let outer = self.scope()?;
            let scope = globals()
                .registry
                .scope(&outer.store, outer.layers.below(prefix.0));
            Object::new(Client {
                scope: RefCell::new(Some(scope)),
                timeout: self.timeout.clone(),
            })
        })
    }

    #[php(defaults(comment = EMPTY))]
    fn put(
        &self,
        key: Text,
        value: &Zval,
        ifRevision: Nullable<i64>,
        comment: Optional<&[u8]>,
        ttl: Nullable<f64>,
    ) -> Return<i64> {
        method(|| {
            let (json, session) = self.encode(value)?;
            let put = NameChange::Put(json, ttl.0.map(checked_ttl).transpose()?);
            session.change_name(key.0, put, ifRevision.0, comment.0)
        })
    }

    #[php(defaults(comment = EMPTY))]
    fn put_bytes(
        &self,
        key: Text,
        bytes: Text,
        ifRevision: Nullable<i64>,
        comment: Optional<&[u8]>,
        ttl: Nullable<f64>,
    ) -> Return<i64> {
        method(|| {
            let bytes = Bytes::copy_from_slice(bytes.0);
            let put = NameChange::PutBytes(bytes, ttl.0.map(checked_ttl).transpose()?);
            self.session()?.change_name(key.0, put, ifRevision.0, comment.0)
        })
    }

    #[php(defaults(comment = EMPTY))]
    fn delete(&self, key: Text, ifRevision: Nullable<i64>, comment: Optional<&[u8]>) -> Return<i64> {
        method(|| {
            self.session()?
                .change_name(key.0, NameChange::Delete, ifRevision.0, comment.0)
        })
    }

    #[php(defaults(comment = EMPTY))]
    fn set(
        &self,
        path: Text,
        value: &Zval,
        ifRevision: Nullable<i64>,
        comment: Optional<&[u8]>,
    ) -> Return<i64> {
        method(|| {
            let (json, session) = self.encode(value)?;
            session.change_name(path.0, NameChange::Set(json), ifRevision.0, comment.0)
        })
    }

    #[php(defaults(comment = EMPTY))]
    fn remove(&self, path: Text, ifRevision: Nullable<i64>, comment: Optional<&[u8]>) -> Return<i64> {
        method(|| {
            self.session()?
                .change_name(path.0, NameChange::Remove, ifRevision.0, comment.0)
        })
    }

    fn expire(&self, key: Text, ttl: Required<f64>, ifRevision: Nullable<i64>) -> Return<i64> {
        method(|| self.session()?.expire_key(key.0, ttl.0, ifRevision.0))
    }

    fn try_increment(
        &self,
        key: Text,
        amount: Required<i64>,
        ifKey: Text,
        ifRevision: Required<i64>,
        ttl: Nullable<f64>,
    ) -> Return<Option<i64>> {
        method(|| {
            self.session()?
                .try_increment(key.0, amount.0, (ifKey.0, ifRevision.0), ttl.0)
        })
    }

    fn ttl(&self, key: Text) -> Return<Option<f64>> {
        method(|| {
            let session = self.session()?;
            session.scope.full_key(key.0)?;
            Ok(session.ttl(key.0)?.map(|left| left.as_secs_f64()))
        })
    }

    fn bind_schema(&self, pattern: Text, schema: Required<Array>) -> Return<Vec<String>> {
        method(|| {
            let (json, session) = self.encode(schema.0.0)?;
            schema::bind(&session, pattern.0, Some(json))
        })
    }

    fn bind_sealed(&self, pattern: Text) -> Return {
        method(|| schema::bind(&self.session()?, pattern.0, None).map(drop))
    }

    fn unbind_schema(&self, pattern: Text) -> Return {
        method(|| schema::unbind(&self.session()?, pattern.0))
    }

    fn schemas(&self) -> Return<Vec<Schema>> {
        method(|| schema::list(&self.session()?))
    }

    fn check_schema(&self, pattern: Text, schema: Required<Array>) -> Return<Vec<Violation>> {
        method(|| {
            let (json, session) = self.encode(schema.0.0)?;
            schema::check(&session, pattern.0, json)
        })
    }

    fn check_value(&self, key: Text, value: &Zval) -> Return<Vec<Violation>> {
        method(|| {
            let (json, session) = self.encode(value)?;
            session.scope.full_key(key.0)?;
            let layers = &session.scope.layers;
            let violations =
                session.run(async |client| client.check_value_of_name(layers, key.0, json).await)?;
            Ok(violations.list)
        })
    }

    #[php(defaults(limit = 0, prefix = false, author = EMPTY))]
    fn history(
        &self,
        key: Text,
        limit: Optional<i64>,
        prefix: Optional<bool>,
        fromTime: Nullable<f64>,
        toTime: Nullable<f64>,
        author: Optional<&[u8]>,
    ) -> Return<Vec<HistoryEntry>> {
        method(|| {
            let session = self.session()?;
            let query = HistoryQuery {
                limit: history::check_limit(limit.0)?,
                from_time_unix_ms: history::time_bound("fromTime", fromTime.0)?,
                to_time_unix_ms: history::time_bound("toTime", toTime.0)?,
                author: String::from_utf8(author.0.to_vec())
                    .map_err(|_| invalid("the author is not UTF-8"))?,
                newest_first: true,
                ..HistoryQuery::of(session.range(key.0, prefix.0)?)
            };
            history::list(&session, &query)
        })
    }

    #[php(defaults(comment = EMPTY, prefix = false))]
    fn rollback(
        &self,
        key: Text,
        revision: Required<i64>,
        comment: Optional<&[u8]>,
        prefix: Optional<bool>,
    ) -> Return<i64> {
        method(|| history::rollback(&self.session()?, key.0, prefix.0, revision.0, comment.0))
    }

    #[php(defaults(prefix = false))]
    fn preview_rollback(
        &self,
        key: Text,
        revision: Required<i64>,
        prefix: Optional<bool>,
    ) -> Return<Vec<Difference>> {
        method(|| diff::of_rollback(&self.session()?, key.0, prefix.0, revision.0))
    }

    #[php(defaults(prefix = false))]
    fn diff(
        &self,
        key: Text,
        from: Required<i64>,
        to: Nullable<i64>,
        prefix: Optional<bool>,
    ) -> Return<Vec<Difference>> {
        method(|| diff::between(&self.session()?, key.0, prefix.0, from.0, to.0))
    }

    fn blame(&self, key: Text) -> Return<Vec<BlamedValue>> {
        method(|| history::blame(&self.session()?, key.0))
    }

    #[php(defaults(maxAge = 0))]
    fn set_retention(&self, prefix: Text, count: Required<i64>, maxAge: Optional<i64>) -> Return {
        method(|| retention::set(&self.session()?, prefix.0, count.0, maxAge.0))
    }

    fn remove_retention(&self, prefix: Text) -> Return {
        method(|| retention::remove(&self.session()?, prefix.0))
    }

    fn retention(&self) -> Return<Vec<Retention>> {
        method(|| retention::list(&self.session()?))
    }

    fn change_set(&self, id: Required<i64>) -> Return<Object<ChangeSet>> {
        method(|| change_set::get(&self.session()?, id.0))
    }

    #[php(defaults(states = EMPTY_LIST, limit = 0))]
    fn change_sets(&self, states: Optional<List>, limit: Optional<i64>) -> Return<Vec<Object<ChangeSet>>> {
        method(|| change_set::list(&self.session()?, &states.0, limit.0))
    }

    #[php(defaults(role = EMPTY, requireRelease = false, compareResponses = false))]
    fn protect(
        &self,
        prefix: Text,
        approvals: Required<i64>,
        role: Optional<&[u8]>,
        requireRelease: Optional<bool>,
        compareResponses: Optional<bool>,
    ) -> Return {
        method(|| {
            protection::set(
                &self.session()?,
                prefix.0,
                approvals.0,
                role.0,
                requireRelease.0,
                compareResponses.0,
            )
        })
    }

    fn unprotect(&self, prefix: Text) -> Return {
        method(|| protection::remove(&self.session()?, prefix.0))
    }

    fn protection(&self) -> Return<Vec<Protection>> {
        method(|| protection::list(&self.session()?))
    }

    #[php(defaults(prefix = EMPTY, kinds = EMPTY_LIST, values = false))]
    fn set_notification(
        &self,
        name: Text,
        target: Required<Array>,
        prefix: Optional<&[u8]>,
        kinds: Optional<List>,
        values: Optional<bool>,
    ) -> Return {
        method(|| {
            let kinds = notifications::parse_kinds(&kinds.0)?;
            let (target, session) = self.encode(target.0.0)?;
            notifications::set(&session, name.0, &target, prefix.0, kinds, values.0)
        })
    }

    fn remove_notification(&self, name: Text) -> Return {
        method(|| notifications::remove(&self.session()?, name.0))
    }

    fn notifications(&self) -> Return<Vec<Notification>> {
        method(|| notifications::list(&self.session()?))
    }

    #[php(defaults(name = EMPTY))]
    fn dead_letters(&self, name: Optional<&[u8]>) -> Return<Vec<DeadLetter>> {
        method(|| notifications::dead_letters(&self.session()?, name.0))
    }

    #[php(defaults(ids = EMPTY_LIST, forget = false))]
    fn retry_dead_letters(&self, name: Text, ids: Optional<List>, forget: Optional<bool>) -> Return<u64> {
        method(|| notifications::retry(&self.session()?, name.0, &ids.0, forget.0))
    }

    fn call(&self, method: Text, request: Nullable<Array>) -> Return<Stored<{ Type::ARRAY }>> {
        convert::method(|| {
            let json = request.0.map(|array| json::encode(array.0)).transpose()?;
            // PHP has one value for the empty list and the empty object.
            let json = json.filter(|json| json != "[]").unwrap_or_default();
            let response = self
                .session()?
                .ask_agent(async |client| client.call_json(method.0, json).await);
            response.map(Stored::Bytes)
        })
    }

    #[php(defaults(prefix = EMPTY))]
    fn watch(
        &self,
        prefix: Optional<&[u8]>,
        timeout: Nullable<f64>,
        fromRevision: Nullable<i64>,
    ) -> Return<Object<Watch>> {
        method(|| Object::new(Watch::open(self.session()?, prefix.0, timeout.0, fromRevision.0)?))
    }

    #[php(defaults(prefix = EMPTY))]
    fn subscribe(
        &self,
        prefix: Optional<&[u8]>,
        fromRevision: Nullable<i64>,
    ) -> Return<Object<Subscription>> {
        method(|| Object::new(Subscription::open(self.session()?, prefix.0, fromRevision.0)?))
    }

    #[php(defaults(ttl = 10.0, wait = 0.0))]
    fn lock(&self, name: Text, ttl: Optional<f64>, wait: Optional<f64>) -> Return<Object<Lock>> {
        method(|| {
            let options = lock::options(ttl.0, wait.0)?;
            lock::acquire(&self.session()?, name.0, Mode::Exclusive, &options)
        })
    }

    #[php(defaults(ttl = 10.0, wait = 0.0))]
    fn with_lock(
        &self,
        name: Text,
        callback: Callback,
        ttl: Optional<f64>,
        wait: Optional<f64>,
    ) -> Return<Shared> {
        method(|| lock::run_with(&self.session()?, name.0, callback, &lock::options(ttl.0, wait.0)?))
    }

    #[php(defaults(ttl = 10.0, wait = 0.0))]
    fn read_lock(&self, name: Text, ttl: Optional<f64>, wait: Optional<f64>) -> Return<Object<Lock>> {
        method(|| {
            let options = lock::options(ttl.0, wait.0)?;
            lock::acquire(&self.session()?, name.0, Mode::Read, &options)
        })
    }

    #[php(defaults(ttl = 10.0, wait = 0.0))]
    fn write_lock(&self, name: Text, ttl: Optional<f64>, wait: Optional<f64>) -> Return<Object<Lock>> {
        method(|| {
            let options = lock::options(ttl.0, wait.0)?;
            lock::acquire(&self.session()?, name.0, Mode::Write, &options)
        })
    }

    #[php(defaults(ttl = 10.0, wait = 0.0))]
    fn semaphore(
        &self,
        name: Text,
        permits: Required<i64>,
        ttl: Optional<f64>,
        wait: Optional<f64>,
    ) -> Return<Object<Lock>> {
        method(|| {
            let options = lock::options(ttl.0, wait.0)?;
            lock::acquire(&self.session()?, name.0, Mode::Permit(permits.0), &options)
        })
    }

    #[php(defaults(id = EMPTY, ttl = 10.0))]
    fn leader_latch(
        &self,
        name: Text,
        id: Optional<&[u8]>,
        ttl: Optional<f64>,
    ) -> Return<Object<LeaderLatch>> {
        method(|| LeaderLatch::start(self.session()?, name.0, id.0, ttl.0))
    }

    fn leader(&self, name: Text) -> Return<Option<Bytes>> {
        method(|| {
            let session = self.session()?;
            let name = session.full_name(name.0)?;
            session.run(async |client| client.leader(&name).await)
        })
    }

    #[php(defaults(ttl = 10.0, wait = 60.0))]
    fn double_barrier(
        &self,
        name: Text,
        parties: Required<i64>,
        ttl: Optional<f64>,
        wait: Optional<f64>,
    ) -> Return<Object<DoubleBarrier>> {
        method(|| DoubleBarrier::enter(self.session()?, name.0, parties.0, lock::options(ttl.0, wait.0)?))
    }

    fn put_job(&self, queue: Text, value: &Zval) -> Return<String> {
        method(|| {
            let (json, session) = self.encode(value)?;
            let queue = session.full_name(queue.0)?;
            session.run(async |client| client.put_job(&queue, json).await)
        })
    }

    #[php(defaults(ttl = 10.0, wait = 0.0))]
    fn take_job(&self, queue: Text, ttl: Optional<f64>, wait: Optional<f64>) -> Return<Option<Object<Job>>> {
        method(|| Job::take(self.session()?, queue.0, lock::options(ttl.0, wait.0)?))
    }

    fn count_jobs(&self, queue: Text) -> Return<i64> {
        method(|| {
            let session = self.session()?;
            let queue = session.full_name(queue.0)?;
            session.run(async |client| client.count_jobs(&queue).await)
        })
    }

    #[php(defaults(standbys = 0, ttl = 10.0))]
    fn share(
        &self,
        name: Text,
        parts: Required<i64>,
        standbys: Optional<i64>,
        ttl: Optional<f64>,
    ) -> Return<Object<Share>> {
        method(|| Share::join(self.session()?, name.0, parts.0, standbys.0, ttl.0))
    }

    fn services(&self) -> Return<Object<Services>> {
        method(|| Object::new(Services::new(self.session()?)))
    }

    fn transaction(&self) -> Return<Object<Transaction>> {
        method(|| Object::new(Transaction::new(self.session()?)))
    }

    fn refresh(&self) -> Return<i64> {
        method(|| self.scope()?.store.refresh())
    }

    fn sync(&self) -> Return<i64> {
        method(|| {
            let session = self.session()?;
            session.check_outage(cfgstore_local::Dependency::Quorum)?;
            session.catch_up()?;
            session.scope.store.refresh()
        })
    }

    fn begin_request(&self) -> Return {
        method(|| {
            globals().unit.begin();
            Ok(())
        })
    }

    fn set_subject(&self, subject: Id) -> Return {
        method(|| {
            cfgstore_local::releases::check_subject(subject.0)?;
            globals().group_assigner.set_subject(subject.0);
            Ok(())
        })
    }

    #[php(defaults(failed = false))]
    fn end_request(&self, failed: Optional<bool>) -> Return {
        method(|| {
            globals().unit.end(failed.0);
            Ok(())
        })
    }

    fn pin(&self) -> Return<i64> {
        method(|| self.scope()?.store.pin())
    }

    fn unpin(&self) -> Return {
        method(|| self.scope().map(|scope| scope.store.unpin()))
    }

    fn status(&self) -> Return<Status> {
        method(|| Status::of(&self.scope()?.store))
    }

    fn offset_get(&self, offset: &Zval) -> Return<Shared> {
        method(|| {
            let mut value = Zval::new();
            array_access::get(self, Some(offset), true, &mut value)?;
            Ok(Shared::new(value))
        })
    }

    fn offset_exists(&self, offset: &Zval) -> Return<bool> {
        method(|| array_access::exists(self, Some(offset), false))
    }

    fn offset_set(&self, offset: &Zval, value: &Zval) -> Return {
        method(|| array_access::set(self, Some(offset), value))
    }

    fn offset_unset(&self, offset: &Zval) -> Return {
        method(|| array_access::unset(self, Some(offset)))
    }
}
