//! The PHP class `Cfgstore\ValueWatch`, an iterator that yields the present value of one name, and then each new one.
//!
//! [`cfgstore_local::ValueWatch`] does the watching. It reads through a [`ValueWatchStore`], so it never moves the
//! revision at which a request reads.
//!
//! A *reading* is the name's value at one revision.

use std::cell::{Cell, RefCell};
use std::rc::Rc;
use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use cfgstore_client::{ErrorKind, StoreRevision};
use cfgstore_local::ValueReading;
use ext_php_rs::args::Arg;
use ext_php_rs::builders::{ClassBuilder, FunctionBuilder};
use ext_php_rs::class::RegisteredClass;
use ext_php_rs::ffi;
use ext_php_rs::flags::{DataType, MethodFlags};
use ext_php_rs::types::Zval;
use ext_php_rs::zend::{ExecuteData, ce};
use ext_php_rs::{php_class, php_enum, php_impl};

use super::session::Session;
use super::watch::{check_timeout, deadline, open_stream};
use crate::engine::arguments::{self, Optional};
use crate::engine::class::{self, Class, Object, init_properties, register_enum};
use crate::engine::convert::{Return, Type, convert, method, plain};
use crate::engine::json::{self, Stored};
use crate::engine::protect;
use crate::engine::zval::{self, Shared};
use crate::failure::{Failure, Result, boundary, invalid};
use crate::interrupts;
use crate::module::globals;
use crate::read::{Reader, ValueWatchStore, describe, nest_by_slashes};

// `Missing::Throws` is the sentinel for "no default", with which a missing name throws.
/// The default of `$default`. PHP cannot skip a parameter that has none, as in `watchValue('a', timeout: 1.0)`.
#[php_enum]
#[php(name = "Cfgstore\\Missing")]
#[derive(Clone, Copy)]
pub enum Missing {
    Throws,
}

#[php_class]
#[php(name = "Cfgstore\\ValueWatch", modifier = add_stream_method)]
#[php(implements(ce = ce::iterator, stub = "\\Iterator"))]
#[derive(Default)]
pub struct ValueWatch {
    /// `None` if a client did not create the object.
    open: Option<Box<OpenWatch>>,
}

struct OpenWatch {
    watch: cfgstore_local::ValueWatch,
    /// Lets later watches find the store of this one. `None` once it is closed.
    shared: Cell<Option<Rc<ValueWatchStore>>>,
    session: Session,
    /// The duration of each `foreach` loop in seconds, or `None` for no limit.
    timeout: Option<f64>,
    /// The end of the running loop, or `None` if it has none.
    deadline: Cell<Option<Instant>>,
    /// The value of the loop's present iteration. `None` ends the loop.
    current: RefCell<Option<Arc<ValueReading>>>,
    /// The revision that [`OpenWatch::require_revision_of`] has last passed on.
    required_revision: Cell<Option<StoreRevision>>,
}

pub fn register() -> ext_php_rs::error::Result<()> {
    register_enum::<Missing>()?;
    let class = Class::register_native::<ValueWatch>(|_| ())?;
    // The default can be any PHP value, even one that refers to the watch. It is kept in a PHP property and not in
    // Rust, so that the cycle collector sees it.
    class.declare(
        "default",
        Type::of(Type::MIXED),
        zval::undefined(),
        ffi::ZEND_ACC_PRIVATE,
    );
    Ok(())
}

/// Returns the signature of `watchValue()`, whose handler must call [`open`].
pub fn signature(handler: extern "C" fn(&mut ExecuteData, &mut Zval)) -> FunctionBuilder<'static> {
    FunctionBuilder::new("watchValue", handler)
        .arg(Arg::new("name", DataType::String))
        .not_required()
        .arg(Arg::new("default", DataType::Mixed).default(r"Cfgstore\Missing::Throws"))
        .arg(Arg::new("timeout", DataType::Double).allow_null().default("null"))
        .returns(DataType::object(ValueWatch::CLASS_NAME), false, false)
}

