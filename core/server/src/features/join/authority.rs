//! Keeps this member's certificate and CA current, and rotates the CA.
//!
//! A rotation puts the new CA's certificate into the records. Each member fetches the key from another, renews its own
//! certificate, and notes that in its record. When all have, the previous CA is no longer trusted.

use std::sync::Arc;
use std::sync::atomic::Ordering::SeqCst;
use std::time::{Duration, Instant, UNIX_EPOCH};

use cfgstore_common::IgnorePoison;
use cfgstore_join::{Address, Keychain, Kind, Node, enroll, pb};
use cfgstore_store::AuthCommand;
use cfgstore_tls::Unverified;
use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use tonic::{Response, Status};

use super::records::{self, Records};
use super::{Join, kind_of, status_of};
use crate::grpc::{Reply, Request};
use crate::runtime::ticks;

const TICK: Duration = Duration::from_secs(1);
const CLEAN_UP_PERIOD: Duration = Duration::from_secs(10);

impl Join {
    /// Never returns.
    pub(super) async fn maintain(self: Arc<Self>, mut node: Node) {
        let (mut ticks, mut logged) = (ticks(TICK), String::new());
        let (mut followed_at, mut cleaned) = (Instant::now(), (Instant::now(), 0));
        let is_rotating = self.keychain().is_ok_and(|it| it.authorities.is_rotating);
        self.doubts_sign_ins.store(is_rotating, SeqCst);
        loop {
            ticks.tick().await;
            let mut result = self.refresh(&mut node).await.and(self.shut_out().await);
            let members = self.ctx.member.members().len();
            if self.ctx.member.mandate().is_none() || !self.ctx.member.has_leader() {
                followed_at = Instant::now();
            } else if cleaned.0.elapsed() > CLEAN_UP_PERIOD || cleaned.1 != members {
                cleaned = (Instant::now(), members);
                result = result.and(self.clean_up(followed_at.elapsed().as_secs()).await);
            }
            let reason = result
                .err()
                .map(|error| error.message().to_owned())
                .unwrap_or_default();
            if !reason.is_empty() && reason != logged {
                tracing::warn!(
                    reason,
                    "cannot update the cluster's certificates and hosts; retrying"
                );
            }
            logged = reason;
        }
    }

    async fn refresh(&self, node: &mut Node) -> Result<(), Status> {
        if node.is_founding {
            self.found(node).await?;
        }
        let (folder, keychain, saved) = (self.folder.clone(), self.keychain()?, node.clone());
        let mut current = Node {
            is_founding: false,
            machines_before_restore: Default::default(),
            is_superseded: self.ctx.stored_successor().is_some(),
            ..node.clone()
        };
        if self.ctx.member.is_current() {
            (current.members, current.cluster_id) = (self.members(), self.ctx.cluster_id());
        }
        let (key, certificate);
        (key, certificate, *node) = on_disk(move || {
            if current != saved {
                folder.save_node(&current)?;
            }
            Ok((
                folder.key()?.public().fingerprint(),
                folder.certificate(),
                current,
            ))
        })
        .await?;
        if keychain.is_due(&certificate) {
            return self.change_keychain(|_| Ok(())).await;
        }
        if !self.ctx.member.is_current() {
            return Ok(());
        }
        let agreed = || records::authorities(&self.ctx.member.state());
        if agreed().is_some_and(|agreed| agreed != keychain.authorities) || !keychain.has_newest() {
            // A member that replays its log must not return to an earlier CA.
            self.ctx.linearizable().await?;
            let Some(agreed) = agreed() else { return Ok(()) };
            let fetched = match keychain.keys.contains_key(agreed.newest()) {
                true => None,
                false => Some(self.fetch_key(agreed.newest()).await?),
            };
            let follow = |keychain: &mut Keychain| {
                fetched.map(|key| keychain.add_key(&key)).transpose()?;
                keychain.follow(agreed);
                Ok(())
            };
            return self.change_keychain(follow).await;
        }
        self.report(&key, keychain.authorities.newest(), &certificate)
            .await
    }

    /// Ends the connections of removed members. After a rotation, it also ends the sign-ins that they could have forged.
    async fn shut_out(&self) -> Result<(), Status> {
        let (tls, is_rotating) = (&self.ctx.certificates, self.keychain()?.authorities.is_rotating);
        let was_rotating = self.doubts_sign_ins.fetch_or(is_rotating, SeqCst);
        // A member that lags does not know the newest members.
        if let (Some(peers), Some(clients), true) = (&tls.peer, &tls.client, self.ctx.member.is_current()) {
            peers.close_unless(|holder| holder.and_then(|it| kind_of(&self.ctx, it)) == Some(Kind::Member));
            if was_rotating && !is_rotating {
                self.change_auth(AuthCommand::ResetTokenSecret).await?;
                clients.close_unless(|holder| holder.is_some());
                self.doubts_sign_ins.store(false, SeqCst);
            }
        }
        Ok(())
    }

    /// Notes this member's CA and expiry in its record.
    async fn report(&self, key: &str, authority: &str, certificate: &str) -> Result<(), Status> {
        let end =
            Unverified::parse(certificate).and_then(|it| it.validity().end.duration_since(UNIX_EPOCH).ok());
        let expires = end.unwrap_or_default().as_secs();
        let own = records::valid_identity(&self.ctx.member.state(), key).ok();
        if own.is_none_or(|own| own.authority == authority && own.certificate_expires == expires) {
            return Ok(());
        }
        self.update(|records| {
            if let Some(own) = records.identities.get_mut(key) {
                (own.authority, own.certificate_expires) = (authority.to_owned(), expires);
            }
            records.authorities.is_rotating = !records.awaited_members().is_empty();
            Ok(())
        })
        .await
    }

