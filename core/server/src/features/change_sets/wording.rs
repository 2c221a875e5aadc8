//! The errors of change sets with their messages, and the warnings and notes for authors and reviewers.
//!
//! A change set is a proposal to change several keys. The *end* of a temporary one and a *revert* both undo it. A *kill
//! switch* is an emergency write that turns a feature flag off.

use bytes::Bytes;
use cfgstore_client::{Message, cause};
use cfgstore_host::grpc::keys_text;
use cfgstore_notify::{one_line, rfc3339};
use cfgstore_proto::ErrorCode;
use cfgstore_proto::cfgstore::v1 as pb;
use cfgstore_server_base::errors;
use cfgstore_server_base::errors::invalid;
use cfgstore_store::KeyRange;
use tonic::{Code, Status};

use super::period::{Collision, KeptField, KeptFields, LaterOutcome};

const MAX_NAMED_FIELDS: usize = 5;
const MAX_NAME_CHARS: usize = 120;

/// Why a change set cannot be proposed.
pub enum ProposalError<'a> {
    NoChanges,
    InvalidDescription { max_bytes: usize },
    ReservedKey,
    DryRun,
    DuplicateKey { key: &'a [u8] },
    OverlappingDeletions,
    TooManyKeys { max: usize },
    TooLarge { max_bytes: usize },
    TooManyOpen { max_sets: usize, max_mib: usize },
    TooManyOpenOfUser { max_sets: usize, max_mib: usize },
}

impl From<ProposalError<'_>> for Status {
    fn from(error: ProposalError<'_>) -> Status {
        match error {
            ProposalError::NoChanges => invalid("nothing would change, so there is nothing to propose"),
            ProposalError::InvalidDescription { max_bytes } => invalid(cause!(
                "a change set needs a description, of 1 to {max_bytes} bytes"
            )),
            ProposalError::ReservedKey => {
                invalid("the keys below /_cfgstore/ are cfgstore's own, and cannot be in a change set")
            }
            ProposalError::DryRun => invalid("a proposal cannot be a dry run"),
            ProposalError::DuplicateKey { key } => {
                invalid(cause!("the proposal changes {} twice", key_text(key)))
            }
            ProposalError::OverlappingDeletions => invalid("the deletions of a proposal must not overlap"),
            ProposalError::TooManyKeys { max } => ErrorCode::TooManyChanges.attach(invalid(
                cause!("a change set has at most {max} keys").hint("propose fewer at a time"),
            )),
            ProposalError::TooLarge { max_bytes } => ErrorCode::TooManyChanges.attach(invalid(
                cause!(
                    "the old and new values of a change set are limited to {max_bytes} bytes, which is \
                     twice --max-request-bytes"
                )
                .hint("propose fewer keys at a time"),
            )),
            ProposalError::TooManyOpen { max_sets, max_mib } => {
                cause!("cfgstore: at most {max_sets} change sets of together {max_mib} MiB can be open")
                    .hint("publish or discard some first, or ask root, who sees all")
                    .into_status(Code::ResourceExhausted)
            }
            ProposalError::TooManyOpenOfUser { max_sets, max_mib } => cause!(
                "cfgstore: one user can have at most {max_sets} open change sets of together {max_mib} MiB"
            )
            .hint("publish or discard some of yours first")
            .into_status(Code::ResourceExhausted),
        }
    }
}

/// Why the state of a change set does not allow a step.
pub enum StepError<'a> {
    BeingReleased { id: i64 },
    AlreadyClosed { id: i64, state: pb::change_set::State },
    WouldLosePeriod { id: i64, action: &'a str },
    NotAmendable { id: i64 },
    PeriodChangedSinceReview { id: i64 },
    TimelinesChangedSinceReview { id: i64 },
    EmergencyWithoutReason,
    TooManyApprovals { max: usize },
    MissingVerdict,
    EraseWhileOpen { id: i64, has_release: bool },
    EraseBeforeEnd { id: i64 },
}

