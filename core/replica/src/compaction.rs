//! A callback that gives access to the history that a compaction discards.

use std::fmt;
use std::sync::Arc;

use cfgstore_store::State;

type Hook = dyn Fn(State, i64) + Send + Sync;

/// Callback for each compaction that this member applies, called before the result is published. It receives
/// the state before the compaction and the compact revision. It must return quickly, because no other command
/// is applied meanwhile. The default does nothing.
#[derive(Clone, Default)]
pub struct CompactionHook(Option<Arc<Hook>>);

impl CompactionHook {
    /// Creates a hook that calls `hook` with the state and the revision.
    pub fn new(hook: impl Fn(State, i64) + Send + Sync + 'static) -> Self {
        Self(Some(Arc::new(hook)))
    }

    pub(crate) fn call(&self, before: State, revision: i64) {
        if let Some(hook) = &self.0 {
            hook(before, revision);
        }
    }
}

impl fmt::Debug for CompactionHook {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("CompactionHook")
    }
}