    async fn fetch_key(&self, fingerprint: &str) -> Result<String, Status> {
        let request = &pb::AuthorityKeyRequest {
            fingerprint: fingerprint.to_owned(),
        };
        let fetch = |member: Address| async move {
            cfgstore_join::dial(&member.endpoint()).await?;
            enroll::client(&member.endpoint(), self.folder.tls())?
                .authority_key(request)
                .await
        };
        let mut fetching = FuturesUnordered::from_iter(self.members().into_iter().skip(1).map(fetch));
        while let Some(fetched) = fetching.next().await {
            if let Ok(response) = fetched {
                return Ok(response.key);
            }
        }
        Err(Status::unavailable(
            "no reachable member has the key of the new CA; start the missing member, or remove it and run `cfgctl cluster rotate-ca`",
        ))
    }

    /// Saves the changed keychain, and renews the certificate if that is due.
    async fn change_keychain<T>(
        &self,
        change: impl FnOnce(&mut Keychain) -> cfgstore_client::Result<T>,
    ) -> Result<T, Status> {
        let _turn = self.changing_keychain.lock().await;
        let (mut keychain, folder, node) = (
            Keychain::clone(&*self.keychain()?),
            self.folder.clone(),
            self.node()?.clone(),
        );
        let result = change(&mut keychain).map_err(status_of)?;
        let saved = on_disk(move || folder.save_keychain(&keychain, &node).map(|()| keychain)).await?;
        *self.keychain.lock().ignore_poison() = Some(Arc::new(saved));
        Ok(result)
    }

    async fn check_member<T>(&self, request: &Request<T>, what: &str) -> Result<(), Status> {
        // Only the handshake proves a registered key. A removed member could forge a login.
        let refused = || Status::permission_denied(format!("only members get {what}"));
        let user = request.peer.common_name.as_deref().ok_or_else(refused)?;
        let (records, _) = self.records().await?;
        let is_member = |address: &Address| self.member_at(address).is_some_and(|member| member.started);
        if !records
            .nodes()
            .any(|(_, it)| it.user() == user && it.address.as_ref().is_some_and(is_member))
        {
            return Err(refused());
        }
        Ok(())
    }

    pub async fn master_keys(&self, request: Request<pb::MasterKeysRequest>) -> Reply<pb::MasterKeysFile> {
        self.check_member(&request, "the master key").await?;
        let content = self.ctx.secrets.export(&self.ctx.member.state());
        if !content.is_empty() {
            request.describe(|_| "master key".to_owned());
        }
        Ok(Response::new(pb::MasterKeysFile { content }))
    }

    pub async fn authority_key(
        &self,
        request: Request<pb::AuthorityKeyRequest>,
    ) -> Reply<pb::AuthorityKeyResponse> {
        self.check_member(&request, "the key of the CA").await?;
        let key = self.keychain()?.keys.get(&request.get_ref().fingerprint).cloned();
        let key = key.ok_or_else(|| Status::not_found("this member does not have that key"))?;
        request.describe(|request| format!("CA {}", request.fingerprint));
        Ok(Response::new(pb::AuthorityKeyResponse { key }))
    }

    pub async fn rotate_ca(&self, request: Request<pb::RotateCaRequest>) -> Reply<pb::RotateCaResponse> {
        self.ctx.read_as_root(&request.caller()).await?;
        let (records, _) = self.records().await?;
        let awaited = records.awaited_members().len();
        // If no member uses the new CA, its key may have been lost with the member that created it.
        let members = records.nodes().filter(|(_, it)| it.kind == Kind::Member).count();
        let is_stuck =
            awaited == members && !self.keychain()?.keys.contains_key(records.authorities.newest());
        if request.get_ref().only_report {
            return Ok(Response::new(pb::RotateCaResponse {
                waiting_for: records.awaited_members(),
            }));
        }
        if awaited > 0 && !is_stuck {
            return Err(Status::failed_precondition(format!(
                "the last rotation still waits for {}; start or remove each, and repeat the command",
                records.awaited_members().join(", ")
            )));
        }
        let next = self.change_keychain(Keychain::prepare_rotation).await?;
        let begin = |now: &mut Records| {
            if now.authorities.newest() != records.authorities.newest()
                || now.awaited_members().len() != awaited
            {
                return Err(Status::failed_precondition(
                    "another rotation of the CA is in progress",
                ));
            }
            now.authorities = next.clone();
            now.tokens.retain(|_, it| it.outlives_rotation());
            Ok(now.awaited_members())
        };
        Ok(Response::new(pb::RotateCaResponse {
            waiting_for: self.update(begin).await?,
        }))
    }
}

/// A hung disk must not stop the thread that serves clients.
async fn on_disk<T: Send + 'static>(
    work: impl FnOnce() -> cfgstore_client::Result<T> + Send + 'static,
) -> Result<T, Status> {
    let done = tokio::task::spawn_blocking(work).await;
    done.map_err(|_| crate::errors::stopped())?.map_err(status_of)
}
