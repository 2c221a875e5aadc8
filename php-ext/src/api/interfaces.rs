//! The interfaces through which an application can use a fake in place of the extension.
//!
//! This file holds the tables that say which methods each interface has. Their signatures are copied from the classes,
//! so the two cannot differ. An upgrade leaves an application's `vendor/` as it is, so an interface may gain only
//! methods that the classes in the last release's Composer package have.
//!
//! In a table, each method has a return type that replaces the class's, or `None` to keep that. An interface that is
//! registered with `None` in place of a table gets all methods of its class.

use std::iter::once;

use ext_php_rs::builders::FunctionBuilder;
use ext_php_rs::class::RegisteredClass;
use ext_php_rs::error::Result;

use super::client::{Client, watch_value_signature};
use super::lock::Lock;
use super::recipes::{DoubleBarrier, Job, LeaderLatch, Share};
use super::services::{self, Services};
use super::transaction::Transaction;
use super::value_watch::{self, ValueWatch};
use super::view::View;
use super::watch::{self, Subscription, Watch};
use super::{flags, getters};
use crate::engine::arguments::Id;
use crate::engine::class::Class;
use crate::engine::convert::Type;
use crate::engine::interface::{self, Signatures};

const READER: &str = r"Cfgstore\ReaderInterface";
const CLIENT: &str = r"Cfgstore\ClientInterface";
pub const LOCK: &str = r"Cfgstore\LockInterface";
const TRANSACTION: &str = r"Cfgstore\TransactionInterface";
const EXTENDED_READER: &str = r"Cfgstore\ExtendedReaderInterface";
const EXTENDED_CLIENT: &str = r"Cfgstore\ExtendedClientInterface";
const WATCH: &str = r"Cfgstore\WatchInterface";
const SUBSCRIPTION: &str = r"Cfgstore\SubscriptionInterface";
const LEADER_LATCH: &str = r"Cfgstore\LeaderLatchInterface";
const DOUBLE_BARRIER: &str = r"Cfgstore\DoubleBarrierInterface";
const JOB: &str = r"Cfgstore\JobInterface";
const SHARE: &str = r"Cfgstore\ShareInterface";
const SERVICES: &str = r"Cfgstore\ServicesInterface";
const VALUE_WATCH: &str = r"Cfgstore\ValueWatchInterface";
const VALUE_WATCH_FACTORY: &str = r"Cfgstore\ValueWatchFactoryInterface";
const LOCK_RUNNER: &str = r"Cfgstore\LockRunnerInterface";

const READER_METHODS: [&str; 15] = [
    "get",
    "getInt",
    "getFloat",
    "getBool",
    "getString",
    "getArray",
    "getBytes",
    "revision",
    "has",
    "all",
    "tree",
    "entry",
    "cacheKey",
    "flag",
    "flagDetails",
];

/// The methods that `ClientInterface` adds. The extension's classes are final, so a fake could not return them. Methods
/// that return one get an interface as their type.
const CLIENT_METHODS: [(&str, Option<Type>); 33] = [
    ("withPrefix", Some(Type::class(CLIENT))),
    ("view", Some(Type::class(READER))),
    ("put", None),
    ("putBytes", None),
    ("delete", None),
    ("set", None),
    ("remove", None),
    ("expire", None),
    ("ttl", None),
    ("transaction", Some(Type::class(TRANSACTION))),
    ("watch", Some(Type::class(WATCH))),
    ("watchValue", Some(Type::class(VALUE_WATCH))),
    ("subscribe", Some(Type::class(SUBSCRIPTION))),
    ("withLock", None),
    ("lock", Some(Type::class(LOCK))),
    ("readLock", Some(Type::class(LOCK))),
    ("writeLock", Some(Type::class(LOCK))),
    ("semaphore", Some(Type::class(LOCK))),
    ("leaderLatch", Some(Type::class(LEADER_LATCH))),
    ("leader", None),
    ("doubleBarrier", Some(Type::class(DOUBLE_BARRIER))),
    ("putJob", None),
    ("takeJob", Some(nullable(JOB))),
    ("countJobs", None),
    ("share", Some(Type::class(SHARE))),
    ("services", Some(Type::class(SERVICES))),
    ("refresh", None),
    ("sync", None),
    ("pin", None),
    ("unpin", None),
    ("beginRequest", None),
    ("setSubject", None),
    ("endRequest", None),
];

/// The methods whose return type `ExtendedClientInterface` narrows.
const EXTENDED_CLIENT_METHODS: [(&str, Option<Type>); 2] = [
    ("withPrefix", Some(Type::class(EXTENDED_CLIENT))),
    ("view", Some(Type::class(EXTENDED_READER))),
];

const SERVICES_METHODS: [(&str, Option<Type>); 9] = [
    ("find", None),
    ("pick", None),
    ("register", None),
    ("deregister", None),
    ("heartbeat", None),
    ("maintain", None),
    ("pending", None),
    ("local", None),
    ("watch", Some(Type::class("Iterator"))),
];

const TRANSACTION_METHODS: [(&str, Option<Type>); 9] = [
    ("ifRevision", None),
    ("ifExists", None),
    ("ifAbsent", None),
    ("ifHeld", None),
    ("put", None),
    ("putBytes", None),
    ("delete", None),
    ("comment", None),
    ("commit", None),
];

