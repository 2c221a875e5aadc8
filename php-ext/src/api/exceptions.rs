//! The exception classes: one for each [`ErrorKind`], two for values of the wrong form, and one for a
//! busy lock.

use cfgstore_client::{Error, ErrorKind, LockHolder, Violation};
use ext_php_rs::builders::{ClassBuilder, FunctionBuilder};
use ext_php_rs::ffi::{self, ZEND_ACC_PROTECTED, ZEND_ACC_PUBLIC};
use ext_php_rs::flags::{ClassFlags, DataType, MethodFlags};
use ext_php_rs::types::Zval;
use ext_php_rs::zend::{ExecuteData, ce};

use crate::engine::class::Class;
use crate::engine::convert::{Map, ToPhp, Type, string};
use crate::engine::zval::{self, Shared};
use crate::engine::{arguments, sys};

const INTERFACE: &str = r"Cfgstore\Exception\ExceptionInterface";
const BASE: &str = r"Cfgstore\Exception\StoreException";
pub const ENCODING: &str = r"Cfgstore\Exception\EncodingException";
pub const WRONG_TYPE: &str = r"Cfgstore\Exception\TypeException";
const LOCK_BUSY: &str = r"Cfgstore\Exception\LockBusyException";

pub const fn class_name(kind: ErrorKind) -> &'static str {
    match kind {
        ErrorKind::NotFound => r"Cfgstore\Exception\KeyNotFoundException",
        ErrorKind::Conflict => r"Cfgstore\Exception\ConflictException",
        ErrorKind::InvalidArgument => r"Cfgstore\Exception\InvalidArgumentException",
        ErrorKind::TooLarge => r"Cfgstore\Exception\TooLargeException",
        ErrorKind::Unavailable => r"Cfgstore\Exception\UnavailableException",
        ErrorKind::Timeout => r"Cfgstore\Exception\TimeoutException",
        ErrorKind::Denied => r"Cfgstore\Exception\AccessDeniedException",
        ErrorKind::Compacted => r"Cfgstore\Exception\CompactedException",
        ErrorKind::LockLost => r"Cfgstore\Exception\LockLostException",
        ErrorKind::Exhausted => r"Cfgstore\Exception\ExhaustedException",
        ErrorKind::Corrupt => r"Cfgstore\Exception\CorruptException",
        ErrorKind::NotSynced => r"Cfgstore\Exception\NotSyncedException",
        ErrorKind::Unsupported => r"Cfgstore\Exception\UnsupportedException",
        ErrorKind::Canceled => r"Cfgstore\Exception\CanceledException",
        ErrorKind::Internal => r"Cfgstore\Exception\InternalException",
        ErrorKind::Sealed => r"Cfgstore\Exception\SealedException",
        ErrorKind::SchemaViolation => r"Cfgstore\Exception\SchemaException",
        ErrorKind::Unauthenticated => r"Cfgstore\Exception\AuthenticationException",
        ErrorKind::Tls => r"Cfgstore\Exception\TlsException",
        ErrorKind::Protected => r"Cfgstore\Exception\ProtectedException",
    }
}

pub fn register() -> ext_php_rs::error::Result<()> {
    let returning = |method: FunctionBuilder<'static>, returned| method.returns(returned, false, false);
    let getter = |builder: ClassBuilder, name, handler, returned| {
        let method = returning(FunctionBuilder::new(name, handler), returned);
        builder.method(method, MethodFlags::Public | MethodFlags::Final)
    };
    Class::register(INTERFACE, ClassFlags::Interface, |mut builder| {
        for name in ["isRetryable", "mayHaveHappened"] {
            let method = returning(FunctionBuilder::new_abstract(name), DataType::Bool);
            builder = builder.method(method, MethodFlags::Public | MethodFlags::Abstract);
        }
        builder.implements((ce::throwable, "Throwable"))
    })?;

    let base = Class::register(BASE, ClassFlags::Abstract, |builder| {
        let builder = getter(builder, "isRetryable", is_retryable, DataType::Bool);
        getter(builder, "mayHaveHappened", may_have_happened, DataType::Bool)
            .extends((|| Class::named("RuntimeException").entry(), "RuntimeException"))
            .implements((|| Class::named(INTERFACE).entry(), INTERFACE))
    })?;
    for name in ["retryable", "mayHaveHappened"] {
        base.declare(name, bool::TYPE, false.to_php(), ZEND_ACC_PROTECTED);
    }

    let subclass = |builder: ClassBuilder| builder.extends((|| Class::named(BASE).entry(), BASE));
    let schema = class_name(ErrorKind::SchemaViolation);
    let names = ErrorKind::ALL
        .into_iter()
        .map(class_name)
        .filter(|name| *name != schema);
    for name in names.chain([ENCODING, WRONG_TYPE]) {
        Class::register(name, ClassFlags::empty(), subclass)?;
    }
    const TIMEOUT: &str = class_name(ErrorKind::Timeout);
    let busy = Class::register(LOCK_BUSY, ClassFlags::empty(), |builder| {
        builder.extends((|| Class::named(TIMEOUT).entry(), TIMEOUT))
    })?;
    declare_holder(busy);
    let schema = Class::register(schema, ClassFlags::empty(), |builder| {
        getter(subclass(builder), "violations", violations, DataType::Array)
    })?;
    schema.declare(
        "violations",
        Type::of(Type::ARRAY),
        zval::empty_array(),
        ZEND_ACC_PROTECTED,
    );
    // SAFETY: only one thread runs during startup.
    unsafe { sys::cfg_encoding_exception = Class::named(ENCODING).as_ptr() };
    Ok(())
}

