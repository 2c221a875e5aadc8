//! `Cfgstore\Watch`, an iterator over changes, and `Cfgstore\Subscription`, which suits event loops.

mod changes;
mod readiness;

use std::cell::{Cell, RefCell};
use std::ffi::c_int;
use std::ptr;
use std::time::{Duration, Instant};

use bytes::Bytes;
use cfgstore_client::{ChangeKind, ErrorKind};
use ext_php_rs::builders::{ClassBuilder, FunctionBuilder};
use ext_php_rs::class::RegisteredClass;
use ext_php_rs::flags::MethodFlags;
use ext_php_rs::types::{ZendHashTable, ZendObject, Zval};
use ext_php_rs::zend::{ExecuteData, ZendObjectHandlers, ce};
use ext_php_rs::{php_class, php_enum, php_impl};

pub use self::changes::Changes;
use super::exceptions::SealedError;
use super::session::Session;
use crate::engine::arguments::{self, Optional};
use crate::engine::class::{self, data_class};
use crate::engine::convert::{Converted, Return, ToPhp, Type, convert, method, plain};
use crate::engine::json::Stored;
use crate::engine::{protect, sys};
use crate::failure::{Failure, Result, boundary, invalid};

#[php_enum]
#[php(name = "Cfgstore\\ChangeType")]
#[derive(Clone, Copy)]
pub enum ChangeType {
    #[php(value = "put")]
    Put,
    #[php(value = "delete")]
    Delete,
}

impl From<ChangeKind> for ChangeType {
    fn from(kind: ChangeKind) -> ChangeType {
        match kind {
            ChangeKind::Put => ChangeType::Put,
            ChangeKind::Delete => ChangeType::Delete,
        }
    }
}

impl ToPhp for ChangeType {
    const TYPE: Type = Type::class(Self::CLASS_NAME);

    fn to_php(&self) -> Zval {
        plain(*self)
    }
}

data_class! {
    /// One change of one key.
    pub struct Change {
        r#type: ChangeType,
        key: Bytes,
        value: Stored,
        previous: Stored,
        revision: i64,
        error: Option<SealedError>,
        layer: i64,
    }
}

impl Change {
    fn new(change: cfgstore_client::Change) -> Change {
        let previous = change.previous.filter(|previous| previous.unopened.is_none());
        Change {
            r#type: change.kind.into(),
            key: change.key,
            layer: change.layer as i64,
            value: new_value(change.kind, change.value, change.unopened.is_none()),
            previous: previous.map(|previous| previous.value).into(),
            revision: change.revision,
            error: change.unopened.map(SealedError),
        }
    }
}

/// Returns the `value` property of a change.
pub fn new_value(kind: ChangeKind, value: Bytes, is_readable: bool) -> Stored {
    match kind {
        _ if !is_readable => Stored::Unreadable,
        ChangeKind::Put => Stored::Bytes(value),
        ChangeKind::Delete => Stored::Null,
    }
}

/// Returns the time after `seconds`, or `None` if it is too far away to represent.
pub fn deadline(seconds: f64) -> Option<Instant> {
    Instant::now().checked_add(Duration::try_from_secs_f64(seconds).ok()?)
}

pub fn check_timeout(timeout: Option<f64>) -> Result {
    if !timeout.is_none_or(|seconds| seconds >= 0.0) {
        return Err(invalid(
            "timeout is negative; expected seconds, or null to watch without end",
        ));
    }
    Ok(())
}

/// Fails for an object that no client created, which is possible with `PDO::FETCH_CLASSTYPE`.
fn opened<T: RegisteredClass>(changes: &Option<Box<Changes>>) -> Result<&Changes> {
    let message = || format!(r"The {} was not created by a Cfgstore\Client", T::CLASS_NAME);
    changes
        .as_deref()
        .ok_or_else(|| Failure::of_class("Error", message()))
}

#[php_class]
#[php(name = "Cfgstore\\Watch", implements(ce = ce::iterator, stub = "\\Iterator"))]
#[derive(Default)]
pub struct Watch {
    changes: Option<Box<Changes>>,
    /// The duration of each loop in seconds.
    timeout: Option<f64>,
    deadline: Cell<Option<Instant>>,
    /// The current revision and `Change`. Dropping it may run PHP code.
    current: RefCell<Option<(i64, Zval)>>,
}

impl Watch {
    pub fn open(
        session: Session,
        prefix: &[u8],
        timeout: Option<f64>,
        from_revision: Option<i64>,
    ) -> Result<Watch> {
        check_timeout(timeout)?;
        Ok(Watch {
            changes: Some(Box::new(Changes::open(session, prefix, from_revision)?)),
            timeout,
            // `next()` does not wait until `rewind()` has started a loop.
            deadline: Cell::new(deadline(0.0)),
            current: RefCell::default(),
        })
    }

