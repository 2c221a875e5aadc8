//! The messages of the commands that add a machine to a cluster, or take one out.
//!
//! A member holds a replica of the store, and an application host only uses it.
//!
//! A machine that has left still has on its disk whatever it could read, so several of these texts say which keys,
//! tokens and passwords to replace.

use cfgstore_client::environment::Name;
use cfgstore_client::{Message, cause};
use cfgstore_join::local::RoleChangeResponse;
use cfgstore_join::{Kind, Node, pb};
use cfgstore_links::Link;
use cfgstore_os::Machine;

use crate::print::rotation;

pub const ADD_THIRD_MEMBER: &str = "\nAdd a third member, so that the cluster survives the loss of any one.";
/// The message after `cfgctl cluster rotate-ca` has replaced the cluster's certificate authority (CA).
pub const ROTATED: &str = "The members use the new CA. Application hosts and logins follow by themselves.\n\
    Member tokens are no longer valid, and neither are sign-ins, unless the members use --auth-token jwt: then replace its key.\n\
    If the old CA has leaked, also replace the other tokens.\n\
    The members now take a backup. Copy it away, because hosts do not follow a new machine that restores an older one.";

/// Added when a cluster of three members has lost one.
const TWO_MEMBERS: &str = "\nOnly one of the two remaining members votes, so add a third soon.";
/// Added when a machine is no longer a member. "Its" is that machine.
const FORMER_MEMBER: &str = "\nIts disk still has the data and the CA's key. Unless you erase it, run `cfgctl cluster rotate-ca`.\n\
     They are in set-aside/ in its data directory, and in its backups. That folder may also have the master key of the\n\
     secrets, which `cfgctl env rotate --master FILE` replaces.";

/// The state of a host's server after `cfgctl leave`.
pub enum AfterLeaving {
    /// The server is stopped, and only its files have changed.
    AwaitsStart,
    /// The server runs with an empty store of its own.
    OwnStore,
    /// The server has a token in its environment, and has used it at once.
    JoinedAgain,
}

/// Describes a new cluster. `member` and `host` are the join tokens for further machines. `environment` is the name of
/// any existing environment, as an example for --env.
pub fn cluster_created(
    name: &str,
    endpoint: &str,
    member: &str,
    host: &str,
    environment: Option<&str>,
) -> String {
    let options = Machine::detect().join_options();
    let mut text = format!(
        "This host is the cluster's member {name}, at {endpoint}.\n\n\
         To add two more members, run `sudo cfgctl join{options}` on each, and paste this token:\n  {member}\n\n\
         To add an application host, which may use all keys but change no variable, run `sudo cfgctl join` there, and paste:\n  {host}\n\n\
         These tokens are secret, and expire in an hour. `cfgctl token create` prints more."
    );
    if let Some(environment) = environment {
        text.push_str(&format!(
            "\nFor a machine whose programs need secrets, add an option such as `--env {environment}`."
        ));
    }
    Machine::detect().adapt_hint(&text)
}

/// Describes a host that has joined. If it was in the cluster before, it may have lost rights.
pub fn host_joined(node: &Node, changed: &RoleChangeResponse, was_member: bool) -> String {
    let mut text = match &node.address {
        Some(address) => format!(
            "This host is the cluster's member {}, at {}.",
            node.name,
            address.endpoint()
        ),
        None => format!("This host is the cluster's application host {}.", node.name),
    };
    for (verb, roles) in [("granted", &changed.granted), ("revoked", &changed.revoked)] {
        if !roles.is_empty() {
            text.push_str(&format!("\nRoles {verb}: {}", roles.join(", ")));
        }
    }

    let is_demoted = was_member && node.kind == Kind::Host;
    // The role `cfgstore:decrypt:NAME` lets a host decrypt the secrets of the environment NAME.
    let lost_environments = changed
        .revoked
        .iter()
        .filter_map(|role| role.strip_prefix("cfgstore:decrypt:"));
    let lost_environments = Vec::from_iter(lost_environments.map(str::to_owned));
    let rotation = rotation_after_change(changed, &lost_environments);
    text.push_str(&describe_keys(&lost_environments, &rotation, is_demoted));
    if is_demoted {
        text.push_str(FORMER_MEMBER);
    }
    text
}

/// Describes a host that has left. `node` is its record from before, with the cluster's members at that time. With
/// `force`, the cluster has not been told.
pub fn host_left(node: &Node, after: AfterLeaving, changed: &RoleChangeResponse, force: bool) -> String {
    let state: &str = match after {
        AfterLeaving::AwaitsStart => &format!(
            "This takes effect when the server starts: {}.",
            Machine::detect().start_server_hint()
        ),
        AfterLeaving::OwnStore => "It now has an empty store of its own.",
        AfterLeaving::JoinedAgain => {
            "It has joined with the CFGSTORE_JOIN_TOKEN of its server, as a new host."
        }
    };
    let mut text = format!("This host has left its cluster. {state}");

    let has_other_members = node
        .members
        .iter()
        .any(|member| Some(member) != node.address.as_ref());
    if force && has_other_members {
        text.push_str(&format!(
            "\nUnless this machine is a copy of {0}, run `cfgctl cluster remove {0}` on a member.",
            node.name
        ));
    }
    let was_member = node.kind == Kind::Member;
    if was_member && node.members.len() > 1 {
        text.push_str(FORMER_MEMBER);
    }
    if was_member && !force && node.members.len() == 3 {
        text.push_str(TWO_MEMBERS);
    }
    let rotation = rotation_after_change(changed, &changed.environments);
    text.push_str(&describe_keys(&changed.environments, &rotation, was_member));
    text
}

