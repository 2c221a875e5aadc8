//! The sentences of `cfgctl env status` about one host, each with the user's next step.
//!
//! A *laggard* is whatever lacks the stored values of an environment, such as a worker that has not restarted. It makes
//! its host outdated or unknown. A *remark* is any other observation, such as a missing worker, and most kinds make
//! the host outdated too. Hosts report both as plain data, which is worded here.
//!
//! The four constants below are the states of a host.

use std::time::Duration;

use cfgstore_client::environment::Name;
use cfgstore_links::Role;
use cfgstore_links::frameworks::codeigniter;
use cfgstore_proto::cfgstore::v1::UsageFinding;

use crate::container_variables::conflict_advice;
use crate::notes::WORKER_RESTART_TIMEOUT;
use crate::{Cause, Laggard, Remark, RemarkKind, resolves_automatically};

/// Everything that can be seen has the stored values.
pub const CURRENT: &str = "current";
/// Something has other values.
pub const OUTDATED: &str = "outdated";
/// Something may have other values.
pub const UNKNOWN: &str = "unknown";
/// The host has been silent for so long that the caller no longer waits for it.
pub const LOST: &str = "lost";

/// The cause of a finding about the variables that an application has edited.
pub const EDITED: &str = "edited";
/// The cause of a finding or warning about lines of a dotenv file that have no effect.
pub const IGNORED_EDIT: &str = "ignored_edit";
/// The cause of a finding about the variables that a host holds on to after a restore.
pub const DISPLACED: &str = "displaced";
/// The cause of a finding about a worker in whose place none works.
pub const WORKER_LEFT: &str = "worker_left";
/// The advice for a configuration cache of Laravel that its link does not know.
pub const OWN_CACHE_ADVICE: &str = "repeat `sudo cfgctl env setup` for the site, which records that cache, and run `php artisan config:cache` after each change";

/// Returns the state that a cause gives to its host.
pub fn state_of(cause: Cause) -> &'static str {
    match cause {
        Cause::OldValues
        | Cause::OwnSecret
        | Cause::OwnVariables
        | Cause::Paused
        | Cause::Override
        | Cause::Unsaved
        | Cause::OldCache
        | Cause::OldSettings
        | Cause::Displaced
        | Cause::Edited
        | Cause::Release => OUTDATED,
        Cause::Other
        | Cause::Unrecorded
        | Cause::OldExtension
        | Cause::UnseenCache
        | Cause::CodeigniterCache
        | Cause::OwnCache
        | Cause::Arriving
        | Cause::Starting
        | Cause::Unreadable
        | Cause::UnseenProcesses => UNKNOWN,
    }
}

/// Returns the state of a host with these findings.
pub fn state_of_host(findings: &[UsageFinding]) -> &'static str {
    match findings {
        [] => CURRENT,
        _ if findings.iter().any(|finding| finding.state == OUTDATED) => OUTDATED,
        _ => UNKNOWN,
    }
}

/// Returns a finding with the state [`UNKNOWN`], for a cause that a host cannot report itself, such as its silence.
pub fn unknown_finding(cause: &str, message: String, next_step: &str) -> UsageFinding {
    UsageFinding {
        state: UNKNOWN.into(),
        cause: cause.into(),
        message,
        next_step: next_step.into(),
        processes: 0,
        is_transient: false,
    }
}

/// Returns a finding with the state [`OUTDATED`], which lasts until somebody acts.
pub fn outdated_finding(cause: &str, message: String, next_step: &str) -> UsageFinding {
    UsageFinding {
        state: OUTDATED.into(),
        ..unknown_finding(cause, message, next_step)
    }
}

/// Returns a finding that has no effect on the state of its host. It is never for a value that is known to be wrong.
pub fn warning_finding(cause: &str, message: String, next_step: &str) -> UsageFinding {
    UsageFinding {
        state: String::new(),
        ..unknown_finding(cause, message, next_step)
    }
}

/// Replaces unusual characters with `?`. Any process can choose the text in a laggard or a remark, and must not be able
/// to make it look like a command that we advise.
fn sanitize(text: &str) -> String {
    let is_unsafe = |character: char| !character.is_alphanumeric() && !" ,-_.:/*".contains(character);
    text.replace(is_unsafe, "?")
}

/// Returns the advice for edited lines of a dotenv file that differ from the stored values.
pub fn edit_advice(environment: &str, file: &str) -> String {
    // The advice is a command to paste, so a file name that a shell would interpret is replaced with a placeholder.
    let is_plain_word = sanitize(file) == file && !file.contains([' ', '*']);
    let file = if is_plain_word { file } else { "FILE" };
    format!(
        "store the right value with `cfgctl env set {environment} NAME=VALUE`, or all of the file with `cfgctl env import {environment} {file} --overwrite`. Or leave a variable to the file with `cfgctl env unset {environment} NAME`"
    )
}