impl From<StepError<'_>> for Status {
    fn from(error: StepError<'_>) -> Status {
        match error {
            StepError::BeingReleased { id } => cause!("cfgstore: change set {id} is being released")
                .hint("advance or withdraw its release")
                .into_status(Code::FailedPrecondition),
            StepError::AlreadyClosed { id, state } => cause!(
                "cfgstore: change set {id} was {}",
                state.as_str_name().to_lowercase()
            )
            .hint("for a further change, propose a new one")
            .into_status(Code::FailedPrecondition),
            StepError::WouldLosePeriod { id, action } => cause!(
                "cfgstore: change set {id} was scheduled with an end or to merge, which {action} would lose"
            )
            .hint("schedule it that way again, or propose a new one")
            .into_status(Code::FailedPrecondition),
            StepError::NotAmendable { id } => {
                cause!("cfgstore: change set {id} is not a running temporary change, so it cannot be amended")
                    .hint("propose the values, and schedule them with an end")
                    .into_status(Code::FailedPrecondition)
            }
            StepError::PeriodChangedSinceReview { id } => {
                cause!("cfgstore: the start or end of change set {id} is not the one that you saw")
                    .hint("review it again, in the console or with a current cfgctl")
                    .into_status(Code::FailedPrecondition)
            }
            StepError::TimelinesChangedSinceReview { id } => {
                cause!("cfgstore: the values over time of change set {id} are not those that you saw")
                    .hint("review it again")
                    .into_status(Code::FailedPrecondition)
            }
            StepError::EmergencyWithoutReason => {
                Status::invalid_argument("cfgstore: an emergency needs a reason")
            }
            StepError::TooManyApprovals { max } => {
                cause!("cfgstore: a change set takes at most {max} approvals")
                    .hint("publish it, or propose a new one")
                    .into_status(Code::ResourceExhausted)
            }
            StepError::MissingVerdict => {
                Status::invalid_argument("cfgstore: a review needs the verdict APPROVE or REJECT")
            }
            StepError::EraseWhileOpen { id, has_release } => {
                let remedy = if has_release {
                    "withdraw its release"
                } else {
                    "discard it"
                };
                let message = cause!("change set {id} is open").hint(format!("{remedy} first"));
                errors::refusal(Code::FailedPrecondition, message)
            }
            StepError::EraseBeforeEnd { id } => {
                cause!("cfgstore: change set {id} needs its values for its end")
                    .hint("wait for that, or revert it first")
                    .into_status(Code::FailedPrecondition)
            }
        }
    }
}

/// Why the period of a change set, or of another one, keeps it from being published or released.
pub enum PeriodError<'a> {
    Overlap { other_id: i64 },
    ReleaseWouldBlockEnd { other_id: i64, end_unix_ms: i64 },
    EndPassed { id: i64 },
    BeforeApprovedStart { id: i64, start_unix_ms: i64 },
    UnseenValue { id: i64, key: &'a [u8] },
}

impl From<PeriodError<'_>> for Status {
    fn from(error: PeriodError<'_>) -> Status {
        match error {
            PeriodError::Overlap { other_id } => {
                cause!("cfgstore: change set {other_id} changes the same field during that time")
                    .hint("choose another time, or unschedule or revert it first")
                    .into_status(Code::FailedPrecondition)
            }
            PeriodError::ReleaseWouldBlockEnd {
                other_id,
                end_unix_ms,
            } => cause!(
                "cfgstore: a release would block the end of change set {other_id}, which restores the same \
                 key at {}",
                rfc3339(end_unix_ms)
            )
            .hint("publish without a release, or propose again once that one has ended or is reverted")
            .into_status(Code::FailedPrecondition),
            PeriodError::EndPassed { id } => cause!("cfgstore: the end of change set {id} has passed")
                .hint("schedule it again, or discard it")
                .into_status(Code::FailedPrecondition),
            PeriodError::BeforeApprovedStart { id, start_unix_ms } => cause!(
                "cfgstore: approvals of change set {id} hold from {} on",
                rfc3339(start_unix_ms)
            )
            .hint("to start earlier, schedule it again and get new approvals")
            .into_status(Code::FailedPrecondition),
            PeriodError::UnseenValue { id, key } => ErrorCode::Protected.attach(
                cause!(
                    "cfgstore: protected: reviewers have not seen the value that {} would get",
                    key_text(key)
                )
                .hint(format!("ask them to approve change set {id} again"))
                .into_status(Code::FailedPrecondition),
            ),
        }
    }
}

/// Why a change set cannot be reverted.
pub enum RevertError {
    NothingLeft { id: i64, note_on_kept: Option<String> },
    NotPublished { id: i64 },
    WouldMakeTemporaryPermanent { id: i64, temporary_id: i64 },
    ReplacedByAmendment { id: i64, amendment_id: i64 },
}

