//! Creates, lists, extends and revokes tokens.

use std::collections::BTreeSet;
use std::sync::atomic::Ordering::SeqCst;

use bytes::Bytes;
use cfgstore_client::cause;
use cfgstore_common::person::USER_PREFIX;
use cfgstore_join::{Address, HOST_USER_PREFIX, Kind, Token, now, pb};
use cfgstore_store::{AuthCommand, Caller, Permission, PermissionKind, ROOT, prefix_range_end};
use tonic::{Code, Response, Status};

use super::Join;
use super::records::{Records, TokenRecord};
use crate::features::{secrets, sign_on};
use crate::grpc::{Reply, Request};
use crate::secrets::grants::Grant;

pub(super) const HOUR_SECS: u64 = 3_600;
pub(super) const DAY_SECS: u64 = 24 * HOUR_SECS;
const MAX_TTL_SECS: u64 = 3_650 * DAY_SECS;
const MAX_TOKENS: usize = 1_000;
const MAX_OWN_TOKENS: usize = 10;
const MAX_ROLES: usize = 16;
const MAX_NAME_BYTES: usize = 200;
/// A sign-in with a password has no fixed end, so its logins get that of SSO.
const PASSWORD_SIGN_IN_SECS: u64 = 8 * HOUR_SECS;
pub(super) const ALL_KEYS_ROLE: &str = "cfgstore:all-keys";

fn missing() -> Status {
    Status::not_found("no token has this id; see `cfgctl token list`")
}

fn check(request: &pb::CreateTokenRequest) -> Result<Kind, &'static str> {
    let kind = Kind::ALL.into_iter().find(|kind| kind.name() == request.kind);
    let kind = kind.ok_or("the kind of a token is member, host or user")?;
    let is_odd = |name: &String| name.len() > MAX_NAME_BYTES || name.contains(char::is_control);
    let rights = request.roles.len() + request.prefixes.len();
    if (kind == Kind::User) == request.user.is_empty() {
        Err("a user token needs the user's name, and other tokens take none")
    } else if [HOST_USER_PREFIX, USER_PREFIX]
        .iter()
        .any(|prefix| request.user.starts_with(prefix))
    {
        Err(
            "the users of hosts and of SSO cannot be given a token; people with SSO get theirs in the console",
        )
    } else if kind == Kind::Member && rights > 0 {
        Err(
            "a member has all keys, so its token takes no role or prefix; use --local-access to limit its programs",
        )
    } else if rights + request.environments.len() > MAX_ROLES
        || request
            .roles
            .iter()
            .chain(&request.prefixes)
            .chain([&request.user])
            .any(is_odd)
    {
        Err("a token has at most 16 roles and prefixes, and each name at most 200 printable bytes")
    } else if request
        .prefixes
        .iter()
        .any(|prefix| prefix.is_empty() || prefix.ends_with('*'))
    {
        Err("a prefix is the beginning of keys, such as /shop/, and is neither empty nor a pattern")
    } else if request.ttl_secs.max(request.forget_after_secs) > MAX_TTL_SECS {
        Err("a token lasts at most 3650 days")
    } else if (1..60).contains(&request.forget_after_secs) {
        Err("--forget-after must be at least 1m, because hosts report every 20 seconds")
    } else {
        Ok(kind)
    }
}

impl Join {
    pub async fn create_token(&self, request: Request<pb::CreateTokenRequest>) -> Reply<pb::CreatedToken> {
        self.node()?;
        let (asked, caller) = (request.get_ref(), request.caller());
        let kind = check(asked).map_err(Status::invalid_argument)?;
        let state = self.ctx.read_as_root(&caller).await?;
        let environments = asked.environments.iter().map(|it| secrets::declared(&state, it));
        let (environments, auth) = (environments.collect::<Result<Vec<_>, _>>()?, state.auth());
        if let Some(role) = asked
            .roles
            .iter()
            .find(|role| *role != ROOT && auth.role(role).is_none())
        {
            return Err(Status::not_found(format!(
                "the role {role:?} does not exist; add it, or use --prefix"
            )));
        }
        let mut roles = BTreeSet::from_iter(asked.roles.clone());
        for prefix in &asked.prefixes {
            roles.insert(self.role_for(Some(prefix)).await?);
        }
        if kind == Kind::User || kind == Kind::Host && roles.is_empty() {
            for environment in &environments {
                roles.insert(self.role_for(Some(&environment.prefix())).await?);
            }
        }
        if kind == Kind::User {
            // Roles belong to the user, so a token can neither have fewer nor add some for itself alone.
            match auth.user(&asked.user).map(|user| &user.roles) {
                Some(held) if roles.is_empty() => roles.extend(held.clone()),
                Some(held) if !roles.iter().eq(held) => {
                    return Err(cause!(
                        "the user {} exists with the roles {held:?} instead of {:?}, and all its \
                 logins share them",
                        asked.user,
                        Vec::from_iter(&roles)
                    )
                    .hint_after(
                        ". ",
                        "Omit --role and --prefix (or --env), choose another name, or first run \
                 `cfgctl user grant-role` or `revoke-role`",
                    )
                    .into_status(Code::FailedPrecondition));
                }
                _ => {}
            }
            self.grant(&caller, &asked.user, &roles).await?;
        } else if roles.is_empty() {
            roles.insert(self.role_for(None).await?);
        }
        if kind != Kind::User {
            for environment in &environments {
                roles.insert(
                    secrets::grants::ensure_role(&self.ctx, &caller, Grant::Decrypt, environment).await?,
                );
            }
        }
        let or = |secs: u64, default| if secs == 0 { default } else { secs };
        let expires = now() + or(asked.ttl_secs, HOUR_SECS);
        let record = TokenRecord {
            kind,
            user: asked.user.clone(),
            roles: roles.into_iter().collect(),
            expires,
            max_uses: (!asked.reusable).then_some(asked.uses.max(1)),
            forget_after_secs: or(asked.forget_after_secs, DAY_SECS),
            logins_end: (asked.reusable && kind == Kind::User).then_some(expires),
            ..TokenRecord::default()
        };
        self.add_token(&request, record).await
    }

