//! The warning that a program's log gets for each [`Pitfall`], a call that hardly ever does what its caller expects.

use super::{Pitfall, SuggestedCalls};

impl Pitfall {
    /// `name` is the call's argument, already quoted.
    pub(super) fn warning(self, name: &str, suggested: &SuggestedCalls) -> String {
        let SuggestedCalls {
            watch_value,
            with_lock,
        } = suggested;
        match self {
            Pitfall::WatchOfField => format!(
                "the watch of {name} reports nothing, because that is a field of a document, and this call watches \
                 keys; use {watch_value}({name})"
            ),
            Pitfall::DeletionOfField => format!(
                "nothing was deleted, because {name} is a field of a document and no key; use remove({name})"
            ),
            Pitfall::HistoryOfField => {
                format!("{name} has no history, because it is a field of a document; name the document's key")
            }
            Pitfall::Replay => format!(
                "the watch of {name} repeats changes that an earlier watch has delivered, because each new watch \
                 starts after the last read; use {watch_value}(), or keep one watch"
            ),
            Pitfall::UnreadChange => format!(
                "{name} has changed since this program last read it, and the new watch starts after that change; use \
                 {watch_value}(), which begins with the present value"
            ),
            Pitfall::UnkeptLock => format!(
                "the lock {name} protects nothing, because the program does not keep its object, and so releases it \
                 at once; use {with_lock}"
            ),
            Pitfall::BlockedLoop => format!(
                "waiting for the lock {name} blocks the event loop, so a task that holds it cannot release it; use \
                 `async with await config.aio.lock(…)`"
            ),
            Pitfall::DeniedFlag => format!(
                "the flag {name} always has its default, because this process has no permission to read it; check \
                 the client's prefix, or grant the flag's key to one of the process's roles"
            ),
            // An address may contain a password.
            Pitfall::AddressAsPrefix => {
                "the client's prefix looks like the address of a server, but is only put in \
                 front of each key; to choose a server, use new Cfgstore\\Client(endpoints: '…')"
                    .to_owned()
            }
        }
    }
}
