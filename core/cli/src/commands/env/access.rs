//! `cfgctl env grant`, `revoke` and `access`: change and show who can get at an environment's secrets.
//!
//! There are two rights. A host or an agent that may *decrypt* gets the encryption keys, so that its programs can open
//! the secrets themselves. A user who may *reveal* can ask the store for the plaintext.
//!
//! A *grant* gives one of these rights for one environment. An *access rule* gives roles to unix users of a host.

use cfgstore_client::environment::Name;
use cfgstore_client::{Client, cause};
use cfgstore_common::join_abbreviated;
use cfgstore_join::{HOST_USER_PREFIX, pb};
use cfgstore_links::file::read_links_or_empty;
use pb::local_reader::Kind;
use serde_json::{Value, json};

use super::wording::access::{AccessNote, AccessWarning};
use crate::arguments::env::Grants;
use crate::failure::Failure;
use crate::joined::JoinedHost;
use crate::output::Output;
use crate::print::{rotation, tokens};
use cfgstore_site::host_server::HostServer;

/// Who has which right to the secrets. It is built both as a table and as JSON, and printed as one of them.
#[derive(Default)]
struct AccessList {
    /// Each row has a right and its holder.
    rows: Vec<[String; 2]>,
    json: serde_json::Map<String, Value>,
}

impl AccessList {
    fn of_grants(grants: pb::SecretGrants) -> AccessList {
        // A host that has joined the cluster logs in as a user whose name has a fixed prefix.
        let (host_users, agents): (Vec<_>, _) = grants
            .agents
            .into_iter()
            .partition(|user| user.starts_with(HOST_USER_PREFIX));
        let hosts = host_users
            .iter()
            .map(|user| user[HOST_USER_PREFIX.len()..].to_owned())
            .collect();

        let mut list = AccessList::default();
        list.add_holders("hosts", "decrypt", "host", hosts);
        list.add_holders("agents", "decrypt", "agents of the user", agents);
        list.add_holders(
            "roles",
            "decrypt",
            "access rules with the role",
            grants.rule_roles,
        );
        list.add_holders("reveal_users", "reveal", "user", grants.reveal_users);
        list.add_holders("reveal_roles", "reveal", "role", grants.reveal_roles);
        list
    }

    fn add_row(&mut self, right: &str, who: String) {
        self.rows.push([right.to_owned(), who]);
    }

    /// Adds holders of one `right`. For example, `add_holders("hosts", "decrypt", "host", ["web1"])` adds the row
    /// `decrypt host web1`, and the JSON field `"hosts": ["web1"]`.
    fn add_holders(&mut self, field: &str, right: &str, kind: &str, names: Vec<String>) {
        for name in &names {
            self.add_row(right, format!("{kind} {name}"));
        }
        self.json.insert(field.to_owned(), names.into());
    }

    /// Adds those who can get at the secrets without a grant of their own.
    fn add_readers(&mut self, readers: pb::SecretReaders) {
        self.add_holders(
            "administrators",
            "reveal",
            "administrator",
            readers.administrators,
        );
        self.add_holders("members", "decrypt", "member", readers.members);
        self.add_holders(
            "unreported_hosts",
            "unknown",
            "the unix users of the silent or crowded host",
            readers.unreported_hosts,
        );
        self.add_unix_users(readers.unix_users);

        for token in &readers.tokens {
            let owner = format!("{} {}", token.kind, token.user);
            let creator = tokens::creator_name(token);
            let right = if token.kind == "user" { "reveal" } else { "decrypt" };
            let who = format!(
                "token {} ({}), created by {creator}, until {}",
                token.id,
                owner.trim_end(),
                tokens::format_expiry(token)
            );
            self.add_row(right, who);
        }
        let tokens = readers.tokens.iter().map(tokens::to_json);
        self.json.insert("tokens".into(), tokens.collect());

        let mut invitations = Vec::new();
        for invitation in &readers.invitations {
            let who = format!(
                "invitation for {}, created by {}",
                invitation.user, invitation.invited_by
            );
            self.add_row("reveal", who);
            invitations.push(json!({ "user": invitation.user, "creator": invitation.invited_by }));
        }
        self.json.insert("invitations".into(), invitations.into());
    }