    pub async fn own_token(&self, request: Request<pb::OwnTokenRequest>) -> Reply<pb::CreatedToken> {
        let caller = request.caller();
        // A certificate has no auth revision, so a login cannot prolong itself.
        let is_signed_in = caller.auth_revision != 0 && caller.roles.is_none();
        let user = caller
            .user
            .filter(|user| is_signed_in && !user.starts_with(HOST_USER_PREFIX));
        let user = user.ok_or_else(|| {
            Status::permission_denied("sign in with a password or SSO to get a token for yourself")
        })?;
        // Each counts against the limit, because these updates could otherwise delay a revocation.
        let attempt = self.attempts.attempt(&user, &user, rand::random::<u64>());
        attempt.await?.finish(false);
        let end = request
            .call
            .sign_in_ends
            .get()
            .map_or(now() + PASSWORD_SIGN_IN_SECS, |unix_ms| unix_ms / 1_000);
        let record = TokenRecord {
            kind: Kind::User,
            user,
            expires: end.min(now() + HOUR_SECS),
            max_uses: Some(1),
            forget_after_secs: DAY_SECS,
            logins_end: Some(end),
            signed_in_at: Some(caller.auth_revision),
            ..TokenRecord::default()
        };
        self.add_token(&request, record).await
    }

    async fn add_token<T>(&self, request: &Request<T>, mut record: TokenRecord) -> Reply<pb::CreatedToken> {
        let caller = request.caller();
        record.creator = caller
            .author()
            .map(String::from)
            .or(caller.address)
            .unwrap_or_default();
        let is_doubted = request.caller().auth_revision != 0 && self.doubts_sign_ins.load(SeqCst);
        let add = |records: &mut Records| {
            if !record.outlives_rotation() && (records.authorities.is_rotating || is_doubted) {
                return Err(Status::failed_precondition(
                    "this kind of token must wait until the rotation of the CA has finished; `cfgctl cluster status` \
                     names any member that holds it up",
                ));
            }
            let is_own = record.signed_in_at.is_some();
            let is_rival = |other: &TokenRecord| {
                other.signed_in_at.is_some() == is_own && (!is_own || other.user == record.user)
            };
            let rivals = || records.tokens.iter().filter(|(_, other)| is_rival(other));
            if rivals().count() >= MAX_TOKENS {
                return Err(Status::resource_exhausted(format!(
                    "the cluster has {MAX_TOKENS} tokens; revoke some"
                )));
            }
            if is_own && rivals().count() >= MAX_OWN_TOKENS {
                let oldest = rivals().min_by_key(|(_, other)| (other.uses, other.expires));
                records
                    .tokens
                    .remove(&oldest.map(|(id, _)| id.clone()).unwrap_or_default());
            }
            // During a rotation, only the previous CA verifies every member.
            let authority = records.authorities.trusted().next_back();
            let authority =
                authority.ok_or_else(|| Status::unavailable("the cluster is still being created"))?;
            let endpoints = self.members().iter().map(Address::endpoint).collect();
            let token = Token::new(record.kind, endpoints, authority, rand::random());
            let secret_hash = token.secret_hash();
            records.tokens.insert(
                token.id(),
                TokenRecord {
                    secret_hash,
                    endpoints: token.endpoints.clone(),
                    ..record.clone()
                },
            );
            Ok(token)
        };
        let token = self.update(add).await?;
        request.describe(|_| format!("token {} for {} {}", token.id(), record.kind.name(), record.user));
        let info = Some(record.info(&token.id()));
        Ok(Response::new(pb::CreatedToken {
            token: token.expose(),
            info,
        }))
    }

