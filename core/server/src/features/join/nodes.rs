//! Registers the first member, removes hosts, and forgets what has ended.

use std::collections::BTreeSet;

use bytes::Bytes;
use cfgstore_join::{Address, Kind, Node, check_name, enroll, now, pb};
use cfgstore_replica::MemberInfo;
use cfgstore_store::{AuthCommand, Caller, ROOT};
use futures_util::future::join_all;
use tonic::{Response, Status};

use super::records::{self, Identity, Records, Stage};
use super::tokens::DAY_SECS;
use super::{Join, absent, status_of};
use crate::errors;
use crate::features::{secrets, sign_on, status::probe};
use crate::grpc::{Reply, Request};
use crate::secrets::grants::Grant;

impl Join {
    /// Returns the members that have started, this one first.
    pub(super) fn members(&self) -> Vec<Address> {
        let split = |urls: &[String]| {
            let (host, port) = urls.first()?.strip_prefix("https://")?.rsplit_once(':')?;
            Some((host.trim_matches(['[', ']']).to_owned(), port.parse().ok()?))
        };
        let address = |member: &MemberInfo| {
            let ((host, client_port), (_, peer_port)) =
                (split(&member.client_urls)?, split(&member.peer_urls)?);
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

    pub(super) fn member_at(&self, address: &Address) -> Option<MemberInfo> {
        self.ctx
            .member
            .members()
            .into_iter()
            .find(|member| member.peer_urls.contains(&address.peer_url()))
    }

    /// Makes this the only member in the records, and enables authentication. It is safe to repeat.
    pub(super) async fn found(&self, node: &Node) -> Result<(), Status> {
        self.ctx.member.ready().await;
        // This also raises the feature level.
        self.change_auth(AuthCommand::ResetTokenSecret).await?;
        let (records, state) = self.records().await?;
        // This needs the rights of the former members, which are deleted below.
        self.update(|records| {
            records.await_others(node, &state);
            Ok(())
        })
        .await?;

        let (caller, auth) = (Caller::internal(), state.auth());
        // Local programs of a store that had authentication gain nothing.
        let is_new_machine =
            records.nodes().count() > 0 && records.nodes().all(|(_, it)| it.name != node.name);
        if !auth.is_enabled() || is_new_machine {
            let mut roles = BTreeSet::from([self.role_for(None).await?]);
            // This machine takes over the applications of the lost members. An interrupted attempt may have deleted those.
            let members = records
                .nodes()
                .filter(|(_, it)| it.kind == Kind::Member)
                .map(|(_, it)| it.user());
            let users = Vec::from_iter(members.chain([node.host_user()]).filter_map(|it| auth.user(&it)));
            let grants = state.environments().map(|it| Grant::Decrypt.role(it));
            roles.extend(grants.filter(|role| users.iter().any(|it| it.has_role(role))));
            sign_on::update_user(&self.ctx, (&caller, "join"), &node.host_user(), &roles).await?;
        }
        for (key, lost) in records
            .nodes()
            .filter(|(_, it)| it.kind == Kind::Member && it.name != node.name)
        {
            self.delete(key, lost, false).await?;
        }
        let (key, keychain) = (
            self.folder.key().map_err(status_of)?.public().fingerprint(),
            self.keychain()?,
        );
        let own = Identity {
            kind: Kind::Member,
            name: node.name.clone(),
            address: node.address.clone(),
            ..Identity::default()
        };
        self.update(|records| {
            records.authorities = keychain.authorities.clone();
            records.identities.retain(|_, other| other.user() != own.user());
            records.identities.insert(key.clone(), own.clone());
            Ok(())
        })
        .await?;
        self.grant(&caller, ROOT, &BTreeSet::from([ROOT.to_owned()]))
            .await?;
        secrets::grants::keep_local_keys(&self.ctx, &self.mirror, Some(node)).await?;
        self.change_auth(AuthCommand::Enable).await
    }

    pub async fn remove(&self, request: Request<pb::RemoveNodeRequest>) -> Reply<pb::RemoveNodeResponse> {
        let name = &request.get_ref().name;
        let missing = || Status::not_found("no member or host has this name; see `cfgctl cluster status`");
        check_name(name).map_err(|_| missing())?;
        request.describe(|_| format!("host {name}"));
        self.ctx.read_as_root(&request.caller()).await?;
        let records = self.records().await?.0;
        let found = records.nodes().find(|(_, it)| it.name == *name);
        let removed = match found {
            Some((key, identity)) => self.remove_node(key, identity, true).await?,
            None if records.unheard.contains_key(name) => Response::new(pb::RemoveNodeResponse::default()),
            None => return Err(missing()),
        };
        if records.unheard.contains_key(name) {
            self.update(|all| Ok(all.unheard.remove(name))).await?;
        }
        Ok(removed)
    }

    pub async fn leave(&self, request: Request<pb::LeaveRequest>) -> Reply<pb::RemoveNodeResponse> {
        self.node()?;
        let (asked, from) = (request.get_ref(), request.caller().address.unwrap_or_default());
        let attempt = self.attempts.attempt(&from, &from, rand::random::<u64>()).await?;
        self.ctx.linearizable().await?;
        let found = enroll::verify(asked.proof.as_ref(), enroll::LEAVE)
            .map_err(status_of)
            .and_then(|key| {
                let key = key.fingerprint();
                Ok((records::valid_identity(&self.ctx.member.state(), &key)?, key))
            });
        attempt.finish(found.is_ok());
        let (identity, key) = found?;
        request.describe(|_| format!("host {}", identity.name));
        self.check_original(&identity, asked.member_id).await?;
        self.update(|all| Ok(all.unheard.remove(&identity.name))).await?;
        self.remove_node(&key, &identity, false).await
    }

    pub(super) fn member_of(&self, identity: &Identity) -> Option<MemberInfo> {
        self.member_at(identity.address.as_ref()?)
    }

    async fn remove_node(
        &self,
        key: &str,
        identity: &Identity,
        must_stay_out: bool,
    ) -> Reply<pb::RemoveNodeResponse> {
        let (state, member) = (self.ctx.member.state(), self.member_of(identity));
        let linked_environments = self.hosts.linked_on(&identity.name);
        if let Some(member) = &member {
            self.check_remaining(member).await?;
            let removed = self.ctx.member.remove_member(member.id).await;
            removed.map_err(errors::of_membership)?;
        }
        let is_usable =
            records::token(&state, &identity.token).is_some_and(|token| token.check_usable().is_ok());
        // A member that has removed itself can no longer write, so the leader does the rest.
        if member.is_none_or(|member| member.id != self.ctx.member_id) {
            self.delete(
                key,
                identity,
                must_stay_out && is_usable && identity.forget_after_secs.is_some(),
            )
            .await?;
        }
        let roles = state
            .auth()
            .user(&identity.user())
            .map_or(&[][..], |it| &it.roles);
        let known = state
            .environments()
            .filter(|it| identity.kind == Kind::Member || Grant::Decrypt.is_held(state.auth(), roles, it));
        Ok(Response::new(pb::RemoveNodeResponse {
            environments: known.map(ToString::to_string).collect(),
            linked_environments,
            was_member: identity.kind == Kind::Member,
            usable_token: if is_usable {
                identity.token.clone()
            } else {
                String::new()
            },
        }))
    }

    /// Fails unless a majority of the others responds now. The leader would go by heartbeats that are seconds old.
    pub(super) async fn check_remaining(&self, leaving: &MemberInfo) -> Result<(), Status> {
        let mut others = self.ctx.member.members();
        others.retain(|it| it.id != leaving.id);
        // A learner takes over from the only voter.
        let has_voter = others.iter().any(|it| !it.is_learner);
        others.retain(|it| !(has_voter && it.is_learner));
        let reports = join_all(others.iter().map(|it| probe::ask(&self.ctx, &self.mirror, it.id))).await;
        let kept = Vec::from_iter(reports.iter().flatten().flat_map(|it| it.master_checks.clone()));
        let silent = others.iter().zip(reports).filter(|it| it.1.is_none());
        let silent = Vec::from_iter(silent.map(|it| &it.0.name));
        Err(Status::failed_precondition(match others.len() {
            0 => "this is the only member; let another one join first".to_owned(),
            count if 2 * silent.len() < count => return self.check_master_key(leaving, &kept).await,
            _ => format!("the others would have no majority; first start or remove {silent:?}"),
        }))
    }

    /// Fails if a member would take the only copy of the master key with it.
    async fn check_master_key(&self, leaving: &MemberInfo, kept: &[Bytes]) -> Result<(), Status> {
        let check = Bytes::copy_from_slice(crate::secrets::current_check(&self.ctx.member.state()));
        if check.is_empty() || kept.contains(&check) {
            return Ok(());
        }
        match probe::ask(&self.ctx, &self.mirror, leaving.id).await {
            Some(report) if report.master_checks.contains(&check) => Err(Status::failed_precondition(
                "no other member has the master key of the secrets yet; see `cfgctl cluster status`",
            )),
            _ => Ok(()),
        }
    }

    /// The user goes first, so that the record remains for a repetition.
    async fn delete(&self, key: &str, identity: &Identity, is_remembered: bool) -> Result<(), Status> {
        let name = identity.user();
        self.change_auth(AuthCommand::UserDelete { name }).await?;
        self.delete_record(key, identity, is_remembered).await
    }

    fn has_left(&self, it: &Identity) -> bool {
        it.stage == Stage::Joined && !it.is_changing && it.address.is_some() && self.member_of(it).is_none()
    }

    /// Completes a deletion that has begun, so that a former member does not rejoin with a record that is about to go.
    pub(super) async fn finish_deletion(&self, key: &str) -> Result<(), Status> {
        let state = self.ctx.member.state();
        match records::valid_identity(&state, key) {
            Ok(it) if self.has_left(&it) && state.auth().user(&it.user()).is_none() => {
                self.delete_record(key, &it, false).await
            }
            _ => Ok(()),
        }
    }

    async fn delete_record(&self, key: &str, identity: &Identity, is_remembered: bool) -> Result<(), Status> {
        if identity.kind == Kind::Member {
            self.change_auth(AuthCommand::ResetTokenSecret).await?;
        }
        // A full store can only delete.
        if is_remembered && self.ctx.member.state().alarms().is_empty() {
            return self.update_identity(key, |it| it.stage = Stage::Removed).await;
        }
        self.update(|all| Ok(all.identities.remove(key))).await.map(drop)
    }

    /// Runs on a member that has been the leader for `leading_secs`.
    pub(super) async fn clean_up(&self, leading_secs: u64) -> Result<(), Status> {
        let (records, state) = self.records().await?;
        let is_gone = |it: &Identity| absent::is_overdue(it, &state, leading_secs);
        let gone = self.hosts_to_forget(&records, &state, leading_secs);
        for (key, identity) in records
            .nodes()
            .filter(|(key, it)| gone.contains(*key) || self.has_left(it))
        {
            // The membership is newer than the records, which a change of role writes first.
            match records::valid_identity(&self.ctx.member.state(), key) {
                Ok(now) if now != *identity => continue,
                // The user may belong to a successor by now.
                Err(error) if error.code() == tonic::Code::NotFound => continue,
                _ => {}
            }
            tracing::info!(name = identity.name, "forgetting a host that is gone");
            self.delete(key, identity, false).await?;
        }
        let prune = |records: &mut Records| {
            self.forget_heard(records);
            records.authorities.is_rotating = !records.awaited_members().is_empty();
            let (
                Records {
                    tokens, identities, ..
                },
                state,
            ) = (records, self.ctx.member.state());
            identities.retain(|_, it| match (it.kind, tokens.get(&it.token)) {
                (Kind::User, token) => !is_gone(it) && token.is_some_and(|token| token.admits_logins(&state)),
                (_, token) => it.stage != Stage::Removed || token.is_some(),
            });
            // Revoking a token ends its logins, so it stays as long as they do.
            let in_use = BTreeSet::from_iter(
                identities
                    .values()
                    .filter(|it| it.kind == Kind::User)
                    .map(|it| &it.token),
            );
            tokens.retain(|id, it| {
                // Machines or jobs depend on such a token, so there must be time to notice and to extend it.
                let days = if it.max_uses.is_none() && it.uses > 0 {
                    14
                } else {
                    1
                };
                now() < it.expires + days * DAY_SECS || in_use.contains(id)
            });
            Ok(())
        };
        self.update(prune).await
    }
}
