//! Aborts the process when continuing could lose or corrupt acknowledged data.

use std::fmt;
use std::sync::Arc;

use crate::disk::Disk;

/// Handler of failures after which the process must not continue: a failed write or sync of the log, or a
/// broken invariant of the state machine. After a failed sync the disk contents are unknown, and a second
/// sync would report success for lost data.
///
/// The default prints one line to standard error and aborts. Tests replace it with an observer.
#[derive(Clone)]
pub struct FatalHook(Arc<dyn Fn(&str) + Send + Sync>);

impl FatalHook {
    /// Creates a hook that is called instead of aborting. The member accepts no writes afterwards.
    pub fn new(hook: impl Fn(&str) + Send + Sync + 'static) -> Self {
        Self(Arc::new(hook))
    }

    /// A member that has lost its directory can damage nothing, so the process that embeds it may continue.
    pub(crate) fn unless_displaced(self, disk: Arc<dyn Disk>) -> Self {
        Self::new(move |message| {
            if disk.displaced().is_none() {
                self.call(message);
            }
        })
    }

    pub(crate) fn call(&self, message: &str) {
        (self.0)(message);
    }
}

impl Default for FatalHook {
    fn default() -> Self {
        Self::new(|message| {
            eprintln!("cfgstore: fatal: {message}");
            std::process::abort();
        })
    }
}

impl fmt::Debug for FatalHook {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("FatalHook")
    }
}
