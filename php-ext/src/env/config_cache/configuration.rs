//! Turns a builder's result into an immutable array, and into the script that Laravel requires.

use std::ffi::c_void;

use ext_php_rs::types::Zval;

use super::sys;
use crate::engine::immutable::Plan;
use crate::engine::protect;
use crate::engine::zval::{self, Shared};
use crate::failure::Result;
use crate::read::Value;

const RETURN_VALUE: &[u8] = b"return 'CFGSTORE_VALUE';";

pub struct Configuration {
    items: Value,
    script: Vec<u8>,
}

impl Configuration {
    /// Reads what `serialize.php` has written. Returns `None` if this PHP cannot restore it. It may run an autoloader.
    pub fn restore(mut serialized: Vec<u8>) -> Result<Option<Configuration>> {
        let length = serialized.len();
        serialized.push(0);
        let mut both = Zval::new();
        // SAFETY: a zero byte follows the text.
        protect(|| unsafe { sys::cfg_unserialize_plain(&mut both, serialized.as_ptr(), length) })?;
        let both = Shared::new(both);
        let part = |name: &[u8]| zval::find(zval::as_array(&both)?, name);
        let Some(items) = part(b"items") else {
            return Ok(None);
        };
        let script = match part(b"objects").and_then(zval::as_string).map(zval::bytes) {
            None => RETURN_VALUE.into(),
            Some(objects) if can_create(objects)? => [
                b"return array_replace_recursive('CFGSTORE_VALUE', ",
                objects,
                b");",
            ]
            .concat(),
            Some(_) => return Ok(None),
        };
        // The only immutable values that unserialize() uses are those that the master process has made.
        let items = Value::of_plan(&Plan::of_value(items));
        Ok(Some(Configuration { items, script }))
    }

    pub fn size_bytes(&self) -> usize {
        self.items.size_bytes + self.script.len()
    }

    pub fn compile(&self) -> Result<*mut c_void> {
        compile(&self.script, &self.items.zval)
    }
}

/// A file in `config/` may declare the class of its object. Once Laravel has heard of a cache, that error is fatal.
fn can_create(objects: &[u8]) -> Result<bool> {
    let trial = [
        b"(static function () { try { return (bool) ",
        objects,
        b"; } catch (Throwable) { return false; } })()",
    ]
    .concat();
    // SAFETY: the text comes with its length.
    protect(|| unsafe { sys::cfg_is_expression_true(trial.as_ptr(), trial.len()) })
}

/// Compiles a script in which the literal `'CFGSTORE_VALUE'` stands for a value.
pub fn compile(script: &[u8], value: &Zval) -> Result<*mut c_void> {
    // SAFETY: the text comes with its length.
    protect(|| unsafe { sys::cfg_compile_with_value(script.as_ptr(), script.len(), value) })
}

pub fn compile_empty() -> Result<*mut c_void> {
    compile(RETURN_VALUE, &Shared::new(zval::empty_array()))
}
