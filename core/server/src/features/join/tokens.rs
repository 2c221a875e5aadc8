//! Creates, lists, extends and revokes join tokens.
//!
//! A token lets its holder join the cluster as a member, as an application host, or as a login of a user. It fixes the
//! roles that the holder gets. Root creates tokens of all kinds, and a person who has signed in can create one for
//! their own login. The store keeps only a hash of a token's secret.
//!
//! A *sign-in* is a person's session with a password or single sign-on (SSO). A *login* is the certificate that a
//! person gets for a token. An *environment* is a folder of an application's variables and secrets.

use std::collections::BTreeSet;
use std::sync::atomic::Ordering::SeqCst;

use cfgstore_client::cause;
use cfgstore_common::person::USER_PREFIX;
use cfgstore_host::grpc::{Reply, Request};
use cfgstore_join::{Address, HOST_USER_PREFIX, Kind, Node, Token, now, pb};
use cfgstore_store::{AuthCommand, Caller, ROOT, State};
use tonic::{Code, Response, Status};

use super::Join;
use super::records::{JoinRecords, TokenRecord, check_usable};
use super::roles::has_read_only_variables;
use super::wording::{TokenError, TokenRequestError};
use crate::features::ready_roles::{self, MissingRoles};
use crate::features::secrets::rotation::{CausedBy, rotate_keys};
use crate::features::{secrets, sign_on};
use crate::secrets::grants::Grant;

pub(super) const HOUR_SECS: u64 = 3_600;
pub(super) const DAY_SECS: u64 = 24 * HOUR_SECS;
const MAX_TTL_SECS: u64 = 3_650 * DAY_SECS;
const MAX_TOKENS: usize = 1_000;
/// With this many tokens that a person has created for themselves, a further one replaces one of them.
const MAX_PERSONAL_TOKENS: usize = 10;
const MAX_ROLES: usize = 16;
const MAX_NAME_BYTES: usize = 200;
/// A sign-in with a password has no fixed end, so its logins last as long as those from single sign-on.
const PASSWORD_LOGIN_TTL_SECS: u64 = 8 * HOUR_SECS;

fn no_such_token() -> Status {
    cause!("no token has this id")
        .hint("see `cfgctl token list`")
        .into_status(Code::NotFound)
}

/// Checks the form of a request, and returns the kind of token that it asks for.
fn check_request(request: &pb::CreateTokenRequest) -> Result<Kind, TokenRequestError> {
    let kind = Kind::ALL.into_iter().find(|kind| kind.name() == request.kind);
    let kind = kind.ok_or(TokenRequestError::UnknownKind)?;

    // The user.
    let names_user = !request.user.is_empty();
    if names_user != (kind == Kind::User) {
        return Err(TokenRequestError::UserDoesNotMatchKind);
    }
    if request.user.starts_with(HOST_USER_PREFIX) || request.user.starts_with(USER_PREFIX) {
        return Err(TokenRequestError::ReservedUser);
    }

    // The rights.
    let rights = request.roles.len() + request.prefixes.len();
    if kind == Kind::Member && rights > 0 {
        return Err(TokenRequestError::MemberWithRights);
    }
    if request.write_variables && kind != Kind::Host {
        return Err(TokenRequestError::WriteVariablesWithoutHost);
    }
    let mut names = request
        .roles
        .iter()
        .chain(&request.prefixes)
        .chain([&request.user]);
    let has_bad_name = names.any(|name| name.len() > MAX_NAME_BYTES || name.contains(char::is_control));
    if rights + request.environments.len() > MAX_ROLES || has_bad_name {
        return Err(TokenRequestError::TooManyRolesOrBadName);
    }
    if request
        .prefixes
        .iter()
        .any(|prefix| prefix.is_empty() || prefix.ends_with('*'))
    {
        return Err(TokenRequestError::InvalidPrefix);
    }

    // The times.
    if request.ttl_secs.max(request.forget_after_secs) > MAX_TTL_SECS {
        return Err(TokenRequestError::TtlTooLong);
    }
    if (1..60).contains(&request.forget_after_secs) {
        return Err(TokenRequestError::ForgetAfterTooShort);
    }
    Ok(kind)
}

