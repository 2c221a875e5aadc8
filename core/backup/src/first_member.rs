//! Makes this machine the first member of a cluster that is restored from a backup.
//!
//! The restored cluster begins with one member, and the others join it again. That member needs the cluster's CA, and a
//! name and an address at which the application hosts find it. The restore is refused while the old cluster still
//! works, because there would then be two.

use std::net::TcpListener;

use cfgstore_client::{Error, Result};
use cfgstore_join::{Address, IdentityFolder, Keychain, Node, enroll};
use cfgstore_os::data_dir::Stage;
use tokio::task::JoinSet;

use crate::restore::invalid;
use crate::{Manifest, Overview};

/// How many former members a restore takes over from earlier restores.
const MAX_EARLIER_MEMBERS: usize = 32;

/// The operator's options for the member's name and address.
pub struct Placement {
    /// Its name.
    pub name: Option<String>,
    /// Its address, if any part of that was given. The host may be empty.
    pub address: Option<Address>,
    /// The ports for clients and for members, where they were given.
    pub ports: [Option<u16>; 2],
}

/// Writes the member's identity into the directory in which the restore is staged. Returns its name and address as
/// text, or `None` if the backup is of a single host, which needs no identity.
///
/// `cluster_id` is that of the store in the backup, and `present` describes the store that this machine has now.
pub async fn prepare(
    backup: &Manifest,
    cluster_id: u64,
    present: &Overview,
    placement: Placement,
) -> Result<Option<String>> {
    if backup.is_manual_cluster {
        let text = "this cluster was set up with flags; run `cfgctl snapshot restore` for each member";
        return Err(invalid(text));
    }
    let own = IdentityFolder::of_host(&present.data_dir);
    // `node` is this machine's record of its name, its address and its cluster. It is empty on a new machine.
    let node = own.node().unwrap_or_default();

    // Choose the keychain, which holds the cluster's CAs and their keys. This machine's keychain is preferred if it
    // contains the backup's newest CA, because it is then at least as new. If neither the machine nor the backup has a
    // usable keychain, the backup is of a single host.
    let newest_ca_of_backup = backup
        .keychain
        .as_ref()
        .and_then(|keychain| keychain.authorities.certificates().next());
    let is_at_least_as_new = |keychain: &Keychain| match newest_ca_of_backup {
        Some(ca_of_backup) => keychain.authorities.certificates().any(|ca| ca == ca_of_backup),
        // The backup is from before `cluster create`, and has no CA. The own keychain fits if it is of the same store.
        None => [present.cluster_id, node.cluster_id].contains(&cluster_id),
    };
    let own_keychain = own.keychain().ok().filter(is_at_least_as_new);
    let Some(keychain) = own_keychain.or(backup.keychain.clone()) else {
        check_single_host(&own, &placement)?;
        return Ok(None);
    };

    let (name, address) = name_and_address(backup, &node, placement)?;
    let staged = IdentityFolder::of_host(&Stage::Restore.path(&present.data_dir));
    // Found a cluster: write the identity of its first member.
    staged.found(&name, address.clone(), &keychain)?;

    // The new member remembers which machines belonged to the cluster before the restore.
    let mut first = staged.node()?;
    let of_earlier_restores = node.former_members.iter().take(MAX_EARLIER_MEMBERS);
    for other in known_members(backup, &node).chain(of_earlier_restores) {
        if *other != address && !first.former_members.contains(other) {
            first.former_members.push(other.clone());
        }
    }
    first.machines_before_restore.clone_from(&present.machines);
    staged.save_node(&first)?;

    check_majority(&staged, backup, &node, present).await?;
    Ok(Some(format!("{name} at {}", address.endpoint())))
}

/// Fails unless this machine can take the backup of a single host.
fn check_single_host(own: &IdentityFolder, placement: &Placement) -> Result<()> {
    if placement.address.is_some() {
        let text = "a single host's backup takes no address; run `cfgctl cluster create` afterwards";
        return Err(invalid(text));
    }
    if own.has_node() {
        let text = "this backup of a single host would take this host out of its cluster; restore one of the cluster";
        return Err(invalid(text));
    }
    Ok(())
}

/// Returns the members that this machine knows, and those in the backup. An address may occur twice.
fn known_members<'a>(backup: &'a Manifest, node: &'a Node) -> impl Iterator<Item = &'a Address> {
    let of_backup = backup.members.iter().map(|(_, address)| address);
    node.members.iter().chain(of_backup)
}

