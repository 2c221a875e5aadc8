//! Keeps this member's certificate and its copy of the cluster's certificate authority (CA) current, and rotates the
//! CA.
//!
//! Each member has the CA's private key in a file, its *keychain*. The *records*, which are keys in the replicated
//! store, have only the certificates. A rotation has three steps:
//!
//! - The new CA's certificate is put into the records.
//! - Each member fetches the new key from another member, renews its own certificate, and notes that in its record.
//! - When all members have done so, the previous CA is no longer trusted.
//!
//! A *member* is a server of the Raft cluster. A *sign-in* is a person's login with a password or single sign-on. Its
//! token is signed with a secret that all members know, so a removed member could forge one.

use std::sync::Arc;
use std::sync::atomic::Ordering::SeqCst;
use std::time::{Duration, UNIX_EPOCH};

use cfgstore_client::cause;
use cfgstore_common::IgnorePoison;
use cfgstore_host::grpc::{Reply, Request};
use cfgstore_join::{Address, Authorities, Keychain, Kind, Node, enroll, pb};
use cfgstore_server_base::runtime::ticks;
use cfgstore_store::AuthCommand;
use cfgstore_tls::UnverifiedCertificate;
use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use tonic::{Code, Response, Status};

use super::records::{self, JoinRecords};
use super::{Join, registered_kind, status_from_error};

const REFRESH_INTERVAL: Duration = Duration::from_secs(1);

/// This member's own key and certificate, as its files have them.
struct OwnCredentials {
    key_fingerprint: String,
    certificate: String,
}

impl Join {
    /// Updates this member's files every second. Never returns.
    pub(super) async fn run_maintenance(self: Arc<Self>, mut node: Node) {
        let mut ticks = ticks(REFRESH_INTERVAL);
        let mut last_failure = String::new();

        // A restart during a rotation must not forget that sign-ins may be forged.
        let is_rotating = self
            .keychain()
            .is_ok_and(|keychain| keychain.authorities.is_rotating);
        self.sessions_may_be_forged.store(is_rotating, SeqCst);

        loop {
            ticks.tick().await;
            // Each step runs even if an earlier one has failed, and the first failure is reported.
            let refreshed = self.refresh_credentials(&mut node).await;
            let disconnected = self.disconnect_removed_members().await;
            super::warn_of_new_failure(refreshed.and(disconnected), &mut last_failure);
        }
    }

    /// Takes the next step that brings this member's files and its record up to date.
    async fn refresh_credentials(&self, node: &mut Node) -> Result<(), Status> {
        if node.is_founding {
            self.bootstrap_cluster(node).await?;
            self.is_founding.store(false, SeqCst);
        }
        let keychain = self.keychain()?;
        let own = self.sync_files(node).await?;

        // The certificate is due for renewal. Every save of the keychain renews such a certificate, so an empty change
        // does it.
        if keychain.needs_renewal(&own.certificate) {
            return self.change_keychain(|_| Ok(())).await;
        }
        // A member that lags behind the leader may have outdated records, and must not follow them.
        if !self.ctx.member.is_current() {
            return Ok(());
        }

        let is_outdated = self
            .replicated_authorities()
            .is_some_and(|replicated| replicated != keychain.authorities);
        // `has_newest_key` says whether the keychain has the private key of the newest CA.
        if is_outdated || !keychain.has_newest_key() {
            return self.sync_keychain(&keychain).await;
        }
        self.update_own_record(&own, keychain.authorities.newest_fingerprint())
            .await
    }

    /// Updates `node`, this member's saved description of itself and its cluster, in memory and on disk. Returns this
    /// member's key and certificate.
    async fn sync_files(&self, node: &mut Node) -> Result<OwnCredentials, Status> {
        let folder = self.folder.clone();
        let saved = node.clone();
        // The founding is complete by now, so the fields that only it needs are cleared.
        let mut current = Node {
            is_founding: false,
            machines_before_restore: Default::default(),
            returning_members: None,
            is_superseded: self.ctx.stored_successor().is_some(),
            ..node.clone()
        };
        if self.ctx.member.is_current() {
            current.members = self.members();
            current.cluster_id = self.ctx.cluster_id();
        }

        let (own, current) = run_blocking(move || {
            if current != saved {
                folder.save_node(&current)?;
            }
            let own = OwnCredentials {
                key_fingerprint: folder.key()?.public().fingerprint(),
                certificate: folder.certificate(),
            };
            Ok((own, current))
        })
        .await?;
        *node = current;
        Ok(own)
    }

    /// Returns the CAs that the records name.
    fn replicated_authorities(&self) -> Option<Authorities> {
        records::read_authorities(&self.ctx.member.state())
    }