/// Implements `watchValue()`.
pub fn open(frame: &mut ExecuteData, result: &mut Zval, session: impl FnOnce() -> Result<Session>) {
    let Some(arguments) = arguments::counted(frame, 1, 3) else {
        return;
    };
    for (argument, mask) in arguments
        .iter_mut()
        .zip([Type::STRING, Type::MIXED, Type::FLOAT | Type::NULL])
    {
        if arguments::coerce(argument, mask).is_none() {
            return;
        }
    }

    boundary(|| {
        let name = zval::as_string(&arguments[0])
            .map(zval::bytes)
            .unwrap_or_default();
        let timeout = arguments.get(2).and_then(Zval::double);
        check_timeout(timeout)?;

        let no_default = Shared::new(protect(|| plain(Missing::Throws))?);
        let default = arguments
            .get(1)
            .filter(|default| !default.is_identical(&no_default));
        // With the default's JSON, the watch does not report a change between a missing value and an equal stored one.
        let default_json = match default {
            Some(default) if is_plain_json(default, MAX_DEFAULT_DEPTH) => Some(json::encode(default)?),
            _ => None,
        };

        let open = OpenWatch::new(session()?, name, default_json, timeout)?;
        let object = Object::new(ValueWatch {
            open: Some(Box::new(open)),
        })?;
        init_properties(
            &object.0,
            [default.map_or_else(zval::undefined, Zval::shallow_clone)],
        );
        zval::init(result, object.0.shallow_clone());
        Ok(())
    });
}

/// A default that is nested more deeply counts as different from every stored value.
const MAX_DEFAULT_DEPTH: usize = 8;

/// Returns whether a value could be a stored one, so that encoding it neither throws nor runs PHP code.
fn is_plain_json(value: &Zval, depth: usize) -> bool {
    if let Some(array) = zval::as_array(value) {
        let is_plain_entry = |(key, value): (Option<&[u8]>, &Zval)| {
            key.is_none_or(|key| str::from_utf8(key).is_ok()) && is_plain_json(value, depth - 1)
        };
        return depth > 0 && zval::entries(array).all(is_plain_entry);
    }
    if let Some(text) = zval::as_string(value) {
        return str::from_utf8(zval::bytes(text)).is_ok();
    }
    Type::allows(Type::NULL | Type::BOOL | Type::INT, value) || value.double().is_some_and(f64::is_finite)
}

impl OpenWatch {
    fn new(
        session: Session,
        name: &[u8],
        default_json: Option<Bytes>,
        timeout: Option<f64>,
    ) -> Result<OpenWatch> {
        let shared = ValueWatchStore::of(&session.scope, session.timeout)?;
        Ok(OpenWatch {
            watch: shared.store.watch_value(name, default_json)?,
            shared: Cell::new(Some(shared)),
            session,
            timeout,
            // `next()` does not wait until `rewind()` has started a loop.
            deadline: Cell::new(deadline(0.0)),
            current: RefCell::default(),
            required_revision: Cell::new(None),
        })
    }

    /// Waits for a new value, and takes it with `take`. Signal handlers run meanwhile, and may close the watch.
    fn wait(
        &self,
        deadline: Option<Instant>,
        take: fn(&cfgstore_local::ValueWatch) -> Option<Arc<ValueReading>>,
    ) -> Result<Option<Arc<ValueReading>>> {
        loop {
            let left = deadline.map_or(Duration::MAX, |deadline| {
                deadline.saturating_duration_since(Instant::now())
            });
            if interrupts::allowing(|| self.watch.wait(left))?
                && let Some(reading) = take(&self.watch)
            {
                self.require_revision_of(&reading);
                return Ok(Some(reading));
            }
            interrupts::run_all_handlers()?;
            if left.is_zero() || self.watch.is_stopped() {
                return Ok(None);
            }
        }
    }

    /// Makes the script's later reads at least as new as a reading. A repeated reading is not passed on again, because
    /// the store may have been replaced since it was made.
    fn require_revision_of(&self, reading: &ValueReading) {
        let read_at = reading.revision();
        let previous = self.required_revision.replace(Some(read_at));
        if previous != Some(read_at) {
            self.session.scope.store.record_value(read_at);
        }
    }

    /// Begins the next iteration of a loop. It throws the exception that `get()` would throw for the new state.
    fn advance(&self) -> Result {
        self.current.take();
        if let Some(reading) = self.wait(self.deadline.get(), cfgstore_local::ValueWatch::take)? {
            self.check_readable(&reading)?;
            self.current.replace(Some(reading));
        }
        Ok(())
    }