/// Completes the operator's options from the member that this machine is or replaces.
fn name_and_address(backup: &Manifest, node: &Node, placement: Placement) -> Result<(String, Address)> {
    let given_address = placement.address.filter(|address| !address.host.is_empty());
    let [given_port, given_peer_port] = placement.ports;
    // Find the old members that ran on this machine. If the operator has given a host, these are the members with that
    // host. Otherwise they are the member that this machine was, and those whose address it can bind.
    let is_here = |address: &Address| match &given_address {
        Some(given) => given.host == address.host,
        None => node.address.as_ref() == Some(address) || TcpListener::bind((&*address.host, 0)).is_ok(),
    };

    // If several members were on this machine, the given port decides first, and then the given name.
    let own = node.address.clone().map(|address| (node.name.clone(), address));
    let members_here = own
        .iter()
        .chain(&backup.members)
        .filter(|(_, address)| is_here(address));
    let best = members_here.min_by_key(|(name, address)| {
        let has_other_port = given_port != Some(address.client_port);
        let has_other_name = placement.name.as_ref() != Some(name);
        (has_other_port, has_other_name)
    });

    // If no old member ran here, the operator must give both a name and an address.
    let new_member = placement.name.clone().zip(given_address);
    let Some((name, mut address)) = best.cloned().or(new_member) else {
        return Err(unknown_address(backup));
    };
    address.client_port = given_port.unwrap_or(address.client_port);
    address.peer_port = given_peer_port.unwrap_or(address.peer_port);
    Ok((placement.name.unwrap_or(name), address))
}

/// Fails if the old cluster would keep a majority without this machine, so that the restore would make a second one.
async fn check_majority(
    identity: &IdentityFolder,
    backup: &Manifest,
    node: &Node,
    present: &Overview,
) -> Result<()> {
    let working = members_with_majority(identity, backup, node).await;

    // The members of this host's own cluster may have a majority only thanks to this host's vote, so their votes are
    // counted without it. A working member of any other cluster does not depend on this host at all.
    let voters = &present.voters;
    let votes = working
        .iter()
        .filter(|member| voters.contains(&member.peer_url()))
        .count();
    let is_in_other_cluster = |member: &Address| !present.members.contains(&member.peer_url());
    if votes > voters.len() / 2 || working.iter().any(is_in_other_cluster) {
        return Err(would_split_cluster(&working));
    }
    Ok(())
}

/// Returns the other members that are part of a working majority.
///
/// Each member is asked whether the key of `identity` is registered. Only a member with a majority can answer that
/// question, so both "yes" and "unregistered" prove a majority. Any other error does not.
async fn members_with_majority(identity: &IdentityFolder, backup: &Manifest, node: &Node) -> Vec<Address> {
    // This machine's own address counts as asked, so that it is skipped.
    let mut asked = Vec::from_iter(&node.address);
    let mut calls = JoinSet::new();
    for member in known_members(backup, node) {
        if asked.contains(&member) {
            continue;
        }
        asked.push(member);

        let identity = identity.clone();
        let member = member.clone();
        calls.spawn(async move {
            match enroll::check(&identity, &[member.endpoint()]).await {
                Err(error) if !enroll::is_unregistered(&error) => None,
                _ => Some(member),
            }
        });
    }
    calls.join_all().await.into_iter().flatten().collect()
}

fn unknown_address(backup: &Manifest) -> Error {
    let known = Vec::from_iter(backup.members.iter().map(|(_, address)| &*address.host)).join(", ");
    invalid(format!(
        "hosts look for the cluster at {known}; give this machine one of these addresses, or behind NAT pass it as \
         --address. Any other --address needs --name, and hosts will not find it until they run `cfgctl join` again"
    ))
}

fn would_split_cluster(working: &[Address]) -> Error {
    invalid(format!(
        "the cluster still has a majority at {}, so a restore would split it. To repair a member's data, follow \
         docs/troubleshooting/recovery.md#the-write-ahead-log-is-damaged. To replace its machine, use `cfgctl cluster remove` and `cfgctl join`. To return to \
         the backup, stop the other members first. For a drill, use `cfgctl backup verify`",
        Vec::from_iter(working.iter().map(Address::endpoint)).join(", ")
    ))
}
