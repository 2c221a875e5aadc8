//! The calls of hosts and people that have no valid certificate.

use std::time::Duration;

use cfgstore_join::{Address, Kind, Token, check_name, dial, enroll, now, pb};
use cfgstore_store::Caller;
use cfgstore_tls::{PublicKey, Unverified};
use futures_util::future::join_all;
use tokio::io::AsyncReadExt;
use tonic::{Response, Status};

use super::records::{self, Identity, Records, Stage, TokenRecord};
use super::{Join, status_of};
use crate::errors;
use crate::features::sign_on;
use crate::grpc::{Reply, Request};

const MAX_MEMBERS: usize = 9;
pub(super) const MAX_HOSTS: usize = 5_000;
/// A further login ends the oldest.
const MAX_LOGINS_PER_TOKEN: usize = 500;
const MAX_SKEW_SECS: u64 = 2;
const PORT_CHECK_TIMEOUT: Duration = Duration::from_secs(3);

pub(super) fn unknown_token() -> Status {
    Status::permission_denied(format!(
        "{}; get a new one with `cfgctl token create`",
        cfgstore_join::enroll::UNKNOWN_TOKEN
    ))
}

/// Adds the identity for a request with a verified secret, or finds that of an earlier attempt.
fn register(
    records: &mut Records,
    token_id: &str,
    key: &str,
    request: &pb::JoinRequest,
) -> Result<Identity, Status> {
    let token = records.tokens.get_mut(token_id).ok_or_else(unknown_token)?;
    let (kind, address) = (token.kind, request.address.clone().map(Address::from));
    let is_ephemeral = request.ephemeral && kind != Kind::Member;
    let name = match kind {
        Kind::User => token.user.clone(),
        // A container that is created again often has the same host name.
        _ if is_ephemeral => format!("{:.70}-{key:.6}", request.name),
        _ => request.name.clone(),
    };
    let earlier = records.identities.get(key);
    if let Some(earlier) = earlier {
        if (earlier.kind, &earlier.name, &earlier.address) != (kind, &name, &address)
            || earlier.stage == Stage::Removed
        {
            return Err(Status::already_exists(format!(
                "this host began to join as {0} with other options; repeat those, or run `cfgctl cluster remove {0}` on a member",
                earlier.name
            )));
        }
        if earlier.token == token_id && now() < token.expires {
            return Ok(earlier.clone());
        }
    }
    token.check_usable()?;
    token.uses = token.uses.saturating_add(1);
    let identity = Identity {
        kind,
        name,
        token: token_id.to_owned(),
        token_roles: Some(token.roles.clone()),
        stage: if kind == Kind::User {
            Stage::Joined
        } else {
            Stage::Joining
        },
        address,
        certificate_expires: now() + records.authorities.certificate_secs,
        forget_after_secs: is_ephemeral.then_some(token.forget_after_secs),
        seen: now(),
        ..Identity::default()
    };
    records.identities.remove(key);
    make_room(records, &identity)?;
    records.identities.insert(key.to_owned(), identity.clone());
    Ok(identity)
}

pub(super) fn make_room(records: &mut Records, new: &Identity) -> Result<(), Status> {
    if new.kind == Kind::User {
        let logins = || {
            records
                .identities
                .iter()
                .filter(|(_, other)| other.token == new.token)
        };
        if let Some((oldest, _)) = logins()
            .min_by_key(|(_, it)| it.seen)
            .filter(|_| logins().count() >= MAX_LOGINS_PER_TOKEN)
        {
            records.identities.remove(&oldest.clone());
        }
        return Ok(());
    }
    check_name(&new.name).map_err(status_of)?;
    new.address
        .iter()
        .try_for_each(Address::check)
        .map_err(status_of)?;
    for (_, other) in records.nodes() {
        let shares_port = |(a, b): (&Address, &Address)| {
            a.host == b.host && a.ports().iter().any(|port| b.ports().contains(port))
        };
        let (what, option) = match new.address.as_ref().zip(other.address.as_ref()) {
            _ if other.name.eq_ignore_ascii_case(&new.name) => (format!("the name {}", new.name), "--name"),
            Some(both) if shares_port(both) => (format!("the address {}", both.0.endpoint()), "--address"),
            _ => continue,
        };
        return Err(Status::already_exists(format!(
            "{what} is taken; choose another with {option}, or if that machine is gone, run `cfgctl cluster remove {}` on a member",
            other.name
        )));
    }
    let limit = if new.kind == Kind::Member {
        MAX_MEMBERS
    } else {
        MAX_HOSTS
    };
    match records
        .nodes()
        .filter(|(_, other)| other.kind == new.kind)
        .count()
        < limit
    {
        true => Ok(()),
        false => Err(Status::failed_precondition(format!(
            "a cluster has at most {limit} {}s; remove one first",
            new.kind.name()
        ))),
    }
}

