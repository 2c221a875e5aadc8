//! `cfgctl join` and `leave`, and the commands of `cfgctl cluster` that change a cluster.

mod backup_folder;

use std::time::Duration;

use cfgstore_client::{Address, Client};
use cfgstore_join::local::{self, Role};
use cfgstore_join::{Folder, Kind, pb};
use cfgstore_links::file::readable_links;
use cfgstore_mirror::{Publisher, PublisherOptions};
use cfgstore_os::Machine;
use serde_json::json;

use crate::arguments::{ClusterCreate, Connection, Join};
use crate::failure::Failure;
use crate::output::Output;
use crate::progress::Progress;
use crate::steps::local::{LocalServer, become_owner, host_paths, lock_stopped};
use crate::{clients, input, question};
use cfgstore_site::host_server::expected_place;

const ROTATION_POLLS: usize = 15;
const TWO_MEMBERS: &str = "\nOnly one of the two remaining members votes, so add a third soon.";
const FORMER_MEMBER: &str = "\nIts disk still has the data and the CA's key. Unless you erase it, run `cfgctl cluster rotate-ca`.\n\
     They are in set-aside/ in its data directory, and in its backups. That folder may also have the master key of the\n\
     secrets, which `cfgctl env rotate --master FILE` replaces.";

/// A member has the master key, which also opens the data keys that `env rotate ENV` adds.
fn known_secrets(environments: &[String], was_member: bool) -> Option<String> {
    let rotation = match was_member {
        true => "`cfgctl env rotate --master FILE` after the rotation of the CA",
        false => "`cfgctl env rotate` for each",
    };
    (!environments.is_empty()).then(|| format!(
        "\nIt could decrypt the secrets of {}. Unless you erase its disk, run {rotation}, and then change the passwords.",
        environments.join(", ")
    ))
}

pub async fn create(
    connection: &Connection,
    create: ClusterCreate,
    output: &mut Output,
) -> Result<(), Failure> {
    let request = local::Create {
        address: create.placement.member_address().unwrap_or_default(),
        name: create.placement.name,
        certificate_secs: create.certificate_ttl,
        keep_users: create.keep_users,
    };
    // No other member can check it yet.
    if request.address.check().is_ok() && !create.nat && !request.address.is_local() {
        return Err(Failure::invalid(format!(
            "{} is not an address of this host; correct --address, or add --nat if it is forwarded here",
            request.address.host
        )));
    }
    backup_folder::prepare(host_paths(connection)?.data_dir());
    let server = LocalServer::connect(connection).await?;
    let (role, _) = server.switch("create", &request).await?;
    let token = async |kind: Kind, uses| {
        let request = pb::CreateTokenRequest {
            kind: kind.name().to_owned(),
            uses,
            ..Default::default()
        };
        server.0.create_token(&request).await.map(|created| created.token)
    };
    let (member, host) = (token(Kind::Member, 2).await?, token(Kind::Host, 1).await?);
    warn_of_rights(&role, output);
    if !create.nat {
        warn_of_changing_address(
            &request.address,
            "`cfgctl backup create` and `cfgctl backup restore --address NAME`",
            output,
        );
    }
    let (name, options) = (role.node.unwrap_or_default().name, Machine::this().join_options());
    let mut text = format!(
        "This host is the cluster's member {name}, at {}.\n\n\
         To add two more members, run this on each:\n  sudo cfgctl join {member}{options}\n\n\
         To add an application host, which may read and write all keys:\n  sudo cfgctl join {host}\n\n\
         These tokens are secret, and expire in an hour. `cfgctl token create` prints more.",
        request.address.endpoint()
    );
    if let Some(environment) = server.0.environments().await.unwrap_or_default().first() {
        text.push_str(&format!(
            "\nFor a machine whose programs need secrets, add an option such as `--env {}`.",
            environment.name
        ));
    }
    output.print(
        Machine::this().fit(&text),
        json!({ "name": name, "member_token": member, "host_token": host }),
    )
}

