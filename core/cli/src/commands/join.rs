//! The commands that change which machines form a cluster: `join`, `leave`, and `cluster create`, `remove` and
//! `rotate-ca`.
//!
//! A machine joins with a token, either as a member, which holds a replica of the store, or as an application host,
//! which only uses it. This host's server does that work itself, and these commands ask it to. Its `RoleResponse` says
//! what it is now, and has a `node` (its name, kind and address in the cluster) only if it has joined one.

mod backup_folder;
mod wording;

use std::fs::File;
use std::time::Duration;

use cfgstore_client::host::HostPaths;
use cfgstore_client::{Address, Client};
use cfgstore_join::local::{self, RoleResponse};
use cfgstore_join::{IdentityFolder, Kind, pb};
use cfgstore_links::Link;
use cfgstore_links::file::read_links_or_empty;
use cfgstore_mirror::{Publisher, PublisherOptions};
use cfgstore_os::Machine;
use serde_json::json;

use crate::arguments::{ClusterCreate, Connection, Join};
use crate::failure::Failure;
use crate::output::Output;
use crate::progress::Progress;
use crate::steps::local::{LocalServer, host_paths, lock_stopped_server, switch_to_store_owner};
use crate::steps::tokens::{create_token, read_token};
use crate::{clients, question};
use cfgstore_site::host_server::expected_paths_and_socket;
use wording::AfterLeaving;

/// How many times `rotate-ca` asks, once a second, whether all members use the new certificate authority (CA).
const MAX_ROTATION_POLLS: usize = 15;

/// Makes this host's store the first member of a cluster, and prints tokens for further machines.
pub async fn create(
    connection: &Connection,
    create: ClusterCreate,
    output: &mut Output,
) -> Result<(), Failure> {
    let request = local::CreateClusterRequest {
        address: create.placement.member_address().unwrap_or_default(),
        name: create.placement.name,
        certificate_secs: create.certificate_ttl,
        keep_users: create.keep_users,
    };
    // No other member can check the address yet, so it must at least belong to this host.
    if request.address.check().is_ok() && !create.nat && !request.address.is_local() {
        return Err(Failure::invalid(wording::address_is_not_local(
            &request.address.host,
        )));
    }

    backup_folder::create_for_store_owner(host_paths(connection)?.data_dir());
    let server = LocalServer::connect(connection).await?;
    let (role, _) = server.change_role("create", &request).await?;

    let token = async |kind: Kind, uses| {
        let request = pb::CreateTokenRequest {
            kind: kind.name().to_owned(),
            uses,
            ..Default::default()
        };
        create_token(&server.0, &request)
            .await
            .map(|created| created.token)
    };
    // Two further members make a cluster of three, which survives the loss of one.
    let member_uses = 2;
    let host_uses = 1;
    let member = token(Kind::Member, member_uses).await?;
    let host = token(Kind::Host, host_uses).await?;

    warn_if_member_is_autostarted(&role, output);
    if !create.nat {
        warn_of_changing_address(&request.address, wording::HOW_TO_MOVE_FIRST_MEMBER, output);
    }

    let name = role.node.unwrap_or_default().name;
    let environments = server.0.environments().await.unwrap_or_default();
    let example = environments.first().map(|environment| environment.name.as_str());
    let text = wording::cluster_created(&name, &request.address.endpoint(), &member, &host, example);
    output.print(
        text,
        json!({ "name": name, "member_token": member, "host_token": host }),
    )
}