impl Join {
    pub async fn discover(&self, request: Request<pb::DiscoverRequest>) -> Reply<pb::DiscoverResponse> {
        self.note_announcement(request.get_ref());
        let authorities = self
            .keychain()?
            .authorities
            .certificates()
            .map(str::to_owned)
            .collect();
        Ok(Response::new(pb::DiscoverResponse {
            authorities,
            time: now(),
            cluster_id: self.ctx.cluster_id(),
            is_restored: !self.node()?.has_joined && !self.ctx.member.state().ancestors().is_empty(),
            is_writable: self.ctx.member.has_leader() && self.ctx.successor().is_none(),
        }))
    }

    pub async fn join(&self, request: Request<pb::JoinRequest>) -> Reply<pb::Enrolled> {
        self.use_token(request, false).await
    }

    pub async fn rejoin(&self, request: Request<pb::JoinRequest>) -> Reply<pb::Enrolled> {
        self.use_token(request, true).await
    }

    async fn use_token(&self, request: Request<pb::JoinRequest>, is_registered: bool) -> Reply<pb::Enrolled> {
        self.node()?;
        let (asked, caller) = (request.get_ref(), request.caller());
        let token = Token::parse(asked.token.as_bytes()).map_err(status_of)?;
        self.ctx.refuse_if_superseded(tonic::Code::Unavailable)?;
        let id = token.id();
        let attempt = self.attempts.attempt(
            &id,
            caller.address.as_deref().unwrap_or_default(),
            rand::random::<u64>(),
        );
        let attempt = attempt
            .await
            .map_err(|_| Status::resource_exhausted("too many failed attempts; wait a minute"))?;
        self.ctx.linearizable().await?;
        let record =
            records::token(&self.ctx.member.state(), &id).filter(|it| it.secret_hash == token.secret_hash());
        let result = match &record {
            Some(TokenRecord { kind, .. })
                if (*kind == Kind::Member) != asked.address.is_some()
                    || (*kind == Kind::User) != asked.name.is_empty() =>
            {
                Err(Status::permission_denied(format!(
                    "this is a {} token; get one of the right kind with `cfgctl token create`",
                    kind.name()
                )))
            }
            Some(record) if is_registered => self.readmit(&caller, asked, (&id, record)).await,
            Some(record) => self.admit(&caller, asked, (&id, record)).await,
            None => Err(unknown_token()),
        };
        if result.is_err() || !asked.dry_run {
            request.describe(|_| format!("token {id}, name {:.80}", asked.name.escape_default().to_string()));
        }
        attempt.finish(
            !result
                .as_ref()
                .is_err_and(|error| error.code() == tonic::Code::PermissionDenied),
        );
        // Provisioning for 0.3.0 may pass any token that the cluster once had, which must not fail.
        let key = PublicKey(asked.proof.as_ref().map_or(&[], |it| &it.public_key)).fingerprint();
        let is_old =
            records::valid_identity(&self.ctx.member.state(), &key).is_ok_and(|it| it.token_roles.is_none());
        if is_registered && record.is_none() && is_old {
            return Err(Status::not_found(unknown_token().message()));
        }
        result.map(Response::new)
    }

