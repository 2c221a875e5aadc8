//! The PHP methods `flag()` and `flagDetails()`, which evaluate a feature flag.
//!
//! Like the [getters](super::getters), `flag()` first tries a fast path that uses only the cache of compiled flags. If a
//! flag cannot be evaluated, the caller gets its default, and `flagDetails()` says why. Only two mistakes make `flag()`
//! throw: a flag that the process may not read, and a user's id in place of the default.
//!
//! An [`Origin`] is the object that is read from, a client or a view. A *fault* is the reason why a flag cannot be
//! evaluated.

use std::panic::{AssertUnwindSafe, catch_unwind};

use cfgstore_local::FLAG_REFUSALS;
use cfgstore_local::flags::{FlagError, FlagErrorCode, FlagOutcome};
use ext_php_rs::args::Arg;
use ext_php_rs::builders::FunctionBuilder;
use ext_php_rs::ffi;
use ext_php_rs::flags::DataType;
use ext_php_rs::types::{ZendStr, Zval};
use ext_php_rs::zend::ExecuteData;

use super::getters::{Origin, origin};
use crate::engine::arguments;
use crate::engine::class::{Class, data_class};
use crate::engine::convert::{ToPhp, Type, convert};
use crate::engine::zval::{self, Shared};
use crate::failure::{Failure, Result, boundary};
use crate::read::{CompiledFlag, Stringables};
use crate::stats;

data_class! {
    /// The value of a flag, and why.
    pub struct FlagDetails {
        value: Shared,
        variant: Option<String>,
        reason: &'static str,
        error: Option<&'static str>,
        message: Option<String>,
    }
}

impl FlagDetails {
    fn new(value: Shared, outcome: &FlagOutcome) -> FlagDetails {
        FlagDetails {
            value,
            variant: outcome.variant.map(|variant| variant.name.clone()),
            reason: outcome.reason_name(),
            error: outcome.fault().map(|fault| fault.code.name()),
            message: outcome.fault().map(FlagError::to_string),
        }
    }
}

pub fn signatures<O: Origin>() -> [FunctionBuilder<'static>; 2] {
    let with_parameters = |builder: FunctionBuilder<'static>, returned: Type| {
        builder
            .arg(Arg::new("name", DataType::String))
            .not_required()
            .arg(Arg::new("default", DataType::Mixed).default("false"))
            .arg(Arg::new("context", DataType::Mixed).default("null"))
            .returns(returned.data_type(), false, false)
    };
    [
        with_parameters(FunctionBuilder::new("flag", flag::<O>), Type::of(Type::MIXED)),
        with_parameters(
            FunctionBuilder::new("flagDetails", flag_slow_path::<O, true>),
            FlagDetails::TYPE,
        ),
    ]
}

/// Keeps the parameter `$default` mixed. ext-php-rs removes null from the type of each parameter whose default is
/// another value.
pub fn widen_default_parameters(class: Class) {
    for method in ["flag", "flagDetails"] {
        class.widen_parameter(method, 1, Type::NULL);
    }
}

/// Passes the optional arguments `$default` and `$context` to `body`. They are false and null if they were not given.
#[inline(always)]
fn with_default_and_context<T>(given: &[Zval], body: impl FnOnce(&Zval, &Zval) -> T) -> T {
    let default_false = zval::simple(ffi::IS_FALSE);
    let null = zval::simple(ffi::IS_NULL);
    body(
        given.first().unwrap_or(&default_false),
        given.get(1).unwrap_or(&null),
    )
}

extern "C" fn flag<O: Origin>(frame: &mut ExecuteData, result: &mut Zval) {
    if try_fast_path::<O>(frame, result).is_none() {
        flag_slow_path::<O, false>(frame, result);
    }
}

/// The fast path. It sets `result` and returns `Some` if the flag's cache entry (its *slot*) is current, and otherwise
/// returns `None`. The [getters](super::getters) explain the three ways in which a slot can be current.
#[inline(always)]
fn try_fast_path<O: Origin>(frame: &mut ExecuteData, result: &mut Zval) -> Option<()> {
    let origin = origin::<O>(frame);
    let (name, rest) = arguments::of_frame(frame)
        .split_first()
        .filter(|(_, rest)| rest.len() <= 2)?;
    // SAFETY: nothing that could change the scope runs before the result is set.
    let scope = unsafe { origin.cache() }?.known_flags()?;
    // SAFETY: the same holds.
    let slot = unsafe { scope.slot(zval::as_string(name)?) }?;
    let view = slot.view.get();
    // `view` numbers the snapshot in which the slot was current. The slot is usable if reads are fixed at that
    // snapshot, if that is still the newest, or if a gradual release has chosen its value for this request.
    let is_current = origin.is_fixed_at(scope, view)
        || (O::FOLLOWS && scope.store.is_newest(view))
        || origin.has_chosen(scope, view);
    if !is_current {
        return None;
    }

    with_default_and_context(rest, |default, context| {
        match slot.flag().map(|flag| (flag, flag.constant(default))) {
            // The flag does not exist.
            None => zval::copy(result, default),
            // The flag has the same value for every context.
            Some((_, Some(value))) => zval::copy(result, value),
            Some((flag, None)) => try_evaluate_cached(flag, default, context, result)?,
        }
        scope.store.stats.count_read(slot.flag().is_some());
        Some(())
    })
}

