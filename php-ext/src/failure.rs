//! The ways in which a call can fail, and the boundary at which a failure is handed to PHP.

use std::any::Any;
use std::panic::{AssertUnwindSafe, catch_unwind};

use cfgstore_client::{Error, ErrorKind, Message};

use crate::api::exceptions;
use crate::engine::{protect, sys};
use crate::module::globals;
use crate::stats;

pub type Result<T = ()> = std::result::Result<T, Failure>;

/// The reason why a call has no result.
pub enum Failure {
    /// An error that becomes the exception of its kind.
    Store(Box<Error>),
    /// The class and the message of any other exception.
    Other(Box<(&'static str, String)>),
    /// The engine already has an exception, or a fatal error that it reports after the call.
    Pending,
    /// The engine has bailed out, and the jump must be resumed.
    Bailout,
}

impl From<Error> for Failure {
    #[cold]
    fn from(error: Error) -> Failure {
        Failure::Store(Box::new(error))
    }
}

impl Failure {
    #[cold]
    pub fn new(kind: ErrorKind, message: impl Into<Message>) -> Failure {
        Error::new(kind, message).into()
    }

    #[cold]
    pub fn of_class(class: &'static str, message: impl Into<String>) -> Failure {
        Failure::Other(Box::new((class, message.into())))
    }

    #[cold]
    fn of_panic(payload: Box<dyn Any + Send>) -> Failure {
        let text = payload
            .downcast_ref::<&str>()
            .copied()
            .or_else(|| payload.downcast_ref::<String>().map(String::as_str));
        Failure::internal(text.unwrap_or("panic without a message"))
    }

    pub fn encoding(message: String) -> Failure {
        Failure::of_class(exceptions::ENCODING, message)
    }

    pub fn internal(cause: &str) -> Failure {
        Failure::new(
            ErrorKind::Internal,
            format!("internal error in cfgstore ({cause}); please report it"),
        )
    }

    /// Returns the class of the exception, if the extension is its origin.
    fn class(&self) -> Option<&'static str> {
        match self {
            Failure::Store(error) => Some(exceptions::class_name(error.kind)),
            Failure::Other(other) => Some(other.0),
            Failure::Pending => sys::cfg_has_encoding_exception().then_some(exceptions::ENCODING),
            Failure::Bailout => None,
        }
    }

    /// Throws the exception. Doing so allocates, so it can bail out too.
    fn throw(self) -> Result {
        match self {
            Failure::Store(mut error) => {
                let globals = globals();
                if error.kind == ErrorKind::Unavailable
                    && globals.settings.autostart.get()
                    && globals.registry.is_preloading_as_root()
                {
                    *error = error.with_hint(
                        "a preload script that runs as root starts nothing: \
                        name the pool's user in opcache.preload_user, or start cfgstored first",
                    );
                }
                protect(|| exceptions::throw(exceptions::from_error(&error)))
            }
            Failure::Other(other) => protect(|| exceptions::throw(exceptions::new(other.0, &other.1))),
            Failure::Pending => Ok(()),
            Failure::Bailout => Err(Failure::Bailout),
        }
    }

    #[cold]
    #[inline(never)]
    fn raise(self) {
        if let Some(class) = self.class() {
            ignore_panic(|| stats::count_exception(class));
        }
        let bailed_out = matches!(self.throw(), Err(Failure::Bailout));
        if bailed_out {
            // SAFETY: this resumes a jump that the engine began, and the callers of `boundary` own nothing.
            unsafe { ext_php_rs::zend::bailout() }
        }
    }
}

/// Returns the failure for an invalid argument.
pub fn invalid(message: impl Into<String>) -> Failure {
    Failure::new(ErrorKind::InvalidArgument, message)
}

/// Runs the body of a function that PHP called. On failure, it throws and returns `None`, or it resumes a
/// bailout and does not return. The caller must therefore own nothing that has a destructor.
#[inline(always)]
pub fn boundary<T>(body: impl FnOnce() -> Result<T>) -> Option<T> {
    let result = catch_panic(body);
    ignore_panic(|| crate::module::globals().registry.end_call());
    result.map_err(Failure::raise).ok()
}

#[inline(always)]
fn catch_panic<T>(body: impl FnOnce() -> Result<T>) -> Result<T> {
    catch_unwind(AssertUnwindSafe(body)).unwrap_or_else(|payload| Err(Failure::of_panic(payload)))
}

/// Runs cleanup code, which has no caller to report a panic to.
#[inline(always)]
pub fn ignore_panic(body: impl FnOnce()) {
    let _ = catch_unwind(AssertUnwindSafe(body));
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_panic_becomes_an_internal_error() {
        let Err(Failure::Store(error)) = catch_panic(|| -> Result { panic!("boom {}", 1) }) else {
            panic!("the panic was not converted");
        };
        assert_eq!(error.kind, ErrorKind::Internal);
        assert!(error.message.contains("boom 1"), "{error}");
    }
}
