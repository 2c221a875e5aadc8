//! Reads an environment for `cfgctl env export --outage-copy`.
//!
//! A new container has no copy of the store, and so could not start while the cluster is down. The exported copy is a
//! file for that case. It has the decrypted variables, and the cluster's certificate authorities, by which the
//! container checks that the copy and its join token are of the same cluster.

use std::collections::{BTreeMap, BTreeSet};

use cfgstore_client::environment::{Name, Stored};
use cfgstore_client::environments::Variables;
use cfgstore_client::{Client, Error, ErrorKind, cause};
use cfgstore_common::prefix_range_end;
use cfgstore_join::{IdentityFolder, pb};
use cfgstore_link_values::disk::{DiskCopy, PlainVariable, Purpose};
use cfgstore_proto::etcdserverpb::RangeRequest;

use crate::failure::{Failure, is_outage};

/// Reads and decrypts the environment, and returns it as a copy that is ready to be written.
pub async fn read_copy(client: &Client, environment: &Name) -> Result<DiskCopy, Failure> {
    // This fails if the environment does not exist.
    client.environment(environment).await?;
    let authorities = fetch_ca_certificates(client).await?;

    // The first key of the folder declares the environment, and the others are its variables.
    let folder = environment.folder();
    let request = RangeRequest {
        key: folder.clone().into(),
        range_end: prefix_range_end(folder.as_bytes()),
        ..Default::default()
    };
    let response = client.range_as_is(request).await?;
    let Some((declaration, entries @ [_, ..])) = response.kvs.split_first() else {
        return Err(Failure::invalid(
            cause!("{environment} has no variables").hint("import them first"),
        ));
    };

    let mut stored = Variables::new();
    for entry in entries {
        let name = String::from_utf8_lossy(&entry.key[folder.len()..]).into_owned();
        let value = Stored::parse(&entry.value).map_err(|error| Error::from(error.of(&name)))?;
        stored.insert(name, value);
    }
    let secrets: BTreeSet<String> = stored
        .iter()
        .filter(|(_, value)| value.is_secret())
        .map(|(name, _)| name.clone())
        .collect();
    let mut variables = BTreeMap::new();
    for (name, text) in client.reveal(environment, stored).await? {
        let is_secret = secrets.contains(&name);
        variables.insert(name, PlainVariable { text, is_secret });
    }

    let declaration = String::from_utf8_lossy(&declaration.value).into_owned();
    let mut copy = DiskCopy::from_plaintext(Purpose::Exported, environment, declaration, variables)?;
    let header = response.header.unwrap_or_default();
    copy.cluster_id = header.cluster_id;
    copy.revision = header.revision;
    copy.authorities = authorities;
    copy.exported_unix_ms = cfgstore_os::now_unix_ms();
    Ok(copy)
}

/// Tells the store that the copy has been written. Without that record, `env status` would miss its outdated secrets.
pub async fn record_export(client: &Client, environment: &Name, copy: &DiskCopy) -> Result<(), Failure> {
    match client.note_exported_copy(environment, copy.revision).await {
        // Recording the export needs the permission to reveal secrets, which a user who exports an environment without
        // secrets may well lack.
        Err(error) if error.kind != ErrorKind::Denied => Err(Failure::from(error).explained(
            "the copy is written, but must be exported again, because the store has not noted it",
        )),
        _ => Ok(()),
    }
}

/// Returns the certificates of the cluster's authorities.
async fn fetch_ca_certificates(client: &Client) -> Result<Vec<String>, Failure> {
    let authorities = match client.discover(&pb::DiscoverRequest::default()).await {
        Ok(cluster) => cluster.authorities,
        Err(error) if is_outage(&error) => return Err(error.into()),
        // An agent, the caching server of an application host, does not forward `discover`. But it has the certificates
        // in its data directory.
        Err(_) => IdentityFolder::of_host(client.options().host_paths().data_dir()).trusted_certificates(),
    };

    if authorities.is_empty() {
        return Err(Failure::invalid(
            cause!("such a copy is for containers that join with a token").hint(
                "export it on a member of a cluster from `cfgctl cluster create`, or after `cfgctl login`",
            ),
        ));
    }
    Ok(authorities)
}
