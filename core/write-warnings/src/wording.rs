//! Puts the findings of the rules into sentences.
//!
//! Each rule of this crate looks for one kind of mistake in a write, and returns a finding: an enum or struct without
//! text. This module turns it into a [`Warning`], which has a cause (the consequence of the write) and often a hint
//! (the remedy). The user reads them as "cause; hint". Where a sentence is built from parts, a comment shows an
//! example.
//!
//! No warning may reveal a part of a sealed (encrypted) value, not even the name of a field. So paths go through
//! [`printable_path`], and several messages have a vaguer form for secrets.
//!
//! In the messages, "key" means either a key of the store or an encryption key. A keyring holds the encryption keys,
//! and patterns that say which keys of the store are to be sealed.

use bytes::Bytes;
use cfgstore_client::environment::Name;
use cfgstore_client::seal::{Keyring, SealError};
use cfgstore_client::{TimelineOutcome, TimelineStep};
use cfgstore_common::join_abbreviated;
use cfgstore_links::frameworks::laravel::PREVIOUS_KEYS;
use cfgstore_promotion::is_disabled_flag;

use crate::change::Change;
use crate::flags::FlagFinding;
use crate::forgotten_env::ForgottenEnv;
use crate::hidden_paths::{HiddenPath, ShadowingKind};
use crate::laravel::LaravelFinding;
use crate::scheduled::{ScheduleFinding, StepEffect};
use crate::secrets::{KeyringCoverage, SecretFinding};
use crate::siblings::{DataKind, Overlap};
use crate::timeline::{self, utc};
use crate::types::{TypeChange, TypeFinding};
use crate::value_type::ValueType;
use crate::variables::VariableFinding;
use crate::warning::{Warning, WarningKind, key_to_string};

/// The warning about a sealed feature flag. It replaces the full explanation, which may quote the rule or its users.
pub const SEALED_RULE_WARNING: &str = "the sealed rule may not reach the users that you expect";

/// A finding about the change of one key, which can be put into words.
pub(crate) trait KeyFinding {
    fn into_warning(self, change: &Change<'_>) -> Warning;
}

pub(crate) fn to_warnings(
    change: &Change<'_>,
    findings: impl IntoIterator<Item = impl KeyFinding>,
) -> impl Iterator<Item = Warning> {
    findings
        .into_iter()
        .map(move |finding| finding.into_warning(change))
}

/// Returns a path for a message. If the value is sealed, returns "a sealed value in KEY" instead.
fn printable_path(change: &Change<'_>, path: &str) -> String {
    if change.is_secret {
        format!("a sealed value in {}", change.name)
    } else {
        path.to_owned()
    }
}

impl KeyFinding for SecretFinding {
    fn into_warning(self, change: &Change<'_>) -> Warning {
        let name = &change.name;
        let (kind, cause, hint) = match self {
            // An encrypted `DB_HOST`, for example, could point the application to the proposer's own server.
            Self::HiddenFromReview { variable } => (
                WarningKind::HiddenFromReview,
                format!(
                    "the new value of {variable} is encrypted, so a reviewer cannot see where it would send the application"
                ),
                "have it proposed with --plain if it is no secret, or let somebody who may reveal it review it",
            ),
            Self::Deleted => (
                WarningKind::DeletedSecret,
                format!("this deletes the secret {name}"),
                "if applications still read it, bring it back with `cfgctl rollback`",
            ),
            Self::Unsealed => (
                WarningKind::Unsealed,
                format!("this replaces the sealed value of {name} with plaintext"),
                "`cfgctl keys reseal` seals it again, with a keyring whose patterns cover it",
            ),
            // An encrypted value is written without a keyring, so nothing can check that it decrypts. The id of its
            // encryption key comes from the user's input, so it is cut to 64 characters.
            Self::Unverified { key_id } => (
                WarningKind::UnverifiedSecret,
                format!(
                    "the new value of {name} is sealed with the key {key_id:.64}, and cannot be decrypted if it was \
                     exported from another key, or if that encryption key was dropped"
                ),
                "with --keyring, cfgctl checks that",
            ),
            Self::Unreadable(error) => {
                let why = match error {
                    SealError::MissingKey { id, .. } => format!("it lacks the key {id}"),
                    _ => "the value is damaged, or was sealed for another key".to_owned(),
                };
                (
                    WarningKind::UnreadableSecret,
                    format!(
                        "the keyring cannot decrypt the new value of {name}, because {why}. Applications will fail to read it"
                    ),
                    "write the secret again from its plaintext, or restore the keyring that sealed it",
                )
            }
            Self::InPlaintext { paths, coverage } => (
                WarningKind::PlaintextSecret,
                format!(
                    "this stores likely secrets in plaintext, also in the history: {}",
                    join_abbreviated(paths)
                ),
                how_to_encrypt(coverage),
            ),
            Self::FinalLineBreak { paths } => (
                WarningKind::FinalLineBreak,
                format!(
                    "a final newline becomes a part of {}",
                    printable_path(change, &join_abbreviated(paths))
                ),
                "if that is not meant, remove it, for example by piping from `printf %s` instead of `echo`",
            ),
        };
        change.warning(kind, cause).with_hint(hint)
    }
}

/// Returns the hint for secrets that are stored in plaintext.
fn how_to_encrypt(coverage: KeyringCoverage) -> &'static str {
    match coverage {
        KeyringCoverage::NoKeyring => {
            "to encrypt them, use cfgctl with a --keyring whose patterns cover the key"
        }
        KeyringCoverage::Covered => "`cfgctl keys reseal` encrypts them",
        KeyringCoverage::NotCovered => {
            "no pattern of the keyring covers the key, so run `cfgctl keys add-pattern KEY` and `cfgctl keys reseal`"
        }
    }
}