    fn set_current(&self, current: Option<(i64, Zval)>) -> Result {
        // Releasing the old change may start the cycle collector, whose destructors may use this watch.
        let old = self.current.replace(current);
        protect(|| drop(old))?;
        if sys::cfg_has_exception() {
            Err(Failure::Pending)
        } else {
            Ok(())
        }
    }

    fn advance(&self) -> Result {
        self.set_current(None)?;
        let changes = opened::<Self>(&self.changes)?;
        let Some(change) = changes.next(self.deadline.get())? else {
            changes.note_end();
            return Ok(());
        };
        self.set_current(Some((change.revision, convert(&change)?)))
    }
}

/// A watch is the only object whose Rust value holds a PHP value, which the engine must know about.
pub fn install_handlers(handlers: &mut ZendObjectHandlers) {
    handlers.free_obj = Some(free_watch);
    handlers.get_gc = Some(list_references);
}

/// Releases the current change last, when the destructors that this may run can no longer reach the watch.
unsafe extern "C" fn free_watch(object: *mut ZendObject) {
    // SAFETY: the engine calls this once for each watch.
    unsafe {
        let current = class::native::<Watch>(object).current.take();
        class::free_object::<Watch>(object);
        drop(current);
    }
}

/// Shows the current change to the cycle collector. The stack trace of its `error` may refer to the watch.
unsafe extern "C" fn list_references(
    object: *mut ZendObject,
    values: *mut *mut Zval,
    count: *mut c_int,
) -> *mut ZendHashTable {
    // SAFETY: the engine passes a watch and locations for the result. The collector never runs while
    // `current` is borrowed.
    unsafe {
        (*values, *count) = match &mut *class::native::<Watch>(object).current.as_ptr() {
            Some((_, change)) => (ptr::from_mut(change), 1),
            None => (ptr::null_mut(), 0),
        };
        (*object).properties
    }
}

#[php_impl]
impl Watch {
    fn rewind(&self) -> Return {
        self.deadline.set(self.timeout.and_then(deadline));
        self.next()
    }

    fn next(&self) -> Return {
        method(|| self.advance())
    }

    fn valid(&self) -> Return<bool> {
        method(|| Ok(self.current.borrow().is_some()))
    }

    fn current(&self) -> Return<Option<Converted<Change>>> {
        method(|| {
            Ok(self
                .current
                .borrow()
                .as_ref()
                .map(|(_, change)| Converted::new(change.shallow_clone())))
        })
    }

    fn key(&self) -> Return<Option<i64>> {
        method(|| Ok(self.current.borrow().as_ref().map(|(revision, _)| *revision)))
    }

    fn position(&self) -> Return<i64> {
        method(|| opened::<Self>(&self.changes).map(Changes::position))
    }
}

#[php_class]
#[php(name = "Cfgstore\\Subscription", modifier = add_stream_method)]
#[derive(Default)]
pub struct Subscription {
    changes: Option<Box<Changes>>,
}

impl Subscription {
    pub fn open(session: Session, prefix: &[u8], from_revision: Option<i64>) -> Result<Subscription> {
        Ok(Subscription {
            changes: Some(Box::new(Changes::open(session, prefix, from_revision)?)),
        })
    }
}

#[php_impl]
impl Subscription {
    #[php(defaults(timeout = 0.0))]
    fn next(&self, timeout: Optional<f64>) -> Return<Option<Change>> {
        method(|| match timeout.0 {
            0.0.. => opened::<Self>(&self.changes)?.next(deadline(timeout.0)),
            _ => Err(invalid(
                "timeout is negative; expected seconds, or 0.0 to return without waiting",
            )),
        })
    }

    fn position(&self) -> Return<i64> {
        method(|| opened::<Self>(&self.changes).map(Changes::position))
    }
}

/// `stream()` returns a resource. PHP has no declaration for that type, but `#[php_impl]` always adds one.
pub fn stream_method() -> FunctionBuilder<'static> {
    FunctionBuilder::new("stream", stream)
}

fn add_stream_method(builder: ClassBuilder) -> ClassBuilder {
    class::private_constructor(builder).method(stream_method(), MethodFlags::Public)
}

extern "C" fn stream(frame: &mut ExecuteData, result: &mut Zval) {
    if arguments::counted(frame, 0, 0).is_none() {
        return;
    }
    // SAFETY: this is a method of `Subscription`.
    let this: &Subscription = unsafe { class::native(frame.This.value.obj) };
    boundary(|| open_stream(opened::<Subscription>(&this.changes)?.descriptor()?, result));
}

/// Sets `result` to a stream of a watch's descriptor.
pub fn open_stream(descriptor: c_int, result: &mut Zval) -> Result {
    // SAFETY: the descriptor is open, and the stream duplicates it.
    if protect(|| unsafe { sys::cfg_stream_open(result, descriptor) })? {
        return Ok(());
    }
    let error = std::io::Error::last_os_error();
    Err(Failure::new(
        ErrorKind::Unavailable,
        format!("cannot open a stream: {error}"),
    ))
}