    fn add_unix_users(&mut self, unix_readers: Vec<pb::UnixReader>) {
        let mut objects = Vec::new();
        for unix_reader in unix_readers {
            let host = unix_reader.host;
            let reader = unix_reader.reader.unwrap_or_default();
            let right = if unix_reader.decrypts { "decrypt" } else { "reveal" };
            self.add_row(right, format!("{} on {host}", describe_reader(&reader)));

            let kind = reader.kind().as_str_name().to_lowercase();
            objects.push(json!({
                "host": host, "kind": kind, "name": reader.name, "users": reader.users, "may": right,
            }));
        }
        self.json.insert("unix_users".into(), objects.into());
    }

    async fn print(mut self, client: &Client, output: &mut Output) -> Result<(), Failure> {
        if output.is_json() {
            return Ok(output.json(&self.json)?);
        }

        // The role root needs no grant.
        self.add_row("reveal", "role root".to_owned());
        self.rows
            .sort_by(|[right, _], [other_right, _]| right.cmp(other_right));
        let head = ["MAY", "WHO"].map(String::from);
        output.table("", [head].into_iter().chain(self.rows))?;

        if !client.identity().await?.auth_enabled {
            output.warn(&AccessNote::AuthDisabled.to_string());
        }
        Ok(())
    }
}

fn describe_reader(reader: &pb::LocalReader) -> String {
    let name = &reader.name;
    match reader.kind() {
        Kind::User | Kind::Owner => format!("unix user {name}"),
        Kind::Pool => format!("pool {name}"),
        Kind::Group if reader.users.is_empty() => format!("unix group {name}"),
        Kind::Group => format!("unix group {name} ({})", reader.users.join(", ")),
        Kind::Everybody => "every unix user".to_owned(),
    }
}

/// Returns the environment's grants, by sending a request that changes none.
async fn read_grants(client: &Client, environment: &Name) -> Result<AccessList, Failure> {
    let revoke = false;
    let (list, _) = update_grants(client, environment, None, revoke).await?;
    Ok(list)
}

/// Adds or revokes `grants`, if there are any, and returns all grants that then exist, and the rotated keys.
async fn update_grants(
    client: &Client,
    environment: &Name,
    grants: Option<pb::SecretGrants>,
    revoke: bool,
) -> Result<(AccessList, Option<pb::KeyRotation>), Failure> {
    let request = pb::GrantSecretsRequest {
        environment: environment.to_string(),
        grants,
        revoke,
    };
    let response = client.grant_secrets(&request).await?;

    if !response.linking_hosts.is_empty() {
        AccessWarning::RevokedWhileLinked {
            environment,
            hosts: response.linking_hosts,
        }
        .print();
    }
    Ok((
        AccessList::of_grants(response.grants.unwrap_or_default()),
        response.rotation,
    ))
}

/// `cfgctl env access ENV`.
pub async fn print_access_list(
    client: &Client,
    environment: &Name,
    output: &mut Output,
) -> Result<(), Failure> {
    let mut listing = read_grants(client, environment).await?;
    let request = pb::ListReadersRequest {
        environment: environment.to_string(),
    };
    listing.add_readers(client.secret_readers(&request).await?);
    listing.print(client, output).await?;

    // This host's own setup may let one site read the secrets of another.
    if let Some(server) = HostServer::discover(client.options()).await {
        for warning in server.find_exposures_of(environment, &read_links_or_empty()) {
            output.warn(&format!("warning: {warning}"));
        }
    }
    Ok(())
}

