//! Words the findings of the status about application hosts. Hosts with the same fault share one finding.

use cfgstore_client::environment::Name;
use cfgstore_common::join_abbreviated;
use cfgstore_vocabulary::{Finding, NodeState, Topic};

use crate::features::status::processes::HostKey;

const REMEDY_AFTER_RESTORE: &str = "If it has missed a restore to other addresses, instead run \
    `cfgctl token create` here and `cfgctl join --keep-rights` there";
const REMEDY_FOR_GONE: &str = "restart cfgstored and run `cfgctl doctor`";
const REMEDY_FOR_CLONE: &str = "run `cfgctl token create host` with the rights that it needs on a member, and \
    `cfgctl join --name NEW` on the copy. If only one machine is left and should keep the name, \
    restart its cfgstored";
const REMEDY_FOR_DISK: &str = "free space on that disk, or read the log there. Until then, a restart may end locks, \
    and a reboot during an outage may bring back old values";
const REMEDY_FOR_KEYS: &str =
    "run `sudo cfgctl doctor` there, which names the programs that lack a keyring or a grant";
/// Limits the hosts that a suggested `cfgctl env grant` names.
const MAX_HOSTS_IN_COMMAND: usize = 10;

/// Returns the finding about all hosts in one state, or `None` if that state needs no attention.
pub fn host_state_finding(state: NodeState, names: Vec<String>, is_restored: bool) -> Option<Finding> {
    let what = state.name();
    let count = names.len();
    let names = join_abbreviated(names);
    let (message, name) = match count {
        1 => (format!("host {names} is {what}"), &*names),
        _ => (format!("{count} hosts are {what}: {names}"), "NAME"),
    };

    let or_remove = |first| format!("{first} there, or remove it with `cfgctl cluster remove {name}`");
    match state {
        NodeState::Behind => Some(Topic::Host.problem("host_behind", message, "run `cfgctl doctor` there")),
        NodeState::Gone if is_restored => Some(Topic::Host.problem(
            "host_gone",
            message,
            &format!("{}. {REMEDY_AFTER_RESTORE}", or_remove(REMEDY_FOR_GONE)),
        )),
        NodeState::Gone => Some(Topic::Host.problem("host_gone", message, &or_remove(REMEDY_FOR_GONE))),
        NodeState::Joining => {
            Some(Topic::Host.warning("host_joining", message, &or_remove("repeat `cfgctl join`")))
        }
        _ => None,
    }
}

/// A fault that running hosts report.
pub enum HostFault<'a> {
    /// Several machines report under one host's identity.
    Cloned,
    /// Several machines reported under one identity, and one has gone. The survivor makes the host look healthy.
    MaskedByClone,
    /// PHP has recently failed to decrypt a value.
    FailsToDecrypt,
    /// The host cannot write to its data directory.
    CannotSave,
    /// A local override replaces some variables. `names` lists them, and is empty if they are unknown.
    Overridden { environment: Name, names: String },
    /// An access rule names a role that the host lacks. `grant_to` is the host's user, if the role exists.
    MissingRole {
        role: &'a str,
        grant_to: Option<&'a str>,
    },
    /// A site is linked to an environment with secrets, but its host does not get their keys.
    LinkWithoutKeys { environment: &'a Name },
    /// A site is linked to an environment that does not exist.
    LinkToMissingEnvironment { environment: Name },
}

impl HostFault<'_> {
    /// Returns the finding about the hosts that have this fault.
    pub fn into_finding(self, hosts: &[HostKey<'_>]) -> Finding {
        let host_names = join_abbreviated(hosts.iter().map(|host| host.name.to_owned()));
        let with_hosts = |what: &str| format!("{what} {host_names}");
        match self {
            HostFault::Cloned => Topic::Clone.warning(
                "cloned",
                with_hosts("cloned machines share the identity of"),
                REMEDY_FOR_CLONE,
            ),
            HostFault::MaskedByClone => Topic::Clone.warning(
                "masked_by_clone",
                with_hosts("a machine is gone, but a clone of it still reports as"),
                REMEDY_FOR_CLONE,
            ),
            HostFault::FailsToDecrypt => {
                let what = "PHP has failed to decrypt a sealed value in the last minute on";
                Topic::Secrets.warning("fails_to_decrypt", with_hosts(what), REMEDY_FOR_KEYS)
            }
            HostFault::CannotSave => Topic::Host.warning(
                "cannot_save",
                with_hosts("the data directory is full or not writable on"),
                REMEDY_FOR_DISK,
            ),
            HostFault::Overridden { environment, names } => {
                let names = if names.is_empty() { "variables" } else { &names };
                let what = format!("an override outranks the stored {names} of {environment} on");
                let remedy = format!(
                    "once the store has the right values, run `sudo cfgctl env override {environment} --remove` there"
                );
                Topic::Host.warning("override", with_hosts(&what), &remedy)
            }
            HostFault::MissingRole { role, grant_to } => {
                let what = format!("an access rule grants nothing without the role {role:?} on");
                let command = command_for_role(role, grant_to);
                let remedy = format!("if that rule is intended, run {command} on a member");
                Topic::Host.warning("missing_role", with_hosts(&what), &remedy)
            }
            HostFault::LinkWithoutKeys { environment } => {
                let what = format!("{environment} is linked without the keys of its secrets on");
                let options: String = hosts
                    .iter()
                    .take(MAX_HOSTS_IN_COMMAND)
                    .map(grant_option)
                    .collect();
                let remedy = format!(
                    "if that link is intended, run `cfgctl env grant {environment}{options}` on a member"
                );
                Topic::Secrets.warning("link_without_keys", with_hosts(&what), &remedy)
            }
            HostFault::LinkToMissingEnvironment { environment } => {
                let message =
                    format!("the environment {environment} does not exist, but is linked on {host_names}");
                let remedy = format!(
                    "if its site still works, run `sudo cfgctl env export {environment} --host-copy -o last.env` there, and `cfgctl env import {environment} last.env` on a member. Otherwise import its directory, or run `cfgctl env unlink DIR` there"
                );
                Topic::Host.problem("link_to_missing_environment", message, &remedy)
            }
        }
    }
}

/// Returns the command that gives a role to a user, or that creates the role.
fn command_for_role(role: &str, grant_to: Option<&str>) -> String {
    // The role's name comes from the host's report, and the administrator may paste this command into a shell. So any
    // name with special characters is replaced with `ROLE`.
    let is_plain = role
        .bytes()
        .all(|byte| byte.is_ascii_alphanumeric() || b"-_.:/".contains(&byte));
    let word = if is_plain { role } else { "ROLE" };
    match grant_to {
        Some(user) => format!("`cfgctl user grant-role {user} {word}`"),
        None => format!("`cfgctl role add {word}`"),
    }
}

/// Returns the option of `cfgctl env grant` that names a host, with a space before it. A host that was set up by hand
/// is named by its user, and yields an empty string if it has none.
fn grant_option(host: &HostKey<'_>) -> String {
    match host.manual {
        None => format!(" --host {}", host.name),
        Some(manual) => manual
            .user
            .map(|user| format!(" --agent {user}"))
            .unwrap_or_default(),
    }
}