/// Returns the roles of a token for the user `name`. Roles belong to the user and not to a token, so for an existing
/// user the request must name exactly its roles, or none.
fn roles_for_login(
    state: &State,
    name: &str,
    requested: BTreeSet<String>,
) -> Result<BTreeSet<String>, Status> {
    let Some(user) = state.auth().user(name) else {
        return Ok(requested);
    };
    let held = &user.roles;
    if requested.is_empty() {
        return Ok(held.iter().cloned().collect());
    }
    if !requested.iter().eq(held) {
        return Err(TokenError::UserHasOtherRoles {
            name,
            held,
            requested: &requested,
        }
        .into());
    }
    Ok(requested)
}

/// Returns whether a token has ended with its user. Its record stays until the next user is added.
fn is_of_deleted_user(token: &TokenRecord, state: &State) -> bool {
    token.kind == Kind::User && state.auth().user(&token.user).is_none()
}

/// Makes room for a new token. The tokens that a person has created for themselves count apart from all others.
fn make_room_for_token(records: &mut JoinRecords, new: &TokenRecord) -> Result<(), Status> {
    let is_personal = new.signed_in_at.is_some();
    let shares_limit = |other: &TokenRecord| {
        if is_personal {
            other.signed_in_at.is_some() && other.user == new.user
        } else {
            other.signed_in_at.is_none()
        }
    };
    let counted_together = records.tokens.iter().filter(|(_, other)| shares_limit(other));
    let count = counted_together.clone().count();
    if count >= MAX_TOKENS {
        return Err(TokenError::TooManyTokens { max: MAX_TOKENS }.into());
    }

    // An unused token goes first, because deleting a used one ends its login.
    if is_personal
        && count >= MAX_PERSONAL_TOKENS
        && let Some((id, _)) = counted_together.min_by_key(|(_, other)| (other.uses, other.expires))
    {
        records.tokens.remove(&id.clone());
    }
    Ok(())
}

impl Join {
    /// Creates a token of any kind, for root. It also creates the roles and the user that the token needs.
    pub async fn create_token(&self, request: Request<pb::CreateTokenRequest>) -> Reply<pb::CreatedToken> {
        self.check_joining_enabled()?;
        let args = request.get_ref();
        let caller = request.caller();
        let kind = check_request(args)?;

        let state = self.ctx.read_as_root(&caller).await?;
        let environments = args
            .environments
            .iter()
            .map(|name| secrets::parse_existing_environment(&state, name))
            .collect::<Result<Vec<_>, _>>()?;
        // The predefined roles (viewer, editor and approver) are only added on first use.
        let missing_roles =
            MissingRoles::find(&state, &Vec::from_iter(args.roles.iter().map(String::as_str)))?;
        let is_unknown = |role: &&String| *role != ROOT && missing_roles.auth.role(role).is_none();
        if let Some(role) = args.roles.iter().find(is_unknown) {
            return Err(TokenError::UnknownRole { role }.into());
        }
        // This comes first, because it fails while a member is too old to enforce the role.
        if has_read_only_variables(args, kind) {
            ready_roles::add_read_only_variables(&self.ctx, caller.clone()).await?;
        }
        missing_roles.add(&self.ctx, caller.clone()).await?;

        let roles = if kind == Kind::User {
            let requested = self.roles_for_user(args, &environments).await?;
            let roles = roles_for_login(&state, &args.user, requested)?;
            self.grant_roles(&caller, &args.user, &roles).await?;
            roles
        } else {
            self.roles_for_machine(&caller, args, kind, &environments).await?
        };

        // In the request, 0 asks for the default.
        let or_default = |secs: u64, default| if secs == 0 { default } else { secs };
        let expires = now() + or_default(args.ttl_secs, HOUR_SECS);
        let record = TokenRecord {
            kind,
            user: args.user.clone(),
            roles: roles.into_iter().collect(),
            writes_variables: args.write_variables,
            expires,
            max_uses: if args.reusable {
                None
            } else {
                Some(args.uses.max(1))
            },
            forget_after_secs: or_default(args.forget_after_secs, DAY_SECS),
            // The logins from a reusable token end with it. Other logins have no fixed end.
            logins_end: (args.reusable && kind == Kind::User).then_some(expires),
            ..TokenRecord::default()
        };
        self.add_token(&request, record).await
    }