/// Warns of the grants, tokens and old secrets that a new environment has inherited. These outlive a deleted
/// environment, and so apply to a new one of the same name. Errors are ignored, because this only warns.
pub async fn warn_of_inherited_grants(client: &Client, environment: &Name) {
    let granted = read_grants(client, environment).await;
    let mut rows = granted.unwrap_or_default().rows;

    let request = pb::ListReadersRequest {
        environment: environment.to_string(),
    };
    let tokens = client.secret_readers(&request).await.unwrap_or_default().tokens;
    // Such a role has a name like `cfgstore:decrypt:shop/prod`.
    let is_role_for_environment = |role: &String| {
        role.strip_suffix(environment.as_str())
            .is_some_and(|start| start.ends_with(':'))
    };
    for token in tokens {
        if token.roles.iter().any(is_role_for_environment) {
            rows.push(["decrypt".to_owned(), format!("token {}", token.id)]);
        }
    }

    if !rows.is_empty() {
        let grants = join_abbreviated(rows.into_iter().map(|[right, who]| format!("{who} may {right}")));
        AccessWarning::InheritedGrants { environment, grants }.print();
    }
    warn_of_old_secrets(client, environment).await;
}

/// Warns if the history still has the secrets of a deleted environment. Whoever may reveal the secrets of a new
/// environment with that name may reveal the old ones too.
pub async fn warn_of_old_secrets(client: &Client, environment: &Name) {
    let folder = environment.folder();
    // A dry run of `cfgctl redact --secrets` counts the old secrets, and destroys nothing.
    let request = pb::RedactRequest {
        key: folder.clone().into(),
        dry_run: true,
        secrets: true,
    };
    let preview = client.redact(&request, "").await;
    if preview.is_ok_and(|preview| preview.values > 0) {
        AccessWarning::OldSecretsInHistory { environment, folder }.print();
    }
}

/// `cfgctl env grant`.
pub async fn grant(client: &Client, arguments: Grants, output: &mut Output) -> Result<(), Failure> {
    let revoke = false;
    change_grants(client, arguments, revoke, output).await
}

/// `cfgctl env revoke`.
pub async fn revoke(client: &Client, arguments: Grants, output: &mut Output) -> Result<(), Failure> {
    let revoke = true;
    change_grants(client, arguments, revoke, output).await
}

/// Adds or revokes the grants that the arguments name, and prints all grants.
async fn change_grants(
    client: &Client,
    arguments: Grants,
    revoke: bool,
    output: &mut Output,
) -> Result<(), Failure> {
    let environment = &arguments.environment;
    let host_users = arguments
        .host
        .iter()
        .map(|host| format!("{HOST_USER_PREFIX}{host}"));
    let mut grants = pb::SecretGrants {
        agents: host_users.chain(arguments.agent).collect(),
        rule_roles: arguments.role,
        reveal_users: arguments.reveal,
        reveal_roles: arguments.reveal_role,
    };
    // Without any names in the arguments, the grant is for this host.
    if grants == pb::SecretGrants::default() {
        grants.agents.push(local_host_user(client).await?);
    }
    let concerns_decryption = !grants.agents.is_empty() || !grants.rule_roles.is_empty();

    let (mut list, rotation) = update_grants(client, environment, Some(grants), revoke).await?;
    if !revoke || !concerns_decryption {
        return list.print(client, output).await;
    }

    let rotation = rotation.unwrap_or_else(|| rotation::not_attempted(vec![environment.to_string()]));
    list.json.insert("rotation".into(), rotation::to_json(&rotation));
    list.print(client, output).await?;
    let outcome = rotation::describe(&rotation);
    if !outcome.is_empty() {
        output.warn(outcome.trim_start());
        output.warn(&AccessNote::TokensMayRemain { environment }.to_string());
    }
    Ok(())
}

/// Returns the user for a grant that names nobody. On a member of a cluster, that is the member's own host. Elsewhere
/// such a grant is an error.
async fn local_host_user(client: &Client) -> Result<String, Failure> {
    if let Some(joined) = JoinedHost::of(client).await
        && joined.is_member()
        && let Ok(node) = joined.folder.node()
    {
        return Ok(node.host_user());
    }

    let hint = "add --host, --role or --reveal; a single host's programs need no grant unless they have an access rule";
    Err(Failure::invalid(cause!("the grant names nobody").hint(hint)))
}
