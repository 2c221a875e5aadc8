//! `cfgctl auth`, `cfgctl user` and `cfgctl role`.

use std::os::unix::fs::MetadataExt;

use bytes::Bytes;
use cfgstore_client::host::HostPaths;
use cfgstore_client::{
    Access, Address, Client, Error, ErrorCode, ErrorKind, Permission, Secret, SecuritySettings, cause,
};
use serde_json::json;

use crate::arguments::{AuthCommand, Connection, PermissionKeys, RoleCommand, Security, UserCommand};
use crate::clients::client_options;
use crate::failure::Failure;
use crate::output::Output;
use crate::prefixes::Subtree;
use crate::security::new_password;
use crate::steps::left_behind::describe_remaining_access;
use crate::steps::lost_schedules::SchedulesOfUser;
use crate::value::{to_line, to_text};

const ROOT: &str = "root";
/// The smallest key, and also the end of a range that has no end.
const UNBOUNDED: &[u8] = b"\0";

pub async fn auth(connection: &Connection, command: AuthCommand, output: &mut Output) -> Result<(), Failure> {
    // On the wrong host, or before the member's start, `init` must not create a store and report success.
    let may_start = !connection.no_start && !matches!(command, AuthCommand::Init { .. });
    let client = &Client::new(client_options(connection, may_start)?)?;
    match command {
        AuthCommand::Init { with_password } => init(client, with_password, output).await,
        AuthCommand::Enable => {
            client.grant_root_role().await?;
            client.enable_auth().await?;
            if matches!(client.options().address, Address::Embedded | Address::Unix(_)) {
                eprintln!(
                    "cfgctl: note: on the host of a store, root and the unix user that runs cfgstored keep all \
                     rights without a password. If applications run as that user, give cfgstored a user of its \
                     own; see docs/other/local-access.md"
                );
            }
            warn_of_group(client, output);
            output.print("Authentication Enabled".to_owned(), json!({ "enabled": true }))
        }
        AuthCommand::Disable => {
            client.disable_auth().await?;
            let remarks = match client.status().await {
                Ok(status) => Vec::from_iter(
                    status
                        .warnings
                        .into_iter()
                        .map(|warning| (warning.code, warning.message)),
                ),
                Err(error) => vec![(error.code, error.message)],
            };
            if let Some((_, remark)) = remarks
                .iter()
                .find(|(code, _)| *code == Some(ErrorCode::AuthDisabled))
            {
                output.warn(&format!("warning: {remark}"));
            }
            output.print("Authentication Disabled".to_owned(), json!({ "enabled": false }))
        }
        AuthCommand::Status => {
            let status = client.auth_status().await?;
            output.print(
                format!(
                    "Authentication Status: {}\nAuthRevision: {}",
                    status.enabled, status.revision
                ),
                json!({ "enabled": status.enabled, "auth_revision": status.revision }),
            )
        }
    }
}

/// The group of a store's directory, to which the packages add PHP's user, has access only without authentication.
fn warn_of_group(client: &Client, output: &mut Output) {
    let paths = match &client.options().address {
        Address::Embedded => client.options().host_paths(),
        Address::Unix(socket) => HostPaths::new(socket.with_file_name("")),
        _ => return,
    };
    let is_shared = (paths.data_dir().metadata()).is_ok_and(|it| it.mode() & 0o010 != 0);
    if is_shared && paths.lock().exists() && paths.rule_links().is_empty() {
        output.warn(&format!(
            "warning: other unix users, such as PHP's, now need credentials, --unix-user in their link, or an access rule. Add a line such as \
             `user:www-data=ROLE` to {} and restart cfgstored, or undo this with `cfgctl auth disable`",
            paths.rules().display()
        ));
    }
}

/// Each step accepts that an earlier or a concurrent run has taken it.
async fn init(client: &Client, with_password: bool, output: &mut Output) -> Result<(), Failure> {
    // A root without a password can never get one, and its owner must not find that out in an emergency.
    let check_no_password_is_lost = || -> Result<(), Failure> {
        if !with_password {
            return Ok(());
        }
        let message = cause!("authentication is enabled, but no password was set, because root exists")
            .hint("for a login with a password, run `cfgctl user add admin` and `cfgctl user grant-role admin root`");
        Err(Error::new(ErrorKind::Conflict, message).into())
    };
    if client.auth_status().await?.enabled {
        check_no_password_is_lost()?;
        let text = "Authentication is enabled already; nothing was changed".to_owned();
        return output.print(text, json!({ "enabled": true, "root_created": false }));
    }
    let password = with_password.then(|| new_password(ROOT)).transpose()?;
    if password
        .as_ref()
        .is_some_and(|password| password.expose().is_empty())
    {
        return Err(Failure::invalid(
            "the password is empty, so anybody could log in as root; nothing was changed".to_owned(),
        ));
    }
    let is_created = match client.add_user(ROOT, password.as_ref()).await {
        Err(error) if error.kind == ErrorKind::Conflict => false,
        added => added.map(|()| true)?,
    };
    client.grant_root_role().await?;
    client.enable_auth().await?;
    warn_of_group(client, output);
    if !is_created {
        check_no_password_is_lost()?;
    }
    let root = match is_created {
        true => "User root created",
        false => "User root exists, and was kept with its login",
    };
    output.print(
        format!("{root}\nAuthentication Enabled"),
        json!({ "enabled": true, "root_created": is_created }),
    )
}