impl KeyFinding for FlagFinding {
    fn into_warning(self, change: &Change<'_>) -> Warning {
        let name = &change.name;
        // Nobody has a flag that is off, so its audience is still being prepared.
        let was_off = is_disabled_flag(&change.write.key, &change.before);
        let invalid = |kind, reason: String| {
            let why = if change.is_secret {
                String::new()
            } else {
                format!(": {reason}")
            };
            change.warning(kind, format!("the new value of {name} is not a valid flag{why}"))
        };
        let (kind, explanation) = match self {
            Self::Invalid(reason) => return invalid(WarningKind::InvalidFlag, reason),
            Self::InvalidButOff(reason) => return invalid(WarningKind::FlagRule, reason),
            Self::SuspiciousRule(explanation) => (WarningKind::FlagRule, explanation),
            Self::ChangedAudience(explanation) if change.write.edits_part_of_flag && !was_off => {
                (WarningKind::UnnamedAudience, explanation)
            }
            Self::ChangedAudience(explanation) => (WarningKind::FlagAudience, explanation),
        };

        if change.is_secret {
            let warning = change.warning(kind, format!("{name}: {SEALED_RULE_WARNING}"));
            return warning.with_hint("check it with `cfgctl flag eval`");
        }
        change.warning(kind, format!("{name}: {explanation}"))
    }
}

impl KeyFinding for ForgottenEnv {
    fn into_warning(self, change: &Change<'_>) -> Warning {
        // The user has typed `cfgctl set shop/prod NAME=value`, and has probably meant `cfgctl env set …`.
        let environment = &self.environment;
        let unencrypted = if change.is_secret { "" } else { " unencrypted" };
        let cause = format!(
            "this changes no variable of the environment {environment}, because it stores the text{unencrypted} in the key {}",
            change.name
        );
        let command = if self.is_file {
            format!("cfgctl env import {environment} FILE")
        } else if change.is_secret {
            format!("cfgctl env set {environment} NAME")
        } else {
            format!("cfgctl env set {environment} {}", self.variable)
        };
        let hint = format!("for a variable, run `{command}`");
        change.warning(WarningKind::ForgottenEnv, cause).with_hint(hint)
    }
}

impl KeyFinding for LaravelFinding {
    fn into_warning(self, change: &Change<'_>) -> Warning {
        let kind = match self {
            Self::NewKey { may_be_kept: false } => WarningKind::LaravelKey,
            _ => WarningKind::LaravelIdentity,
        };
        let (cause, hint) = match self {
            Self::NewKey { .. } => (
                "without the old APP_KEY, Laravel ends all sessions, and cannot read its encrypted data, jobs and signed URLs",
                format!("keep that key in {PREVIOUS_KEYS}, which Laravel 11 and later read"),
            ),
            // `derived` lists settings such as `REDIS_PREFIX`, whose defaults contain the name. The hint asks the user
            // to set them explicitly to their present values.
            Self::NewName { derived } => (
                "Laravel derives its prefixes and its session cookie from APP_NAME, so another name can strand queued jobs, free locks and log everybody out",
                format!(
                    "to keep them, store what the old name gives for {}, and with Horizon for HORIZON_PREFIX",
                    derived.join(", ")
                ),
            ),
        };
        change.warning(kind, cause).with_hint(hint)
    }
}