/// Joins a cluster. A host that has joined before may do so again, to get other rights or another address.
pub async fn join(connection: &Connection, join: Join, output: &mut Output) -> Result<(), Failure> {
    // `join.token` includes `$CFGSTORE_JOIN_TOKEN`, but not the file in `$CFGSTORE_JOIN_TOKEN_FILE`.
    let is_from_file = join.token.is_none();
    let given = match join.token {
        None => cfgstore_client::join_token::read().transpose()?,
        given => given,
    };
    if is_from_file && given.is_some() {
        crate::stderr::hint(
            "the token is from the file in $CFGSTORE_JOIN_TOKEN_FILE; to paste or pipe another, run `cfgctl join -`",
        );
    }
    let mut request = local::JoinClusterRequest {
        token: read_token(given.as_ref())?.expose(),
        address: join.placement.member_address(),
        name: join.placement.name.clone(),
        keep_rights: join.keep_rights,
        set_aside: join.set_aside,
    };
    let token = request.checked_token()?;

    // If an earlier join has left a damaged CA certificate, the server cannot start. The token restores that file.
    let autostart = false;
    if let Some((paths, _)) = expected_paths_and_socket(&clients::client_options(connection, autostart)?) {
        cfgstore_join::enroll::repair_ca_file(
            &cfgstore_join::IdentityFolder::of_host(paths.data_dir()),
            &token,
        )
        .await?;
    }
    if token.kind == Kind::Member {
        backup_folder::create_for_store_owner(host_paths(connection)?.data_dir());
    }

    // Ignore `$CFGSTORE_JOIN_TOKEN`. A server that this command starts would otherwise join by itself, without these
    // options.
    cfgstore_client::join_token::ignore();
    let progress = Progress::spinner(output, "Joining the cluster");
    let server = LocalServer::connect(connection).await?;
    let before = server.role().await?;
    // Only a member has an address. It keeps the parts of it that the options do not name.
    let present_address = before.node.and_then(|node| node.address);
    let was_member = present_address.is_some();
    request.address = join.placement.address_with(&present_address.unwrap_or_default());
    let (role, changed) = server.change_role("join", &request).await?;
    drop(progress);

    for warning in &changed.warnings {
        output.warn(&format!("warning: {warning}"));
    }
    warn_if_member_is_autostarted(&role, output);
    let node = role.node.unwrap_or_default();
    warn_of_environments_not_in_cluster(&server.0, &node.name, output).await;
    if let Some(address) = &node.address {
        warn_of_changing_address(address, wording::HOW_TO_MOVE_JOINED_MEMBER, output);
    }

    let mut text = wording::host_joined(&node, &changed, was_member);
    let affects_members = was_member || node.kind == Kind::Member;
    if affects_members && server.0.members().await.is_ok_and(|list| list.members.len() == 2) {
        text.push_str(wording::ADD_THIRD_MEMBER);
    }
    let json = json!({
        "name": node.name,
        "kind": node.kind,
        "granted": changed.granted,
        "revoked": changed.revoked,
    });
    output.print(text, json)
}

/// Warns if a member in a container is known by its IP address, which a restart may change. `commands` is the remedy.
fn warn_of_changing_address(address: &cfgstore_join::Address, commands: &str, output: &mut Output) {
    let is_ip = address
        .host
        .parse()
        .is_ok_and(|ip: std::net::IpAddr| !ip.is_loopback());
    if Machine::detect() == Machine::Container && is_ip && address.is_local() {
        output.warn(&wording::address_may_change(&address.host, commands));
    }
}

/// Warns of the environments that this host had in its own store, and that the cluster does not give to it. The host's
/// saved copies keep serving their variables.
async fn warn_of_environments_not_in_cluster(client: &Client, host: &str, output: &mut Output) {
    let Some((paths, _)) = expected_paths_and_socket(client.options()) else {
        return;
    };
    let folder = cfgstore_link_values::disk::SavedFolder::for_current_process(&paths);
    for name in folder.environments() {
        let is_served_from_copy = matches!(folder.read(&name), Ok(Some(copy)) if copy.stands_in.is_some());
        if is_served_from_copy && client.environment(&name).await.is_err() {
            output.warn(&wording::environment_not_in_cluster(&name, host));
        }
    }
}

/// Takes this host out of its cluster. With `force`, that works even if the cluster or this host's server does not
/// answer.
pub async fn leave(
    connection: &Connection,
    force: bool,
    yes: bool,
    output: &mut Output,
) -> Result<(), Failure> {
    // A server that this command starts must not join with `$CFGSTORE_JOIN_TOKEN`.
    cfgstore_client::join_token::ignore();
    let autostart = false;
    let options = clients::client_options(connection, autostart)?;
    // With --force, no server is started: this disk may be a clone of another machine's, and the server would act as
    // that machine. Nor is one started on a host that has not joined, where it would create an empty store.
    let may_start = !force && options.host_paths().has_joined();
    let is_local = matches!(options.address, Address::Embedded | Address::Unix(_));

    let (server, node) = match LocalServer::open(connection, may_start).await {
        Ok(server) => {
            let node = server.role().await?.node;
            (LeavingServer::Running(server), node)
        }
        Err(failure) => {
            // The server does not answer. With --force, the command edits its files instead, as the user who owns them.
            let paths = switch_to_store_owner(connection)?;
            if !(is_local && paths.has_joined()) {
                return Err(failure);
            } else if !force {
                return Err(failure.with_hint("if the server cannot start, add --force"));
            }
            let node = IdentityFolder::of_host(paths.data_dir()).node()?;
            let _lock = lock_stopped_server(&paths)?;
            (LeavingServer::Stopped { paths, _lock }, Some(node))
        }
    };

    // A link ties a directory of PHP code on this host to an environment, from which that code gets its variables.
    let links = read_links_or_empty();
    if node.is_some() {
        confirm_leaving(&links, yes, output)?;
    }

    let (after, changed) = match &server {
        LeavingServer::Stopped { paths, .. } => {
            local::commit_leave(paths.data_dir())?;
            remove_mirrors(paths);
            (AfterLeaving::AwaitsStart, Default::default())
        }
        // A server that still has a node afterwards has joined again, with a token from its own environment.
        LeavingServer::Running(server) => match server
            .change_role("leave", &local::LeaveClusterRequest { force })
            .await?
        {
            (RoleResponse { node: None, .. }, changed) => (AfterLeaving::OwnStore, changed),
            (_, changed) => (AfterLeaving::JoinedAgain, changed),
        },
    };

    let Some(node) = node else {
        return output.print("This host is in no cluster.".to_owned(), json!({ "left": false }));
    };
    let text = wording::host_left(&node, after, &changed, force);
    output.print(text, json!({ "left": true, "name": node.name }))
}

