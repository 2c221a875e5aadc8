//! The interfaces through which an application can use a fake in place of the extension.
//!
//! Their methods are made from the signatures of the classes, so the two cannot differ.

use ext_php_rs::builders::FunctionBuilder;
use ext_php_rs::class::RegisteredClass;
use ext_php_rs::error::Result;

use super::client::Client;
use super::getters;
use super::lock::Lock;
use super::transaction::Transaction;
use super::view::View;
use crate::engine::class::Class;
use crate::engine::convert::Type;
use crate::engine::interface::{self, Signatures};

const READER: &str = r"Cfgstore\ReaderInterface";
const CLIENT: &str = r"Cfgstore\ClientInterface";
pub const LOCK: &str = r"Cfgstore\LockInterface";
const TRANSACTION: &str = r"Cfgstore\TransactionInterface";

/// A further method, such as `cacheKey`, would break the classes with which applications implement the interface.
const READER_METHODS: [&str; 12] = [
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
];

/// The methods that `ClientInterface` adds. A fake cannot return the final classes, so those get a wider type.
const CLIENT_METHODS: [(&str, Option<Type>); 28] = [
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
    ("watch", Some(Type::class("Iterator"))),
    ("subscribe", Some(Type::of(Type::OBJECT))),
    ("lock", Some(Type::class(LOCK))),
    ("readLock", Some(Type::class(LOCK))),
    ("writeLock", Some(Type::class(LOCK))),
    ("semaphore", Some(Type::class(LOCK))),
    ("leaderLatch", Some(Type::of(Type::OBJECT))),
    ("leader", None),
    ("doubleBarrier", Some(Type::of(Type::OBJECT))),
    ("putJob", None),
    ("takeJob", Some(Type::of(Type::OBJECT | Type::NULL))),
    ("countJobs", None),
    ("refresh", None),
    ("sync", None),
    ("pin", None),
    ("unpin", None),
    ("beginRequest", None),
    ("endRequest", None),
];

/// A further method, such as `propose`, would break the classes with which applications implement the interface.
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

/// The classes must be complete, because the engine compares their signatures with those of the interfaces.
pub fn register() -> Result<()> {
    let reads: Signatures = || {
        getters::signatures::<View>()
            .into_iter()
            .chain(methods::<View>())
            .collect()
    };
    getters::complete(interface::register(
        READER,
        reads,
        Some(&READER_METHODS.map(|name| (name, None))),
    )?);
    interface::register(LOCK, methods::<Lock>, None)?;
    interface::register(TRANSACTION, methods::<Transaction>, Some(&TRANSACTION_METHODS))?;
    interface::register(CLIENT, methods::<Client>, Some(&CLIENT_METHODS))?;
    for (class, parent) in [
        (CLIENT, READER),
        (CLIENT, "ArrayAccess"),
        (View::CLASS_NAME, READER),
        (Lock::CLASS_NAME, LOCK),
        (Transaction::CLASS_NAME, TRANSACTION),
        (Client::CLASS_NAME, CLIENT),
    ] {
        interface::implement(Class::named(class), Class::named(parent));
    }
    Ok(())
}

fn methods<T: RegisteredClass>() -> Vec<FunctionBuilder<'static>> {
    T::method_builders()
        .into_iter()
        .map(|(method, _)| method)
        .collect()
}
