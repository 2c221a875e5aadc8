//! `cfgctl env grant`, `revoke` and `access`.

use cfgstore_client::environment::Name;
use cfgstore_client::{Client, ErrorKind, cause};
use cfgstore_common::listed;
use cfgstore_join::{HOST_USER_PREFIX, pb};
use cfgstore_links::file::readable_links;
use pb::local_reader::Kind;
use serde_json::{Value, json};

use crate::arguments::env::Grants;
use crate::failure::Failure;
use crate::joined::Joined;
use crate::output::Output;
use crate::print::tokens;
use crate::steps::check;
use cfgstore_site::host_server::HostServer;

/// Who may do what, as a table and as JSON.
#[derive(Default)]
struct Listing {
    rows: Vec<[String; 2]>,
    json: serde_json::Map<String, Value>,
}

impl Listing {
    fn of_grants(grants: pb::SecretGrants) -> Listing {
        let (hosts, agents): (Vec<_>, _) = grants
            .agents
            .into_iter()
            .partition(|it| it.starts_with(HOST_USER_PREFIX));
        let hosts = hosts
            .iter()
            .map(|it| it[HOST_USER_PREFIX.len()..].to_owned())
            .collect();
        let mut listing = Listing::default();
        listing.add("hosts", "decrypt", "host", hosts);
        listing.add("agents", "decrypt", "agents of the user", agents);
        listing.add(
            "roles",
            "decrypt",
            "access rules with the role",
            grants.rule_roles,
        );
        listing.add("reveal_users", "reveal", "user", grants.reveal_users);
        listing.add("reveal_roles", "reveal", "role", grants.reveal_roles);
        listing
    }

    fn row(&mut self, right: &str, who: String) {
        self.rows.push([right.to_owned(), who]);
    }

    fn add(&mut self, field: &str, right: &str, kind: &str, names: Vec<String>) {
        names
            .iter()
            .for_each(|name| self.row(right, format!("{kind} {name}")));
        self.json.insert(field.to_owned(), names.into());
    }

    fn add_readers(&mut self, readers: pb::SecretReaders) {
        self.add(
            "administrators",
            "reveal",
            "administrator",
            readers.administrators,
        );
        self.add("members", "decrypt", "member", readers.members);
        self.add(
            "unreported_hosts",
            "unknown",
            "the unix users of the silent, older or crowded host",
            readers.unreported_hosts,
        );
        let mut unix_users = Vec::new();
        for pb::UnixReader {
            host,
            reader,
            decrypts,
        } in readers.unix_users
        {
            let (reader, right) = (
                reader.unwrap_or_default(),
                if decrypts { "decrypt" } else { "reveal" },
            );
            self.row(right, format!("{} on {host}", describe(&reader)));
            let kind = reader.kind().as_str_name().to_lowercase();
            unix_users.push(json!({ "host": host, "kind": kind, "name": reader.name, "users": reader.users, "may": right }));
        }
        for token in &readers.tokens {
            let (owner, creator) = (format!("{} {}", token.kind, token.user), tokens::creator(token));
            let right = if token.kind == "user" { "reveal" } else { "decrypt" };
            self.row(
                right,
                format!(
                    "token {} ({}), created by {creator}, until {}",
                    token.id,
                    owner.trim_end(),
                    tokens::expiry(token)
                ),
            );
        }
        for invitation in &readers.invitations {
            self.row(
                "reveal",
                format!(
                    "invitation for {}, created by {}",
                    invitation.user, invitation.invited_by
                ),
            );
        }
        let invitations = readers
            .invitations
            .iter()
            .map(|it| json!({ "user": it.user, "creator": it.invited_by }));
        self.json.insert("unix_users".into(), unix_users.into());
        self.json.insert(
            "tokens".into(),
            readers.tokens.iter().map(tokens::to_json).collect(),
        );
        self.json.insert("invitations".into(), invitations.collect());
    }

    async fn print(mut self, client: &Client, output: &mut Output) -> Result<(), Failure> {
        if output.is_json() {
            return Ok(output.json(&self.json)?);
        }
        self.row("reveal", "role root".to_owned());
        self.rows.sort_by(|one, other| one[0].cmp(&other[0]));
        output.table(
            "",
            [["MAY", "WHO"].map(String::from)].into_iter().chain(self.rows),
        )?;
        if !client.identity().await?.auth_enabled {
            output.warn("warning: authentication is disabled, so users of a member's socket need no grant, and others get no key");
        }
        Ok(())
    }
}

fn describe(reader: &pb::LocalReader) -> String {
    let name = &reader.name;
    match reader.kind() {
        Kind::User | Kind::Owner => format!("unix user {name}"),
        Kind::Pool => format!("pool {name}"),
        Kind::Group if reader.users.is_empty() => format!("unix group {name}"),
        Kind::Group => format!("unix group {name} ({})", reader.users.join(", ")),
        Kind::Everybody => "every unix user".to_owned(),
    }
}