fn declare_holder(busy: Class) {
    for (name, declared) in [
        ("holderHost", Option::<String>::TYPE),
        ("holderPid", Option::<i64>::TYPE),
        ("holderClient", Option::<String>::TYPE),
        ("holderSince", Option::<f64>::TYPE),
    ] {
        busy.declare(name, declared, Zval::new(), ZEND_ACC_PUBLIC);
    }
    busy.declare("holderIsThisProcess", bool::TYPE, false.to_php(), ZEND_ACC_PUBLIC);
}

/// This may bail out.
fn set_holder(exception: &mut Zval, holder: &LockHolder) {
    set_property(exception, "holderHost", holder.host.to_php());
    set_property(exception, "holderPid", i64::from(holder.pid).to_php());
    set_property(exception, "holderClient", holder.client.to_php());
    set_property(exception, "holderSince", holder.since_unix_secs().to_php());
    set_property(exception, "holderIsThisProcess", holder.is_this_process.to_php());
}

extern "C" fn is_retryable(frame: &mut ExecuteData, result: &mut Zval) {
    return_property(frame, "retryable", result);
}

extern "C" fn may_have_happened(frame: &mut ExecuteData, result: &mut Zval) {
    return_property(frame, "mayHaveHappened", result);
}

extern "C" fn violations(frame: &mut ExecuteData, result: &mut Zval) {
    return_property(frame, "violations", result);
}

fn return_property(frame: &mut ExecuteData, name: &str, result: &mut Zval) {
    if arguments::counted(frame, 0, 0).is_none() {
        return;
    }
    let mut buffer = Zval::new();
    // SAFETY: the frame of a method holds its object, and the engine always returns a valid value.
    let value = unsafe {
        let this = frame.This.value.obj;
        &*ffi::zend_read_property(
            (*this).ce,
            this,
            name.as_ptr().cast(),
            name.len(),
            true,
            &raw mut buffer,
        )
    };
    zval::copy(result, value.dereference());
}

fn set_property(exception: &mut Zval, name: &str, value: Zval) {
    let value = Shared::new(value);
    if let Some(object) = exception.object_mut() {
        // SAFETY: all pointers are valid, and the engine takes its own reference to the value.
        unsafe { sys::zend_update_property(object.ce, object, name.as_ptr(), name.len(), &value) };
    }
}

/// Creates an exception. This may bail out.
pub fn new(class: &str, message: &str) -> Zval {
    let mut exception = Class::named(class).instantiate();
    set_property(&mut exception, "message", string(message));
    exception
}

/// Creates the exception for an error. This may bail out.
pub fn from_error(error: &Error) -> Zval {
    let class = if error.is_busy {
        LOCK_BUSY
    } else {
        class_name(error.kind)
    };
    let mut exception = new(class, &error.cause_first());
    if error.retryable() {
        set_property(&mut exception, "retryable", true.to_php());
    }
    if error.maybe_committed {
        set_property(&mut exception, "mayHaveHappened", true.to_php());
    }
    if let Some(holder) = &error.holder {
        set_holder(&mut exception, holder);
    }
    if error.kind == ErrorKind::SchemaViolation {
        set_property(&mut exception, "violations", error.violations.list.to_php());
    }
    exception
}

/// Throws a complete exception. During `exit()`, the engine frees it immediately.
pub fn throw(exception: Zval) {
    // This fails only if the object could not be created, in which case the engine has thrown already.
    let _ = ext_php_rs::exception::throw_object(exception);
}

impl ToPhp for Violation {
    const TYPE: Type = Type::of(Type::ARRAY);

    fn to_php(&self) -> Zval {
        Map(&[
            (b"key", Shared::new(string(&self.key))),
            (b"path", Shared::new(string(&self.path))),
            (b"message", Shared::new(string(&self.message))),
        ])
        .to_php()
    }
}

/// The reason why a sealed value could not be opened, as an exception that is stored in a property.
pub struct SealedError(pub Box<Error>);

impl ToPhp for SealedError {
    const TYPE: Type = Type::class(class_name(ErrorKind::Sealed));

    fn to_php(&self) -> Zval {
        new(class_name(ErrorKind::Sealed), &self.0.message)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_class_has_a_counter() {
        for class in ErrorKind::ALL
            .map(class_name)
            .into_iter()
            .chain([ENCODING, WRONG_TYPE])
        {
            assert!(crate::stats::exception_counter(class).is_some(), "{class}");
        }
    }
}