impl KeyFinding for TypeFinding {
    fn into_warning(self, change: &Change<'_>) -> Warning {
        let kind = self.kind(change);
        let warning = |cause: String| change.warning(kind, cause);
        let printable_path = |path: &str| printable_path(change, path);
        // For example: "APP_DEBUG changes from a boolean to other text; to keep the type, write true or false".
        let became_other_text = |path: &str, was: &str, advice: &str| {
            warning(format!(
                "{} changes from {was} to other text",
                printable_path(path)
            ))
            .with_hint(format!("to keep the type, write {advice}"))
        };

        match self {
            // For example: "/db.port changes from a number to a string; to keep the type, write only digits".
            Self::ChangedType(changed) | Self::UnquotedVariable(changed) => {
                let TypeChange {
                    path,
                    old,
                    new,
                    suggested_argument,
                } = changed;
                let advice = suggested_argument.as_deref().unwrap_or(how_to_write(old));
                let cause = format!(
                    "{} changes from {} to {}",
                    printable_path(&path),
                    type_name(old),
                    type_name(new)
                );
                warning(cause).with_hint(format!("to keep the type, write {advice}"))
            }
            Self::IntegerToFloat { path } => warning(format!(
                "{} changes from an integer to a float, which a read of an integer refuses",
                printable_path(&path)
            )),
            Self::InfiniteNumber { path } => {
                let cause = format!(
                    "{} is too large for a number, so programs read infinity",
                    printable_path(&path)
                );
                warning(cause).with_hint("write text in double quotes")
            }
            Self::DecimalComma { path } => {
                let cause = format!(
                    "{} changes from a number to text with a comma, at which PHP cuts a number off",
                    printable_path(&path)
                );
                warning(cause).with_hint("write it with a decimal point and without separators, like 1234.5")
            }
            Self::NoLongerBoolean { path } => became_other_text(&path, "a boolean", "true or false"),
            Self::NoLongerNumber { path, .. } => became_other_text(&path, "a number", "it like 1.5"),
            Self::MisspeltField { path, meant } => {
                let hint = if change.is_secret {
                    "check its spelling, because the secret has a similar one".to_owned()
                } else {
                    format!("did you mean {meant:?}?")
                };
                warning(format!("{} is a new field", printable_path(&path))).with_hint(hint)
            }
            // One last warning stands for all findings beyond the limit for a key.
            Self::LimitExceeded(kind) => {
                let verdict = match kind {
                    WarningKind::ChangedType => "change their type",
                    _ => "may be mistakes",
                };
                warning(format!("more values in {} {verdict}", change.name))
            }
        }
    }
}

fn type_name(value_type: ValueType) -> &'static str {
    match value_type {
        ValueType::Null => "null",
        ValueType::Boolean => "a boolean",
        ValueType::Integer | ValueType::Float => "a number",
        ValueType::String => "a string",
        ValueType::List => "a list",
        ValueType::Object => "an object",
    }
}

/// Completes the sentence "to keep the type, write …".
fn how_to_write(value_type: ValueType) -> &'static str {
    match value_type {
        ValueType::Boolean => "true or false",
        ValueType::Integer => "only digits",
        ValueType::Float => "it like 1.5, without quotes",
        ValueType::List => "a valid JSON list",
        ValueType::Object => "a valid JSON object",
        ValueType::String | ValueType::Null => "it in double quotes",
    }
}

