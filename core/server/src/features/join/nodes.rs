//! Manages the *nodes* of a cluster, which are its members and its application hosts.
//!
//! This registers the first member of a new or restored cluster, and removes a node on request. Each of these takes
//! several commands, and is safe to repeat after a failure.
//!
//! The records hold an [`Identity`] for each node and for each person's login, under the fingerprint of its public key.
//! A node also has a user in the store, and a member has an entry in Raft's membership.

use std::collections::BTreeSet;
use std::sync::atomic::Ordering::SeqCst;

use bytes::Bytes;
use cfgstore_client::environment::Name;
use cfgstore_host::grpc::{Reply, Request};
use cfgstore_join::{Address, Kind, Node, check_name, enroll, pb};
use cfgstore_replica::MemberInfo;
use cfgstore_server_base::errors;
use cfgstore_store::{AuthCommand, Caller, ROOT, State};
use futures_util::future::join_all;
use tonic::{Response, Status};

use super::records::{self, Identity, JoinRecords, JoinStage};
use super::wording::MembershipError;
use super::{Join, status_from_error};
use crate::features::secrets::rotation::{CausedBy, rotate_keys};
use crate::features::{secrets, sign_on, status::probe};
use crate::secrets::grants::Grant;

/// How the record of a deleted node is removed.
#[derive(Clone, Copy, PartialEq)]
pub(super) enum RecordRemoval {
    Delete,
    /// The record stays with the stage [`JoinStage::Removed`], so that a host does not join again by itself, and so
    /// that no interruption can skip the rotation of a member's data keys.
    MarkAsRemoved,
}

/// Who has asked for the removal of a node.
#[derive(Clone, Copy, PartialEq)]
enum RemovedBy {
    /// The node must then not join again by itself.
    Administrator,
    Itself,
}

/// Returns the host and the port of the first of a member's URLs.
fn host_and_port(urls: &[String]) -> Option<(String, u16)> {
    let (host, port) = urls.first()?.strip_prefix("https://")?.rsplit_once(':')?;
    Some((host.trim_matches(['[', ']']).to_owned(), port.parse().ok()?))
}

/// Returns the environments whose data keys a node has. A member has the master key, and so has them all.
pub(super) fn decryptable_environments(state: &State, identity: &Identity) -> BTreeSet<Name> {
    let user = state.auth().user(&identity.user());
    let roles = user.map_or(&[][..], |user| &user.roles);
    let mut environments = Grant::Decrypt.environments(state.auth(), roles);
    if identity.kind == Kind::Member {
        environments.extend(state.environments().cloned());
    }
    environments
}

impl Join {
    /// Returns the members that have started, this one first.
    pub(super) fn members(&self) -> Vec<Address> {
        let own_address = self.node().ok().and_then(|node| node.address.as_ref());
        let address = |member: &MemberInfo| {
            // A member publishes its client URLs after its start, and has none until then. This member knows its own
            // address, and may answer a host before it has published that, as it does right after a restore.
            if member.id == self.ctx.member_id && member.client_urls.is_empty() {
                return own_address.cloned();
            }
            let (host, client_port) = host_and_port(&member.client_urls)?;
            let (_, peer_port) = host_and_port(&member.peer_urls)?;
            Some(Address {
                host,
                client_port,
                peer_port,
            })
        };
        let mut members = self.ctx.member.members();
        members.sort_by_key(|member| member.id != self.ctx.member_id);
        members.iter().filter_map(address).collect()
    }

    /// Returns the entry of Raft's membership for an address.
    pub(super) fn member_at(&self, address: &Address) -> Option<MemberInfo> {
        self.ctx
            .member
            .members()
            .into_iter()
            .find(|member| member.peer_urls.contains(&address.peer_url()))
    }