    /// Gives the keychain the CAs of the records, and fetches the key of the newest one if it lacks that.
    async fn sync_keychain(&self, keychain: &Keychain) -> Result<(), Status> {
        // This waits until the local state is current. A member that is replaying its Raft log would otherwise find an
        // earlier CA in the records, and return to it.
        self.ctx.linearizable().await?;
        let Some(replicated) = self.replicated_authorities() else {
            return Ok(());
        };

        let fetched_key = if keychain.keys.contains_key(replicated.newest_fingerprint()) {
            None
        } else {
            Some(self.fetch_ca_key(replicated.newest_fingerprint()).await?)
        };
        let follow = |keychain: &mut Keychain| {
            if let Some(key) = fetched_key {
                keychain.add_key(&key)?;
            }
            keychain.adopt_authorities(replicated);
            Ok(())
        };
        self.change_keychain(follow).await
    }

    /// Ends the connections of removed members. After a rotation, it also ends the sign-ins that they could have forged.
    async fn disconnect_removed_members(&self) -> Result<(), Status> {
        let is_rotating = self.keychain()?.authorities.is_rotating;
        // `sessions_may_be_forged` is set during a rotation, and stays set until the sign-ins have been ended below.
        let was_rotating = self.sessions_may_be_forged.fetch_or(is_rotating, SeqCst);

        // A member that lags does not know the newest members, and would shut them out.
        let is_current = self.ctx.member.is_current();
        let tls = &self.ctx.certificates;
        if is_current
            && let Some(peers) = &tls.peer
            && let Some(clients) = &tls.client
        {
            // Only the certificates of present members may keep a connection to the port for peers.
            peers.close_unless(|holder| {
                holder.and_then(|holder| registered_kind(&self.ctx, holder)) == Some(Kind::Member)
            });
            // The rotation has ended. Resetting the secret invalidates the tokens of all sign-ins, and the connections
            // without a certificate, which rely on such tokens, are closed.
            if was_rotating && !is_rotating {
                self.change_auth(AuthCommand::ResetTokenSecret).await?;
                clients.close_unless(|holder| holder.is_some());
                self.sessions_may_be_forged.store(false, SeqCst);
            }
        }
        Ok(())
    }

    /// Notes in this member's record which CA it uses, and when its certificate expires. The last member to note a new
    /// CA thereby ends the rotation.
    async fn update_own_record(&self, own: &OwnCredentials, authority: &str) -> Result<(), Status> {
        let since_epoch = UnverifiedCertificate::parse(&own.certificate)
            .and_then(|certificate| certificate.validity().end.duration_since(UNIX_EPOCH).ok());
        let expires = since_epoch.unwrap_or_default().as_secs();

        // A member that is still joining, or has been removed, has no valid record to update.
        let Ok(recorded) = records::find_valid_identity(&self.ctx.member.state(), &own.key_fingerprint)
        else {
            return Ok(());
        };
        if recorded.authority == authority && recorded.certificate_expires == expires {
            return Ok(());
        }

        self.update_records(|records| {
            if let Some(identity) = records.identities.get_mut(&own.key_fingerprint) {
                identity.authority = authority.to_owned();
                identity.certificate_expires = expires;
            }
            records.authorities.is_rotating = !records.members_on_old_ca().is_empty();
            Ok(())
        })
        .await
    }

    /// Asks all other members for the private key of a CA, and returns the first that arrives.
    async fn fetch_ca_key(&self, fingerprint: &str) -> Result<String, Status> {
        let request = &pb::AuthorityKeyRequest {
            fingerprint: fingerprint.to_owned(),
        };
        let fetch = |member: Address| async move {
            cfgstore_join::dial(&member.endpoint()).await?;
            enroll::member_client(&member.endpoint(), self.folder.tls())?
                .authority_key(request)
                .await
        };

        // The first of `members()` is this one.
        let other_members = self.members().into_iter().skip(1);
        let mut fetching = FuturesUnordered::from_iter(other_members.map(fetch));
        while let Some(fetched) = fetching.next().await {
            if let Ok(response) = fetched {
                return Ok(response.key);
            }
        }
        Err(cause!("no reachable member has the key of the new CA")
            .hint("start the missing member, or remove it and run `cfgctl cluster rotate-ca`")
            .into_status(Code::Unavailable))
    }