/// The server of a host that leaves its cluster.
enum LeavingServer {
    Running(LocalServer),
    /// The command changes the server's files itself. The lock keeps the server from starting meanwhile.
    Stopped {
        paths: HostPaths,
        _lock: File,
    },
}

/// Says what stops working on this host, and asks the user of a terminal whether to go on.
fn confirm_leaving(links: &[Link], yes: bool, output: &mut Output) -> Result<(), Failure> {
    for link in links {
        output.warn(&wording::link_loses_environment(link));
    }
    if !yes && question::is_typed_at_shell() {
        output.warn(wording::LEAVING_LOSES_KEYS);
        question::require_confirmation("Leave the cluster?")?;
    }
    Ok(())
}

/// Removes the copies of the cluster's keys from shared memory. The server of a retired machine never starts again to
/// replace them.
fn remove_mirrors(paths: &HostPaths) {
    for link in paths.filtered_links().into_iter().chain([paths.mirror_link()]) {
        if link.exists() {
            // The host has left already, so a copy that cannot be removed does not fail the command.
            let _ = Publisher::open(PublisherOptions::linked(link)).and_then(Publisher::remove);
        }
    }
}

/// Warns if a member was started on demand by a client program, and so runs as that program's user.
fn warn_if_member_is_autostarted(role: &RoleResponse, output: &mut Output) {
    if role.is_autostarted && role.node.as_ref().is_some_and(|node| node.kind == Kind::Member) {
        output.warn(wording::MEMBER_IS_NO_SERVICE);
    }
}

/// Removes another machine from the cluster, by its name.
pub async fn remove(client: &Client, name: String, output: &mut Output) -> Result<(), Failure> {
    let members_before = client.members().await?.members.len();
    let removed = client
        .remove_node(&pb::RemoveNodeRequest { name: name.clone() })
        .await?;

    if !removed.linked_environments.is_empty() {
        let environments = cfgstore_common::join_abbreviated(removed.linked_environments.clone());
        output.warn(&wording::removal_breaks_sites(&name, &environments));
    }
    let rotation = crate::print::rotation::to_json(&wording::rotation_after_removal(&removed));
    let text = wording::machine_removed(&name, &removed, members_before);
    output.print(
        text,
        json!({ "removed": name, "was_member": removed.was_member, "rotation": rotation }),
    )
}

/// Replaces the cluster's certificate authority, and waits for the members to drop the old one.
pub async fn rotate_ca(client: &Client, output: &mut Output) -> Result<(), Failure> {
    let mut waiting_for = client
        .rotate_ca(&pb::RotateCaRequest { only_report: false })
        .await?
        .waiting_for;
    for _ in 0..MAX_ROTATION_POLLS {
        if let Ok(report) = client.rotate_ca(&pb::RotateCaRequest { only_report: true }).await {
            waiting_for = report.waiting_for;
        }
        // Sleep even if no member is awaited any more, because they need about a second to act on the last report.
        tokio::time::sleep(Duration::from_secs(1)).await;
        if waiting_for.is_empty() {
            return output.print(wording::ROTATED.to_owned(), json!({ "rotated": true }));
        }
    }
    Err(Failure::unconfirmed(wording::rotation_is_unfinished(
        &waiting_for,
    )))
}