    pub async fn list_tokens(
        &self,
        request: Request<pb::ListTokensRequest>,
    ) -> Reply<pb::ListTokensResponse> {
        self.ctx.read_as_root(&request.caller()).await?;
        let (records, _) = self.records().await?;
        let tokens = records.tokens.iter().map(|(id, token)| token.info(id)).collect();
        Ok(Response::new(pb::ListTokensResponse { tokens }))
    }

    pub async fn extend_token(&self, request: Request<pb::ExtendTokenRequest>) -> Reply<pb::TokenInfo> {
        self.ctx.read_as_root(&request.caller()).await?;
        let pb::ExtendTokenRequest { id, ttl_secs } = request.get_ref();
        let extend = |records: &mut Records| {
            let token = records.tokens.get_mut(id).ok_or_else(missing)?;
            let refusal = if !(1..=MAX_TTL_SECS).contains(ttl_secs) {
                "--ttl must be between 1s and 3650d"
            } else if token.signed_in_at.is_some() {
                "this token ends with its owner's sign-in; get a new one in the console"
            } else {
                token.expires = token.expires.max(now() + ttl_secs);
                token.logins_end = token.logins_end.and(Some(token.expires));
                return token.check_usable().map(|()| token.info(id));
            };
            Err(Status::invalid_argument(refusal))
        };
        let info = self.update(extend).await?;
        request.describe(|_| format!("token {id} until {}", info.expires));
        Ok(Response::new(info))
    }

    pub async fn revoke_token(
        &self,
        request: Request<pb::RevokeTokenRequest>,
    ) -> Reply<pb::RevokeTokenResponse> {
        self.ctx.read_as_root(&request.caller()).await?;
        self.update(|records| records.tokens.remove(&request.get_ref().id).ok_or_else(missing))
            .await?;
        // Any other text could be a whole token.
        request.describe(|request| format!("token {}", request.id));
        Ok(Response::new(pb::RevokeTokenResponse {}))
    }

    /// Keeps the logins of a deleted user from returning with its name.
    pub async fn revoke_tokens_of_deleted_users(&self) -> Result<(), Status> {
        if self.node().is_err() {
            return Ok(());
        }
        self.update(|records| {
            let state = self.ctx.member.state();
            records
                .tokens
                .retain(|_, it| it.kind != Kind::User || state.auth().user(&it.user).is_some());
            Ok(())
        })
        .await
    }

    /// Returns the role that may read and write a prefix, or all keys. One that is in use stays as it is.
    pub(super) async fn role_for(&self, prefix: Option<&str>) -> Result<String, Status> {
        let (role, key, range_end) = match prefix {
            Some(prefix) => (
                format!("prefix:{prefix}"),
                prefix.to_owned().into(),
                prefix_range_end(prefix.as_bytes()),
            ),
            None => (
                ALL_KEYS_ROLE.to_owned(),
                Bytes::from_static(b"\0"),
                Bytes::from_static(b"\0"),
            ),
        };
        let (records, state) = self.records().await?;
        let users = state.auth().users().map(|(_, user)| &user.roles);
        let is_used = users
            .chain(records.tokens.values().map(|it| &it.roles))
            .any(|it| it.contains(&role));
        if !is_used || state.auth().role(&role).is_none() {
            let permission = Permission {
                kind: PermissionKind::ReadWrite,
                key,
                range_end,
            };
            self.change_auth(AuthCommand::RoleAdd { role: role.clone() })
                .await?;
            self.change_auth(AuthCommand::RoleGrantPermission {
                role: role.clone(),
                permission,
            })
            .await?;
        }
        Ok(role)
    }

    /// Creates a user if necessary, and adds roles to it.
    pub(super) async fn grant(
        &self,
        caller: &Caller,
        user: &str,
        roles: &BTreeSet<String>,
    ) -> Result<(), Status> {
        if roles.is_empty() {
            return Err(Status::invalid_argument(
                "the user has no role yet; add --prefix or --role, such as --role root for an administrator",
            ));
        }
        if self.ctx.member.state().auth().user(user).is_none() {
            self.revoke_tokens_of_deleted_users().await?;
            return sign_on::update_user(&self.ctx, (caller, "join token"), user, roles)
                .await
                .map(drop);
        }
        for role in roles {
            self.change_auth(AuthCommand::UserGrantRole {
                name: user.to_owned(),
                role: role.clone(),
            })
            .await?;
        }
        Ok(())
    }
}
