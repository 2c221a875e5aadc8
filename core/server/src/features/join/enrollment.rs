//! Serves the calls of machines and people that have no valid certificate: discovering the cluster, joining it with a
//! token, and renewing a certificate.
//!
//! A caller creates its own key, and signs each request with it as a *proof*. A token's secret entitles it to register
//! that key as an [`Identity`]. From then on, the proof alone gets it a new certificate. Anybody can make these calls,
//! so failed attempts are limited, and every step of a join is safe to repeat.
//!
//! There are three kinds of identities: a *member* of the Raft cluster, an application *host*, and a person's *login*
//! (`Kind::User`). Members and hosts are *machines*, or nodes. An *ephemeral* host, such as a container, is forgotten
//! after a time of silence. In the records, a key is named by its fingerprint.

use std::time::Duration;

use cfgstore_client::cause;
use cfgstore_host::grpc::{Reply, Request};
use cfgstore_join::{Address, Kind, Token, check_name, dial, enroll, now, pb};
use cfgstore_server_base::errors;
use cfgstore_store::Caller;
use cfgstore_tls::{PublicKey, UnverifiedCertificate};
use futures_util::future::join_all;
use tokio::io::AsyncReadExt;
use tonic::{Code, Response, Status};

use super::records::{self, Identity, JoinRecords, JoinStage, TokenRecord};
use super::wording::{JoinError, TokenError};
use super::{Join, status_from_error};
use crate::features::sign_on;

const MAX_MEMBERS: usize = 9;
pub(super) const MAX_HOSTS: usize = 5_000;
/// With this many logins, a further one ends the oldest.
const MAX_LOGINS_PER_TOKEN: usize = 500;
/// Two clocks agree if they differ by no more than this.
const MAX_CLOCK_SKEW_SECS: u64 = 2;
const PORT_CHECK_TIMEOUT: Duration = Duration::from_secs(3);

/// Adds the identity of a key, or finds that of an earlier attempt. The token's secret must have been verified.
fn register_key(
    records: &mut JoinRecords,
    token_id: &str,
    key: &str,
    request: &pb::JoinRequest,
) -> Result<Identity, Status> {
    let token = records.tokens.get_mut(token_id).ok_or(TokenError::Unknown)?;
    let kind = token.kind;
    let address = request.address.clone().map(Address::from);
    let is_ephemeral = request.ephemeral && kind != Kind::Member;
    let name = match kind {
        Kind::User => token.user.clone(),
        // A container that is created again often has the same host name, so the first 6 characters of its key's
        // fingerprint are added, as in `web-3fa94c`.
        _ if is_ephemeral => format!("{:.70}-{key:.6}", request.name),
        _ => request.name.clone(),
    };

    if let Some(earlier) = records.identities.get(key) {
        let has_same_options = earlier.kind == kind && earlier.name == name && earlier.address == address;
        if !has_same_options || earlier.stage == JoinStage::Removed {
            return Err(JoinError::OptionsDifferFromEarlierAttempt { name: &earlier.name }.into());
        }
        // A repeated attempt takes no further use of the token.
        if earlier.token == token_id && now() < token.expires {
            return Ok(earlier.clone());
        }
    }

    // Take one use of the token. A login is complete at once, while a machine still needs its user.
    records::check_usable(token)?;
    token.uses = token.uses.saturating_add(1);
    let identity = Identity {
        kind,
        name,
        token: token_id.to_owned(),
        token_roles: Some(token.roles.clone()),
        writes_variables: token.writes_variables,
        stage: if kind == Kind::User {
            JoinStage::Joined
        } else {
            JoinStage::Joining
        },
        address,
        certificate_expires: now() + records.authorities.certificate_secs,
        forget_after_secs: is_ephemeral.then_some(token.forget_after_secs),
        seen: now(),
        ..Identity::default()
    };

    // The record of an earlier attempt with this key is removed first, so that its name does not count as taken.
    records.identities.remove(key);
    make_room_for_identity(records, &identity)?;
    records.identities.insert(key.to_owned(), identity.clone());
    Ok(identity)
}

