//! Encodes and decodes users, roles and the commands that change them. The parent module documents the
//! formats.

use bytes::Bytes;

use super::input::{DecodeError, DecodeReason, Input};
use super::{flags, put_bytes, put_count, put_optional, put_strings};
use crate::auth::{Auth, AuthCommand, AuthItem, Permission, PermissionKind, Role, Secret, User};

const ENABLE: u8 = 1;
const DISABLE: u8 = 2;
const INIT_TOKEN_SECRET: u8 = 3;
const USER_ADD: u8 = 4;
const USER_DELETE: u8 = 5;
const USER_CHANGE_PASSWORD: u8 = 6;
const USER_GRANT_ROLE: u8 = 7;
const USER_REVOKE_ROLE: u8 = 8;
const ROLE_ADD: u8 = 9;
const ROLE_DELETE: u8 = 10;
const ROLE_GRANT_PERMISSION: u8 = 11;
const ROLE_REVOKE_PERMISSION: u8 = 12;
const RESET_TOKEN_SECRET: u8 = 13;

pub(super) fn put_auth_command(command: &AuthCommand, out: &mut Vec<u8>) {
    let mut put = |operation: u8, fields: &[&[u8]]| {
        out.push(operation);
        fields.iter().for_each(|field| put_bytes(out, field));
    };
    match command {
        AuthCommand::Enable => put(ENABLE, &[]),
        AuthCommand::Disable => put(DISABLE, &[]),
        AuthCommand::ResetTokenSecret => put(RESET_TOKEN_SECRET, &[]),
        AuthCommand::InitTokenSecret { secret } => put(INIT_TOKEN_SECRET, &[secret.expose()]),
        AuthCommand::UserAdd { name, password_hash } => {
            put(USER_ADD, &[name.as_bytes()]);
            put_optional_secret(password_hash.as_ref(), out);
        }
        AuthCommand::UserDelete { name } => put(USER_DELETE, &[name.as_bytes()]),
        AuthCommand::UserChangePassword { name, password_hash } => {
            put(USER_CHANGE_PASSWORD, &[name.as_bytes(), password_hash.expose()]);
        }
        AuthCommand::UserGrantRole { name, role } => {
            put(USER_GRANT_ROLE, &[name.as_bytes(), role.as_bytes()])
        }
        AuthCommand::UserRevokeRole { name, role } => {
            put(USER_REVOKE_ROLE, &[name.as_bytes(), role.as_bytes()])
        }
        AuthCommand::RoleAdd { role } => put(ROLE_ADD, &[role.as_bytes()]),
        AuthCommand::RoleDelete { role } => put(ROLE_DELETE, &[role.as_bytes()]),
        AuthCommand::RoleGrantPermission { role, permission } => {
            put(ROLE_GRANT_PERMISSION, &[role.as_bytes()]);
            put_permission(permission, out);
        }
        AuthCommand::RoleRevokePermission { role, key, range_end } => {
            put(ROLE_REVOKE_PERMISSION, &[role.as_bytes(), key, range_end]);
        }
    }
}

pub(super) fn put_auth_status(auth: &Auth, out: &mut Vec<u8>) {
    out.push(flags([auth.is_enabled()]));
    out.extend_from_slice(&auth.revision().to_le_bytes());
    put_optional_secret(auth.token_secret(), out);
}

pub(super) fn put_user(name: &str, user: &User, out: &mut Vec<u8>) {
    put_bytes(out, name.as_bytes());
    put_optional_secret(user.password_hash.as_ref(), out);
    out.extend_from_slice(&user.password_revision.to_le_bytes());
    put_strings(out, &user.roles);
}

pub(super) fn put_role(name: &str, role: &Role, out: &mut Vec<u8>) {
    put_bytes(out, name.as_bytes());
    put_count(out, role.permissions().len());
    for permission in role.permissions() {
        put_permission(permission, out);
    }
}

fn put_permission(permission: &Permission, out: &mut Vec<u8>) {
    out.push(permission.kind as u8);
    put_bytes(out, &permission.key);
    put_bytes(out, &permission.range_end);
}

fn put_optional_secret(secret: Option<&Secret>, out: &mut Vec<u8>) {
    put_optional(out, secret.map(Secret::expose));
}

impl Input<'_> {
    pub(super) fn auth_command(&mut self) -> Result<AuthCommand, DecodeError> {
        Ok(match self.u8()? {
            ENABLE => AuthCommand::Enable,
            DISABLE => AuthCommand::Disable,
            RESET_TOKEN_SECRET => AuthCommand::ResetTokenSecret,
            INIT_TOKEN_SECRET => AuthCommand::InitTokenSecret {
                secret: self.secret()?,
            },
            USER_ADD => AuthCommand::UserAdd {
                name: self.string()?,
                password_hash: self.optional_secret()?,
            },
            USER_DELETE => AuthCommand::UserDelete { name: self.string()? },
            USER_CHANGE_PASSWORD => AuthCommand::UserChangePassword {
                name: self.string()?,
                password_hash: self.secret()?,
            },
            USER_GRANT_ROLE => AuthCommand::UserGrantRole {
                name: self.string()?,
                role: self.string()?,
            },
            USER_REVOKE_ROLE => AuthCommand::UserRevokeRole {
                name: self.string()?,
                role: self.string()?,
            },
            ROLE_ADD => AuthCommand::RoleAdd { role: self.string()? },
            ROLE_DELETE => AuthCommand::RoleDelete { role: self.string()? },
            ROLE_GRANT_PERMISSION => AuthCommand::RoleGrantPermission {
                role: self.string()?,
                permission: self.permission()?,
            },
            ROLE_REVOKE_PERMISSION => AuthCommand::RoleRevokePermission {
                role: self.string()?,
                key: Bytes::copy_from_slice(self.bytes()?),
                range_end: Bytes::copy_from_slice(self.bytes()?),
            },
            found => {
                let of = "auth command";
                return self.fail(self.offset() - 1, DecodeReason::UnknownNumber { of, found });
            }
        })
    }

    pub(super) fn auth_status(&mut self) -> Result<AuthItem, DecodeError> {
        let [enabled] = self.flags()?;
        Ok(AuthItem::Status {
            enabled,
            revision: self.u64()?,
            token_secret: self.optional_secret()?,
        })
    }

    pub(super) fn user(&mut self) -> Result<AuthItem, DecodeError> {
        let name = self.string()?;
        let user = User {
            password_hash: self.optional_secret()?,
            password_revision: self.u64()?,
            roles: self.list(Input::string)?,
        };
        Ok(AuthItem::User(name, user))
    }

    pub(super) fn role(&mut self) -> Result<AuthItem, DecodeError> {
        Ok(AuthItem::Role(self.string()?, self.list(Input::permission)?))
    }

    fn permission(&mut self) -> Result<Permission, DecodeError> {
        Ok(Permission {
            kind: self.one_of("kind of permission", &PermissionKind::ALL)?,
            key: Bytes::copy_from_slice(self.bytes()?),
            range_end: Bytes::copy_from_slice(self.bytes()?),
        })
    }

    fn secret(&mut self) -> Result<Secret, DecodeError> {
        self.bytes().map(Secret::new)
    }

    fn optional_secret(&mut self) -> Result<Option<Secret>, DecodeError> {
        Ok(self.optional()?.map(Secret::new))
    }
}
