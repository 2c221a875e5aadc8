//! Decides with which rights the clients of the ports for DNS and for Consul's API use service discovery.
//!
//! Unlike the processes on the host's socket, these clients, the *visitors*, have no unix user. There are two kinds:
//!
//! - A client with a token has the rights of that login.
//! - An anonymous client has the rights of the role that `--service-role` names if the store needs a login, or if the
//!   host has *access rules*, which limit local processes to certain roles. Otherwise it has all rights of the host, or
//!   only the [`ANONYMOUS_ROLE`] once the store has an environment.
//!
//! This server is a *member* of the cluster, or an *agent* that forwards calls to the members.

use std::sync::{Arc, Mutex};

use bytes::Bytes;
use cfgstore_client::cause;
use cfgstore_client::host::Subject;
use cfgstore_client::upstream::AUTHENTICATE;
use cfgstore_common::IgnorePoison;
use cfgstore_discovery::{AllowedKeys, Caller, PortAuthenticator};
use cfgstore_mirror::KeyRanges;
use cfgstore_proto::etcdserverpb::{AuthenticateRequest, AuthenticateResponse};
use cfgstore_server_base::errors;
use cfgstore_store::Auth;
use cfgstore_vocabulary::etcd::EtcdError;
use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use prost::Message;
use tonic::codegen::http::{HeaderMap, HeaderValue};
use tonic::{Code, Status};

use super::HostServices;
use super::caller::ALL_KEYS_OF_HOST;
use super::permissions::{CallerCache, CallerHash, PermittedKeys};
use crate::grpc::credentials::TOKEN;
use crate::grpc::request::decode;
use crate::host::role_keys::{ANONYMOUS_ROLE, keys_of_role};
use crate::host::rule::Rule;
use crate::host::rules::LocalAccess;
use crate::net::caller::Peer;
use crate::role::Role;

const NO_ROLE_MESSAGE: &str = "clients without a token have no permissions on this host; give cfgstored a --service-role, or send Consul's API a token";

/// The token for each `USER:PASSWORD`, so that not every request costs a password hash.
pub(super) type LoginCache = CallerCache<HeaderValue>;

/// A member's cache of the keys that anonymous clients may read, with the version of the users and roles from which
/// they were computed. The outer `None` is an empty cache, and the inner one means that their role grants nothing.
pub(super) type RoleKeysCache = Mutex<Option<(Arc<Auth>, Option<Arc<KeyRanges>>)>>;

/// The authenticator for one connection, or for a whole port. All its anonymous clients share one [`AnonymousCaller`].
pub(super) struct Authenticator(Arc<AnonymousCaller>);

impl Authenticator {
    pub fn new(host: Arc<HostServices>, peer: Arc<Peer>, protocol: &str) -> Authenticator {
        let peer_with = |access| {
            Arc::new(Peer {
                local: Some(access),
                ..Peer::clone(&peer)
            })
        };
        // An anonymous client acts like a local process for which an access rule names the role.
        let peer_with_role = |role: &str| {
            let subject = Subject::User(cfgstore_os::effective_user_id());
            let rule = Rule::new(subject, protocol.to_owned(), vec![role.to_owned()]);
            peer_with(LocalAccess::Rule(Arc::new(rule)))
        };
        Authenticator(Arc::new(AnonymousCaller {
            as_owner: peer_with(LocalAccess::Owner),
            outside_environments: peer_with_role(ANONYMOUS_ROLE),
            with_role: host.role.config().services.role.as_deref().map(peer_with_role),
            peer,
            host,
        }))
    }
}

impl PortAuthenticator for Authenticator {
    fn admit<'a>(&'a self, token: Option<&'a str>) -> BoxFuture<'a, Result<Arc<dyn Caller>, Status>> {
        Box::pin(async move {
            let Authenticator(anonymous) = self;
            let AnonymousCaller { host, peer, .. } = &**anonymous;
            // A token counts only while authentication is enabled.
            let secret = match token {
                Some(secret) if host.role.is_auth_enabled() == Some(true) => secret,
                _ => {
                    anonymous.effective_peer()?; // Fails if anonymous clients have no rights here.
                    return Ok(anonymous.clone() as Arc<dyn Caller>);
                }
            };

            let caller = TokenCaller {
                host: host.clone(),
                peer: peer.clone(),
                hash: CallerHash::of_parts([secret.as_bytes()]),
                secret: secret.to_owned(),
            };
            caller.permitted_keys().await?; // Fails if the secret is wrong.
            Ok(Arc::new(caller))
        })
    }

