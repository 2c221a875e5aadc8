//! Registers PHP interfaces with the signatures of existing methods. Everything here may run only while PHP starts the
//! extension.

use std::ffi::CString;

use ext_php_rs::builders::FunctionBuilder;
use ext_php_rs::error::Result;
use ext_php_rs::ffi;
use ext_php_rs::flags::{ClassFlags, MethodFlags};
use ext_php_rs::types::Zval;
use ext_php_rs::zend::ExecuteData;

use super::class::{Class, complete_signature};
use super::convert::Type;
use super::zval;
use crate::failure::{Failure, boundary};

/// Creates the signatures of some methods.
pub type Signatures = fn() -> Vec<FunctionBuilder<'static>>;

/// Registers an interface. If `selection` is `None`, it gets all methods of `signatures`. Otherwise it gets those that
/// the selection names, each with a new return type or with `None` for its own.
pub fn register(
    name: &str,
    signatures: Signatures,
    selection: Option<&[(&str, Option<Type>)]>,
) -> Result<Class> {
    let methods = match selection {
        Some(selection) => select_methods(signatures, selection)?,
        None => signatures(),
    };
    let interface = Class::register(name, ClassFlags::Interface, |builder| {
        let flags = MethodFlags::Public | MethodFlags::Abstract;
        methods
            .into_iter()
            .fold(builder, |builder, method| builder.method(method, flags))
    })?;

    // `complete_signature` can turn the return type `object` into `static`. If the selection changes return types, an
    // `object` in it is meant literally, so that must not happen.
    let keeps_types = selection
        .into_iter()
        .flatten()
        .all(|(_, returned)| returned.is_none());
    for (_, method) in zval::entries(&interface.entry().function_table) {
        // SAFETY: the table holds the internal functions of this interface, and only one thread runs.
        unsafe {
            complete_signature(method.value.func, keeps_types);
            (*method.value.func).internal_function.handler = Some(throw_abstract_call);
        }
    }
    Ok(interface)
}

/// Returns the methods that `selection` names, with the return types that it gives them.
fn select_methods(
    signatures: Signatures,
    selection: &[(&str, Option<Type>)],
) -> Result<Vec<FunctionBuilder<'static>>> {
    let mut methods = Vec::new();
    for (method, copy) in signatures().into_iter().zip(signatures()) {
        // A builder tells its name only by being built, which uses up the copy.
        // SAFETY: `build` has made the name with `CString::into_raw`.
        let name = unsafe { CString::from_raw(copy.build()?.0.fname.cast_mut()) };
        match selection
            .iter()
            .find(|(selected, _)| selected.as_bytes() == name.as_bytes())
        {
            Some((_, Some(returned))) => {
                methods.push(method.returns(returned.data_type(), false, returned.mask & Type::NULL != 0));
            }
            Some((_, None)) => methods.push(method),
            None => {}
        }
    }
    Ok(methods)
}

/// The handler of every method of an interface. Reflection can bind an abstract method to any object of the interface,
/// and the handler of the class from which the method was copied must not see such an object.
extern "C" fn throw_abstract_call(_: *mut ExecuteData, _: *mut Zval) {
    boundary::<()>(|| Err(Failure::of_class("Error", "Cannot call an abstract method")));
}

/// Lets a class implement an interface, or an interface extend another.
pub fn implement(class: Class, interface: Class) {
    // SAFETY: both are registered, and only one thread runs.
    unsafe { ffi::zend_do_implement_interface(class.as_ptr(), interface.as_ptr()) };
}