impl From<RevertError> for Status {
    fn from(error: RevertError) -> Status {
        match error {
            RevertError::NothingLeft { id, note_on_kept } => {
                let cause = note_on_kept
                    .as_deref()
                    .unwrap_or("The keys already have their earlier values.");
                cause!("cfgstore: nothing of change set {id} is left to revert. {cause}")
                    .into_status(Code::FailedPrecondition)
            }
            RevertError::NotPublished { id } => Status::failed_precondition(format!(
                "cfgstore: change set {id} was not published, so there is nothing to revert"
            )),
            RevertError::WouldMakeTemporaryPermanent { id, temporary_id } => cause!(
                "cfgstore: reverting change set {id} would bring back change set {temporary_id} without its \
                 end"
            )
            .hint("propose those values again, and schedule them with an end")
            .into_status(Code::FailedPrecondition),
            RevertError::ReplacedByAmendment { id, amendment_id } => Status::failed_precondition(format!(
                "cfgstore: change set {amendment_id} has replaced change set {id}; revert that one"
            )),
        }
    }
}

/// Why the caller may not take a step.
pub enum PermissionError<'a> {
    CannotWrite { keys: KeyRange<'a> },
    ReviewerNotLoggedIn { is_auth_enabled: bool },
    ReviewerIsAuthor,
    ReviewerUnderAccessRule,
    ReviewerLacksRole { role: &'a str },
    EmergencyNeedsRoot,
    DiscardNeedsAuthorOrRoot,
}

impl From<PermissionError<'_>> for Status {
    fn from(error: PermissionError<'_>) -> Status {
        match error {
            PermissionError::CannotWrite { keys } => denied(
                cause!("this step needs the permission to write {}", keys_text(keys))
                    .hint("ask a user who has it"),
            ),
            PermissionError::ReviewerNotLoggedIn { is_auth_enabled } => {
                let advice = if is_auth_enabled {
                    "log in as the reviewer, in cfgctl with --user"
                } else {
                    "add users and enable authentication"
                };
                let message = cause!("a review needs an authenticated user").hint(advice);
                errors::refusal(Code::FailedPrecondition, message)
            }
            PermissionError::ReviewerIsAuthor => denied(
                cause!("the author of a change set cannot review it").hint("ask another user, or discard it"),
            ),
            PermissionError::ReviewerUnderAccessRule => denied(
                cause!("a review needs a user with all its roles, not a local access rule")
                    .hint("log in as the reviewer"),
            ),
            PermissionError::ReviewerLacksRole { role } => denied(
                cause!("a review of this change set needs the role {role:?}").hint("ask a user who has it"),
            ),
            PermissionError::EmergencyNeedsRoot => denied(
                cause!("only root can publish in an emergency")
                    .hint("get the approvals, or ask an administrator"),
            ),
            PermissionError::DiscardNeedsAuthorOrRoot => {
                denied("only its author and root can discard a change set; a reviewer can reject it")
            }
        }
    }
}

/// A step that would let a role read the stored copy of a value, although it may not read its `key`.
pub enum ExposureError<'a> {
    Proposal {
        role: &'a str,
        key: &'a [u8],
    },
    Release {
        role: &'a str,
        key: &'a [u8],
    },
    RoleChange {
        copy: CopyKind,
        key: &'a [u8],
        id: i64,
        remedy: ExposureRemedy,
    },
}

impl From<ExposureError<'_>> for Status {
    fn from(error: ExposureError<'_>) -> Status {
        match error {
            ExposureError::Proposal { role, key } => cause!(
                "cfgstore: the role {role:?} may read the proposals below /_cfgstore/change/, but not {}",
                key_text(key)
            )
            .hint("ask an administrator to narrow the role, or to let it read that key")
            .into_status(Code::FailedPrecondition),
            ExposureError::Release { role, key } => cause!(
                "cfgstore: the role {role:?} may read the candidates below /_cfgstore/canary/, but not {}",
                key_text(key)
            )
            .hint("ask an administrator to narrow the role, or to let it read that key")
            .into_status(Code::FailedPrecondition),
            ExposureError::RoleChange {
                copy,
                key,
                id,
                remedy,
            } => {
                let place = match copy {
                    CopyKind::Candidate => "candidates below /_cfgstore/canary/",
                    CopyKind::Proposal => "proposals below /_cfgstore/change/",
                };
                let removal = match remedy {
                    ExposureRemedy::EraseAndCompact => {
                        "discard or withdraw the change set, erase it, and compact the store up to its newest revision"
                            .to_owned()
                    }
                    ExposureRemedy::CompactTo(revision) => {
                        format!(
                            "remove the old revisions of that change set with `cfgctl compaction {revision}`"
                        )
                    }
                };
                cause!(
                    "cfgstore: the role would have a permission that covers the {place}, but could not read {} of \
                     change set {id}",
                    key_text(key)
                )
                .hint(format!(
                    "let it read that key, or first replace that permission (such as the prefix /) by narrower \
                     ones, or {removal}"
                ))
                .into_status(Code::FailedPrecondition)
            }
        }
    }
}

