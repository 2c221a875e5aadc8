//! Makes this machine the first member of a cluster that is restored from a backup.
//!
//! The restored cluster begins with one member, and the others join it again. That member needs the cluster's CA, and a
//! name and an address at which the application hosts find it. A working cluster follows the restore on one of its
//! members. Any other restore is refused while the old cluster still works, because there would then be two.

use std::net::TcpListener;

use cfgstore_client::Result;
use cfgstore_join::{Address, IdentityFolder, Keychain, Node, enroll};
use cfgstore_os::data_dir::StagingPurpose;
use tokio::task::JoinSet;

use crate::wording::RestoreError;
use crate::{Manifest, Present, StoreOverview};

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

/// The member with which a restored cluster begins.
pub struct FirstMember {
    /// Its name.
    pub name: String,
    /// Its address.
    pub address: Address,
    /// Whether its cluster works, so that the other members can join the restored one by themselves.
    pub takes_members_along: bool,
}

/// Writes the member's identity into the directory in which the restore is staged. Returns `None` if the backup is of a
/// single host, which needs no identity.
///
/// `cluster_id` is that of the store in the backup, and `current_store` describes the store that this machine has now.
pub async fn create_identity(
    backup: &Manifest,
    cluster_id: u64,
    current_store: &StoreOverview,
    present: &Present,
    placement: Placement,
) -> Result<Option<FirstMember>> {
    if backup.is_manual_cluster {
        return Err(RestoreError::ManualCluster.into());
    }
    let identity = IdentityFolder::of_host(&current_store.data_dir);
    // `node` is this machine's record of its name, its address and its cluster. It is empty on a new machine.
    let node = identity.node().unwrap_or_default();

    // Choose the keychain, which holds the cluster's CAs and their keys. This machine's keychain is preferred if it
    // contains the backup's newest CA, because it is then at least as new. If neither the machine nor the backup has a
    // usable keychain, the backup is of a single host.
    let backup_ca = backup
        .keychain
        .as_ref()
        .and_then(|keychain| keychain.authorities.certificates().next());
    let is_at_least_as_new = |keychain: &Keychain| match backup_ca {
        Some(ca_of_backup) => keychain.authorities.certificates().any(|ca| ca == ca_of_backup),
        // The backup is from before `cluster create`, and has no CA. The own keychain fits if it is of the same store.
        None => [current_store.cluster_id, node.cluster_id].contains(&cluster_id),
    };
    let local_keychain = identity.keychain().ok().filter(is_at_least_as_new);
    let keeps_keychain = local_keychain.is_some();
    let Some(keychain) = local_keychain.or(backup.usable_keychain()?) else {
        check_single_host(&identity, &placement)?;
        return Ok(None);
    };

    let (name, address) = choose_name_and_address(backup, &node, placement)?;
    let staged = IdentityFolder::of_host(&StagingPurpose::Restore.path(&current_store.data_dir));
    // Found a cluster: write the identity of its first member.
    staged.create_founding_member(&name, address.clone(), &keychain)?;

    // The new member remembers which machines belonged to the cluster before the restore.
    let mut first_member = staged.node()?;
    let earlier_members = node.former_members.iter().take(MAX_EARLIER_MEMBERS);
    for other in known_members(backup, &node).chain(earlier_members) {
        if *other != address && !first_member.former_members.contains(other) {
            first_member.former_members.push(other.clone());
        }
    }
    first_member
        .machines_before_restore
        .clone_from(&current_store.machines);
    staged.save_node(&first_member)?;

    // The others find this member at its address, and derive their tokens from their keychains.
    let stays_as_it_is = keeps_keychain && node.name == name && node.address.as_ref() == Some(&address);
    let is_in_working_cluster =
        !current_store.other_members.is_empty() && !current_store.is_cut_off && present.is_complete();
    let takes_members_along = stays_as_it_is && is_in_working_cluster;
    if !takes_members_along {
        check_old_cluster_is_down(&staged, backup, &node, current_store).await?;
    }
    Ok(Some(FirstMember {
        name,
        address,
        takes_members_along,
    }))
}

