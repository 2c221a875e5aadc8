//! The errors and comments of the kill switch, which turns a protected feature flag off without a review.

use cfgstore_client::cause;
use cfgstore_host::grpc::keys_text;
use cfgstore_notify::one_line;
use cfgstore_server_base::errors::refusal;
use cfgstore_store::KeyRange;
use tonic::{Code, Status};

use crate::features::change_sets::steps::EXCERPT_CHARS;

/// The effects name at most this many change sets that the kill switch stops.
const MAX_NAMED_CHANGE_SETS: usize = 10;

/// Why the kill switch of a flag cannot be used. `prefix` is that of the rule of protection.
pub enum KillSwitchError<'a> {
    NotProtected,
    RuleHasNoKillSwitch { prefix: &'a [u8] },
    CallerLacksRole { prefix: &'a [u8], role: &'a str },
    NoSuchFlag { key: &'a [u8] },
    InvalidFlag { key: &'a [u8] },
}

impl From<KillSwitchError<'_>> for Status {
    fn from(error: KillSwitchError<'_>) -> Status {
        match error {
            KillSwitchError::NotProtected => Status::failed_precondition(
                "cfgstore: the key is not protected, so it has no kill switch; turn the flag off with an ordinary write",
            ),
            KillSwitchError::RuleHasNoKillSwitch { prefix } => refusal(
                Code::PermissionDenied,
                cause!("the protection of {} has no kill switch", key_text(prefix))
                    .hint("propose the change, which root can publish in an emergency"),
            ),
            KillSwitchError::CallerLacksRole { prefix, role } => refusal(
                Code::PermissionDenied,
                cause!("the kill switch of {} needs the role {role:?}", key_text(prefix))
                    .hint("ask a user who has it, or propose the change"),
            ),
            KillSwitchError::NoSuchFlag { key } => refusal(
                Code::NotFound,
                cause!("there is no flag {}", key_text(key)).hint("check its name with `cfgctl flag list`"),
            ),
            KillSwitchError::InvalidFlag { key } => refusal(
                Code::InvalidArgument,
                cause!("{} is not a valid flag, or is sealed", key_text(key))
                    .hint("propose the change, which root can publish in an emergency"),
            ),
        }
    }
}

fn key_text(key: &[u8]) -> String {
    keys_text(KeyRange::Single(key))
}

/// Returns a sentence for the withdrawn release, and one for each of the first change sets that are stopped.
pub fn describe_effects(release_id: Option<i64>, stopped_ids: &[i64]) -> Vec<String> {
    let withdrawn = release_id.map(|id| format!("Release {id} is rolled back."));
    let stopped = stopped_ids
        .iter()
        .take(MAX_NAMED_CHANGE_SETS)
        .map(|id| format!("Change set {id} can no longer turn it on."));
    withdrawn.into_iter().chain(stopped).collect()
}

pub fn history_comment(id: i64, reason: &str) -> String {
    let colon = if reason.is_empty() { "" } else { ": " };
    format!(
        "change set {id}, kill switch{colon}{}",
        one_line(reason, EXCERPT_CHARS)
    )
}