    /// Creates a token for one login of the caller, who must have signed in as a person. The login ends with that
    /// sign-in.
    pub async fn create_personal_token(
        &self,
        request: Request<pb::OwnTokenRequest>,
    ) -> Reply<pb::CreatedToken> {
        let caller = request.caller();
        // Only a sign-in has an `auth_revision` other than 0. So a login with a certificate cannot prolong itself with
        // a new token. A caller with `roles` is a local process under an access rule, and not a person.
        let is_signed_in = caller.auth_revision != 0 && caller.roles.is_none();
        let user = caller
            .user
            .filter(|user| is_signed_in && !user.starts_with(HOST_USER_PREFIX));
        let user = user.ok_or(TokenError::NotSignedIn)?;

        // These calls are rate-limited, because a flood of them could delay the revocation of a token, which updates
        // the same records. The limiter only counts failures with distinct guesses, so each call is reported as a
        // failure with a random guess.
        let attempt = self.rate_limiter.attempt(&user, &user, rand::random::<u64>());
        let has_succeeded = false;
        attempt.await?.finish(has_succeeded);

        let sign_in_end = request
            .call
            .sign_in_ends
            .get()
            .map_or(now() + PASSWORD_LOGIN_TTL_SECS, |unix_ms| unix_ms / 1_000);
        let record = TokenRecord {
            kind: Kind::User,
            user,
            expires: sign_in_end.min(now() + HOUR_SECS),
            max_uses: Some(1),
            forget_after_secs: DAY_SECS,
            logins_end: Some(sign_in_end),
            signed_in_at: Some(caller.auth_revision),
            ..TokenRecord::default()
        };
        self.add_token(&request, record).await
    }

    /// Gives a record its secret and stores it. The response is the only place where the secret appears.
    async fn add_token<T>(&self, request: &Request<T>, mut record: TokenRecord) -> Reply<pb::CreatedToken> {
        let caller = request.caller();
        // A removed member could forge a sign-in until the rotation of the certificate authority (CA) has shut it out.
        let may_be_forged = caller.auth_revision != 0 && self.sessions_may_be_forged.load(SeqCst);
        record.creator = caller
            .author()
            .map(String::from)
            .or(caller.address)
            .unwrap_or_default();

        let add = |records: &mut JoinRecords| {
            if !record.survives_ca_rotation() && (records.authorities.is_rotating || may_be_forged) {
                return Err(TokenError::CaIsRotating.into());
            }
            make_room_for_token(records, &record)?;

            // A token names the CA by which its holder recognises the cluster. During a rotation, that must be the
            // previous CA, which is the last of the trusted ones, because only it verifies every member.
            let authority = records.authorities.trusted().next_back();
            let authority = authority.ok_or(TokenError::ClusterNotReady)?;
            let endpoints = self.members().iter().map(Address::endpoint).collect();
            let token = Token::new(record.kind, endpoints, authority, rand::random());

            let stored = TokenRecord {
                secret_hash: token.secret_hash(),
                endpoints: token.endpoints.clone(),
                ..record.clone()
            };
            records.tokens.insert(token.id(), stored);
            Ok(token)
        };
        let token = self.update_records(add).await?;

        request.describe(|_| format!("token {} for {} {}", token.id(), record.kind.name(), record.user));
        let info = Some(record.info(&token.id()));
        Ok(Response::new(pb::CreatedToken {
            token: token.expose(),
            info,
        }))
    }

    /// Adds a token with its present roles for each member that follows the restore on `founder`. A repetition changes
    /// nothing.
    pub(super) fn add_tokens_of_returning_members(
        &self,
        records: &mut JoinRecords,
        founder: &Node,
        state: &State,
    ) -> Result<(), Status> {
        let (Some(returning), Some(address)) = (&founder.returning_members, &founder.address) else {
            return Ok(());
        };
        let keychain = self.keychain()?;
        for name in &returning.names {
            let token = keychain
                .token_after_restore(returning.nonce, name, &address.endpoint())
                .map_err(super::status_from_error)?;
            let user = state.auth().user(&format!("{HOST_USER_PREFIX}{name}"));
            records.tokens.entry(token.id()).or_insert_with(|| TokenRecord {
                kind: Kind::Member,
                secret_hash: token.secret_hash(),
                roles: user.map(|user| user.roles.clone()).unwrap_or_default(),
                expires: now() + HOUR_SECS,
                max_uses: Some(1),
                endpoints: token.endpoints.clone(),
                creator: founder.host_user(),
                ..TokenRecord::default()
            });
        }
        Ok(())
    }