// These findings are about a key such as `/shop/env`, whose JSON members PHP gets as environment variables if its ini
// setting `cfgstore.env` lists the key. The writer cannot see that setting, so some messages begin with "if".
impl KeyFinding for VariableFinding {
    fn into_warning(self, change: &Change<'_>) -> Warning {
        let key = &change.name;
        match self {
            Self::DocumentDeleted => {
                let cause = format!("if cfgstore.env lists {key}, every PHP request fails without that key");
                change.warning(WarningKind::DeletedVariables, cause)
            }
            Self::Refused {
                fails_requests,
                reason,
            } => refused_variable(change, fails_requests, &reason),
            Self::Split { paths } => {
                let cause = format!(
                    "a list or an object arrives as one variable for each of its parts, not under its own name: {}",
                    printable_path(change, &join_abbreviated(paths))
                );
                let hint = "to keep JSON as text, store it as a string, as `cfgctl set --text` does, or use `cfgctl env`";
                change.warning(WarningKind::SplitVariable, cause).with_hint(hint)
            }
            Self::OutdatedCopies { names } => {
                let variables = printable_path(change, &join_abbreviated(names));
                let cause = format!("the old value of a changed variable remains in {variables}");
                let hint = "change that too, or move to `cfgctl env`, where ${NAME} follows a variable";
                change.warning(WarningKind::OutdatedCopy, cause).with_hint(hint)
            }
            Self::BesideDocument { document, name } => {
                let cause = format!("{key} is a key of its own, and not one of the variables in {document}");
                let hint = format!("for a variable, use `cfgctl set {document}.{name}`");
                change
                    .warning(WarningKind::RefusedVariable, cause)
                    .with_hint(hint)
            }
            Self::Superseded(environment) => {
                let cause = format!(
                    "applications that are linked to {environment} do not get their variables from {key}"
                );
                let hint = format!("change theirs with `cfgctl env set {environment}`");
                change
                    .warning(WarningKind::SupersededDocument, cause)
                    .with_hint(hint)
            }
        }
    }
}

/// Warns of a variable that PHP does not accept, as in "if cfgstore.env lists /shop/env, every PHP request fails:
/// REASON". The ini setting `cfgstore.env_allow` lists the names that PHP accepts.
fn refused_variable(change: &Change<'_>, fails_requests: bool, reason: &str) -> Warning {
    let effect = if fails_requests {
        "every PHP request fails"
    } else {
        "PHP leaves a variable out, or fails if cfgstore.env_allow excludes it"
    };
    let warning = |why: &str| {
        let cause = format!("if cfgstore.env lists {}, {effect}: {why}", change.name);
        change.warning(WarningKind::RefusedVariable, cause)
    };
    if change.is_secret {
        warning("a new variable is reserved or invalid").with_hint("`sudo cfgctl doctor` names it")
    } else {
        warning(reason)
    }
}

/// Warns that a list of the names which promotions leave out is stored at `/shop/prod` instead of `/shop/prod/`.
pub(crate) fn misplaced_promotion_list(change: &Change<'_>) -> Warning {
    let key = &change.name;
    let cause = format!("promotions ignore the list in {key}, because that key is no prefix");
    let hint = format!("store it as {key}/");
    change
        .warning(WarningKind::MisplacedPromotionList, cause)
        .with_hint(hint)
}

/// Returns one warning for all keys that lose their lease, and so no longer expire. Returns `None` if there are none.
pub(crate) fn dropped_leases(keys: &[&Bytes]) -> Option<Warning> {
    let first = keys.first()?;
    let names = join_abbreviated(keys.iter().map(|key| key_to_string(key)));
    let cause = format!("this makes keys with a lease permanent: {names}");
    Some(Warning::new(WarningKind::DroppedLease, first, cause))
}

/// Warns that a key such as `/db.port` shadows the member `port` of the JSON document in `/db`.
pub(crate) fn hidden_path(hidden: &HiddenPath) -> Warning {
    let key = key_to_string(&hidden.key);
    let document = key_to_string(&hidden.document);
    let path = key_to_string(&hidden.path);

    let kind = match hidden.kind {
        ShadowingKind::DocumentHasPath if hidden.is_new_key => WarningKind::HidesField,
        _ => WarningKind::HiddenPath,
    };
    // The verb goes into "the key /db … a value at port". The first case, in which the document is written instead of
    // the shadowing key, has a sentence of its own.
    let verb = match hidden.kind {
        ShadowingKind::WrittenDocumentHasPath => {
            let cause =
                format!("the key {key} hides the value at {path} in {document} from readers of that path");
            return Warning::new(WarningKind::HiddenPath, &hidden.document, cause)
                .with_hint("delete that key, or keep its value with `cfgctl set --fold`");
        }
        ShadowingKind::DocumentHasPath => "also has",
        ShadowingKind::DocumentIsSealed => "is sealed, and may have",
        ShadowingKind::KeyEscapesSchema => "may get",
    };
    let cause = format!(
        "the key {document} {verb} a value at {path}. The key {key} hides it from readers of that path, but not of \
         the whole document, and escapes its schema"
    );
    Warning::new(kind, &hidden.key, cause)
        .with_hint("put the value into that document, or write a slash in place of the dot")
}

