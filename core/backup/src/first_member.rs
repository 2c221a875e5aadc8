//! Gives a restored store the identity of its cluster's first member.

use std::net::TcpListener;

use cfgstore_client::Result;
use cfgstore_join::{Address, Folder, Keychain, Node, enroll};
use cfgstore_os::data_dir::Stage;
use tokio::task::JoinSet;

use crate::restore::invalid;
use crate::{Manifest, Overview};

/// How many former members a restore takes over from earlier restores.
const MAX_EARLIER_MEMBERS: usize = 32;

/// What the operator has said about the member.
pub struct Placement {
    /// Its name.
    pub name: Option<String>,
    /// Set if any part of the address was given. The host may be empty.
    pub address: Option<Address>,
    /// The ports for clients and for members, where they were given.
    pub ports: [Option<u16>; 2],
}

/// Returns the member's name and address as text, or `None` for a single host.
pub async fn prepare(
    backup: &Manifest,
    cluster_id: u64,
    present: &Overview,
    wish: Placement,
) -> Result<Option<String>> {
    if backup.is_manual_cluster {
        let text = "this cluster was set up with flags; run `cfgctl snapshot restore` for each member";
        return Err(invalid(text));
    }
    let own = Folder::of_host(&present.data_dir);
    let node = own.node().unwrap_or_default();
    let saved = backup.keychain.as_ref();
    let saved_ca = saved.and_then(|it| it.authorities.certificates().next());
    let is_newer = |own: &Keychain| match saved_ca {
        Some(saved) => own.authorities.certificates().any(|it| it == saved),
        // The backup is from before `cluster create`.
        None => [present.cluster_id, node.cluster_id].contains(&cluster_id),
    };
    let Some(keychain) = own.keychain().ok().filter(is_newer).or(backup.keychain.clone()) else {
        if wish.address.is_some() {
            let text = "a single host's backup takes no address; run `cfgctl cluster create` afterwards";
            return Err(invalid(text));
        }
        if own.has_node() {
            let text = "this backup of a single host would take this host out of its cluster; restore one of the cluster";
            return Err(invalid(text));
        }
        return Ok(None);
    };
    let (name, address) = place(backup, &node, wish)?;
    let staged = Folder::of_host(&Stage::Restore.path(&present.data_dir));
    staged.found(&name, address.clone(), &keychain)?;
    let mut first = staged.node()?;
    let others = node.members.iter().chain(backup.members.iter().map(|(_, at)| at));
    for other in others.chain(node.former_members.iter().take(MAX_EARLIER_MEMBERS)) {
        if *other != address && !first.former_members.contains(other) {
            first.former_members.push(other.clone());
        }
    }
    first.machines_before_restore.clone_from(&present.machines);
    staged.save_node(&first)?;
    check_majority(&staged, backup, &node, present).await?;
    Ok(Some(format!("{name} at {}", address.endpoint())))
}

/// Completes the options from the member that this machine is or replaces.
fn place(backup: &Manifest, node: &Node, wish: Placement) -> Result<(String, Address)> {
    let given = wish.address.filter(|it| !it.host.is_empty());
    let own = node.address.clone().map(|address| (node.name.clone(), address));
    let is_here = |at: &Address| match &given {
        Some(given) => given.host == at.host,
        None => node.address.as_ref() == Some(at) || TcpListener::bind((&*at.host, 0)).is_ok(),
    };
    let here = own.iter().chain(&backup.members).filter(|(_, at)| is_here(at));
    let ([port, peer_port], name) = (wish.ports, wish.name.as_ref());
    let best = here.min_by_key(|(it, at)| (port != Some(at.client_port), name != Some(it)));
    let Some((name, mut address)) = best.cloned().or(wish.name.clone().zip(given)) else {
        let known = Vec::from_iter(backup.members.iter().map(|(_, at)| &*at.host)).join(", ");
        return Err(invalid(format!(
            "hosts look for the cluster at {known}; give this machine one of these addresses, or behind NAT pass it as \
             --address. Any other --address needs --name, and hosts will not find it until they run `cfgctl join` again"
        )));
    };
    address.client_port = port.unwrap_or(address.client_port);
    address.peer_port = peer_port.unwrap_or(address.peer_port);
    Ok((wish.name.unwrap_or(name), address))
}

/// Fails if the other members would go on without this one. Only a member with a majority says whether it knows a key.
async fn check_majority(key: &Folder, backup: &Manifest, node: &Node, present: &Overview) -> Result<()> {
    let (mut asked, mut calls) = (Vec::from_iter(&node.address), JoinSet::new());
    for other in node.members.iter().chain(backup.members.iter().map(|(_, at)| at)) {
        if !asked.contains(&other) {
            asked.push(other);
            let (key, other) = (key.clone(), other.clone());
            calls.spawn(async move {
                let error = enroll::check(&key, &[other.endpoint()]).await.err();
                let has_answered = error.as_ref().is_none_or(enroll::is_unregistered);
                has_answered.then_some(other)
            });
        }
    }
    let working = Vec::from_iter(calls.join_all().await.into_iter().flatten());
    // The members of this host's own cluster may owe their majority to it.
    let voters = &present.voters;
    let votes = working.iter().filter(|it| voters.contains(&it.peer_url()));
    let is_independent = |it: &Address| !present.members.contains(&it.peer_url());
    if votes.count() > voters.len() / 2 || working.iter().any(is_independent) {
        return Err(invalid(format!(
            "the cluster still has a majority at {}, so a restore would split it. To repair a member's data, follow \
             docs/wal-format.md. To replace its machine, use `cfgctl cluster remove` and `cfgctl join`. To return to \
             the backup, stop the other members first. For a drill, use `cfgctl backup verify`",
            Vec::from_iter(working.iter().map(Address::endpoint)).join(", ")
        )));
    }
    Ok(())
}
