//! Reads what `cfgctl env export --outage-copy` writes.

use cfgstore_client::environment::{Name, Stored};
use cfgstore_client::environments::Variables;
use cfgstore_client::{Client, Error, ErrorKind, cause};
use cfgstore_common::prefix_range_end;
use cfgstore_join::{Folder, pb};
use cfgstore_link_fallback::ExportedCopy;
use cfgstore_proto::etcdserverpb::RangeRequest;

use crate::failure::{Failure, is_outage};
use crate::steps::check;

pub async fn read(client: &Client, environment: &Name) -> Result<ExportedCopy, Failure> {
    client.environment(environment).await?;
    let (authorities, folder) = (authorities(client).await?, environment.folder());
    let request = RangeRequest {
        key: folder.clone().into(),
        range_end: prefix_range_end(folder.as_bytes()),
        ..Default::default()
    };
    let found = client.range_as_is(request).await?;
    let Some((declaration, entries @ [_, ..])) = found.kvs.split_first() else {
        return Err(Failure::invalid(
            cause!("{environment} has no variables").hint("import them first"),
        ));
    };
    let mut stored = Variables::new();
    for entry in entries {
        let name = String::from_utf8_lossy(&entry.key[folder.len()..]).into_owned();
        let value = Stored::parse(&entry.value).map_err(|it| Error::from(it.of(&name)))?;
        stored.insert(name, value);
    }
    let secrets = stored
        .iter()
        .filter(|it| it.1.is_secret())
        .map(|it| it.0.clone())
        .collect();
    let (texts, header) = (
        client.reveal(environment, stored).await?,
        found.header.unwrap_or_default(),
    );
    Ok(ExportedCopy {
        environment: environment.to_string(),
        cluster_id: header.cluster_id,
        authorities,
        revision: header.revision,
        unix_ms: cfgstore_os::now_unix_ms(),
        declaration: String::from_utf8_lossy(&declaration.value).into_owned(),
        variables: texts
            .into_iter()
            .map(|(name, it)| (name, it.template()))
            .collect(),
        secrets,
    })
}

/// Lets `env status` compare the secrets with those of a copy that has been written. The copy is good without that.
pub async fn note(client: &Client, environment: &Name, copy: &ExportedCopy) {
    match client.note_exported_copy(environment, copy.revision).await {
        // A copy without secrets needs no permission to reveal.
        Err(error) if error.kind != ErrorKind::Denied => check::print(&[format!(
            "the store has not noted this copy, so `cfgctl env status` cannot say when it is outdated: {error}"
        )]),
        _ => {}
    }
}

/// An agent does not pass this call on, but has the certificates itself.
async fn authorities(client: &Client) -> Result<Vec<String>, Failure> {
    let all = match client.discover(&pb::DiscoverRequest::default()).await {
        Ok(found) => found.authorities,
        Err(error) if is_outage(&error) => return Err(error.into()),
        Err(_) => Folder::of_host(client.options().host_paths().data_dir()).trusted(),
    };
    match all.is_empty() {
        true => Err(Failure::invalid(
            cause!("such a copy is for containers that join with a token").hint(
                "export it on a member of a cluster from `cfgctl cluster create`, or after `cfgctl login`",
            ),
        )),
        false => Ok(all),
    }
}