    /// Returns the store's present revision if this process is its only member, and otherwise `None`.
    fn applied_revision(&self) -> Option<i64> {
        match &self.0.host.role {
            // Without a peer URL, no other member can reach this one. It has applied its whole Raft log at its start,
            // so its own revision is the store's newest.
            Role::Member(member) if !member.has_peer_urls() && member.replica().members().len() == 1 => {
                Some(member.replica().state().revision())
            }
            _ => None,
        }
    }
}

/// Fails if the port is closed to the client.
fn check_open(host: &HostServices, peer: &Peer) -> Result<(), Status> {
    match host.role.closed_reason(peer) {
        Some(reason) => Err(Status::permission_denied(reason.to_string())),
        None => Ok(()),
    }
}

/// A client without a token. Its rights are decided anew for each call, because a blocking query may outlast a change
/// of them.
struct AnonymousCaller {
    host: Arc<HostServices>,
    peer: Arc<Peer>,
    /// The same peer with all rights of the host, as if it were root on the host's socket.
    as_owner: Arc<Peer>,
    /// The same peer with the [`ANONYMOUS_ROLE`].
    outside_environments: Arc<Peer>,
    /// The same peer with the rights of `--service-role`, if that is set.
    with_role: Option<Arc<Peer>>,
}

impl AnonymousCaller {
    /// Returns the peer as which the client's calls are made now. Fails if it may make none.
    fn effective_peer(&self) -> Result<&Arc<Peer>, Status> {
        check_open(&self.host, &self.as_owner)?;
        if self.is_unrestricted() {
            return Ok(&self.as_owner);
        }
        if self.needs_no_role() {
            return Ok(&self.outside_environments);
        }
        // An agent knows whether authentication is on only after a member has answered it.
        if self.host.role.is_auth_enabled().is_none() {
            return Err(Status::unavailable("no member has responded yet"));
        }
        // An agent can also forward to a real etcd cluster.
        let is_agent_of_etcd = match &self.host.role {
            Role::Agent(agent) => agent.rights().is_some_and(|rights| rights.is_etcd),
            Role::Member(_) => false,
        };
        if is_agent_of_etcd {
            return Err(Status::permission_denied(
                "etcd cannot limit a call to a role, so an agent with a login, a certificate or rules serves no anonymous clients",
            ));
        }
        self.with_role
            .as_ref()
            .ok_or_else(|| Status::permission_denied(NO_ROLE_MESSAGE))
    }

    /// Returns whether the client is served without a `--service-role`.
    fn needs_no_role(&self) -> bool {
        // On a host with access rules, a local process could otherwise avoid its rule by using this port instead of the
        // socket.
        !self.host.role.config().has_access_rules && self.host.role.is_open_to_all()
    }

    /// Returns whether the store keeps its environments from this client while authentication is off.
    fn is_kept_from_environments(&self) -> bool {
        if !self.peer.is_anonymous {
            return false;
        }
        match &self.host.role {
            Role::Member(member) => member.replica().state().auth().anonymous_role().is_some(),
            Role::Agent(agent) => agent
                .rights()
                .is_some_and(|rights| rights.roles.contains_key(ANONYMOUS_ROLE)),
        }
    }

    /// Returns the keys that the client's role may read, or `None` if that role is not set or cannot be used. This asks
    /// no member, so that DNS also works after a restart during an outage.
    fn keys_of_role(&self) -> Option<Arc<KeyRanges>> {
        let service_role = self.host.role.config().services.role.as_deref();
        let role = if self.needs_no_role() {
            ANONYMOUS_ROLE
        } else {
            service_role?
        };
        let replica = match &self.host.role {
            Role::Agent(agent) => return agent.rights()?.roles.get(role).cloned().map(Arc::new),
            Role::Member(member) => member.replica(),
        };

        // The keys are computed again only if the users or roles have changed.
        let auth = replica.state().auth().clone();
        let mut cached = self.host.role_keys.lock().ignore_poison();
        cached.take_if(|(version, _)| !Arc::ptr_eq(version, &auth));
        let (_, keys) = cached.get_or_insert_with(|| (auth.clone(), keys_of_role(&auth, role).map(Arc::new)));
        keys.clone()
    }
}

impl Caller for AnonymousCaller {
    fn call(&self, path: &'static str, request: Bytes) -> BoxFuture<'_, Result<Bytes, Status>> {
        async move {
            self.host
                .call_as(self.effective_peer()?, HeaderMap::new(), path, &request)
                .await
        }
        .boxed()
    }

    fn readable(&self) -> BoxFuture<'_, AllowedKeys> {
        Box::pin(async move {
            if Arc::ptr_eq(self.effective_peer()?, &self.as_owner) {
                return ALL_KEYS_OF_HOST;
            }
            let unusable =
                "the --service-role grants nothing: it must exist, and an agent's user must have it";
            self.keys_of_role()
                .map(Some)
                .ok_or_else(|| Status::permission_denied(unusable))
        })
    }