/// Where a copy of a value is stored.
pub enum CopyKind {
    /// In the records of a change set.
    Proposal,
    /// Beside its key, while a gradual release tries it.
    Candidate,
}

/// How root can remove the copy of a value.
pub enum ExposureRemedy {
    EraseAndCompact,
    CompactTo(i64),
}

fn denied(text: impl Into<Message>) -> Status {
    errors::refusal(Code::PermissionDenied, text)
}

fn key_text(key: &[u8]) -> String {
    keys_text(KeyRange::Single(key))
}

/// Appends to `note` the advice to revert again once the temporary change set `id` has ended.
pub fn with_advice_to_wait(note: &str, id: i64) -> String {
    format!("{note} Change set {id} is only temporary, so revert again after its end.")
}

/// Warns of a collision with the change set `id`.
pub fn collision_warning(id: i64, collision: Collision) -> String {
    match collision {
        Collision::SameField(outcome) => {
            let effect = match outcome {
                LaterOutcome::Replaces => "replace the value of the earlier one",
                LaterOutcome::FailsUnlessEnded => {
                    "fail with a conflict, unless the earlier one has ended by then"
                }
                LaterOutcome::Fails => "fail with a conflict",
            };
            format!("Change set {id} sets the same field, so the later one will {effect}.")
        }
        Collision::OtherFails => {
            format!("Change set {id} is scheduled for the same key, and will fail if this change goes first.")
        }
        Collision::ThisFails => {
            format!("Change set {id} will change the same key first, so this one will fail with a conflict.")
        }
    }
}

/// Warns that a change set turns on a flag that a kill switch has turned off.
pub fn revived_flag_warning(key: &Bytes) -> String {
    let key = one_line(&String::from_utf8_lossy(key), MAX_NAME_CHARS);
    format!("A kill switch has turned {key} off, and this turns it on again.")
}

/// Says what the end or the revert of the change set `id` leaves alone. Returns `None` if it restores everything.
pub fn kept_fields_note(id: i64, kept: &KeptFields<'_>) -> Option<String> {
    let mut sentences = Vec::new();
    if let Some(names) = list_fields(&kept.edited) {
        sentences.push(format!(
            "Somebody has changed {names} since, and that change stays."
        ));
    }
    if let Some(names) = list_fields(&kept.referred_to) {
        sentences.push(format!(
            "Other variables now refer to {names}, which must therefore stay."
        ));
    }
    if let Some(names) = list_fields(&kept.with_broken_reference) {
        sentences.push(format!(
            "The earlier value of {names} refers to a deleted variable; add that, and then revert change set {id}."
        ));
    }

    if sentences.is_empty() {
        return None;
    }
    Some(sentences.join(" "))
}

/// Names the first fields, and counts the others. Returns `None` if there are no fields.
fn list_fields(fields: &[KeptField<'_>]) -> Option<String> {
    if fields.is_empty() {
        return None;
    }

    let names: Vec<_> = fields.iter().take(MAX_NAMED_FIELDS).map(field_name).collect();
    let mut text = names.join(", ");
    if fields.len() > MAX_NAMED_FIELDS {
        text += &format!(" and {} more", fields.len() - MAX_NAMED_FIELDS);
    }
    Some(text)
}

/// Returns a field's name, such as `/shop/db.host`, or only the key for its whole value.
fn field_name(KeptField { key, path }: &KeptField<'_>) -> String {
    let dot = if path.is_empty() { "" } else { "." };
    one_line(
        &format!("{}{dot}{path}", String::from_utf8_lossy(key)),
        MAX_NAME_CHARS,
    )
}