/// Warns that a write interferes with a change set: a stored proposal, which may have a scheduled start and end.
pub(crate) fn schedule_warning(finding: ScheduleFinding<'_>, keyring: Option<&Keyring>) -> Warning {
    match finding {
        ScheduleFinding::CopiesTemporaryValue { change_set, key } => {
            let cause = format!(
                "this copies {} as change set {change_set} has set it for a while, and the copy has no end",
                key_to_string(key)
            );
            Warning::new(WarningKind::Scheduled, key, cause)
        }
        ScheduleFinding::NextStep { key, step, effect } => next_step_warning(key, step, effect),
        ScheduleFinding::ValuesOverTime {
            timeline,
            is_already_written,
        } => {
            let first_label = if is_already_written { "before" } else { "now" };
            let proposed_value = None;
            let reveals_secrets = false;
            let lines = timeline::format_timeline_with_label(
                &timeline,
                proposed_value,
                first_label,
                keyring,
                reveals_secrets,
            );
            Warning {
                kind: WarningKind::ValuesOverTime,
                cause: lines.join("\n"),
                key: timeline.key,
                hint: None,
            }
        }
    }
}

/// Announces the start or the end of a change set, as in "change set 4 is scheduled to change /shop/db at TIME; it
/// fails if you change the same field".
fn next_step_warning(key: &Bytes, step: &TimelineStep, effect: StepEffect) -> Warning {
    let (kind, verb, consequence) = match effect {
        StepEffect::TurnsFlagOn => (
            WarningKind::Scheduled,
            "change",
            "the flag is then on again, unless you unschedule it",
        ),
        StepEffect::FailsOnSameField => (
            WarningKind::Scheduled,
            "change",
            "it fails if you change the same field",
        ),
        StepEffect::FailsOnAnyWrite => (
            WarningKind::BreaksSchedule,
            "change",
            "any write of that key makes it fail",
        ),
        StepEffect::FailsOnKillSwitch => (
            WarningKind::Scheduled,
            "change",
            "any write of that key makes it fail",
        ),
        StepEffect::RestoresUneditedFields => (
            WarningKind::Scheduled,
            "restore",
            "your value stays if you change the same field",
        ),
    };
    let id = step.change_set;
    let name = key_to_string(key);
    let time = utc(step.at_unix_ms);
    let cause = format!("change set {id} is scheduled to {verb} {name} at {time}; {consequence}");

    let warning = Warning::new(kind, key, cause);
    if step.outcome() != TimelineOutcome::KeepsEdit {
        return warning;
    }
    // The end of the change set will leave the edited field alone, so the user's value becomes permanent.
    warning.with_hint(format!(
        "if yours is to end too, restore the temporary value and amend change set {id}"
    ))
}

/// Says that two environments use the same database or Redis, as in "if they run on one host, shop/prod and
/// shop/staging share a database; give the newer environment its own DB_DATABASE, …".
pub(crate) fn shared_location(name: &Name, other: &Name, data: DataKind, overlap: Overlap) -> String {
    let condition = match overlap {
        Overlap::Certain => "",
        Overlap::OnOneHost => "if they run on one host, ",
        Overlap::UnlessSecretsDiffer => "unless their secrets name different servers, ",
    };
    let (resource, remedy) = match data {
        DataKind::Database => ("a database", "its own DB_DATABASE, or its own database URL"),
        DataKind::Redis => (
            "a Redis and its prefix, so each can take the other's jobs and sessions",
            "its own REDIS_PREFIX, and with Horizon its own HORIZON_PREFIX",
        ),
        DataKind::Cache => (
            "a Redis and its prefix, so each gets the other's cache and locks",
            "its own REDIS_PREFIX",
        ),
        DataKind::Horizon => (
            "a Redis and Horizon's prefix",
            "its own HORIZON_PREFIX if you use Horizon",
        ),
    };
    format!("{condition}{name} and {other} share {resource}; give the newer environment {remedy}")
}

/// Says that a promotion (a copy of changes from another environment) of these `variables` points the `environment` to
/// another database or Redis.
pub(crate) fn promoted_addresses(variables: &str, environment: &Name) -> String {
    format!(
        "promoting {variables} changes the database, Redis or prefix that {environment} uses; leave out what \
         must differ between environments"
    )
}
