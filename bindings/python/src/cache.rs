//! A bounded cache of decoded values.

use std::collections::HashMap;
use std::sync::{Arc, Mutex};

use cfgstore_client::{Error, ErrorKind};
use cfgstore_common::IgnorePoison;
use pyo3::prelude::*;

use crate::errors::raised;
use crate::exit::protect_thread;
use crate::template::Template;
use crate::value;

const MAX_ENTRIES: usize = 16_384;
/// Limit for the sum of the keys and the encoded values.
const MAX_BYTES: usize = 16 << 20;

/// The mutex is locked only by a thread that holds the GIL, and never while Python code can run. So it is
/// never contended, and never locked during a fork.
#[derive(Default)]
pub(crate) struct Cache(Mutex<Slots>);

#[derive(Default)]
struct Slots {
    by_key: HashMap<Box<[u8]>, Slot, foldhash::fast::RandomState>,
    size_bytes: usize,
}

struct Slot {
    /// The last snapshot in which the key was seen to have this value.
    snapshot_id: (u64, u64),
    /// Compared once for each new snapshot. Revisions would not be enough, because a store whose data directory
    /// was replaced by an older copy uses them again.
    encoded: Box<[u8]>,
    template: Arc<Template>,
    frozen: Option<Py<PyAny>>,
}

impl Cache {
    /// Decodes the value that `key` has in a snapshot. Without a `snapshot_id`, the cache is not used.
    pub fn decode<'py>(
        &self,
        py: Python<'py>,
        key: &[u8],
        encoded: &[u8],
        snapshot_id: Option<(u64, u64)>,
        frozen: bool,
    ) -> PyResult<Bound<'py, PyAny>> {
        let mut cached = None;
        if let Some(snapshot_id) = snapshot_id
            && let Some(slot) = self.0.lock().ignore_poison().by_key.get_mut(key)
            && (slot.snapshot_id == snapshot_id || *slot.encoded == *encoded)
        {
            slot.snapshot_id = snapshot_id;
            match (&*slot.template, slot.frozen.as_ref().filter(|_| frozen)) {
                (Template::Scalar(value), _) | (_, Some(value)) => return Ok(value.bind(py).clone()),
                _ => cached = Some(slot.template.clone()),
            }
        }
        // A new container can trigger the garbage collector.
        protect_thread();
        let template = match cached {
            Some(template) if !frozen => return template.copy(py, false),
            Some(template) => template,
            None => {
                let decoded = value::decode(py, encoded)?;
                match Template::new(&decoded) {
                    Some(template) => Arc::new(template),
                    None if frozen => return Err(too_deep(py)),
                    None => return Ok(decoded),
                }
            }
        };
        let value = template.copy(py, frozen)?;
        if let Some(snapshot_id) = snapshot_id {
            let slot = Slot {
                snapshot_id,
                encoded: encoded.into(),
                template,
                frozen: frozen.then(|| value.clone().unbind()),
            };
            self.0.lock().ignore_poison().insert(key, slot);
        }
        Ok(value)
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

fn too_deep(py: Python<'_>) -> PyErr {
    let message = "the value is nested too deeply to be frozen; read it without frozen=True";
    raised(py, &Error::new(ErrorKind::TooLarge, message))
}