/// Describes a machine that `cfgctl cluster remove` has taken out of a cluster that had `members_before` members.
pub fn machine_removed(name: &str, removed: &pb::RemoveNodeResponse, members_before: usize) -> String {
    let mut text = format!("Removed {name}. Its programs can no longer read or write.");
    if removed.was_member {
        text.push_str(FORMER_MEMBER);
    }
    if removed.was_member && members_before == 3 {
        text.push_str(TWO_MEMBERS);
    }
    let rotation = rotation_after_removal(removed);
    text.push_str(&describe_keys(
        &removed.environments,
        &rotation,
        removed.was_member,
    ));
    if !removed.usable_token.is_empty() {
        text.push_str(&format!(
            "\nIts token still works. To revoke it, run `cfgctl token revoke {}`.",
            removed.usable_token
        ));
    }
    text
}

/// Returns what became of the keys of a removed machine.
pub fn rotation_after_removal(removed: &pb::RemoveNodeResponse) -> pb::KeyRotation {
    match &removed.rotation {
        Some(rotation) => rotation.clone(),
        // A member that has removed itself cannot know, and the advice for a former member covers that.
        None if removed.was_member || removed.environments.is_empty() => pb::KeyRotation::default(),
        None => rotation::not_attempted(removed.environments.clone()),
    }
}

/// Returns what became of the keys of the `environments` that this host can no longer decrypt.
fn rotation_after_change(changed: &RoleChangeResponse, environments: &[String]) -> pb::KeyRotation {
    let Some(reason) = &changed.rotation_failure else {
        return rotation::not_attempted(environments.to_vec());
    };
    let mut failed = environments.to_vec();
    failed.retain(|environment| !reason.is_empty() && !changed.rotated.contains(environment));
    pb::KeyRotation {
        rotated: changed.rotated.clone(),
        failed,
        reason: reason.clone(),
    }
}

/// Says what remains to be done about the secrets of the `environments` that a machine could decrypt.
fn describe_keys(environments: &[String], rotation: &pb::KeyRotation, was_member: bool) -> String {
    // A member has the master key, which decrypts each environment's own keys, even new ones. So their rotation is not
    // enough.
    if was_member && !environments.is_empty() {
        return format!(
            "\nIt could decrypt the secrets of {}. Unless you erase its disk, run `cfgctl env rotate --master FILE` after the rotation of the CA, and then change the passwords.",
            environments.join(", ")
        );
    }
    rotation::describe(rotation)
}

pub const MEMBER_IS_NO_SERVICE: &str = "warning: this member was started by a program, not as a service. PHP that runs as the same user can \
    administer the whole cluster, and after a reboot the member is down until a program uses it";

pub const LEAVING_LOSES_KEYS: &str = "warning: this host's programs lose the cluster's keys and their locks";

pub const HOW_TO_MOVE_FIRST_MEMBER: &str =
    "`cfgctl backup create` and `cfgctl backup restore --address NAME`";

pub const HOW_TO_MOVE_JOINED_MEMBER: &str = "`cfgctl join --address NAME` with a new token";

pub fn address_is_not_local(host: &str) -> Message {
    cause!("{host} is not an address of this host")
        .hint("correct --address, or add --nat if it is forwarded here")
}

/// `commands` are those that give the member another address.
pub fn address_may_change(host: &str, commands: &str) -> String {
    format!(
        "warning: the cluster knows this member as {host}, but a container may get another IP address at each start; unless this one is fixed, run {commands}, where NAME is the container's name in DNS"
    )
}

pub fn environment_not_in_cluster(name: &Name, host: &str) -> String {
    format!(
        "warning: the cluster does not give {name} to this host, so its sites keep their present values. If the cluster lacks it, \
         run the first command here and the others on a member, and then delete the file:\n    \
         sudo cfgctl env export {name} --host-copy -o moved.env\n    \
         sudo cfgctl env import {name} moved.env\n    \
         sudo cfgctl env grant {name} --host {host}"
    )
}

pub fn link_loses_environment(link: &Link) -> String {
    format!(
        "warning: PHP in {:?} fails without {}; import it here, or run `cfgctl env unlink`",
        link.directory,
        link.environment()
    )
}

pub fn removal_breaks_sites(name: &str, environments: &str) -> String {
    format!(
        "warning: the sites of {environments} on {name} fail once it learns of this, until it joins again"
    )
}

pub fn rotation_is_unfinished(waiting_for: &[String]) -> String {
    format!(
        "the old CA is still trusted, because the rotation waits for {}; it finishes once each is started or removed",
        waiting_for.join(", ")
    )
}