pub async fn join(connection: &Connection, join: Join, output: &mut Output) -> Result<(), Failure> {
    let mut request = local::Join {
        token: input::token(join.token.expose())?.expose(),
        address: join.placement.member_address(),
        name: join.placement.name.clone(),
        keep_rights: join.keep_rights,
        set_aside: join.set_aside,
    };
    let token = request.checked_token()?;
    if let Some((paths, _)) = expected_place(&clients::options(connection, false)?) {
        cfgstore_join::enroll::repair_trust(&cfgstore_join::Folder::of_host(paths.data_dir()), &token)
            .await?;
    }
    if token.kind == Kind::Member {
        backup_folder::prepare(host_paths(connection)?.data_dir());
    }
    // A server that this command starts must not join by itself, without these options.
    cfgstore_client::join_token::ignore();
    let progress = Progress::spinner(output, "Joining the cluster");
    let server = LocalServer::connect(connection).await?;
    let before = server.role().await?;
    if before.node.is_some() && !before.can_rejoin {
        output.warn("warning: the running cfgstored is too old to change this host's rights; restart it after its upgrade");
    }
    let present = before.node.and_then(|it| it.address);
    let was_member = present.is_some();
    request.address = join.placement.address_with(&present.unwrap_or_default());
    let (role, changed) = server.switch("join", &request).await?;
    drop(progress);
    changed
        .warnings
        .iter()
        .for_each(|it| output.warn(&format!("warning: {it}")));
    warn_of_rights(&role, output);
    let node = role.node.unwrap_or_default();
    warn_of_brought(&server.0, &node.name, output).await;
    if let Some(address) = &node.address {
        warn_of_changing_address(
            address,
            "`cfgctl join TOKEN --address NAME` with a new token",
            output,
        );
    }
    let mut text = match &node.address {
        Some(address) => format!(
            "This host is the cluster's member {}, at {}.",
            node.name,
            address.endpoint()
        ),
        None => format!("This host is the cluster's application host {}.", node.name),
    };
    for (what, roles) in [("granted", &changed.granted), ("revoked", &changed.revoked)] {
        if !roles.is_empty() {
            text.push_str(&format!("\nRoles {what}: {}", roles.join(", ")));
        }
    }
    let lost = changed
        .revoked
        .iter()
        .filter_map(|it| it.strip_prefix("cfgstore:decrypt:"));
    let lost = Vec::from_iter(lost.map(str::to_owned));
    text.extend(known_secrets(&lost, was_member && node.kind == Kind::Host));
    if was_member && node.kind == Kind::Host {
        text.push_str(FORMER_MEMBER);
    }
    if (was_member || node.kind == Kind::Member)
        && server.0.members().await.is_ok_and(|list| list.members.len() == 2)
    {
        text.push_str("\nAdd a third member, so that the cluster survives the loss of any one.");
    }
    output.print(text, json!({ "name": node.name, "kind": node.kind, "granted": changed.granted, "revoked": changed.revoked }))
}

fn warn_of_changing_address(address: &cfgstore_join::Address, commands: &str, output: &mut Output) {
    let is_ip = address
        .host
        .parse()
        .is_ok_and(|it: std::net::IpAddr| !it.is_loopback());
    if Machine::this() == Machine::Container && is_ip && address.is_local() {
        output.warn(&format!(
            "warning: the cluster knows this member as {}, but a container may get another IP address at each start; unless this one is fixed, run {commands}, where NAME is the container's name in DNS",
            address.host
        ));
    }
}

/// Prints the steps that move each linked environment of a former single host into the cluster.
async fn warn_of_brought(client: &Client, host: &str, output: &mut Output) {
    let Some((paths, _)) = expected_place(client.options()) else {
        return;
    };
    let folder = cfgstore_link_fallback::Folder::own(&paths);
    for name in folder.environments() {
        if folder
            .read(&name)
            .is_ok_and(|it| it.is_some_and(|copy| copy.stands_in.is_some()))
            && client.environment(&name).await.is_err()
        {
            output.warn(&format!(
                "warning: the cluster does not give {name} to this host, so its sites keep their present values. If the cluster lacks it, \
                 run the first command here and the others on a member, and then delete the file:\n    \
                 sudo cfgctl env export {name} --host-copy -o moved.env\n    \
                 sudo cfgctl env import {name} moved.env\n    \
                 sudo cfgctl env grant {name} --host {host}"
            ));
        }
    }
}