/// Refuses the password of a login where it is evidently meant as the new password.
pub fn check_password_options(command: &UserCommand, given: &Security) -> Result<(), Failure> {
    let remedy = match command {
        UserCommand::Add {
            no_password: false, ..
        } => "on standard input, or with --new-user-password",
        UserCommand::Passwd { .. } => "on standard input",
        _ => return Ok(()),
    };
    let option = match (&given.password, &given.password_file) {
        (Some(_), _) => "--password",
        (None, Some(_)) => "--password-file",
        (None, None) => return Ok(()),
    };
    if given.user.is_some() || SecuritySettings::from_environment().user.is_some() {
        return Ok(());
    }
    Err(Failure::invalid(
        cause!("{option} is for the login with --user, and does not set a password")
            .hint(format!("give the new password {remedy}")),
    ))
}

pub async fn user(client: &Client, command: UserCommand, output: &mut Output) -> Result<(), Failure> {
    match command {
        UserCommand::Add {
            user,
            no_password,
            new_user_password,
        } => {
            let given = user.expose();
            let (user, password) = match given.split_once(':') {
                _ if no_password || new_user_password.is_some() => (given, new_user_password),
                Some((user, "")) => (user, Some(new_password(user)?)),
                Some((user, password)) => (user, Some(Secret::new(password))),
                None => (given, Some(new_password(given)?)),
            };
            client.add_user(user, password.as_ref()).await?;
            output.print(format!("User {user} created"), json!({ "added": user }))
        }
        UserCommand::Delete { user } => {
            let roles = client.user_roles(&user).await.unwrap_or_default();
            let schedules = SchedulesOfUser::find(client, &user).await;
            client.delete_user(&user).await?;
            schedules.warn_that_they_are_lost(output);
            let left = describe_remaining_access(client, &user, roles.iter().any(|it| it == ROOT)).await;
            output.print(
                format!("User {user} deleted"),
                json!({ "deleted": user, "left_behind": left }),
            )?;
            left.iter().for_each(|it| output.warn(&format!("warning: {it}")));
            Ok(())
        }
        UserCommand::Get { user } => {
            let roles = client.user_roles(&user).await?;
            let listed = to_line(roles.join(" ").as_bytes());
            output.print(
                format!("User: {user}\nRoles: {listed}"),
                json!({ "user": user, "roles": roles }),
            )
        }
        UserCommand::List => print_names("users", &client.users().await?, output),
        UserCommand::ChangePassword => change_own_password(client, output).await,
        UserCommand::Passwd { user } => {
            let password = new_password(&user)?;
            let schedules = SchedulesOfUser::find(client, &user).await;
            client.change_password(&user, &password).await?;
            schedules.warn_that_they_are_lost(output);
            if password.expose().is_empty() {
                output.warn("warning: the password is empty, so the user cannot log in with it");
            }
            output.print("Password updated".to_owned(), json!({ "updated": user }))
        }
        UserCommand::GrantRole { user, role } => {
            client.grant_role(&user, &role).await?;
            output.print(
                format!("Role {role} is granted to user {user}"),
                json!({ "user": user, "granted": role }),
            )
        }
        UserCommand::RevokeRole { user, role } => {
            client.revoke_role(&user, &role).await?;
            output.print(
                format!("Role {role} is revoked from user {user}"),
                json!({ "user": user, "revoked": role }),
            )
        }
    }
}

async fn change_own_password(client: &Client, output: &mut Output) -> Result<(), Failure> {
    let Some(login) = &client.options().credentials else {
        let hint = "add --user NAME, or set another user's password with `cfgctl user passwd NAME`";
        return Err(Failure::invalid(
            cause!("you are not logged in with a password").hint(hint),
        ));
    };
    let request = cfgstore_join::pb::ChangePasswordRequest {
        old_password: login.password.read()?.expose().to_owned(),
        new_password: new_password(&login.user)?.expose().to_owned(),
    };
    let schedules = SchedulesOfUser::find(client, &login.user).await;
    client.change_own_password(&request).await?;
    schedules.warn_that_they_are_lost(output);
    output.print("Password updated".to_owned(), json!({ "updated": login.user }))
}