    async fn admit(
        &self,
        caller: &Caller,
        request: &pb::JoinRequest,
        (id, token): (&str, &TokenRecord),
    ) -> Result<pb::Enrolled, Status> {
        let key = enroll::verify(request.proof.as_ref(), id).map_err(status_of)?;
        let fingerprint = key.fingerprint();
        super::rejoin::check_links(request, token)?;
        if request.dry_run {
            register(&mut self.records().await?.0, id, &fingerprint, request)?;
            return self.check_ports(request, key).await;
        }
        let (id, own, request) = (id.to_owned(), fingerprint.clone(), request.clone());
        let begin = move |records: &mut Records| register(records, &id, &own, &request);
        let identity = self.update_in_batch(Box::new(begin)).await?;
        if identity.stage == Stage::Joining {
            let roles = token.roles.iter().cloned().collect();
            sign_on::update_user(&self.ctx, (caller, "join"), &identity.user(), &roles).await?;
            self.add_member(identity.address.as_ref()).await?;
            let finish = move |all: &mut Records| {
                let it = all
                    .identities
                    .get_mut(&fingerprint)
                    .ok_or_else(records::removed)?;
                if it.stage == Stage::Joining {
                    it.stage = Stage::Joined;
                }
                Ok(it.clone())
            };
            self.update_in_batch(Box::new(finish)).await?;
        }
        self.welcome(key)
    }

    pub(super) async fn add_member(&self, address: Option<&Address>) -> Result<(), Status> {
        if let Some(address) = address.filter(|address| self.member_at(address).is_none()) {
            let added = self.ctx.member.add_member(vec![address.peer_url()], true).await;
            added.map_err(errors::of_membership)?;
        }
        Ok(())
    }

    /// Builds the response to a token.
    pub(super) fn welcome(&self, key: PublicKey<'_>) -> Result<pb::Enrolled, Status> {
        let (identity, mut enrolled) = self.enrolled(key, "")?;
        // A member that has started needs no repetition, and gets later keys only with its certificate.
        if let Some(member) = identity
            .address
            .and_then(|address| self.member_at(&address))
            .filter(|it| !it.started)
        {
            tracing::info!(
                name = identity.name,
                url = member.peer_urls.join(","),
                "a member joins"
            );
            enrolled.master_keys = self.ctx.secrets.export(&self.ctx.member.state());
            enrolled.keychain = serde_json::to_string(&*self.keychain()?).unwrap_or_default();
        }
        Ok(enrolled)
    }

    pub(super) async fn check_ports(
        &self,
        request: &pb::JoinRequest,
        key: PublicKey<'_>,
    ) -> Result<pb::Enrolled, Status> {
        let address = request.address.clone().map(Address::from);
        let address = &address.ok_or_else(|| Status::invalid_argument("only a member has ports to check"))?;
        for target in address.ports().map(|port| address.with_port(port)) {
            let mut answer = vec![0; key.0.len()];
            let read = async { dial(&target).await.ok()?.read_exact(&mut answer).await.ok() };
            if tokio::time::timeout(PORT_CHECK_TIMEOUT, read).await.is_err() || answer != key.0 {
                let first = if address.is_name() {
                    "if this host has just started, DNS may still give its previous address, so repeat the command for a minute. Otherwise "
                } else {
                    ""
                };
                return Err(Status::failed_precondition(format!(
                    "the member {} cannot reach this host at {target}; {first}open that port in the firewall, or correct --address",
                    self.node()?.name
                )));
            }
        }
        let own = &self.node()?.address;
        // A member that moves cannot check itself.
        let previous = &records::valid_identity(&self.ctx.member.state(), &key.fingerprint())
            .ok()
            .and_then(|it| it.address);
        let reach = |member: Address| async move {
            let runs =
                own.as_ref() == Some(&member) || dial(&member.with_port(member.peer_port)).await.is_ok();
            (runs && member != *address && Some(&member) != previous.as_ref()).then(|| member.into())
        };
        let members = join_all(self.members().into_iter().map(reach))
            .await
            .into_iter()
            .flatten()
            .collect();
        Ok(pb::Enrolled {
            members,
            ..Default::default()
        })
    }