    /// Sets up a new or restored cluster: makes this the only member in the records, and enables authentication.
    pub(super) async fn bootstrap_cluster(&self, node: &Node) -> Result<(), Status> {
        self.ctx.member.ready().await;
        // This invalidates the tokens of all earlier sign-ins (with a password or single sign-on).
        self.change_auth(AuthCommand::ResetTokenSecret).await?;
        let (records, state) = self.load_records().await?;
        // Note the machines that a restored cluster has yet to hear from, because they may still serve outdated values.
        // That depends on their users' roles, so it must come before the users of the former members are deleted below.
        self.update_records(|records| {
            records.mark_others_unheard(node, &state);
            self.add_tokens_of_returning_members(records, node, &state)
        })
        .await?;

        // Give this machine's user its roles. There is one exception: a store that had authentication and stays on the
        // same machine keeps that user as it is, so that its local programs gain no rights. The machine is new if the
        // records have nodes, but none with its name.
        let caller = Caller::internal();
        let is_new_machine =
            records.nodes().count() > 0 && records.nodes().all(|(_, identity)| identity.name != node.name);
        if !state.auth().is_enabled() || is_new_machine {
            let roles = self.roles_of_founder(node, &records, &state).await?;
            sign_on::set_user_roles(&self.ctx, (&caller, "join"), &node.host_user(), &roles).await?;
        }

        // A restored cluster begins with one member, so the others of the backup are deleted.
        for (key, identity) in records.nodes() {
            let is_lost_member = identity.kind == Kind::Member && identity.name != node.name;
            if is_lost_member {
                self.delete_node(key, identity, RecordRemoval::Delete).await?;
            }
        }
        self.register_founder(node).await?;
        // The master key seals the key of the CA in every backup.
        self.ctx.obtain_backup_key().await;

        // Authentication needs a root user, and the local programs must keep their access to secrets under it.
        self.grant_roles(&caller, ROOT, &BTreeSet::from([ROOT.to_owned()]))
            .await?;
        secrets::grants::grant_existing_local_access(&self.ctx, &self.mirror, Some(node)).await?;
        self.change_auth(AuthCommand::Enable).await
    }

    /// Returns the roles of the founding machine's user. It takes over the applications of the lost members, so it gets
    /// all keys, and may decrypt the secrets that any of them could.
    async fn roles_of_founder(
        &self,
        node: &Node,
        records: &JoinRecords,
        state: &State,
    ) -> Result<BTreeSet<String>, Status> {
        let all_keys = None;
        let mut roles = BTreeSet::from([self.ensure_role_for(all_keys).await?]);

        // The founder's own user counts too, because an interrupted attempt may have deleted those of the lost members.
        let names_of_members = records
            .nodes()
            .filter(|(_, identity)| identity.kind == Kind::Member)
            .map(|(_, identity)| identity.user());
        let users: Vec<_> = names_of_members
            .chain([node.host_user()])
            .filter_map(|name| state.auth().user(&name))
            .collect();

        let decrypting_roles = state
            .environments()
            .map(|environment| Grant::Decrypt.role(environment));
        roles.extend(decrypting_roles.filter(|role| users.iter().any(|user| user.has_role(role))));
        Ok(roles)
    }

    /// Puts this member's CA and key into the records, in place of any earlier identity with its name.
    async fn register_founder(&self, node: &Node) -> Result<(), Status> {
        let key = self
            .folder
            .key()
            .map_err(status_from_error)?
            .public()
            .fingerprint();
        let keychain = self.keychain()?;
        let own = Identity {
            kind: Kind::Member,
            name: node.name.clone(),
            address: node.address.clone(),
            ..Identity::default()
        };
        self.update_records(|records| {
            records.authorities = keychain.authorities.clone();
            records.identities.retain(|_, other| other.user() != own.user());
            records.identities.insert(key.clone(), own.clone());
            Ok(())
        })
        .await
    }

    /// Removes a node by its name, for root. That may also be a machine that a restored cluster still waits to hear
    /// from.
    pub async fn remove(&self, request: Request<pb::RemoveNodeRequest>) -> Reply<pb::RemoveNodeResponse> {
        let name = &request.get_ref().name;
        check_name(name).map_err(|_| MembershipError::UnknownNode)?;
        request.describe(|_| format!("host {name}"));
        self.ctx.read_as_root(&request.caller()).await?;

        let (records, _) = self.load_records().await?;
        let node = records.nodes().find(|(_, identity)| identity.name == *name);
        let removed = match node {
            Some((key, identity)) => self.remove_node(key, identity, RemovedBy::Administrator).await?,
            None if records.unheard.contains_key(name) => Response::new(pb::RemoveNodeResponse::default()),
            None => return Err(MembershipError::UnknownNode.into()),
        };
        if records.unheard.contains_key(name) {
            self.update_records(|records| Ok(records.unheard.remove(name)))
                .await?;
        }
        Ok(removed)
    }