pub async fn role(client: &Client, command: RoleCommand, output: &mut Output) -> Result<(), Failure> {
    match command {
        RoleCommand::Add { role } => {
            client.add_role(&role).await?;
            output.print(format!("Role {role} created"), json!({ "added": role }))
        }
        RoleCommand::Delete { role } => {
            client.delete_role(&role).await?;
            output.print(format!("Role {role} deleted"), json!({ "deleted": role }))
        }
        RoleCommand::Get { role } => {
            let permissions = client.role_permissions(&role).await?;
            let mut lines = vec![format!("Role {role}")];
            lines.extend(permissions.iter().map(describe));
            let permissions: Vec<_> = permissions.iter().map(to_json).collect();
            output.print(
                lines.join("\n"),
                json!({ "role": role, "permissions": permissions }),
            )
        }
        RoleCommand::List => print_names("roles", &client.roles().await?, output),
        RoleCommand::GrantPermission { role, access, keys } => {
            let name = keys.key.clone();
            for permission in permissions(access, keys)? {
                client.grant_permission(&role, &permission).await?;
            }
            crate::steps::paths::warn_if_field_path(Some(client), name.as_bytes(), output).await;
            output.print(format!("Role {role} updated"), json!({ "updated": role }))
        }
        RoleCommand::RevokePermission { role, keys } => {
            revoke(client, &role, keys).await?;
            output.print(format!("Role {role} updated"), json!({ "updated": role }))
        }
    }
}

fn print_names(field: &str, names: &[String], output: &mut Output) -> Result<(), Failure> {
    if output.is_json() {
        return Ok(output.json(&json!({ field: names }))?);
    }
    Ok(names
        .iter()
        .try_for_each(|name| output.line(&to_line(name.as_bytes())))?)
}

/// Revokes a permission. One that is stored for the very prefix, as etcd's clients grant it, is matched first.
async fn revoke(client: &Client, role: &str, keys: PermissionKeys) -> Result<(), Failure> {
    let literal = Permission::prefix(Access::ReadWrite, &keys.key);
    let mut revoked = permissions(Access::ReadWrite, keys)?;
    if revoked.len() > 1 {
        let stored = client.role_permissions(role).await?;
        let is_stored = |wanted: &Permission| {
            stored
                .iter()
                .any(|held| held.key == wanted.key && held.range_end == wanted.range_end)
        };
        revoked.retain(is_stored);
        // If nothing is stored, the server words the error.
        if is_stored(&literal) || revoked.is_empty() {
            revoked = vec![literal];
        }
    }
    for Permission { key, range_end, .. } in revoked {
        client.revoke_permission(role, key, range_end).await?;
    }
    Ok(())
}

/// Returns the permissions that the arguments mean. A subtree needs two, one for its key and one for its folder.
fn permissions(access: Access, keys: PermissionKeys) -> Result<Vec<Permission>, Failure> {
    let mut permission = Permission::prefix(access, &keys.key);
    match keys.end {
        Some(end) => permission.range_end = end.into(),
        None if keys.prefix => {
            if let Some(subtree) = Subtree::of_prefix(keys.key.as_bytes()) {
                permission.range_end = Bytes::new();
                return Ok(vec![permission, Permission::prefix(access, subtree.folder())]);
            }
        }
        None if keys.from_key => permission.range_end = UNBOUNDED.into(),
        None if keys.key.is_empty() => {
            return Err(Failure::invalid(
                cause!("the key is empty").hint("add --prefix to select all keys"),
            ));
        }
        None => permission.range_end = Bytes::new(),
    }
    Ok(vec![permission])
}

fn access_name(access: Access) -> &'static str {
    match access {
        Access::Read => "read",
        Access::Write => "write",
        Access::ReadWrite => "readwrite",
    }
}

fn describe(permission: &Permission) -> String {
    let (access, key) = (access_name(permission.access), to_line(&permission.key));
    match (&permission.key[..], &permission.range_end[..]) {
        (b"" | UNBOUNDED, UNBOUNDED) => format!("{access}: all keys"),
        (_, UNBOUNDED) => format!("{access}: all keys from {key}"),
        (_, b"") => format!("{access}: key {key}"),
        (start, _) if *permission == Permission::prefix(permission.access, start) => {
            format!("{access}: prefix {key}")
        }
        (_, end) => format!("{access}: range [{key}, {})", to_line(end)),
    }
}

fn to_json(permission: &Permission) -> serde_json::Value {
    let mut json = json!({ "access": access_name(permission.access) });
    for (field, key) in [("key", &permission.key), ("range_end", &permission.range_end)] {
        json[field] = to_text(key).0.into();
        if std::str::from_utf8(key).is_err() {
            json[format!("{field}_encoding")] = "base64".into();
        }
    }
    json
}