pub async fn leave(connection: &Connection, force: bool, output: &mut Output) -> Result<(), Failure> {
    cfgstore_client::join_token::ignore();
    let options = clients::options(connection, false)?;
    // A server that this command starts would serve a copied disk's cluster, or create a store where there is none.
    let starts = !force && options.host_paths().has_joined();
    let server = LocalServer::open(connection, starts).await;
    let is_local = matches!(options.address, Address::Embedded | Address::Unix(_));
    let (server, stopped, node) = match server {
        Ok(server) => {
            let node = server.role().await?.node;
            (Some(server), None, node)
        }
        Err(failure) => {
            let paths = become_owner(connection)?;
            if !(is_local && paths.has_joined()) {
                return Err(failure);
            } else if !force {
                return Err(failure.with_hint("if the server cannot start, add --force"));
            }
            let node = Folder::of_host(paths.data_dir()).node()?;
            (None, Some((lock_stopped(&paths)?, paths)), Some(node))
        }
    };
    let linked = readable_links();
    for link in linked.iter().filter(|_| node.is_some()) {
        output.warn(&format!(
            "warning: PHP in {:?} fails without {}; import it here, or run `cfgctl env unlink`",
            link.directory,
            link.environment()
        ));
    }
    if node.is_some() && question::is_typed_at_shell() {
        output.warn("warning: this host's programs lose the cluster's keys and their locks");
        question::confirm_warning("Leave the cluster?")?;
    }
    if let Some((_, paths)) = &stopped {
        local::commit_leave(paths.data_dir())?;
        // The server of a retired machine never starts again to replace them.
        for link in paths
            .filtered_links()
            .into_iter()
            .chain([paths.mirror_link()])
            .filter(|it| it.exists())
        {
            let _ = Publisher::open(PublisherOptions::linked(link)).and_then(Publisher::remove);
        }
    }
    let later = format!(
        "This takes effect when the server starts: {}.",
        Machine::this().start()
    );
    let (state, changed) = match &server {
        None => (&*later, Default::default()),
        Some(server) => match server.switch("leave", &local::Leave { force }).await? {
            (Role { node: None, .. }, changed) => ("It now has an empty store of its own.", changed),
            (_, changed) => (
                "It has joined with the CFGSTORE_JOIN_TOKEN of its server, as a new host.",
                changed,
            ),
        },
    };
    let Some(node) = node else {
        return output.print("This host is in no cluster.".to_owned(), json!({ "left": false }));
    };
    let mut text = format!("This host has left its cluster. {state}");
    if force && node.members.iter().any(|it| Some(it) != node.address.as_ref()) {
        text.push_str(&format!(
            "\nUnless this machine is a copy of {0}, run `cfgctl cluster remove {0}` on a member.",
            node.name
        ));
    }
    if node.kind == Kind::Member && node.members.len() > 1 {
        text.push_str(FORMER_MEMBER);
    }
    text.extend((!force && node.kind == Kind::Member && node.members.len() == 3).then_some(TWO_MEMBERS));
    text.extend(known_secrets(&changed.environments, node.kind == Kind::Member));
    output.print(text, json!({ "left": true, "name": node.name }))
}

fn warn_of_rights(role: &Role, output: &mut Output) {
    if role.is_autostarted && role.node.as_ref().is_some_and(|node| node.kind == Kind::Member) {
        output.warn(
            "warning: this member was started by a program, not as a service. PHP that runs as the same user can \
             administer the whole cluster, and after a reboot the member is down until a program uses it",
        );
    }
}

pub async fn remove(client: &Client, name: String, output: &mut Output) -> Result<(), Failure> {
    let members = client.members().await?.members.len();
    let removed = client
        .remove_node(&pb::RemoveNodeRequest { name: name.clone() })
        .await?;
    let mut text = format!("Removed {name}. Its programs can no longer read or write.");
    if !removed.linked_environments.is_empty() {
        let names = cfgstore_common::listed(removed.linked_environments.clone());
        output.warn(&format!(
            "warning: the sites of {names} on {name} fail once it learns of this, until it joins again"
        ));
    }
    if removed.was_member {
        text.push_str(FORMER_MEMBER);
    }
    if removed.was_member && members == 3 {
        text.push_str(TWO_MEMBERS);
    }
    text.extend(known_secrets(&removed.environments, removed.was_member));
    if !removed.usable_token.is_empty() {
        text.push_str(&format!(
            "\nIts token still works. To revoke it, run `cfgctl token revoke {}`.",
            removed.usable_token
        ));
    }
    output.print(text, json!({ "removed": name, "was_member": removed.was_member }))
}

pub async fn rotate_ca(client: &Client, output: &mut Output) -> Result<(), Failure> {
    let mut waiting_for = client
        .rotate_ca(&pb::RotateCaRequest { only_report: false })
        .await?
        .waiting_for;
    for _ in 0..ROTATION_POLLS {
        if let Ok(report) = client.rotate_ca(&pb::RotateCaRequest { only_report: true }).await {
            waiting_for = report.waiting_for;
        }
        // Members take this long to act on the last report, too.
        tokio::time::sleep(Duration::from_secs(1)).await;
        if waiting_for.is_empty() {
            let text = "The members use the new CA. Application hosts and logins follow by themselves.\n\
                Member tokens are no longer valid, and neither are sign-ins, unless the members use --auth-token jwt: then replace its key.\n\
                If the old CA has leaked, also replace the other tokens.\n\
                The members now take a backup. Copy it away, because hosts do not follow a new machine that restores an older one.";
            return output.print(text.to_owned(), json!({ "rotated": true }));
        }
    }
    Err(Failure::unconfirmed(format!(
        "the old CA is still trusted, because the rotation waits for {}; it finishes once each is started or removed",
        waiting_for.join(", ")
    )))
}