/// Names the two commands that choose between a host's values and those of a restored backup.
pub fn displaced_advice(environment: &str) -> String {
    format!(
        "to store the host's values, run `sudo cfgctl env export {environment} --before-restore --reader laravel | sudo cfgctl env import {environment} - --reader laravel --before-restore`, with the export on that host, and the import wherever you may change the environment. To accept the backup's, run `sudo cfgctl env set {environment} --variables=backup`"
    )
}

/// Formats a duration for the phrase "for another …", as in `hour at most`, `5 hours` or `3 days`.
fn format_rounded_up(secs: u32) -> String {
    match secs.div_ceil(3_600) {
        ..=1 => "hour at most".to_owned(),
        hours @ ..=48 => format!("{hours} hours"),
        hours => format!("{} days", hours.div_ceil(24)),
    }
}

/// Returns whether a remark asks somebody to act.
pub fn is_warning(remark: &Remark) -> bool {
    !matches!(remark.kind(), RemarkKind::Served | RemarkKind::Unserved)
}

/// Puts a remark into words. Returns `None` for an unknown kind, which a host with a later version may send.
pub fn describe_remark(environment: &Name, remark: &Remark) -> Option<UsageFinding> {
    let name = sanitize(&remark.name);
    let detail = sanitize(&remark.detail);
    let ago = match remark.age_secs {
        secs @ ..120 => format!("{secs}s ago"),
        secs @ ..7_200 => format!("{} minutes ago", secs / 60),
        secs => format!("{} hours ago", secs / 3_600),
    };
    let request = if name.is_empty() {
        "request".to_owned()
    } else {
        format!("request in {name}")
    };

    let (message, next_step): (String, &str) = match remark.kind() {
        RemarkKind::Other => return None,
        RemarkKind::Served => (format!("{detail} answered a linked {request} {ago}"), ""),
        RemarkKind::Unserved => (
            format!("no {request} seen since the link or the host's start"),
            "if this host serves the site's pages, request one",
        ),
        RemarkKind::WorkerLeft => describe_missing_worker(remark, &name, &ago),
        RemarkKind::OwnVariables => (
            format!(
                "a command or a setting of PHP in the container would get its own {name} instead of the stored value"
            ),
            &conflict_advice("NAME"),
        ),
        RemarkKind::Displaced => (
            format!(
                "a restore has displaced the values of {name}; this host keeps those of revision {detail} for another {}",
                format_rounded_up(remark.remaining_secs)
            ),
            &displaced_advice(environment.as_str()),
        ),
        RemarkKind::BrokenFile => (
            format!(
                "Laravel does not start with {name}, so commands and new workers fail, and requests run on their last cache only until a variable changes"
            ),
            "correct that file; any artisan command names a malformed line",
        ),
        RemarkKind::IgnoredEdit => (
            format!("the application wrote {name} {ago}, but its lines for {detail} are ignored"),
            &edit_advice(environment.as_str(), &name),
        ),
    };
    let cause = remark.kind().as_str_name().to_lowercase();
    let finding = match remark.kind() {
        // A host that remarks on displaced values serves the stored ones, and only keeps the others on its disk.
        RemarkKind::Served | RemarkKind::Unserved | RemarkKind::Displaced => {
            warning_finding(&cause, message, next_step)
        }
        _ => outdated_finding(&cause, message, next_step),
    };
    Some(UsageFinding {
        processes: remark.count,
        is_transient: remark.is_retrying || is_successor_due(remark),
        ..finding
    })
}

/// Returns whether a remark is about a worker that has left so recently that its successor may still come.
fn is_successor_due(remark: &Remark) -> bool {
    remark.kind() == RemarkKind::WorkerLeft
        && !remark.has_failed
        && u64::from(remark.age_secs) < WORKER_RESTART_TIMEOUT.as_secs()
}

/// Returns the message and the next step for a worker in whose place none works.
fn describe_missing_worker(remark: &Remark, name: &str, ago: &str) -> (String, &'static str) {
    let more = match remark.count {
        0 | 1 => String::new(),
        count => format!(" (and {} more)", count - 1),
    };
    if remark.has_failed {
        let failed = format!("{name}{more} failed soon after its start {ago}");
        return if remark.is_retrying {
            (
                format!("{failed}, and keeps trying"),
                "read its log, and correct the value. It then comes up by itself",
            )
        } else {
            (
                format!("{failed}, and no successor works"),
                "read its log, correct the value, and start it unless a supervisor does",
            )
        };
    }

    let stopped = format!("{name}{more} stopped for a change {ago}");
    if is_successor_due(remark) {
        (
            format!("{stopped}, and its successor has not started yet"),
            "ask again in ten seconds, to see whether it has restarted",
        )
    } else {
        (
            format!("{stopped}, and no successor is running"),
            "read its log, and start it",
        )
    }
}