    /// Removes the node that asks for it. A signature with its registered key is its only proof.
    pub async fn leave(&self, request: Request<pb::LeaveRequest>) -> Reply<pb::RemoveNodeResponse> {
        self.check_joining_enabled()?;
        let args = request.get_ref();
        let from = request.caller().address.unwrap_or_default();

        // Failed attempts are limited by address. The random guess makes each of them count.
        let attempt = self
            .rate_limiter
            .attempt(&from, &from, rand::random::<u64>())
            .await?;
        self.ctx.linearizable().await?;
        let signer = self.verify_signer(args);
        attempt.finish(signer.is_ok());
        let (key, identity) = signer?;

        request.describe(|_| format!("host {}", identity.name));
        // A clone of a machine must not remove the original.
        self.check_not_cloned(&identity, args.member_id).await?;
        self.update_records(|records| Ok(records.unheard.remove(&identity.name)))
            .await?;
        self.remove_node(&key, &identity, RemovedBy::Itself).await
    }

    /// Returns the fingerprint of the key that has signed a request, and its owner.
    fn verify_signer(&self, request: &pb::LeaveRequest) -> Result<(String, Identity), Status> {
        let key = enroll::verify_proof(request.proof.as_ref(), enroll::LEAVE_PROOF_PURPOSE)
            .map_err(status_from_error)?;
        let fingerprint = key.fingerprint();
        let identity = records::find_valid_identity(&self.ctx.member.state(), &fingerprint)?;
        Ok((fingerprint, identity))
    }

    /// Returns the entry of Raft's membership for an identity, or `None` if it is no member.
    pub(super) fn member_of(&self, identity: &Identity) -> Option<MemberInfo> {
        self.member_at(identity.address.as_ref()?)
    }

    /// Removes a node from Raft's membership and from the records. The response says which secrets the node may know,
    /// and whether its token would let it in again.
    async fn remove_node(
        &self,
        key: &str,
        identity: &Identity,
        removed_by: RemovedBy,
    ) -> Reply<pb::RemoveNodeResponse> {
        let state = self.ctx.member.state();
        let member = self.member_of(identity);
        // An environment is a folder of an application's variables. The node *links* those that it gives to its sites.
        let linked_environments = self.hosts.environments_linked_on(&identity.name);
        if let Some(member) = &member {
            self.check_removable(member).await?;
            let removed = self.ctx.member.remove_member(member.id).await;
            removed.map_err(errors::of_membership)?;
        }

        let is_token_usable =
            records::read_token(&state, &identity.token).is_some_and(|token| token.is_usable());
        let decryptable = decryptable_environments(&state, identity);
        let mut rotation = None;
        // A member that has removed itself can no longer write, so the leader does the rest.
        let has_removed_itself = member.is_some_and(|member| member.id == self.ctx.member_id);
        if !has_removed_itself {
            // An ephemeral host, such as a container, joins again by itself if its record is missing and its token
            // still works.
            let would_join_again = is_token_usable && identity.forget_after_secs.is_some();
            let is_member = identity.kind == Kind::Member;
            let removal = if is_member || (removed_by == RemovedBy::Administrator && would_join_again) {
                RecordRemoval::MarkAsRemoved
            } else {
                RecordRemoval::Delete
            };
            let deleted = self.delete_node(key, identity, removal).await;

            // The user goes first, and a repeated call could no longer tell which keys it had.
            if self.ctx.member.state().auth().user(&identity.user()).is_none() {
                let caused_by = match removed_by {
                    RemovedBy::Administrator => CausedBy::Administrator,
                    RemovedBy::Itself => CausedBy::Host,
                };
                rotation = Some(rotate_keys(&self.ctx, decryptable.clone(), caused_by).await);
            }
            deleted?;
            if is_member
                && rotation
                    .as_ref()
                    .is_some_and(|rotation| rotation.failed.is_empty())
            {
                self.delete_mark(key).await?;
            }
        }

        let existing = decryptable
            .iter()
            .filter(|environment| state.has_environment(environment));
        Ok(Response::new(pb::RemoveNodeResponse {
            environments: existing.map(ToString::to_string).collect(),
            linked_environments,
            rotation,
            was_member: identity.kind == Kind::Member,
            usable_token: if is_token_usable {
                identity.token.clone()
            } else {
                String::new()
            },
        }))
    }