    /// Fails if `get()` would: for a value that cannot be read, and for a missing one without a default.
    fn check_readable(&self, reading: &ValueReading) -> Result {
        if reading.value.clone()?.is_some() || default_of_this().is_some() {
            return Ok(());
        }
        // Prefer the error of `get()`, which suggests a similar key. This is skipped if the request's reads stay at the
        // revision of the first one, because this read could be the first, and would then fix that revision.
        if !globals().unit.stays_at_revision() {
            Reader::of(self.session.scope.clone())?.check_exists(self.watch.name())?;
        }
        let message = format!(
            "key \"{}\" does not exist{} at revision {}; put it, or give watchValue() a default",
            String::from_utf8_lossy(self.watch.name()),
            describe(self.session.scope.layers.prefixes()),
            reading.revision().revision,
        );
        Err(Failure::new(ErrorKind::NotFound, message))
    }

    fn decode(&self, reading: &ValueReading) -> Result<Shared> {
        self.check_readable(reading)?;
        let decode = |bytes: &Bytes| convert::<Stored>(&Stored::Bytes(bytes.clone())).map(Shared::new);

        if let Some(entries) = &reading.entries {
            let values = entries.iter().map(|(key, value)| Ok((&key[..], decode(value)?)));
            return nest_by_slashes(values.collect::<Result<Vec<_>>>()?.into_iter()).map(Shared::new);
        }
        match &reading.value {
            Ok(Some(bytes)) => decode(bytes),
            _ => Ok(default_of_this().unwrap_or_else(|| Shared::new(Zval::new()))),
        }
    }
}

/// Returns the default of the watch whose method is running, or `None` if it has none. It is in a PHP property of
/// `$this`, which this function takes from the engine's current frame.
fn default_of_this() -> Option<Shared> {
    // SAFETY: only methods of `ValueWatch` call this, and that class declares one property.
    let default = unsafe { &(*(*crate::engine::current_frame()).This.value.obj).properties_table[0] };
    (zval::type_of(default) != ffi::IS_UNDEF).then(|| Shared::copy_of(default.dereference()))
}

impl ValueWatch {
    fn opened(&self) -> Result<&OpenWatch> {
        let message = r"The Cfgstore\ValueWatch was not created by Cfgstore\Client::watchValue()";
        self.open
            .as_deref()
            .ok_or_else(|| Failure::of_class("Error", message))
    }
}

#[php_impl]
impl ValueWatch {
    fn rewind(&self) -> Return {
        method(|| {
            let open = self.opened()?;
            open.deadline.set(open.timeout.and_then(deadline));
            open.advance()
        })
    }

    fn next(&self) -> Return {
        method(|| {
            let open = self.opened()?;
            // A value that changes all the time must not keep the loop from ending, or a handler from running.
            if open.timeout.is_some() && open.deadline.get().is_some_and(|end| Instant::now() >= end) {
                open.current.take();
                return Ok(());
            }
            interrupts::run_all_handlers()?;
            open.advance()
        })
    }

    fn valid(&self) -> Return<bool> {
        method(|| Ok(self.opened()?.current.borrow().is_some()))
    }

    fn current(&self) -> Return<Shared> {
        method(|| {
            let open = self.opened()?;
            let current = open.current.borrow().clone();
            current.map_or_else(|| Ok(Shared::new(Zval::new())), |reading| open.decode(&reading))
        })
    }

    fn key(&self) -> Return<Option<i64>> {
        method(|| {
            let current = self.opened()?.current.borrow();
            Ok(current.as_ref().map(|reading| reading.revision().revision))
        })
    }

    #[php(defaults(timeout = 0.0))]
    fn poll(&self, timeout: Optional<f64>) -> Return<bool> {
        method(|| {
            if timeout.0.is_nan() || timeout.0 < 0.0 {
                return Err(invalid(
                    "timeout is negative; expected seconds, or 0.0 to return without waiting",
                ));
            }
            let reading = self
                .opened()?
                .wait(deadline(timeout.0), cfgstore_local::ValueWatch::poll)?;
            Ok(reading.is_some())
        })
    }

    fn value(&self) -> Return<Shared> {
        method(|| {
            let open = self.opened()?;
            let reading = interrupts::allowing(|| open.watch.value())?;
            open.require_revision_of(&reading);
            open.decode(&reading)
        })
    }

    fn close(&self) -> Return {
        method(|| {
            let open = self.opened()?;
            open.watch.close();
            open.shared.take();
            Ok(())
        })
    }
}

/// See [`super::watch::stream_method`].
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
    // SAFETY: this is a method of `ValueWatch`.
    let this: &ValueWatch = unsafe { class::native(frame.This.value.obj) };
    boundary(|| open_stream(this.opened()?.watch.fd()?, result));
}
