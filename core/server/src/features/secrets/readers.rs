//! Lists everybody who can read an environment's secrets, so that an administrator can audit them.
//!
//! An *environment*, such as `shop/prod`, is one application's set of variables. Its readers are the administrators,
//! the members, the unix users that each host has reported, and the holders of unused tokens and invitations. The list
//! uses the same functions that check each real access, so the two cannot disagree.
//!
//! A host's programs read from a *mirror*, a copy of the store in shared memory, which may also carry the *data keys*
//! that decrypt the secrets. An *access rule* gives a unix user or group a mirror of its own, limited to some roles.

use std::collections::BTreeSet;
use std::sync::Arc;

use cfgstore_client::environment::Name;
use cfgstore_join::{HOST_USER_PREFIX, Kind, pb};
use cfgstore_store::{Caller, ROOT, SiteRole, State};
use cfgstore_vocabulary::HostState;
use pb::local_reader::Kind as ReaderKind;

use crate::context::Context;
use crate::features::hosts::ReceivedReport;
use crate::features::invitations::records::{self as invitations, InvitationStage};
use crate::features::join::records::JoinRecords;
use crate::features::status::processes::Processes;
use crate::secrets::grants::{
    Grant, group_may_read, has_reveal_access, is_granted, main_mirror_gets_data_keys, role_gets_data_keys,
};

/// Returns all readers of an environment's secrets. `entries` has the last report of each host.
pub fn list_readers(
    ctx: &Context,
    state: &State,
    environment: &Name,
    entries: &[Arc<ReceivedReport>],
) -> pb::SecretReaders {
    let auth = state.auth();
    let gives_secrets = |roles: &[String]| {
        roles.iter().any(|role| role == ROOT)
            || Grant::Decrypt.is_held(auth, roles, environment)
            || Grant::Reveal.is_held(auth, roles, environment)
    };

    // Whoever has one of these tokens or invitations can become a reader.
    let records = JoinRecords::of(state);
    let tokens = records
        .tokens
        .iter()
        .filter(|(_, token)| token.is_usable())
        .filter(|(_, token)| match token.kind {
            // A member gets the master key. A host's token has roles of its own, and a login has those of its user.
            Kind::Member => true,
            Kind::Host => gives_secrets(&token.roles),
            Kind::User => {
                token.has_valid_logins(state)
                    && auth
                        .user(&token.user)
                        .is_some_and(|user| gives_secrets(&user.roles))
            }
        });
    let mut invited = invitations::newest_first(state, ctx.cluster_id());
    invited
        .retain(|invitation| invitation.stage == InvitationStage::Open && gives_secrets(&invitation.roles));

    // Each member and each host with a grant should report its unix users.
    let members = member_names(ctx);
    let granted_hosts = records
        .nodes()
        .filter(|(_, node)| gives_secrets(&Vec::from_iter(node.roles(state))))
        .map(|(_, node)| node.name.clone());
    let expected_hosts = granted_hosts.chain(members.clone()).collect();
    let on_hosts = readers_on_hosts(ctx, state, environment, entries, expected_hosts);

    let administrators = auth
        .users()
        .filter(|(_, user)| auth.is_enabled() && user.has_role(ROOT))
        .map(|(name, _)| name.to_owned());
    pb::SecretReaders {
        administrators: administrators.collect(),
        members: members.into_iter().collect(),
        unix_users: on_hosts.unix_users,
        tokens: tokens.map(|(id, token)| token.info(id)).collect(),
        invitations: invited
            .into_iter()
            .map(invitations::InvitationRecord::into_wire)
            .collect(),
        unreported_hosts: on_hosts.unreported_hosts.into_iter().collect(),
    }
}

/// A member that has no name yet goes by its id.
fn member_names(ctx: &Context) -> BTreeSet<String> {
    let members = ctx.member.members().into_iter();
    members
        .map(|member| {
            if member.name.is_empty() {
                format!("{:x}", member.id)
            } else {
                member.name
            }
        })
        .collect()
}

struct ReadersOnHosts {
    unix_users: Vec<pb::UnixReader>,
    /// The hosts that may have further readers, because they have sent no recent and complete list.
    unreported_hosts: BTreeSet<String>,
}

/// Collects the readers that the hosts have reported. `expected_hosts` names those that should have reported.
fn readers_on_hosts(
    ctx: &Context,
    state: &State,
    environment: &Name,
    entries: &[Arc<ReceivedReport>],
    expected_hosts: BTreeSet<String>,
) -> ReadersOnHosts {
    let mut unix_users = Vec::new();
    let mut unreported_hosts = expected_hosts;
    let mut incomplete_hosts = Vec::new();
    let processes = Processes::new(ctx, entries);
    for entry in entries {
        // Skip a report from before a host's restart.
        if processes.state(entry) == HostState::Replaced {
            continue;
        }
        let host = ReportedHost::of(ctx, state, environment, entry);
        unix_users.extend(host.secret_readers());

        // A host is accounted for only by a recent list that was not truncated (`is_cut`). An agent with keys and
        // without such a list is named even if it was not expected.
        let is_live = !matches!(processes.state(entry), HostState::Silent | HostState::Stopped);
        let lists_all_readers = entry
            .report
            .local_readers
            .as_ref()
            .is_some_and(|readers| !readers.is_cut);
        if is_live && lists_all_readers {
            unreported_hosts.remove(&host.name);
        } else if entry.user.is_some() && host.has_keys() {
            incomplete_hosts.push(host.name);
        }
    }

    // If several processes report under one name, a complete list must not hide an incomplete one.
    unreported_hosts.extend(incomplete_hosts);
    unix_users.sort_by(|one, other| one.host.cmp(&other.host));
    ReadersOnHosts {
        unix_users,
        unreported_hosts,
    }
}