/// Registers all interfaces. The classes must be complete before, because the engine compares their signatures with
/// those of the interfaces.
pub fn register() -> Result<()> {
    register_reader_and_client()?;
    register_results()?;
    register_other_names()?;
    link_to_parents();
    Ok(())
}

/// Returns the signatures of all methods that read.
fn read_signatures() -> Vec<FunctionBuilder<'static>> {
    getters::signatures::<View>()
        .into_iter()
        .chain(flags::signatures::<View>())
        .chain(methods::<View>())
        .collect()
}

fn register_reader_and_client() -> Result<()> {
    let reader_methods = READER_METHODS.map(|name| (name, None));
    let reader = interface::register(READER, read_signatures, Some(&reader_methods))?;
    getters::make_defaults_nullable(reader);
    flags::widen_default_parameters(reader);

    let signatures: Signatures = || once(watch_value_signature()).chain(methods::<Client>()).collect();
    let client = interface::register(CLIENT, signatures, Some(&CLIENT_METHODS))?;
    client.widen_parameter("setSubject", 0, Id::SCALARS);
    Ok(())
}

/// Registers the interfaces that the methods of `ClientInterface` return.
fn register_results() -> Result<()> {
    interface::register(LOCK, methods::<Lock>, None)?;
    interface::register(TRANSACTION, methods::<Transaction>, Some(&TRANSACTION_METHODS))?;
    interface::register(WATCH, methods::<Watch>, Some(&[("position", None)]))?;
    let subscription: Signatures = || {
        once(watch::stream_method())
            .chain(methods::<Subscription>())
            .collect()
    };
    interface::register(SUBSCRIPTION, subscription, None)?;

    let latch = [("awaitLeadership", Some(nullable(LOCK))), ("close", None)];
    interface::register(LEADER_LATCH, methods::<LeaderLatch>, Some(&latch))?;
    interface::register(DOUBLE_BARRIER, methods::<DoubleBarrier>, None)?;
    interface::register(JOB, methods::<Job>, None)?;
    interface::register(SHARE, methods::<Share>, None)?;

    let services: Signatures = || services::raw_methods().chain(methods::<Services>()).collect();
    interface::register(SERVICES, services, Some(&SERVICES_METHODS))?;

    let value_watch: Signatures = || {
        once(value_watch::stream_method())
            .chain(methods::<ValueWatch>())
            .collect()
    };
    let own_methods = ["stream", "poll", "value", "close"].map(|name| (name, None));
    interface::register(VALUE_WATCH, value_watch, Some(&own_methods))?;
    Ok(())
}

/// Registers the other names under which programs know the reader and the client. They add no method.
fn register_other_names() -> Result<()> {
    interface::register(EXTENDED_CLIENT, methods::<Client>, Some(&EXTENDED_CLIENT_METHODS))?;
    for name in [EXTENDED_READER, VALUE_WATCH_FACTORY, LOCK_RUNNER] {
        interface::register(name, Vec::new, None)?;
    }
    Ok(())
}

/// Lets each interface extend its parents, and each class implement its interfaces.
fn link_to_parents() {
    // The order matters. PHP checks a class's return types as soon as it implements an interface. So `View` must
    // implement its interface before `Client`, whose `view()` returns it, and so on.
    for (class, parent) in [
        (CLIENT, READER),
        (CLIENT, "ArrayAccess"),
        (WATCH, "Iterator"),
        (VALUE_WATCH, "Iterator"),
        (EXTENDED_READER, READER),
        (EXTENDED_CLIENT, CLIENT),
        (EXTENDED_CLIENT, EXTENDED_READER),
        (VALUE_WATCH_FACTORY, CLIENT),
        (LOCK_RUNNER, CLIENT),
        (View::CLASS_NAME, EXTENDED_READER),
        (Lock::CLASS_NAME, LOCK),
        (Transaction::CLASS_NAME, TRANSACTION),
        (Watch::CLASS_NAME, WATCH),
        (Subscription::CLASS_NAME, SUBSCRIPTION),
        (LeaderLatch::CLASS_NAME, LEADER_LATCH),
        (DoubleBarrier::CLASS_NAME, DOUBLE_BARRIER),
        (Job::CLASS_NAME, JOB),
        (Share::CLASS_NAME, SHARE),
        (Services::CLASS_NAME, SERVICES),
        (ValueWatch::CLASS_NAME, VALUE_WATCH),
        (Client::CLASS_NAME, CLIENT),
        (Client::CLASS_NAME, EXTENDED_CLIENT),
        (Client::CLASS_NAME, VALUE_WATCH_FACTORY),
        (Client::CLASS_NAME, LOCK_RUNNER),
    ] {
        interface::implement(Class::named(class), Class::named(parent));
    }
}

const fn nullable(class: &'static str) -> Type {
    Type {
        mask: Type::NULL,
        class: Some(class),
    }
}

fn methods<T: RegisteredClass>() -> Vec<FunctionBuilder<'static>> {
    T::method_builders()
        .into_iter()
        .map(|(method, _)| method)
        .collect()
}