    pub async fn list_tokens(
        &self,
        request: Request<pb::ListTokensRequest>,
    ) -> Reply<pb::ListTokensResponse> {
        self.ctx.read_as_root(&request.caller()).await?;
        let (records, state) = self.load_records().await?;
        let valid = records
            .tokens
            .iter()
            .filter(|(_, token)| !is_of_deleted_user(token, &state));
        let tokens = valid.map(|(id, token)| token.info(id)).collect();
        Ok(Response::new(pb::ListTokensResponse { tokens }))
    }

    /// Lets a token last for at least `ttl_secs` from now, also if it has expired. The logins that end with it are
    /// extended too.
    pub async fn extend_token(&self, request: Request<pb::ExtendTokenRequest>) -> Reply<pb::TokenInfo> {
        self.ctx.read_as_root(&request.caller()).await?;
        let pb::ExtendTokenRequest { id, ttl_secs } = request.get_ref();
        let extend = |records: &mut JoinRecords| {
            let token = records.tokens.get_mut(id).ok_or_else(no_such_token)?;
            if !(1..=MAX_TTL_SECS).contains(ttl_secs) {
                return Err(TokenError::InvalidTtl.into());
            }
            if token.signed_in_at.is_some() {
                return Err(TokenError::PersonalTokenNotExtendable.into());
            }

            token.expires = token.expires.max(now() + ttl_secs);
            if token.logins_end.is_some() {
                token.logins_end = Some(token.expires);
            }
            check_usable(token)?;
            Ok(token.info(id))
        };
        let info = self.update_records(extend).await?;
        request.describe(|_| format!("token {id} until {}", info.expires));
        Ok(Response::new(info))
    }

    pub async fn revoke_token(
        &self,
        request: Request<pb::RevokeTokenRequest>,
    ) -> Reply<pb::RevokeTokenResponse> {
        let state = self.ctx.read_as_root(&request.caller()).await?;
        let token = self
            .update_records(|records| {
                records
                    .tokens
                    .remove(&request.get_ref().id)
                    .ok_or_else(no_such_token)
            })
            .await?;
        // The id is logged only once it has proved to be one, because any other text could be a whole token.
        request.describe(|request| format!("token {}", request.id));

        // Logins and forgotten containers may have kept the data keys, and now cannot come back for new ones.
        let mut environments = BTreeSet::new();
        if token.uses > 0 {
            environments = Grant::Decrypt.environments(state.auth(), &token.roles);
            if let Some(user) = state.auth().user(&token.user) {
                environments.extend(Grant::Decrypt.environments(state.auth(), &user.roles));
            }
        }
        let rotation = Some(rotate_keys(&self.ctx, environments, CausedBy::Administrator).await);
        Ok(Response::new(pb::RevokeTokenResponse { rotation }))
    }

    /// Revokes the tokens whose users no longer exist. Otherwise their logins would work again once a user of that name
    /// is added.
    pub async fn revoke_tokens_of_deleted_users(&self) -> Result<(), Status> {
        if self.node().is_err() {
            return Ok(());
        }
        self.update_records(|records| {
            let state = self.ctx.member.state();
            records
                .tokens
                .retain(|_, token| !is_of_deleted_user(token, &state));
            Ok(())
        })
        .await
    }

    /// Creates a user if necessary, and adds roles to it.
    pub(super) async fn grant_roles(
        &self,
        caller: &Caller,
        user: &str,
        roles: &BTreeSet<String>,
    ) -> Result<(), Status> {
        if roles.is_empty() {
            return Err(TokenError::UserWithoutRole.into());
        }

        if self.ctx.member.state().auth().user(user).is_none() {
            // The new user must not inherit the tokens of a deleted one with the same name.
            self.revoke_tokens_of_deleted_users().await?;
            return sign_on::set_user_roles(&self.ctx, (caller, "join token"), user, roles)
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