/// A member or an agent, as it has reported itself.
struct ReportedHost<'a> {
    state: &'a State,
    environment: &'a Name,
    name: String,
    /// The user as which its programs act.
    user: Option<String>,
    is_member: bool,
    /// The unix users and groups that may use its socket and mirrors.
    local: pb::LocalReaders,
}

impl<'a> ReportedHost<'a> {
    fn of(
        ctx: &Context,
        state: &'a State,
        environment: &'a Name,
        entry: &ReceivedReport,
    ) -> ReportedHost<'a> {
        let local = entry.report.local_readers.clone().unwrap_or_default();
        let is_member = entry.user.is_none() && !local.member.is_empty();

        // A host could report another's name, but it cannot use another's certificate. So its user's name counts first.
        let certified_name = entry
            .user
            .as_ref()
            .and_then(|user| user.strip_prefix(HOST_USER_PREFIX));
        let name = if is_member {
            local.member.clone()
        } else {
            certified_name.unwrap_or(&entry.report.name).to_owned()
        };

        // A member reports without a user. In a cluster with tokens, its programs act as the user of its host.
        let user = if is_member && ctx.config.node.is_some() {
            Some(format!("{HOST_USER_PREFIX}{name}"))
        } else {
            entry.user.clone()
        };
        ReportedHost {
            state,
            environment,
            name,
            user,
            is_member,
            local,
        }
    }

    /// Returns whether the host's main mirror, which its processes read unless an access rule applies, has the data
    /// keys.
    fn has_keys(&self) -> bool {
        let auth = self.state.auth();
        if self.is_member {
            return !auth.is_enabled()
                || main_mirror_gets_data_keys(
                    auth,
                    self.user.as_deref(),
                    self.local.has_rules,
                    self.environment,
                );
        }
        is_granted(Grant::Decrypt, auth, &self.local_caller(&[]), self.environment)
    }

    /// Returns the caller as which a local process acts. `roles` are those of its access rule, and are empty if it has
    /// none.
    ///
    /// On a member, the process arrives through the unix socket. With a rule, it acts as the member itself
    /// (`internal`), limited to the rule's roles.
    fn local_caller(&self, roles: &[String]) -> Caller {
        Caller {
            user: self.user.clone(),
            address: self.is_member.then(|| "unix:".to_owned()),
            roles: (!roles.is_empty()).then(|| roles.to_vec()),
            internal: self.is_member && !roles.is_empty(),
            ..Caller::default()
        }
    }

    /// Returns whether a unix user or group on this host gets the data keys.
    fn gets_data_keys(&self, reader: &pb::LocalReader) -> bool {
        let auth = self.state.auth();
        // A member's own unix user can read the master key.
        if reader.kind() == ReaderKind::Owner {
            return self.is_member || self.has_keys();
        }
        // A reader without an access rule uses the main mirror.
        if reader.roles.is_empty() {
            return self.has_keys() && (!self.is_member || group_may_read(auth, self.user.as_deref()));
        }

        // Under an access rule, the reader gets the keys if one of the rule's roles meets three conditions:
        // - The role is entitled to the keys.
        // - This host may use the role.
        // - The host has the keys to pass on. A member has them anyway, except for a `SiteRole` (the role of a linked
        //   PHP site's user), which gets only the keys of the main mirror.
        let gets_keys = |role: &String| {
            let needs_keys_of_host = !self.is_member || SiteRole::parse(role).is_some();
            role_gets_data_keys(auth, role, self.environment, auth.is_enabled())
                && auth
                    .access(&self.local_caller(std::slice::from_ref(role)))
                    .is_ok()
                && (!needs_keys_of_host || self.has_keys())
        };
        reader.roles.iter().any(gets_keys)
    }

    /// Returns the unix users and groups that decrypt the secrets, or that may ask a member to reveal them.
    fn secret_readers(&self) -> impl Iterator<Item = pb::UnixReader> {
        self.local.readers.iter().filter_map(|reader| {
            let decrypts = self.gets_data_keys(reader);
            let reads = decrypts
                || has_reveal_access(self.state, &self.local_caller(&reader.roles), self.environment);
            reads.then(|| pb::UnixReader {
                host: self.name.clone(),
                reader: Some(reader.clone()),
                decrypts,
            })
        })
    }
}