    /// Fails unless the cluster can go on without a member: a majority of the others must respond now. This asks them
    /// itself, because the leader would go by heartbeats that are seconds old.
    pub(super) async fn check_removable(&self, leaving: &MemberInfo) -> Result<(), Status> {
        let mut others = self.ctx.member.members();
        others.retain(|member| member.id != leaving.id);
        // Learners count only if no voter remains, because a learner takes over from the only voter.
        if others.iter().any(|member| !member.is_learner) {
            others.retain(|member| !member.is_learner);
        }
        if others.is_empty() {
            return Err(MembershipError::OnlyMember.into());
        }

        let reports = join_all(
            others
                .iter()
                .map(|member| probe::fetch_report(&self.ctx, &self.mirror, member.id)),
        )
        .await;
        let mut silent = Vec::new();
        let mut remaining_master_checks = Vec::new();
        for (member, report) in others.iter().zip(reports) {
            match report {
                Some(report) => remaining_master_checks.extend(report.master_checks),
                None => silent.push(&member.name),
            }
        }
        if 2 * silent.len() >= others.len() {
            return Err(MembershipError::NoMajority { silent }.into());
        }
        self.check_master_key(leaving, &remaining_master_checks).await
    }

    /// Fails if a member would take the only copy of the master key, which encrypts the secrets, with it. A *check* is
    /// a fingerprint of a master key, and `remaining_checks` are those of the members that stay.
    async fn check_master_key(&self, leaving: &MemberInfo, remaining_checks: &[Bytes]) -> Result<(), Status> {
        let check =
            Bytes::copy_from_slice(crate::secrets::current_master_key_check(&self.ctx.member.state()));
        if check.is_empty() || remaining_checks.contains(&check) {
            return Ok(());
        }
        // If the leaving member does not respond or lacks the key too, keeping it would not help.
        match probe::fetch_report(&self.ctx, &self.mirror, leaving.id).await {
            Some(report) if report.master_checks.contains(&check) => {
                Err(MembershipError::OnlyCopyOfMasterKey.into())
            }
            _ => Ok(()),
        }
    }

    /// Deletes the user of a node, and then its record. If this is interrupted in between, the record is still there,
    /// so that a retry finds the node.
    async fn delete_node(
        &self,
        key: &str,
        identity: &Identity,
        removal: RecordRemoval,
    ) -> Result<(), Status> {
        let name = identity.user();
        self.change_auth(AuthCommand::UserDelete { name }).await?;
        self.delete_record(key, identity, removal).await
    }

    /// Returns whether an identity is that of a member which Raft's membership no longer has. An identity that
    /// `is_changing` is in the middle of a move or a change of its kind, and is missing only for the moment.
    pub(super) fn has_left(&self, identity: &Identity) -> bool {
        identity.stage == JoinStage::Joined
            && !identity.is_changing
            && identity.address.is_some()
            && self.member_of(identity).is_none()
    }

    /// Completes a deletion that has begun, so that a former member does not rejoin with a record that is about to go.
    pub(super) async fn finish_deletion(&self, key: &str) -> Result<(), Status> {
        let state = self.ctx.member.state();
        match records::find_valid_identity(&state, key) {
            Ok(identity) if self.has_left(&identity) && state.auth().user(&identity.user()).is_none() => {
                // The founder of a restored cluster deletes the lost members without a rotation.
                let removal = if self.is_founding.load(SeqCst) {
                    RecordRemoval::Delete
                } else {
                    RecordRemoval::MarkAsRemoved
                };
                self.delete_record(key, &identity, removal).await
            }
            _ => Ok(()),
        }
    }

    /// Deletes the record of a removed member, once its data keys have been rotated.
    pub(super) async fn delete_mark(&self, key: &str) -> Result<(), Status> {
        self.update_records(|records| {
            if records.identities.get(key).is_some_and(Identity::awaits_rotation) {
                records.identities.remove(key);
            }
            Ok(())
        })
        .await
    }

    /// Deletes the record of a node whose user is gone, or marks it as removed.
    async fn delete_record(
        &self,
        key: &str,
        identity: &Identity,
        removal: RecordRemoval,
    ) -> Result<(), Status> {
        // A member knows the secret that signs the tokens of sign-ins, so that is replaced.
        if identity.kind == Kind::Member {
            self.change_auth(AuthCommand::ResetTokenSecret).await?;
        }
        // A full store accepts only deletions, so during an alarm the record is deleted instead of marked.
        if removal == RecordRemoval::MarkAsRemoved && self.ctx.member.state().alarms().is_empty() {
            return self
                .update_identity(key, |stored| stored.stage = JoinStage::Removed)
                .await;
        }
        self.update_records(|records| Ok(records.identities.remove(key)))
            .await?;
        Ok(())
    }
}