    fn writable(&self) -> BoxFuture<'_, AllowedKeys> {
        Box::pin(async move {
            let peer = self.effective_peer()?;
            if Arc::ptr_eq(peer, &self.as_owner) {
                return ALL_KEYS_OF_HOST;
            }
            // That role writes what it reads, and this answer needs no member.
            if Arc::ptr_eq(peer, &self.outside_environments) {
                return self.readable().await;
            }
            let hash = CallerHash::of(&peer.local, &HeaderMap::new());
            Ok(Some(
                self.host
                    .permissions
                    .get_or_fetch(hash, self)
                    .await?
                    .writable
                    .clone(),
            ))
        })
    }

    fn is_unrestricted(&self) -> bool {
        self.needs_no_role() && !self.is_kept_from_environments()
    }
}

/// A client with a token.
struct TokenCaller {
    host: Arc<HostServices>,
    peer: Arc<Peer>,
    /// The token that the client has sent. It is `USER:PASSWORD`, or a token from an earlier login.
    secret: String,
    hash: CallerHash,
}

impl TokenCaller {
    /// Returns the keys that the client may read and write, from the cache or else from the members.
    async fn permitted_keys(&self) -> Result<Arc<PermittedKeys>, Status> {
        // Without these checks, the remembered rights would outlast `auth disable`.
        check_open(&self.host, &self.peer)?;
        self.check_auth_enabled()?;
        self.host.permissions.get_or_fetch(self.hash, self).await
    }

    /// Returns the token for the client's calls. If its secret is a password, this logs in, unless it has already.
    async fn token(&self) -> Result<HeaderValue, Status> {
        let header = |token: &str| HeaderValue::try_from(token).map_err(|_| errors::invalid_token());
        let Some((name, password)) = self.secret.split_once(':') else {
            return header(&self.secret);
        };
        if let Some(token) = self.host.logins.get(self.hash) {
            return Ok(token);
        }

        let login = AuthenticateRequest {
            name: name.to_owned(),
            password: password.to_owned(),
        }
        .encode_to_vec();
        let response = self
            .host
            .call_as(&self.peer, HeaderMap::new(), AUTHENTICATE, &login)
            .await;
        let response = response.map_err(|status| match status.code() {
            // The login reports a wrong name or password with these codes, as etcd does.
            Code::InvalidArgument | Code::Unknown => Status::unauthenticated(status.message()),
            _ => status,
        })?;

        let response: AuthenticateResponse = decode(response)?;
        let token = header(&response.token)?;
        self.host.logins.insert(self.hash, token.clone());
        Ok(token)
    }

    /// Without authentication, a member would ignore the token, and the client would avoid the rules for anonymous
    /// clients.
    fn check_auth_enabled(&self) -> Result<(), Status> {
        if self.host.role.is_auth_enabled() != Some(true) {
            return Err(cause!("authentication has been disabled")
                .hint("repeat the request")
                .into_status(Code::Unavailable));
        }
        Ok(())
    }

    /// Makes one call with the client's token.
    async fn call_once(&self, path: &'static str, request: &[u8]) -> Result<Bytes, Status> {
        self.check_auth_enabled()?;
        let headers = HeaderMap::from_iter([(TOKEN, self.token().await?)]);
        self.host.call_as(&self.peer, headers, path, request).await
    }
}

impl Caller for TokenCaller {
    fn call(&self, path: &'static str, request: Bytes) -> BoxFuture<'_, Result<Bytes, Status>> {
        Box::pin(async move {
            let has_cached_login = self.host.logins.get(self.hash).is_some();
            // `OldAuthRevision` means that users or roles have changed since the token was issued.
            let is_expired = |status: &Status| {
                status.code() == Code::Unauthenticated
                    || EtcdError::of(status.message()) == Some(EtcdError::OldAuthRevision)
            };
            // A remembered login may have expired, so the client logs in again once.
            match self.call_once(path, &request).await {
                Err(status) if has_cached_login && is_expired(&status) => {
                    self.host.logins.remove(self.hash);
                    self.call_once(path, &request).await
                }
                result => result,
            }
        })
    }

    fn readable(&self) -> BoxFuture<'_, AllowedKeys> {
        async { Ok(Some(self.permitted_keys().await?.readable.clone())) }.boxed()
    }

    fn writable(&self) -> BoxFuture<'_, AllowedKeys> {
        async { Ok(Some(self.permitted_keys().await?.writable.clone())) }.boxed()
    }

    fn is_unrestricted(&self) -> bool {
        false
    }
}