/// Fails unless this machine can take the backup of a single host.
fn check_single_host(identity: &IdentityFolder, placement: &Placement) -> Result<()> {
    if placement.address.is_some() {
        return Err(RestoreError::AddressForSingleHost.into());
    }
    if identity.has_node() {
        return Err(RestoreError::WouldLeaveCluster.into());
    }
    Ok(())
}

/// Returns the members that this machine knows, and those in the backup. An address may occur twice.
fn known_members<'a>(backup: &'a Manifest, node: &'a Node) -> impl Iterator<Item = &'a Address> {
    let backup_members = backup.members.iter().map(|(_, address)| address);
    node.members.iter().chain(backup_members)
}

/// Completes the operator's options from the member that this machine is or replaces.
fn choose_name_and_address(
    backup: &Manifest,
    node: &Node,
    placement: Placement,
) -> Result<(String, Address)> {
    let given_address = placement.address.filter(|address| !address.host.is_empty());
    let [given_port, given_peer_port] = placement.ports;
    // Find the old members that ran on this machine. If the operator has given a host, these are the members with that
    // host. Otherwise they are the member that this machine was, and those whose address it can bind.
    let is_local = |address: &Address| match &given_address {
        Some(given) => given.host == address.host,
        None => node.address.as_ref() == Some(address) || TcpListener::bind((&*address.host, 0)).is_ok(),
    };

    // If several members were on this machine, the given port decides first, and then the given name.
    let previous_member = node.address.clone().map(|address| (node.name.clone(), address));
    let local_members = previous_member
        .iter()
        .chain(&backup.members)
        .filter(|(_, address)| is_local(address));
    let best = local_members.min_by_key(|(name, address)| {
        let has_other_port = given_port != Some(address.client_port);
        let has_other_name = placement.name.as_ref() != Some(name);
        (has_other_port, has_other_name)
    });

    // If no old member ran here, the operator must give both a name and an address.
    let new_member = placement.name.clone().zip(given_address);
    let Some((name, mut address)) = best.cloned().or(new_member) else {
        return Err(RestoreError::UnknownAddress { backup }.into());
    };
    address.client_port = given_port.unwrap_or(address.client_port);
    address.peer_port = given_peer_port.unwrap_or(address.peer_port);
    Ok((placement.name.unwrap_or(name), address))
}

/// Fails if the old cluster would keep a majority without this machine, so that the restore would make a second one.
async fn check_old_cluster_is_down(
    identity: &IdentityFolder,
    backup: &Manifest,
    node: &Node,
    current_store: &StoreOverview,
) -> Result<()> {
    let working_members = find_members_with_majority(identity, backup, node).await;

    // The members of this host's own cluster may have a majority only thanks to this host's vote, so their votes are
    // counted without it. A working member of any other cluster does not depend on this host at all.
    let voters = &current_store.voters;
    let votes = working_members
        .iter()
        .filter(|member| voters.contains(&member.peer_url()))
        .count();
    let is_in_other_cluster = |member: &Address| !current_store.members.contains(&member.peer_url());
    if votes > voters.len() / 2 || working_members.iter().any(is_in_other_cluster) {
        return Err(RestoreError::WouldSplitCluster {
            working_members: &working_members,
        }
        .into());
    }
    Ok(())
}

/// Returns the other members that are part of a working majority.
///
/// Each member is asked whether the key of `identity` is registered. Only a member with a majority can answer that
/// question, so both "yes" and "unregistered" prove a majority. Any other error does not.
async fn find_members_with_majority(
    identity: &IdentityFolder,
    backup: &Manifest,
    node: &Node,
) -> Vec<Address> {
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
            match enroll::check_registration(&identity, &[member.endpoint()]).await {
                Err(error) if !enroll::is_unregistered(&error) => None,
                _ => Some(member),
            }
        });
    }
    calls.join_all().await.into_iter().flatten().collect()
}