    /// Saves the changed keychain, and renews the certificate if that is due.
    async fn change_keychain<T>(
        &self,
        change: impl FnOnce(&mut Keychain) -> cfgstore_client::Result<T>,
    ) -> Result<T, Status> {
        let _guard = self.keychain_lock.lock().await;
        let mut keychain = Keychain::clone(&*self.keychain()?);
        let folder = self.folder.clone();
        let node = self.node()?.clone();

        let result = change(&mut keychain).map_err(status_from_error)?;
        let saved = run_blocking(move || folder.save_keychain(&keychain, &node).map(|()| keychain)).await?;
        *self.keychain.lock().ignore_poison() = Some(Arc::new(saved));
        Ok(result)
    }

    /// Fails unless the caller is a member that has started. `what` names the secret that it asks for, for the error.
    async fn check_caller_is_member<T>(&self, request: &Request<T>, what: &str) -> Result<(), Status> {
        let refused = || Status::permission_denied(format!("only members get {what}"));
        // Only the certificate of the handshake proves a registered key. A removed member could forge a login.
        let user = request.peer.common_name.as_deref().ok_or_else(refused)?;

        let (records, _) = self.load_records().await?;
        let has_started = |address: &Address| self.member_at(address).is_some_and(|member| member.started);
        let is_member = records.nodes().any(|(_, identity)| {
            identity.user() == user && identity.address.as_ref().is_some_and(has_started)
        });
        if !is_member {
            return Err(refused());
        }
        Ok(())
    }

    /// Gives another member the master keys, with which the cluster encrypts secrets.
    pub async fn master_keys(&self, request: Request<pb::MasterKeysRequest>) -> Reply<pb::MasterKeysFile> {
        self.check_caller_is_member(&request, "the master key").await?;
        let content = self.ctx.secrets.export(&self.ctx.member.state());
        if !content.is_empty() {
            request.describe(|_| "master key".to_owned());
        }
        Ok(Response::new(pb::MasterKeysFile { content }))
    }

    /// Gives another member the private key of a CA.
    pub async fn authority_key(
        &self,
        request: Request<pb::AuthorityKeyRequest>,
    ) -> Reply<pb::AuthorityKeyResponse> {
        self.check_caller_is_member(&request, "the key of the CA").await?;
        let key = self.keychain()?.keys.get(&request.get_ref().fingerprint).cloned();
        let key = key.ok_or_else(|| Status::not_found("this member does not have that key"))?;
        request.describe(|request| format!("CA {}", request.fingerprint));
        Ok(Response::new(pb::AuthorityKeyResponse { key }))
    }

    /// Begins a rotation of the CA, or only reports on the present one. Returns the members that it waits for.
    pub async fn rotate_ca(&self, request: Request<pb::RotateCaRequest>) -> Reply<pb::RotateCaResponse> {
        self.ctx.read_as_root(&request.caller()).await?;
        let (records, _) = self.load_records().await?;
        let awaited = records.members_on_old_ca();

        // If no member uses the new CA, its key may have been lost with the member that created it. Only a further
        // rotation gets out of that.
        let members = records
            .nodes()
            .filter(|(_, identity)| identity.kind == Kind::Member)
            .count();
        let is_stuck = awaited.len() == members
            && !self
                .keychain()?
                .keys
                .contains_key(records.authorities.newest_fingerprint());
        if request.get_ref().only_report {
            return Ok(Response::new(pb::RotateCaResponse { waiting_for: awaited }));
        }
        if !awaited.is_empty() && !is_stuck {
            return Err(cause!("the last rotation still waits for {}", awaited.join(", "))
                .hint("start or remove each, and repeat the command")
                .into_status(Code::FailedPrecondition));
        }

        // The new key is saved before the records name its CA.
        let with_new_ca = self.change_keychain(Keychain::prepare_rotation).await?;
        let begin = |current: &mut JoinRecords| {
            // Another rotation has begun or advanced since the records were read above.
            if current.authorities.newest_fingerprint() != records.authorities.newest_fingerprint()
                || current.members_on_old_ca().len() != awaited.len()
            {
                return Err(Status::failed_precondition(
                    "another rotation of the CA is in progress",
                ));
            }
            current.authorities = with_new_ca.clone();
            // The join tokens that a holder of the old CA's key could have got are revoked.
            current.tokens.retain(|_, token| token.survives_ca_rotation());
            Ok(current.members_on_old_ca())
        };
        let waiting_for = self.update_records(begin).await?;
        Ok(Response::new(pb::RotateCaResponse { waiting_for }))
    }
}

/// Runs file I/O on another thread, because a hung disk must not stop the thread that serves clients.
async fn run_blocking<T: Send + 'static>(
    work: impl FnOnce() -> cfgstore_client::Result<T> + Send + 'static,
) -> Result<T, Status> {
    let done = tokio::task::spawn_blocking(work).await;
    done.map_err(|_| cfgstore_server_base::errors::stopped())?
        .map_err(status_from_error)
}
