//! Lists everybody who can read an environment's secrets, by asking the functions that decide each access.

use std::collections::BTreeSet;
use std::sync::Arc;

use cfgstore_client::environment::Name;
use cfgstore_client::health::HostState;
use cfgstore_join::{HOST_USER_PREFIX, Kind, pb};
use cfgstore_store::{Caller, ROOT, SiteRole, State};
use pb::local_reader::Kind as ReaderKind;

use crate::context::Context;
use crate::features::hosts::Entry;
use crate::features::invitations::records::{self as invitations, Stage};
use crate::features::join::records::Records;
use crate::features::status::processes::Processes;
use crate::secrets::grants::{Grant, group_may_read, is_granted_reveal, is_offered, member_decrypts};

pub fn list(ctx: &Context, state: &State, environment: &Name, entries: &[Arc<Entry>]) -> pb::SecretReaders {
    let auth = state.auth();
    let gives_secrets = |roles: &[String]| {
        roles.iter().any(|it| it == ROOT)
            || [Grant::Decrypt, Grant::Reveal]
                .iter()
                .any(|it| it.is_held(auth, roles, environment))
    };
    let records = Records::of(state);
    let tokens = records.tokens.iter().filter(|(_, token)| {
        token.check_usable().is_ok()
            && match token.kind {
                Kind::Member => true,
                Kind::Host => gives_secrets(&token.roles),
                Kind::User => {
                    token.admits_logins(state)
                        && auth.user(&token.user).is_some_and(|it| gives_secrets(&it.roles))
                }
            }
    });
    let mut invited = invitations::newest_first(state, ctx.cluster_id());
    invited.retain(|it| it.stage == Stage::Open && gives_secrets(&it.roles));
    let members = BTreeSet::from_iter(
        ctx.member
            .members()
            .into_iter()
            .map(|it| match it.name.is_empty() {
                true => format!("{:x}", it.id),
                false => it.name,
            }),
    );

    let granted = records
        .nodes()
        .filter(|(_, it)| gives_secrets(&Vec::from_iter(it.roles(state))));
    let mut unreported = BTreeSet::from_iter(granted.map(|(_, it)| it.name.clone()).chain(members.clone()));
    let (mut unix_users, mut incomplete) = (Vec::new(), Vec::new());
    let processes = Processes::new(ctx, entries);
    for entry in entries
        .iter()
        .filter(|it| processes.state(it) != HostState::Replaced)
    {
        let host = Host::of(ctx, state, environment, entry);
        unix_users.extend(host.readers());
        let is_live = !matches!(processes.state(entry), HostState::Silent | HostState::Stopped);
        if is_live && entry.report.local_readers.as_ref().is_some_and(|it| !it.is_cut) {
            unreported.remove(&host.name);
        } else if entry.user.is_some() && host.has_keys() {
            incomplete.push(host.name);
        }
    }
    unreported.extend(incomplete);
    unix_users.sort_by(|one, other| one.host.cmp(&other.host));
    pb::SecretReaders {
        administrators: auth
            .users()
            .filter(|it| auth.is_enabled() && it.1.has_role(ROOT))
            .map(|it| it.0.to_owned())
            .collect(),
        members: members.into_iter().collect(),
        unix_users,
        tokens: tokens.map(|(id, token)| token.info(id)).collect(),
        invitations: invited.into_iter().map(invitations::Record::into_wire).collect(),
        unreported_hosts: unreported.into_iter().collect(),
    }
}

/// A member or an agent, as it has reported itself.
struct Host<'a> {
    state: &'a State,
    environment: &'a Name,
    name: String,
    /// The user as which its programs act.
    user: Option<String>,
    is_member: bool,
    local: pb::LocalReaders,
}

impl<'a> Host<'a> {
    fn of(ctx: &Context, state: &'a State, environment: &'a Name, entry: &Entry) -> Host<'a> {
        let local = entry.report.local_readers.clone().unwrap_or_default();
        let is_member = entry.user.is_none() && !local.member.is_empty();
        // A host could report another's name, but it cannot use another's certificate.
        let joined = entry
            .user
            .as_ref()
            .and_then(|it| it.strip_prefix(HOST_USER_PREFIX));
        let name = if is_member {
            &local.member
        } else {
            joined.unwrap_or(&entry.report.name)
        }
        .to_owned();
        let of_member = (is_member && ctx.config.node.is_some()).then(|| format!("{HOST_USER_PREFIX}{name}"));
        Host {
            state,
            environment,
            name,
            user: of_member.or_else(|| entry.user.clone()),
            is_member,
            local,
        }
    }

    /// Returns whether its main mirror has the keys.
    fn has_keys(&self) -> bool {
        let auth = self.state.auth();
        if self.is_member {
            return !auth.is_enabled()
                || member_decrypts(auth, self.user.as_deref(), self.local.has_rules, self.environment);
        }
        Grant::Decrypt.admits(auth, &self.caller(&[]), self.environment)
    }

    /// Returns the caller of a local process that has a rule with these roles, or no rule.
    fn caller(&self, roles: &[String]) -> Caller {
        Caller {
            user: self.user.clone(),
            address: self.is_member.then(|| "unix:".to_owned()),
            roles: (!roles.is_empty()).then(|| roles.to_vec()),
            internal: self.is_member && !roles.is_empty(),
            ..Caller::default()
        }
    }

    fn decrypts(&self, reader: &pb::LocalReader) -> bool {
        let auth = self.state.auth();
        if reader.kind() == ReaderKind::Owner {
            return self.is_member || self.has_keys();
        } else if reader.roles.is_empty() {
            return self.has_keys() && (!self.is_member || group_may_read(auth, self.user.as_deref()));
        }
        let gets_keys = |role: &String| {
            let needs_keys_of_host = !self.is_member || SiteRole::parse(role).is_some();
            is_offered(auth, role, self.environment, auth.is_enabled())
                && auth.access(&self.caller(std::slice::from_ref(role))).is_ok()
                && (!needs_keys_of_host || self.has_keys())
        };
        reader.roles.iter().any(gets_keys)
    }

    fn readers(&self) -> impl Iterator<Item = pb::UnixReader> {
        self.local.readers.iter().filter_map(|reader| {
            let decrypts = self.decrypts(reader);
            let reads =
                decrypts || is_granted_reveal(self.state, &self.caller(&reader.roles), self.environment);
            reads.then(|| pb::UnixReader {
                host: self.name.clone(),
                reader: Some(reader.clone()),
                decrypts,
            })
        })
    }
}
