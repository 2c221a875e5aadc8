//! Converts the `Stringable` objects in the context that a script passes to a feature flag.
//!
//! `__toString()` could change the flag or the context, so it must not run during an evaluation. An evaluation only
//! notes the objects that it reads, and is repeated once they are converted.

use std::cell::RefCell;
use std::collections::btree_map::{BTreeMap, Entry};

use ext_php_rs::types::Zval;

use crate::engine::zval::{self, Shared};
use crate::engine::{protect, sys};
use crate::failure::{Failure, Result};

/// The limit on repetitions. Through a reference, each `__toString()` could put a new object into the context.
const MAX_ROUNDS: usize = 64;

#[derive(Default)]
pub struct Stringables {
    /// The objects that an evaluation has read, by handle. Holding an object keeps its handle from being reused.
    objects: RefCell<BTreeMap<u32, Shared>>,
    /// Their strings, by handle. An object that stands for no string has null.
    strings: BTreeMap<u32, Shared>,
    rounds: usize,
}

impl Stringables {
    /// Repeats `evaluate` until it has had the string of each object that it reads.
    pub fn resolve<T>(evaluate: impl Fn(&Stringables) -> Result<T>) -> Result<T> {
        let mut all = Stringables::default();
        let result = all.evaluate_until_complete(evaluate);
        for object in all.objects.into_inner().into_values() {
            // Dropping the last reference runs a destructor, which is PHP code and may bail out.
            protect(|| drop(object))?;
        }
        result
    }

    fn evaluate_until_complete<T>(&mut self, evaluate: impl Fn(&Stringables) -> Result<T>) -> Result<T> {
        loop {
            let result = evaluate(self)?;
            let objects = self.objects.get_mut();
            // The result is final if the evaluation has met no object whose string is still unknown.
            if objects.len() == self.strings.len() {
                return Ok(result);
            }

            drop(result);
            for (handle, object) in objects {
                if let Entry::Vacant(entry) = self.strings.entry(*handle) {
                    let mut string = Zval::new();
                    // SAFETY: `get` keeps only objects, and null needs no release.
                    protect(|| unsafe { sys::cfg_string_value(object, &mut string) })?;
                    entry.insert(Shared::new(string));
                }
                if sys::cfg_has_exception() {
                    return Err(Failure::Pending);
                }
            }
            self.rounds += 1;
        }
    }

    /// Returns the string of an object. A new object is only noted, and counts as empty until the next round, so that
    /// one round finds all items of a list.
    pub fn get(&self, value: &Zval) -> Option<&[u8]> {
        let handle = value.object()?.handle;
        match self.strings.get(&handle) {
            Some(string) => zval::as_string(string).map(zval::bytes),
            None if self.rounds == MAX_ROUNDS => None,
            None => {
                self.objects.borrow_mut().insert(handle, Shared::copy_of(value));
                Some(b"")
            }
        }
    }
}
