//! Users and roles in etcd's buckets.
//!
//! - `auth` has the byte `authEnabled` and the integer `authRevision`.
//! - `authUsers` maps a name to an `authpb.User`.
//! - `authRoles` maps a name to an `authpb.Role`.
//!
//! The token secret is not saved, so a backup cannot be used to forge tokens.

use cfgstore_store::{Auth, AuthItem, Permission, PermissionKind, Role, Secret, User};

use crate::content::{Entries, Field, each_field, put_bytes, put_number};

pub(crate) const BUCKET_AUTH: &[u8] = b"auth";
pub(crate) const BUCKET_USERS: &[u8] = b"authUsers";
pub(crate) const BUCKET_ROLES: &[u8] = b"authRoles";

pub(crate) const ENABLED: &[u8] = b"authEnabled";
pub(crate) const REVISION: &[u8] = b"authRevision";

/// Returns the names and the contents of the three buckets.
pub(crate) fn buckets(auth: &Auth) -> [(&'static [u8], Entries); 3] {
    let mut status = Entries::new();
    if auth.is_enabled() {
        status.push((ENABLED.to_vec(), vec![1]));
    }
    if auth.revision() > 1 {
        status.push((REVISION.to_vec(), auth.revision().to_be_bytes().to_vec()));
    }
    let users = auth
        .users()
        .map(|(name, user)| (name.into(), encode_user(name, user)));
    let roles = auth
        .roles()
        .map(|(name, role)| (name.into(), encode_role(name, role)));
    [
        (BUCKET_AUTH, status),
        (BUCKET_USERS, users.collect()),
        (BUCKET_ROLES, roles.collect()),
    ]
}

fn encode_user(name: &str, user: &User) -> Vec<u8> {
    let (mut out, mut options) = (Vec::new(), Vec::new());
    put_bytes(1, name.as_bytes(), &mut out);
    match &user.password_hash {
        Some(hash) => put_bytes(2, hash.expose(), &mut out),
        None => put_number(1, 1, &mut options),
    }
    for role in &user.roles {
        put_bytes(3, role.as_bytes(), &mut out);
    }
    // Some versions of etcd expect the options to be present even if they are empty.
    prost::encoding::bytes::encode(4, &options, &mut out);
    out
}

fn encode_role(name: &str, role: &Role) -> Vec<u8> {
    let mut out = Vec::new();
    put_bytes(1, name.as_bytes(), &mut out);
    for permission in role.permissions() {
        let mut message = Vec::new();
        put_number(1, permission.kind as i64, &mut message);
        put_bytes(2, &permission.key, &mut message);
        put_bytes(3, &permission.range_end, &mut message);
        put_bytes(2, &message, &mut out);
    }
    out
}

/// Decodes a user. etcd does not record when a password was set, so the file's auth revision is assumed.
pub(crate) fn decode_user(name: &[u8], bytes: &[u8], auth_revision: u64) -> Option<AuthItem> {
    let (mut hash, mut options): (&[u8], &[u8]) = (&[], &[]);
    let mut roles = Vec::new();
    each_field(bytes, |field| match field {
        Field::Bytes(2, found) => hash = found,
        Field::Bytes(3, role) => roles.push(role),
        Field::Bytes(4, found) => options = found,
        _ => {}
    })?;
    let mut no_password = false;
    each_field(options, |field| {
        no_password |= matches!(field, Field::Number(1, 1..))
    })?;
    let user = User {
        password_hash: (!no_password).then(|| Secret::new(hash)),
        password_revision: auth_revision,
        roles: roles.into_iter().map(text).collect::<Option<_>>()?,
    };
    Some(AuthItem::User(text(name)?, user))
}

pub(crate) fn decode_role(name: &[u8], bytes: &[u8]) -> Option<AuthItem> {
    let mut messages = Vec::new();
    each_field(bytes, |field| {
        if let Field::Bytes(2, message) = field {
            messages.push(message);
        }
    })?;
    let mut permissions = Vec::new();
    for message in messages {
        let (mut number, mut key, mut range_end) = (0, Vec::new(), Vec::new());
        each_field(message, |field| match field {
            Field::Number(1, found) => number = found,
            Field::Bytes(2, found) => key = found.to_vec(),
            Field::Bytes(3, found) => range_end = found.to_vec(),
            _ => {}
        })?;
        // etcd stores permissions of unknown kinds, which grant nothing, and older versions store empty keys,
        // which newer ones reject. Dropping both never widens a role.
        let kind = PermissionKind::ALL
            .into_iter()
            .find(|&kind| kind as i64 == number);
        if let Some(kind) = kind
            && !key.is_empty()
        {
            permissions.push(Permission {
                kind,
                key: key.into(),
                range_end: range_end.into(),
            });
        }
    }
    Some(AuthItem::Role(text(name)?, permissions))
}

fn text(bytes: &[u8]) -> Option<String> {
    String::from_utf8(bytes.to_vec()).ok()
}