/// Fails unless a new machine has a free name and address, and the cluster has room for it. A login always finds room,
/// if necessary by ending the oldest one of its token.
pub(super) fn make_room_for_identity(records: &mut JoinRecords, new: &Identity) -> Result<(), Status> {
    if new.kind == Kind::User {
        make_room_for_login(records, &new.token);
        return Ok(());
    }

    check_name(&new.name).map_err(status_from_error)?;
    if let Some(address) = &new.address {
        address.check().map_err(status_from_error)?;
    }
    for (_, other) in records.nodes() {
        check_distinct(new, other)?;
    }

    let limit = if new.kind == Kind::Member {
        MAX_MEMBERS
    } else {
        MAX_HOSTS
    };
    let of_same_kind = records.nodes().filter(|(_, other)| other.kind == new.kind);
    if of_same_kind.count() >= limit {
        return Err(JoinError::ClusterFull {
            kind: new.kind,
            limit,
        }
        .into());
    }
    Ok(())
}

/// Ends the login of a token that was seen longest ago, if that token has too many.
fn make_room_for_login(records: &mut JoinRecords, token_id: &str) {
    let logins = records
        .identities
        .iter()
        .filter(|(_, login)| login.token == token_id);
    if logins.clone().count() >= MAX_LOGINS_PER_TOKEN
        && let Some((oldest_key, _)) = logins.min_by_key(|(_, login)| login.seen)
    {
        records.identities.remove(&oldest_key.clone());
    }
}

/// Fails if a new machine has the name of another, or one of its ports.
fn check_distinct(new: &Identity, other: &Identity) -> Result<(), Status> {
    let owner = &other.name;
    if other.name.eq_ignore_ascii_case(&new.name) {
        return Err(JoinError::NameTaken {
            name: &new.name,
            owner,
        }
        .into());
    }
    if let Some(wanted) = &new.address
        && let Some(used) = &other.address
        && wanted.host == used.host
        && wanted.ports().iter().any(|port| used.ports().contains(port))
    {
        return Err(JoinError::AddressTaken {
            address: wanted,
            owner,
        }
        .into());
    }
    Ok(())
}

/// Fails unless a request is for the kind of its token. Only a member names an address, and only a login has no name.
fn check_kind(request: &pb::JoinRequest, token: &TokenRecord) -> Result<(), Status> {
    let is_for_member = request.address.is_some();
    let is_for_login = request.name.is_empty();
    if is_for_member != (token.kind == Kind::Member) || is_for_login != (token.kind == Kind::User) {
        return Err(TokenError::WrongKind { kind: token.kind }.into());
    }
    Ok(())
}

/// Returns the fingerprint of the key that a proof names, without checking its signature.
fn unverified_fingerprint(proof: Option<&pb::KeyProof>) -> String {
    PublicKey(proof.map_or(&[], |proof| &proof.public_key)).fingerprint()
}

/// The caller that presents a token.
#[derive(Clone, Copy, PartialEq)]
enum Applicant {
    /// The cluster does not know its key yet.
    New,
    /// It has an identity, which is to get the token's role and rights.
    Registered,
}