/// Makes a change, if there is one, and returns all grants.
async fn grants_after(
    client: &Client,
    environment: &Name,
    grants: Option<pb::SecretGrants>,
    revoke: bool,
) -> Result<Listing, Failure> {
    let request = pb::GrantSecretsRequest {
        environment: environment.to_string(),
        grants,
        revoke,
    };
    let done = client.grant_secrets(&request).await?;
    if !done.linking_hosts.is_empty() {
        check::print(&[format!(
            "{environment} is linked on {}, whose sites fail without its secrets; `cfgctl env grant` undoes this",
            listed(done.linking_hosts)
        )]);
    }
    Ok(Listing::of_grants(done.grants.unwrap_or_default()))
}

pub async fn list(client: &Client, environment: &Name, output: &mut Output) -> Result<(), Failure> {
    let mut listing = grants_after(client, environment, None, false).await?;
    let request = pb::ListReadersRequest {
        environment: environment.to_string(),
    };
    match client.secret_readers(&request).await {
        Err(error) if error.kind == ErrorKind::Unsupported => {
            output.warn(
                "warning: this server is too old to list administrators, members, unix users and tokens",
            );
        }
        readers => listing.add_readers(readers?),
    }
    listing.print(client, output).await?;
    if let Some(server) = HostServer::of(client.options()).await {
        for warning in server.exposures_of(environment, &readable_links()) {
            output.warn(&format!("warning: {warning}"));
        }
    }
    Ok(())
}

/// Grants and history outlive an environment, so a new one inherits those of a deleted one with its name.
pub async fn warn_of_inheritance(client: &Client, environment: &Name) {
    let mut rows = grants_after(client, environment, None, false)
        .await
        .unwrap_or_default()
        .rows;
    let request = pb::ListReadersRequest {
        environment: environment.to_string(),
    };
    let tokens = client.secret_readers(&request).await.unwrap_or_default().tokens;
    let is_for_it = |role: &String| {
        role.strip_suffix(environment.as_str())
            .is_some_and(|it| it.ends_with(':'))
    };
    rows.extend(
        tokens
            .iter()
            .filter(|it| it.roles.iter().any(is_for_it))
            .map(|it| ["decrypt".to_owned(), format!("token {}", it.id)]),
    );
    if !rows.is_empty() {
        let grants = listed(rows.into_iter().map(|[right, who]| format!("{who} may {right}")));
        check::print(&[format!(
            "{environment} has the grants of a deleted environment of this name: {grants}; remove them with `cfgctl env revoke`"
        )]);
    }
    warn_of_old_secrets(client, environment).await;
}

/// Whoever may reveal an environment's secrets may also reveal those in its history.
pub async fn warn_of_old_secrets(client: &Client, environment: &Name) {
    let folder = environment.folder();
    let request = pb::RedactRequest {
        key: folder.clone().into(),
        dry_run: true,
        secrets: true,
    };
    if client
        .redact(&request, "")
        .await
        .is_ok_and(|it| it.kept_secrets.is_some() && it.values > 0)
    {
        check::print(&[format!(
            "the history has the secrets of the deleted {environment}, for whoever may reveal an environment of this name; `cfgctl redact {folder} --secrets` destroys them"
        )]);
    }
}

pub async fn change(
    client: &Client,
    asked: Grants,
    revoke: bool,
    output: &mut Output,
) -> Result<(), Failure> {
    let hosts = asked.host.iter().map(|it| format!("{HOST_USER_PREFIX}{it}"));
    let mut grants = pb::SecretGrants {
        agents: hosts.chain(asked.agent).collect(),
        rule_roles: asked.role,
        reveal_users: asked.reveal,
        reveal_roles: asked.reveal_role,
    };
    if grants == pb::SecretGrants::default() {
        let node = Joined::of(client)
            .await
            .filter(Joined::is_member)
            .and_then(|it| it.folder.node().ok());
        let nobody = || {
            let hint = "add --host, --role or --reveal; a single host's programs need no grant unless they have an access rule";
            Failure::invalid(cause!("the grant names nobody").hint(hint))
        };
        grants.agents.push(node.ok_or_else(nobody)?.host_user());
    }
    let (environment, had_keys) = (
        &asked.environment,
        grants.agents.len() + grants.rule_roles.len() > 0,
    );
    grants_after(client, environment, Some(grants), revoke)
        .await?
        .print(client, output)
        .await?;
    if revoke && had_keys {
        output.warn(&format!(
            "warning: a program may have kept the keys. Run `cfgctl env rotate {environment}`, change the passwords, and \
             check `cfgctl env access {environment}` for tokens that still grant them"
        ));
    }
    Ok(())
}
