//! The messages of `cfgctl change`.

use cfgstore_client::{Message, cause};

pub fn reveal_needs_keyring() -> Message {
    cause!("--reveal needs a keyring").hint_after(": ", "use --keyring FILE, or set $CFGSTORE_KEYRING")
}

pub fn erased(id: i64) -> String {
    format!("change set {id} erased; its values leave the store with the next compaction")
}

pub fn start_stays_held_back(digest: &str) -> String {
    format!("a start stays held back; if you want its result, approve again with --values {digest}")
}

/// `period` is the sentence that describes the start and the end.
pub fn period_needs_confirmation(period: &str) -> Message {
    cause!("{period}")
        .hint("to approve that too, state its start with --at and any end with --until, or add --yes")
}

pub fn approvals_become_void(id: i64) -> String {
    format!("The approvals of change set {id} do not cover this schedule, so it needs new ones.")
}