impl Join {
    /// Tells anybody the certificates of the CA, and whether this cluster takes writes.
    pub async fn discover(&self, request: Request<pb::DiscoverRequest>) -> Reply<pb::DiscoverResponse> {
        self.record_announcement(request.get_ref());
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
            // `ancestors` are the clusters from whose backups this store descends. Only the member that was restored
            // says so, and not one that has joined it since.
            is_restored: !self.node()?.has_joined && !self.ctx.member.state().ancestors().is_empty(),
            is_writable: self.ctx.member.has_leader() && self.ctx.successor().is_none(),
        }))
    }

    /// Registers a new key with a token.
    pub async fn join(&self, request: Request<pb::JoinRequest>) -> Reply<pb::Enrolled> {
        self.use_token(request, Applicant::New).await
    }

    /// Gives a registered key the kind and the rights of another token.
    pub async fn rejoin(&self, request: Request<pb::JoinRequest>) -> Reply<pb::Enrolled> {
        self.use_token(request, Applicant::Registered).await
    }

    /// Verifies the secret of a token, within the limit on failed attempts, and then admits the applicant.
    async fn use_token(
        &self,
        request: Request<pb::JoinRequest>,
        applicant: Applicant,
    ) -> Reply<pb::Enrolled> {
        self.check_joining_enabled()?;
        let args = request.get_ref();
        let caller = request.caller();
        let token = Token::parse(args.token.as_bytes()).map_err(status_from_error)?;
        self.ctx.refuse_if_superseded(tonic::Code::Unavailable)?;
        // A restored cluster still has the names of its former members, and is about to delete them.
        if self.is_founding.load(std::sync::atomic::Ordering::SeqCst) {
            return Err(cause!("the cluster is still starting")
                .hint("try again")
                .into_status(Code::Unavailable));
        }

        // The rate limiter is made for passwords, and counts repeated attempts with the same guess as one failure. A
        // random number in place of the guess makes every failed attempt count.
        let id = token.id();
        let from = caller.address.as_deref().unwrap_or_default();
        let attempt = self.rate_limiter.attempt(&id, from, rand::random::<u64>());
        let attempt = attempt.await.map_err(|_| {
            cause!("too many failed attempts")
                .hint("wait a minute")
                .into_status(Code::ResourceExhausted)
        })?;

        // A token with a wrong secret counts as unknown.
        self.ctx.linearizable().await?;
        let record = records::read_token(&self.ctx.member.state(), &id)
            .filter(|record| record.secret_hash == token.secret_hash());
        let result = match &record {
            Some(record) => self.admit_applicant(applicant, &caller, args, &id, record).await,
            None => Err(TokenError::Unknown.into()),
        };

        if result.is_err() || !args.dry_run {
            request.describe(|_| format!("token {id}, name {:.80}", args.name.escape_default().to_string()));
        }
        let was_denied = result
            .as_ref()
            .is_err_and(|error| error.code() == tonic::Code::PermissionDenied);
        // Only a denial counts towards the limit, so any other error is reported as a success.
        attempt.finish(!was_denied);
        result.map(Response::new)
    }

    /// Checks that the request fits the token, whose secret has been verified, and admits the applicant.
    async fn admit_applicant(
        &self,
        applicant: Applicant,
        caller: &Caller,
        request: &pb::JoinRequest,
        token_id: &str,
        token: &TokenRecord,
    ) -> Result<pb::Enrolled, Status> {
        check_kind(request, token)?;
        match applicant {
            Applicant::New => self.admit_new_key(caller, request, token_id, token).await,
            Applicant::Registered => self.readmit(caller, request, token_id, token).await,
        }
    }

    /// Registers a new key. A machine then gets its user, and a member its place in Raft's membership.
    async fn admit_new_key(
        &self,
        caller: &Caller,
        request: &pb::JoinRequest,
        token_id: &str,
        token: &TokenRecord,
    ) -> Result<pb::Enrolled, Status> {
        let key = enroll::verify_proof(request.proof.as_ref(), token_id).map_err(status_from_error)?;
        let fingerprint = key.fingerprint();
        super::rejoin::check_token_covers_links(request, token)?;

        if request.dry_run {
            // This registers the key only in a copy of the records, to see whether that works.
            let (mut copy, _) = self.load_records().await?;
            register_key(&mut copy, token_id, &fingerprint, request)?;
            drop(copy);
            return self.check_ports(request, key).await;
        }

        let begin = {
            let token_id = token_id.to_owned();
            let fingerprint = fingerprint.clone();
            let request = request.clone();
            move |records: &mut JoinRecords| register_key(records, &token_id, &fingerprint, &request)
        };
        let identity = self.update_in_batch(Box::new(begin)).await?;

        // The identity is only valid once these steps are done. If one fails, a further attempt continues here.
        if identity.stage == JoinStage::Joining {
            self.restore_limiting_role(&token.roles).await?;
            let roles = token.roles.iter().cloned().collect();
            sign_on::set_user_roles(&self.ctx, (caller, "join"), &identity.user(), &roles).await?;
            self.add_member(identity.address.as_ref()).await?;

            let finish = move |records: &mut JoinRecords| {
                let identity = records
                    .identities
                    .get_mut(&fingerprint)
                    .ok_or(JoinError::Removed)?;
                if identity.stage == JoinStage::Joining {
                    identity.stage = JoinStage::Joined;
                }
                Ok(identity.clone())
            };
            self.update_in_batch(Box::new(finish)).await?;
        }
        self.join_response(key)
    }

    /// Adds a learner, a member without a vote, at `address` to Raft's membership, unless one is there already. Does
    /// nothing for `None`, which is an application host.
    pub(super) async fn add_member(&self, address: Option<&Address>) -> Result<(), Status> {
        if let Some(address) = address
            && self.member_at(address).is_none()
        {
            let is_learner = true;
            let added = self
                .ctx
                .member
                .add_member(vec![address.peer_url()], is_learner)
                .await;
            added.map_err(errors::of_membership)?;
        }
        Ok(())
    }

    /// Builds the response to a join. A new member also gets the private keys of the certificate authority (CA), and
    /// the master keys with which the cluster encrypts secrets.
    pub(super) fn join_response(&self, key: PublicKey<'_>) -> Result<pb::Enrolled, Status> {
        let no_certificate = "";
        let (identity, mut enrolled) = self.enrollment_response(key, no_certificate)?;

        // Only a member that has not started yet gets the secret keys for its token. Once it runs, it has no need to
        // repeat its join, and must present its certificate to get keys.
        if let Some(address) = &identity.address
            && let Some(member) = self.member_at(address)
            && !member.started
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

    /// Answers the dry run of a future member by testing its client port and its peer port. During the dry run, the
    /// applicant listens on both, and sends its public key to whoever connects. Fails unless both ports are reachable
    /// from here. Returns the other members that are reachable.
    pub(super) async fn check_ports(
        &self,
        request: &pb::JoinRequest,
        key: PublicKey<'_>,
    ) -> Result<pb::Enrolled, Status> {
        let address = request.address.clone().map(Address::from);
        let address = &address.ok_or_else(|| Status::invalid_argument("only a member has ports to check"))?;
        for port in address.ports() {
            self.check_port(address, port, key).await?;
        }

        // A member that moves cannot check itself, so the response leaves out its previous address as well as its new
        // one.
        let own_address = &self.node()?.address;
        let previous_address = &records::find_valid_identity(&self.ctx.member.state(), &key.fingerprint())
            .ok()
            .and_then(|identity| identity.address);
        let keep_if_reachable = |member: Address| async move {
            let is_running = own_address.as_ref() == Some(&member)
                || dial(&member.with_port(member.peer_port)).await.is_ok();
            let is_applicant = member == *address || previous_address.as_ref() == Some(&member);
            if is_running && !is_applicant {
                Some(member.into())
            } else {
                None
            }
        };
        let reachable = join_all(self.members().into_iter().map(keep_if_reachable)).await;
        Ok(pb::Enrolled {
            members: reachable.into_iter().flatten().collect(),
            ..Default::default()
        })
    }

    /// Fails unless whoever listens on a port answers with `key`.
    async fn check_port(&self, address: &Address, port: u16, key: PublicKey<'_>) -> Result<(), Status> {
        let target = address.with_port(port);
        let mut answer = vec![0; key.0.len()];
        let read = async { dial(&target).await.ok()?.read_exact(&mut answer).await.ok() };
        if tokio::time::timeout(PORT_CHECK_TIMEOUT, read).await.is_ok() && answer == key.0 {
            return Ok(());
        }

        let member = &self.node()?.name;
        Err(JoinError::PortUnreachable {
            member,
            target: &target,
            is_dns_name: address.is_dns_name(),
        }
        .into())
    }

    /// Gives the owner of a registered key the cluster's present state, and a new certificate if its own is due.
    pub async fn renew(&self, request: Request<pb::RenewRequest>) -> Reply<pb::Enrolled> {
        let founded = self.node()?.founded;
        let args = request.get_ref();
        let fingerprint = unverified_fingerprint(args.proof.as_ref());
        let find_identity = || records::find_valid_identity(&self.ctx.member.state(), &fingerprint);

        // The rate limiter counts repeated attempts with the same guess as one failure. A removed host keeps asking, so
        // an unknown key always passes `None`, and counts once. A known key passes a random guess, so that each wrong
        // signature counts.
        let from = request.call.caller.address.as_deref().unwrap_or_default();
        let guess = if find_identity().is_ok() {
            Some(rand::random::<u64>())
        } else {
            None
        };
        let attempt = self.rate_limiter.attempt(&fingerprint, from, guess).await?;
        self.ctx.linearizable().await?;
        let no_token_id = "";
        let verified_key = find_identity()
            .and_then(|_| enroll::verify_proof(args.proof.as_ref(), no_token_id).map_err(status_from_error));
        attempt.finish(verified_key.is_ok());

        // A former member whose deletion was interrupted must not get a certificate.
        if verified_key.is_ok() {
            self.finish_deletion(&fingerprint).await?;
        }
        // An unknown key normally gets `NotFound`. One that must have been removed on purpose is denied instead.
        if self.is_removed_if_unknown(args, founded)
            && find_identity().is_err_and(|error| error.code() == tonic::Code::NotFound)
        {
            return Err(JoinError::Removed.into());
        }

        let (identity, enrolled) = self.enrollment_response(verified_key?, &args.certificate)?;
        if identity.kind != Kind::Member {
            // If a restored cluster has replaced this one, the caller asks the next member, until it reaches that one.
            self.ctx.refuse_if_superseded(tonic::Code::Unavailable)?;
        }
        let has_new_certificate = enrolled.certificate != args.certificate;
        self.record_renewal(&fingerprint, &identity, has_new_certificate)
            .await?;
        Ok(Response::new(enrolled))
    }

    /// Returns whether a caller whose key is unknown is to be told that it was removed, instead of that it is not
    /// found. There are two such cases:
    ///
    /// - The caller names this very cluster, so it has been known here.
    /// - The caller is a member whose last write to its Raft log is older than `founded`, the time at which this
    ///   cluster was created or restored.
    fn is_removed_if_unknown(&self, args: &pb::RenewRequest, founded: u64) -> bool {
        // Times of two clocks are compared only if those agree, and this one has not been set back since the restore.
        let clocks_agree = founded <= now()
            && args
                .proof
                .as_ref()
                .is_some_and(|proof| proof.time.abs_diff(now()) <= MAX_CLOCK_SKEW_SECS);
        // `last_write` is 0 if the caller has none to report.
        args.cluster_id == self.ctx.cluster_id() || (clocks_agree && (1..=founded).contains(&args.last_write))
    }

    /// Notes in the record of an identity that it is alive, and what its new certificate says, if that is worth a
    /// write.
    async fn record_renewal(
        &self,
        fingerprint: &str,
        identity: &Identity,
        has_new_certificate: bool,
    ) -> Result<(), Status> {
        let keychain = self.keychain()?;
        let life_secs = keychain.authorities.certificate_secs;
        let newest_ca = keychain.authorities.newest_fingerprint();

        // A host can ask for certificates at will, so not each one is worth a write. It is recorded if it is from a new
        // CA, or moves the expiry by more than a tenth of its lifetime. `abs_diff` also corrects recorded times that
        // lie in the future because a clock was fast.
        let has_new_ca = identity.kind == Kind::Host && identity.authority != newest_ca;
        let is_due = has_new_ca || identity.certificate_expires.abs_diff(now() + life_secs) > life_secs / 10;
        let records_certificate = has_new_certificate && is_due;
        let is_seen_outdated = identity
            .forget_after_secs
            .is_some_and(|secs| identity.seen.abs_diff(now()) > secs / 2);
        if !records_certificate && !is_seen_outdated {
            return Ok(());
        }

        let note = |stored: &mut Identity| {
            stored.seen = now();
            if records_certificate {
                stored.certificate_expires = now() + life_secs;
                if has_new_ca {
                    stored.authority = newest_ca.to_owned();
                }
            }
        };
        // A full store must not stop renewals, so a failure is ignored.
        let _ = self.update_identity(fingerprint, note).await;
        Ok(())
    }

    /// Builds the response for a registered key, with a new certificate if the present one is due for renewal or empty.
    /// The secret keys of a member are left empty, for [`Join::join_response`] to fill in.
    pub(super) fn enrollment_response(
        &self,
        key: PublicKey<'_>,
        present_certificate: &str,
    ) -> Result<(Identity, pb::Enrolled), Status> {
        let state = self.ctx.member.state();
        let keychain = self.keychain()?;
        let identity = records::find_valid_identity(&state, &key.fingerprint())?;

        let can_keep_certificate = !keychain.needs_renewal(present_certificate)
            && UnverifiedCertificate::parse(present_certificate)
                .is_some_and(|certificate| certificate.has_key(key));
        let certificate = if can_keep_certificate {
            present_certificate.to_owned()
        } else {
            keychain
                .issue(&identity.user(), identity.address.as_ref(), key)
                .map_err(status_from_error)?
        };

        let enrolled = pb::Enrolled {
            name: identity.name.clone(),
            certificate,
            trusted: records::read_authorities(&state)
                .unwrap_or_default()
                .trusted()
                .collect(),
            members: self.members().into_iter().map(Into::into).collect(),
            // An empty id tells the caller that its rejoin is incomplete.
            token_id: if identity.is_changing {
                String::new()
            } else {
                identity.token.clone()
            },
            roles: identity.roles(&state).into_iter().collect(),
            keychain: String::new(),
            master_keys: String::new(),
            rotation: None,
            cluster_id: self.ctx.cluster_id(),
            // This is when a login ends, or 0 if it does not.
            ends: records::read_token(&state, &identity.token)
                .and_then(|token| token.logins_end)
                .unwrap_or(0),
        };
        Ok((identity, enrolled))
    }
}