/// Evaluates a cached flag for a context. It leaves a `Stringable`, a fault and a panic to the slow path.
#[inline(never)]
fn try_evaluate_cached(flag: &CompiledFlag, default: &Zval, context: &Zval, result: &mut Zval) -> Option<()> {
    // Converting an object to a string could run PHP code, so the closure converts none.
    let outcome = catch_unwind(AssertUnwindSafe(|| flag.evaluate(default, context, |_| None))).ok()?;
    if outcome.fault().is_some() || flag.takes_user_for_default(default) {
        return None;
    }
    flag.write_outcome(&outcome, default, result);
    Some(())
}

/// The slow path of `flag()`, and with `HAS_DETAILS` the whole of `flagDetails()`.
#[inline(never)]
extern "C" fn flag_slow_path<O: Origin, const HAS_DETAILS: bool>(frame: &mut ExecuteData, result: &mut Zval) {
    let origin = origin::<O>(frame);
    let Some((name, rest)) = arguments::counted(frame, 1, 3).and_then(<[Zval]>::split_first_mut) else {
        return;
    };
    let Some(name) = arguments::coerce(name, Type::STRING).and_then(zval::as_hashed_string) else {
        return;
    };

    let checks_default = !HAS_DETAILS && rest.len() == 1;
    boundary(|| {
        let details = with_default_and_context(rest, |default, context| {
            // Converting a `Stringable` object runs PHP code, which must not happen during an evaluation. So `resolve`
            // converts the objects that the closure has asked for, and runs the closure again.
            let evaluated = Stringables::resolve(|strings| {
                read_and_evaluate(origin, name, default, context, checks_default, strings)
            });
            // A failure of the read becomes the flag's fault, unless `flag()` throws it or PHP itself has raised it.
            let message = match evaluated {
                Ok(Evaluated::Details(details)) => return Ok(details),
                Ok(Evaluated::Refused(failure)) => return Err(failure),
                Err(Failure::Store(error)) if HAS_DETAILS || !FLAG_REFUSALS.contains(&error.kind) => {
                    error.message
                }
                Err(Failure::Other(other)) => other.1,
                Err(failure) => return Err(failure),
            };
            Ok(FlagDetails::new(
                Shared::copy_of(default),
                &FlagError::new(FlagErrorCode::General, message).into(),
            ))
        })?;

        if details
            .error
            .is_some_and(|error| error != FlagErrorCode::FlagNotFound.name())
        {
            stats::count_flag_error();
        }
        if HAS_DETAILS {
            zval::init(result, convert(&details)?);
        } else {
            zval::copy(result, &details.value);
        }
        Ok(())
    });
}

/// The result for a flag whose key could be read.
enum Evaluated {
    Details(FlagDetails),
    /// The call's arguments do not suit the flag.
    Refused(Failure),
}

/// Reads a flag and evaluates it once. `strings` supplies the strings of the objects in the context.
fn read_and_evaluate(
    origin: &impl Origin,
    name: &ZendStr,
    default: &Zval,
    context: &Zval,
    checks_default: bool,
    strings: &Stringables,
) -> Result<Evaluated> {
    let reader = origin.reader()?.for_flags();
    let name = zval::bytes(name);
    let Some(flag) = reader.flag(name)? else {
        return Ok(Evaluated::Details(FlagDetails::new(
            Shared::copy_of(default),
            &FlagError::not_found(&reader.scope.prefixed(name)).into(),
        )));
    };
    if checks_default && let Err(failure) = flag.check_default_without_context(default) {
        return Ok(Evaluated::Refused(failure));
    }
    let outcome = flag.evaluate(default, context, |object| strings.get(object));
    let mut value = Zval::new();
    flag.write_outcome(&outcome, default, &mut value);
    Ok(Evaluated::Details(FlagDetails::new(Shared::new(value), &outcome)))
}