    pub async fn renew(&self, request: Request<pb::RenewRequest>) -> Reply<pb::Enrolled> {
        let founded = self.node()?.founded;
        let pb::RenewRequest {
            proof,
            certificate,
            cluster_id,
            last_write,
        } = request.get_ref();
        let claimed = PublicKey(proof.as_ref().map_or(&[], |proof| &proof.public_key)).fingerprint();
        let from = request.call.caller.address.as_deref().unwrap_or_default();
        // A removed host keeps asking, so each unknown key counts once, and each wrong signature.
        let known = || records::valid_identity(&self.ctx.member.state(), &claimed);
        let guess = known().is_ok().then(rand::random::<u64>);
        let attempt = self.attempts.attempt(&claimed, from, guess).await?;
        self.ctx.linearizable().await?;
        let key = known().and_then(|_| enroll::verify(proof.as_ref(), "").map_err(status_of));
        attempt.finish(key.is_ok());
        if key.is_ok() {
            self.finish_deletion(&claimed).await?;
        }
        // Times of two clocks are compared only if those agree, and this one has not been set back since the restore.
        let clocks_agree =
            founded <= now() && proof.iter().any(|it| it.time.abs_diff(now()) <= MAX_SKEW_SECS);
        let must_stay_out =
            *cluster_id == self.ctx.cluster_id() || clocks_agree && (1..=founded).contains(last_write);
        if must_stay_out && known().is_err_and(|it| it.code() == tonic::Code::NotFound) {
            return Err(records::removed());
        }
        let (identity, enrolled) = self.enrolled(key?, certificate)?;
        if identity.kind != Kind::Member {
            // The caller then asks the next member, until it reaches the restored one.
            self.ctx.refuse_if_superseded(tonic::Code::Unavailable)?;
        }
        let authorities = &self.keychain()?.authorities;
        let (life_secs, newest) = (authorities.certificate_secs, authorities.newest());
        // A host can ask for certificates at will, so only one that is due or from a new CA is worth a write.
        let has_new_ca = identity.kind == Kind::Host && identity.authority != newest;
        // The record's times are too late if the clock was fast.
        let is_due = has_new_ca || identity.certificate_expires.abs_diff(now() + life_secs) > life_secs / 10;
        let is_renewed = enrolled.certificate != *certificate && is_due;
        if is_renewed
            || identity
                .forget_after_secs
                .is_some_and(|secs| identity.seen.abs_diff(now()) > secs / 2)
        {
            let note = |it: &mut Identity| {
                it.seen = now();
                if is_renewed {
                    it.certificate_expires = now() + life_secs;
                }
                if is_renewed && has_new_ca {
                    it.authority = newest.to_owned();
                }
            };
            // A full store must not stop renewals.
            let _ = self.update_identity(&claimed, note).await;
        }
        Ok(Response::new(enrolled))
    }

    /// Builds the response for a key, with a new certificate if the present one is due.
    pub(super) fn enrolled(
        &self,
        key: PublicKey<'_>,
        present: &str,
    ) -> Result<(Identity, pb::Enrolled), Status> {
        let (state, keychain) = (self.ctx.member.state(), self.keychain()?);
        let identity = records::valid_identity(&state, &key.fingerprint())?;
        let certificate =
            match keychain.is_due(present) || !Unverified::parse(present).is_some_and(|it| it.is_for(key)) {
                true => keychain
                    .issue(&identity.user(), identity.address.as_ref(), key)
                    .map_err(status_of)?,
                false => present.to_owned(),
            };
        let enrolled = pb::Enrolled {
            name: identity.name.clone(),
            certificate,
            trusted: records::authorities(&state)
                .unwrap_or_default()
                .trusted()
                .collect(),
            members: self.members().into_iter().map(Into::into).collect(),
            token_id: if identity.is_changing {
                String::new()
            } else {
                identity.token.clone()
            },
            roles: identity.roles(&state).into_iter().collect(),
            keychain: String::new(),
            master_keys: String::new(),
            cluster_id: self.ctx.cluster_id(),
            ends: records::token(&state, &identity.token)
                .and_then(|token| token.logins_end)
                .unwrap_or(0),
        };
        Ok((identity, enrolled))
    }
}
