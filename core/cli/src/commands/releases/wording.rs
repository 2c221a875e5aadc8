//! The warnings and hints of `cfgctl release`.

use cfgstore_client::TimelineStep;

pub const NO_RELEASE_IS_RUNNING: &str =
    "no release is running; `cfgctl change list --all` lists those that have ended";

pub fn release_blocks_start(start: &TimelineStep) -> String {
    format!(
        "warning: change set {} cannot start at {} if this release is still running then",
        start.change_set,
        crate::time::utc(start.at_unix_ms)
    )
}

pub fn how_to_repeat_advance(id: i64, step: u32) -> String {
    format!("`cfgctl release advance {id} --step {step}` is safe to repeat")
}

pub fn approval_is_void(id: i64) -> String {
    format!("an approval no longer counts; restore its user's role, or run `cfgctl release withdraw {id}`")
}