/// Returns the finding about a container that has ended with its worker, and has been silent since.
pub fn describe_ended_container(has_failed: bool, silence: Duration) -> UsageFinding {
    let secs = silence.as_secs();
    let (event, next_step) = if has_failed {
        (
            "failed to start with earlier values",
            "restart or replace the container, or wait out its restart delay of up to five minutes",
        )
    } else {
        (
            "stopped for a change",
            "read its log, and start the container again",
        )
    };

    let message = format!("its worker {event} {secs}s ago, and no successor is running there");
    UsageFinding {
        processes: 1,
        is_transient: !has_failed && silence < WORKER_RESTART_TIMEOUT,
        ..outdated_finding(
            &RemarkKind::WorkerLeft.as_str_name().to_lowercase(),
            message,
            next_step,
        )
    }
}

/// Puts a laggard into words.
pub fn describe_laggard(environment: &Name, laggard: &Laggard) -> UsageFinding {
    let cause = laggard.cause();
    UsageFinding {
        state: state_of(cause).into(),
        cause: cause.as_str_name().to_lowercase(),
        message: laggard_message(laggard),
        next_step: laggard_next_step(environment, laggard),
        processes: laggard.count,
        is_transient: resolves_automatically(laggard),
    }
}

/// Names a laggard's processes, as in `artisan queue:work (process 12 and 3 more)`.
fn describe_processes(laggard: &Laggard) -> String {
    let role = Role::from_number(laggard.role);
    let name = sanitize(&laggard.name);
    let who = if name.is_empty() {
        role.noun().to_owned()
    } else if role == Role::Request {
        format!("a request of the pool {name}")
    } else {
        name
    };

    // A process id of 0 means that none is known.
    match (laggard.process, laggard.count.saturating_sub(1)) {
        (0, 0) => who,
        (0, more) => format!("{who} (and {more} more)"),
        (id, 0) => format!("{who} (process {id})"),
        (id, more) => format!("{who} (process {id} and {more} more)"),
    }
}

/// Returns the sentence that says what is wrong with a laggard.
fn laggard_message(laggard: &Laggard) -> String {
    let who = describe_processes(laggard);
    let name = sanitize(&laggard.name);
    let name_or = |general| if name.is_empty() { general } else { &*name };

    match laggard.cause() {
        Cause::OldValues => format!("{who} has old values"),
        Cause::OwnSecret => format!("{who} was started with a variable that outranks a stored secret"),
        Cause::OwnVariables => format!("the container has its own {name} instead of the stored value"),
        Cause::Edited => format!("the application has edited {name}, and the store has other values"),
        Cause::OldSettings => format!("PHP's ini files or pools have {name} from the container's start"),
        Cause::Displaced => describe_hold(laggard, &name),
        Cause::Starting if laggard.count > 0 => {
            format!("{who} has restarted, and has not reached its queue yet")
        }
        Cause::Starting => "its worker is starting".into(),
        Cause::Paused => format!("{who} is paused, and has old values"),
        Cause::Unrecorded => format!("{who} began before the link, or without this version's extension"),
        Cause::OldExtension => format!(
            "the pool {} runs an extension that is too old to say what it has",
            name_or("of some process")
        ),
        Cause::Override => format!("an override outranks the stored {}", name_or("variables")),
        Cause::Unsaved => {
            "the host has not saved the values, so a reboot during an outage would lose them".into()
        }
        Cause::OldCache => format!(
            "Laravel's configuration cache in {} was not built from the stored values",
            name_or("a linked directory")
        ),
        Cause::UnseenCache => format!(
            "the link of {} keeps Laravel's configuration cache, which cfgstored cannot find",
            name_or("a directory")
        ),
        Cause::CodeigniterCache => format!(
            "CodeIgniter's requests in {} have their settings from its cache, which no change reaches",
            name_or("a linked directory")
        ),
        Cause::OwnCache => format!(
            "Laravel loads {}, which its link does not know, and which no change reaches",
            name_or("a cache of its own")
        ),
        Cause::Release => "a release gives other values to some requests".into(),
        Cause::Arriving => "the last change is still arriving".into(),
        Cause::Unreadable => "the host uses the environment, but cannot read it from the store".into(),
        Cause::UnseenProcesses => "the records of the host's processes cannot be read".into(),
        Cause::Other => "the report has no room for all findings".into(),
    }
}

