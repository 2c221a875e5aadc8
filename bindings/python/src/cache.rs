//! A bounded cache of decoded values.

use std::collections::HashMap;
use std::sync::Arc;

use pyo3::prelude::*;

use crate::exit::guard_against_thread_exit;
use crate::gil_cell::GilCell;
use crate::memo::Memo;
use crate::template::Template;
use crate::value;

const MAX_ENTRIES: usize = 16_384;
/// Limit for the sum of the keys and the encoded values.
const MAX_BYTES: usize = 16 << 20;

#[derive(Default)]
pub(crate) struct Cache(GilCell<Slots>);

#[derive(Default)]
struct Slots {
    by_key: HashMap<Box<[u8]>, Slot, foldhash::fast::RandomState>,
    size_bytes: usize,
    memo: Option<Arc<Memo>>,
}

struct Slot {
    /// The last [serial](cfgstore_local::ReadGuard::serial) at which the name was seen to have this value.
    serial: u64,
    /// Compared once for each new serial. Revisions would not be enough, because a store whose data directory
    /// was replaced by an older copy uses them again.
    encoded: Box<[u8]>,
    template: Arc<Template>,
    frozen: Option<Py<PyAny>>,
}

/// A value for the program.
pub(crate) struct Decoded<'py> {
    pub value: Bound<'py, PyAny>,
    /// The size of its JSON, if the same object may be returned again at this serial.
    pub shared_bytes: Option<usize>,
}

impl Cache {
    /// Returns the value of a name if it has been read at this serial, or if it still is `encoded`.
    pub fn get<'py>(
        &self,
        py: Python<'py>,
        name: &[u8],
        serial: u64,
        encoded: Option<&[u8]>,
        frozen: bool,
    ) -> PyResult<Option<Decoded<'py>>> {
        let (template, shared_bytes) = {
            let mut slots = self.0.borrow_mut(py);
            let is_valid = |slot: &&mut Slot| slot.serial == serial || Some(&*slot.encoded) == encoded;
            let Some(slot) = slots.by_key.get_mut(name).filter(is_valid) else {
                return Ok(None);
            };
            slot.serial = serial;
            let shared_bytes = Some(slot.encoded.len());
            match (&*slot.template, slot.frozen.as_ref().filter(|_| frozen)) {
                (Template::Scalar(value), _) | (_, Some(value)) => {
                    let value = value.bind(py).clone();
                    return Ok(Some(Decoded { value, shared_bytes }));
                }
                _ => (slot.template.clone(), shared_bytes.filter(|_| frozen)),
            }
        };
        // A new container can trigger the garbage collector.
        guard_against_thread_exit();
        let value = template.copy(py, frozen)?;
        if frozen
            && let Some(slot) = self.0.borrow_mut(py).by_key.get_mut(name)
            && Arc::ptr_eq(&slot.template, &template)
        {
            slot.frozen = Some(value.clone().unbind());
        }
        Ok(Some(Decoded { value, shared_bytes }))
    }

    /// Decodes the value that `name` has at a serial. Without a serial, the cache is not used.
    pub fn decode<'py>(
        &self,
        py: Python<'py>,
        name: &[u8],
        encoded: &[u8],
        serial: Option<u64>,
        frozen: bool,
    ) -> PyResult<Decoded<'py>> {
        if let Some(serial) = serial
            && let Some(cached) = self.get(py, name, serial, Some(encoded), frozen)?
        {
            return Ok(cached);
        }
        let template = Arc::new(Template::new(&value::decode(py, encoded)?));
        let value = template.copy(py, frozen)?;
        let Some(serial) = serial else {
            return Ok(Decoded {
                value,
                shared_bytes: None,
            });
        };
        let is_shared = frozen || matches!(*template, Template::Scalar(_));
        let slot = Slot {
            serial,
            encoded: encoded.into(),
            template,
            frozen: frozen.then(|| value.clone().unbind()),
        };
        self.0.borrow_mut(py).insert(name, slot);
        Ok(Decoded {
            value,
            shared_bytes: is_shared.then_some(encoded.len()),
        })
    }

    /// Returns the memo of a serial. The newest is kept, so that a new view starts with the reads of earlier ones.
    pub fn memo(&self, py: Python<'_>, serial: u64) -> Arc<Memo> {
        if let Some(memo) = self
            .0
            .borrow_mut(py)
            .memo
            .as_ref()
            .filter(|memo| memo.serial == serial)
        {
            return memo.clone();
        }
        let memo = Arc::new(Memo::new(py, serial));
        let newest = &mut self.0.borrow_mut(py).memo;
        if newest.as_ref().is_none_or(|newest| newest.serial < serial) {
            *newest = Some(memo.clone());
        }
        memo
    }
}

impl Slots {
    /// Dropping a slot runs no Python code, because decoded JSON has no finalizers.
    fn insert(&mut self, key: &[u8], slot: Slot) {
        if let Some(old) = self.by_key.remove(key) {
            self.size_bytes -= key.len() + old.encoded.len();
        }
        let size_bytes = key.len() + slot.encoded.len();
        if size_bytes > MAX_BYTES {
            return;
        }
        while self.by_key.len() >= MAX_ENTRIES || self.size_bytes + size_bytes > MAX_BYTES {
            // Evicting an arbitrary half needs no bookkeeping on the read path.
            let mut keep = true;
            self.by_key.retain(|key, slot| {
                keep = !keep;
                if !keep {
                    self.size_bytes -= key.len() + slot.encoded.len();
                }
                keep
            });
        }
        self.size_bytes += size_bytes;
        self.by_key.insert(key.into(), slot);
    }
}
