//! Says what each laggard is, and what to do about it.

use cfgstore_client::environment::Name;
use cfgstore_links::Role;
use cfgstore_links::frameworks::codeigniter;
use cfgstore_proto::cfgstore::v1::UsageFinding;

use crate::{Cause, Laggard};

/// Everything that can be seen has the stored values.
pub const CURRENT: &str = "current";
/// Something has other values.
pub const OUTDATED: &str = "outdated";
/// Something may have other values.
pub const UNKNOWN: &str = "unknown";
/// The caller has given a silent host up.
pub const LOST: &str = "lost";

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
        | Cause::Release => OUTDATED,
        Cause::Other
        | Cause::Unrecorded
        | Cause::OldExtension
        | Cause::UnseenCache
        | Cause::CodeigniterCache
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
        _ if findings.iter().any(|it| it.state == OUTDATED) => OUTDATED,
        _ => UNKNOWN,
    }
}

/// Returns a finding that no host can report about itself.
pub fn unknown(cause: &str, message: String, next_step: &str) -> UsageFinding {
    UsageFinding {
        state: UNKNOWN.into(),
        cause: cause.into(),
        message,
        next_step: next_step.into(),
        processes: 0,
    }
}

/// Puts a laggard into words.
pub fn describe(environment: &Name, laggard: &Laggard) -> UsageFinding {
    let (cause, role) = (laggard.cause(), Role::with_number(laggard.role));
    // Any process can choose this text, which must not pass for our advice.
    let name = laggard
        .name
        .replace(|it: char| !it.is_alphanumeric() && !" ,-_.:/*".contains(it), "?");
    let who = match role {
        _ if name.is_empty() => role.noun().to_owned(),
        Role::Request => format!("a request of the pool {name}"),
        _ => name.clone(),
    };
    let who = match (laggard.process, laggard.count.saturating_sub(1)) {
        (0, 0) => who,
        (0, more) => format!("{who} (and {more} more)"),
        (id, 0) => format!("{who} (process {id})"),
        (id, more) => format!("{who} (process {id} and {more} more)"),
    };
    let or = |general| if name.is_empty() { general } else { &*name };
    let (message, next_step): (String, &str) = match cause {
        Cause::OldValues => (format!("{who} has old values"), role.next_step()),
        Cause::OwnSecret => (
            format!("{who} was started with a variable that outranks a stored secret"),
            "restart its parent if that began before the link. Otherwise remove the variable from its unit, shell or container, and restart it",
        ),
        Cause::OwnVariables => (
            format!("the container's commands have its own {name} instead of the stored value"),
            "remove its env_file, envFrom or those variables, and create the container again",
        ),
        Cause::Starting => (
            "its worker is starting".into(),
            "if this lasts, read the container's log",
        ),
        Cause::Paused if role == Role::Horizon => (
            format!("{who} is paused, and has old values"),
            "it restarts after `php artisan horizon:continue`",
        ),
        Cause::Paused => (
            format!("{who} is paused, and has old values"),
            "it restarts once SIGCONT continues it",
        ),
        Cause::Unrecorded => (
            format!("{who} began before the link, or without this version's extension"),
            role.next_step(),
        ),
        Cause::OldExtension => (
            format!(
                "the pool {} runs an extension that is too old to say what it has",
                or("of some process")
            ),
            "upgrade the extension, and restart that PHP; the pool cli stands for commands and workers",
        ),
        Cause::Override => (
            format!("an override outranks the stored {}", or("variables")),
            &format!(
                "once the store has the right values, run `sudo cfgctl env override {environment} --remove` there"
            ),
        ),
        Cause::Unsaved => (
            "the host has not saved the values, so a reboot during an outage would lose them".into(),
            "if this lasts, free space in its data directory, or read the log of cfgstored there",
        ),
        Cause::OldCache => (
            format!(
                "Laravel's configuration cache in {} was not built from the stored values",
                or("a linked directory")
            ),
            "run `php artisan config:cache` there without `env run`, reload php-fpm, and restart the workers",
        ),
        Cause::UnseenCache => (
            format!(
                "the link of {} keeps Laravel's configuration cache, which cfgstored cannot find",
                or("a directory")
            ),
            "link the application's own directory and let the server's user enter bootstrap/cache (below /home, its unit needs ProtectHome=read-only), or use cache-config instead",
        ),
        Cause::CodeigniterCache => (
            format!(
                "CodeIgniter's requests in {} have their settings from its cache, which no change reaches",
                or("a linked directory")
            ),
            codeigniter::UNCACHING,
        ),
        Cause::Release => (
            "a release gives other values to some requests".into(),
            "wait until it ends; see `cfgctl release list`",
        ),
        Cause::Arriving => (
            "the last change is still arriving".into(),
            "if this lasts, run `sudo cfgctl doctor` there",
        ),
        Cause::Unreadable => (
            "the host uses the environment, but cannot read it from the store".into(),
            "run `sudo cfgctl doctor` there; after `cfgctl env revoke`, unlink the site and stop its processes",
        ),
        Cause::UnseenProcesses => (
            "the records of the host's processes cannot be read".into(),
            "see the limits in docs/env-status.md",
        ),
        Cause::Other => (
            "the report has no room for all findings".into(),
            "run `sudo cfgctl env links` there",
        ),
    };
    UsageFinding {
        state: state_of(cause).into(),
        cause: cause.as_str_name().to_lowercase(),
        message,
        next_step: next_step.into(),
        processes: laggard.count,
    }
}