/// Says what a host holds on to since a restore. `names` lists the held variables.
fn describe_hold(laggard: &Laggard, names: &str) -> String {
    let revision = match laggard.revision {
        0 => String::new(),
        revision => format!(" of revision {revision}"),
    };
    let roles = sanitize(&laggard.rule_roles);
    if !names.is_empty() {
        format!("the host serves its values{revision} instead of the restored backup's, for {names}")
    } else if !roles.is_empty() {
        format!(
            "the host serves the stored values and follows changes, but its access rules keep rights that the restored store does not give to their roles: {roles}"
        )
    } else if revision.is_empty() {
        // A reader of the host's copy cannot tell the two cases apart.
        "the host keeps the environment or its secrets for itself or for an access rule, although the restored store does not give them".into()
    } else {
        format!(
            "the host serves all its values{revision}, because the restored store does not give it the environment or its secrets"
        )
    }
}

/// Names the commands that give an access rule's role its rights again.
fn rule_advice(environment: &Name) -> String {
    let folder = environment.folder();
    format!(
        "run those that the backup lacks of `cfgctl role add ROLE`, `cfgctl role grant-permission ROLE read --prefix {folder}`, `cfgctl user grant-role host:NAME ROLE` and `cfgctl env grant {environment} --role ROLE`. `cfgctl env set {environment} --variables=backup` instead takes the environment from such a rule"
    )
}

/// Returns the user's next step for a laggard.
fn laggard_next_step(environment: &Name, laggard: &Laggard) -> String {
    let role = Role::from_number(laggard.role);

    let next_step: &str = match laggard.cause() {
        Cause::OldValues | Cause::Unrecorded => &role.next_step(),
        Cause::OwnSecret => {
            "restart its parent if that began before the link. Otherwise remove the variable from its unit, shell or container, and restart it"
        }
        Cause::OwnVariables => &conflict_advice("NAME"),
        Cause::Edited => {
            let (_, file) = laggard.name.split_once(" in ").unwrap_or(("", "FILE"));
            &edit_advice(environment.as_str(), file)
        }
        Cause::OldSettings => "restart the container",
        Cause::Displaced if !laggard.rule_roles.is_empty() && laggard.name.is_empty() => {
            &rule_advice(environment)
        }
        Cause::Displaced if !laggard.rule_roles.is_empty() => &format!(
            "{}. That also takes the environment from the access rules whose roles lack their rights since the restore: {}",
            displaced_advice(environment.as_str()),
            sanitize(&laggard.rule_roles)
        ),
        Cause::Displaced if laggard.name.is_empty() => &format!(
            "run `sudo cfgctl env grant {environment} --host NAME`, or `sudo cfgctl env unlock` if the master key is missing, or give the rule's roles their permissions and grants again. Then, {}",
            displaced_advice(environment.as_str())
        ),
        Cause::Displaced => &displaced_advice(environment.as_str()),
        Cause::Starting if laggard.count > 0 => "if this lasts, read its log, and check the changed values",
        Cause::Starting => "if this lasts, read the container's log",
        Cause::Paused if role == Role::Horizon => "it restarts after `php artisan horizon:continue`",
        Cause::Paused => "it restarts once SIGCONT continues it",
        Cause::OldExtension => {
            "upgrade the extension, and restart that PHP; the pool cli stands for commands and workers"
        }
        Cause::Override => &format!(
            "once the store has the right values, run `sudo cfgctl env override {environment} --remove` there"
        ),
        Cause::Unsaved => {
            "if this lasts, free space in its data directory, or read the log of cfgstored there"
        }
        Cause::OldCache => {
            "run `php artisan config:cache` there without `env run`, reload php-fpm, and restart the workers"
        }
        Cause::UnseenCache => {
            "link the application's own directory and let the server's user enter bootstrap/cache (below /home, its unit needs ProtectHome=read-only), or use cache-config instead"
        }
        Cause::CodeigniterCache => codeigniter::DISABLE_CACHE_ADVICE,
        Cause::OwnCache => OWN_CACHE_ADVICE,
        Cause::Release => "wait until it ends; see `cfgctl release list`",
        Cause::Arriving => "if this lasts, run `sudo cfgctl doctor` there",
        Cause::Unreadable => {
            "run `sudo cfgctl doctor` there; after `cfgctl env revoke`, unlink the site and stop its processes"
        }
        Cause::UnseenProcesses => "see the limits in docs/reference/link-rules.md#when-a-host-is-unknown",
        Cause::Other => "run `sudo cfgctl env links` there",
    };
    next_step.into()
}
