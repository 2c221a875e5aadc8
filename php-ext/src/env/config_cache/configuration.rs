//! Holds one cached configuration of Laravel in a worker's memory.
//!
//! A background build has serialized it. This file turns that into an immutable array, which all requests of the worker
//! share, and compiles the script that Laravel gets when it requires its cache.

use std::ffi::c_void;

use ext_php_rs::types::Zval;

use super::sys;
use crate::engine::immutable::ValueLayout;
use crate::engine::protect;
use crate::engine::zval::{self, Shared};
use crate::failure::Result;
use crate::read::Value;

/// The script for a configuration without objects. [`compile`] puts the array in the place of the literal.
const RETURN_VALUE_SCRIPT: &[u8] = b"return 'CFGSTORE_VALUE';";

/// One application's configuration, ready to be given to requests.
pub struct Configuration {
    /// The arrays and scalars of the configuration.
    items: Value,
    /// PHP code that returns them. It also creates the configuration's objects, which cannot outlast a request.
    script: Vec<u8>,
}

impl Configuration {
    /// Restores a configuration from the output of `serialize.php`. Returns `None` if this PHP cannot restore it. It
    /// may run an autoloader.
    pub fn deserialize(mut serialized: Vec<u8>) -> Result<Option<Configuration>> {
        let length = serialized.len();
        serialized.push(0);
        let mut parts = Zval::new();
        // SAFETY: a zero byte follows the text.
        protect(|| unsafe { sys::cfg_unserialize_plain(&mut parts, serialized.as_ptr(), length) })?;
        let parts = Shared::new(parts);

        // `items` has the plain values, and `objects` a PHP expression for the rest.
        let part = |name: &[u8]| zval::find(zval::as_array(&parts)?, name);
        let Some(items) = part(b"items") else {
            return Ok(None);
        };
        let script = match part(b"objects").and_then(zval::as_string).map(zval::bytes) {
            None => RETURN_VALUE_SCRIPT.into(),
            Some(objects) if can_create_objects(objects)? => [
                b"return array_replace_recursive('CFGSTORE_VALUE', ",
                objects,
                b");",
            ]
            .concat(),
            Some(_) => return Ok(None),
        };

        // Copy the items into memory that outlasts the request. Immutable values are shared instead of copied. That is
        // safe, because the only ones that unserialize() uses come from the master process, and so outlast the request
        // too.
        let items = Value::of_plan(&ValueLayout::of_value(items));
        Ok(Some(Configuration { items, script }))
    }

    pub fn size_bytes(&self) -> usize {
        self.items.size_bytes + self.script.len()
    }

    /// Compiles the script that returns the configuration. The result is a `zend_op_array`.
    pub fn compile(&self) -> Result<*mut c_void> {
        compile(&self.script, &self.items.zval)
    }
}

/// Returns whether this PHP can create the configuration's objects, by evaluating their expression once.
///
/// That fails if a file in `config/` declares their class, because a cached request does not load those files. The
/// failure must be found now: once Laravel has been told that a cache exists, it would be a fatal error.
fn can_create_objects(objects: &[u8]) -> Result<bool> {
    let probe = [
        b"(static function () { try { return (bool) ",
        objects,
        b"; } catch (Throwable) { return false; } })()",
    ]
    .concat();
    // SAFETY: the text comes with its length.
    protect(|| unsafe { sys::cfg_is_expression_true(probe.as_ptr(), probe.len()) })
}

/// Compiles a script in which the literal `'CFGSTORE_VALUE'` stands for a value.
pub fn compile(script: &[u8], value: &Zval) -> Result<*mut c_void> {
    // SAFETY: the text comes with its length.
    protect(|| unsafe { sys::cfg_compile_with_value(script.as_ptr(), script.len(), value) })
}

/// Compiles a script that returns an empty array, for the `config:cache` that requires the file that it has just
/// written.
pub fn compile_empty() -> Result<*mut c_void> {
    compile(RETURN_VALUE_SCRIPT, &Shared::new(zval::empty_array()))
}
