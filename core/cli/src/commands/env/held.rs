//! The variables that hosts hold on to after a restore: how a command gets them, and how `env set --variables=backup`
//! gives them up.

use cfgstore_client::environment::Name;
use cfgstore_client::environments::WriteVariablesRequest;
use cfgstore_client::{Client, Error, ErrorKind, cause};
use cfgstore_link_values::Fingerprint;
use cfgstore_link_values::wording::displaced_advice;
use cfgstore_local::environment::{EnvironmentCopy, Variables};
use cfgstore_local::{MinRevision, Source};
use cfgstore_proto::etcdserverpb::RangeRequest;
use cfgstore_site::host_server::with_host_copy;

use crate::arguments::env::Writing;
use crate::failure::Failure;
use crate::output::Output;
use crate::steps::hosts::is_held_anywhere;
use crate::steps::wait::{Deadline, Waiter, report_written};

/// Returns this host's variables without its overrides, if the store would give older ones because of a restore.
pub async fn read_held(client: &Client, environment: &Name) -> Option<Variables> {
    let (variables, mirror_cluster_id) = read_published(client, environment, MinRevision::default())?;
    let request = RangeRequest {
        key: environment.folder().into(),
        ..Default::default()
    };
    let Ok(response) = client.range_as_is(request).await else {
        return variables.held().is_some().then_some(variables);
    };
    let header = response.header.unwrap_or_default();
    if variables.held().is_none() && header.cluster_id == mirror_cluster_id {
        return None;
    }

    // The host may be about to follow a write, or the restore itself.
    let present = MinRevision {
        revision: header.revision,
        cluster_id: header.cluster_id,
        replaced_cluster_id: mirror_cluster_id,
    };
    match read_published(client, environment, present) {
        Some((newest, _)) => newest.held().is_some().then_some(newest),
        None => Some(variables),
    }
}

/// Fails if the store refuses to reveal the secrets among `wanted`, as it would without a hold. Root is not asked, because
/// it needs the held values to repair the store.
pub async fn check_may_reveal(
    client: &Client,
    environment: &Name,
    wanted: &cfgstore_client::environments::Variables,
) -> Result<(), Error> {
    if rustix::process::geteuid().is_root() {
        return Ok(());
    }
    match client.reveal(environment, wanted.clone()).await {
        Err(error) if error.kind == ErrorKind::Denied => Err(error),
        // The restored store may lack their key. The host has it.
        _ => Ok(()),
    }
}

/// Returns whether this host holds on to any variable of an environment. It does not ask the store.
pub fn is_held(client: &Client, environment: &Name) -> bool {
    let published = read_published(client, environment, MinRevision::default());
    published.is_some_and(|(variables, _)| variables.held().is_some())
}

/// Returns whether this host has ended its hold, or serves other values than those that were `read` from it.
pub fn has_changed(client: &Client, environment: &Name, read: Fingerprint) -> bool {
    let published = read_published(client, environment, MinRevision::default());
    published.is_some_and(|(variables, _)| variables.held().is_none() || variables.store_fingerprint != read)
}

/// Reads an environment from the mirror of a running server, and returns it with the id of its store.
fn read_published(client: &Client, environment: &Name, bound: MinRevision) -> Option<(Variables, u64)> {
    let read = |source: &mut Source| {
        if !source.has_live_mirror() {
            return None;
        }
        // The source is used only this once, so the time that it is given does not matter.
        let now_ms = 0;
        source
            .advance(now_ms, bound, client.options().call_timeout)
            .ok()?;
        let snapshot = source.snapshot()?.clone();
        let cluster_id = snapshot.cluster_id();
        let variables = source.variables_in(&EnvironmentCopy::Mirror(snapshot), environment);
        Some((variables.ok()?, cluster_id))
    };
    with_host_copy(client.options().clone(), read)?
}

/// Fails if an exported copy would have older values than some host.
pub async fn check_nothing_is_held(client: &Client, environment: &Name) -> Result<(), Error> {
    // A script exports right after the import that ends the hold, and the hosts have yet to report that.
    let mut deadline = Deadline::after(super::status::HOST_REPORT_TIMEOUT);
    loop {
        let is_held = is_held_anywhere(client, environment).await;
        if !is_held.map_err(|error| error.explained("nothing is exported"))? {
            return Ok(());
        }
        if !deadline.pause().await {
            break;
        }
    }
    let message = cause!(
        "nothing is exported, because the store has a backup's values of {environment}, and `cfgctl env status {environment}` names a host with newer ones"
    );
    Err(Error::new(
        ErrorKind::InvalidArgument,
        message.hint(displaced_advice(environment.as_str())),
    ))
}

/// Makes all hosts serve the stored variables of an environment.
pub async fn accept_backup(
    client: &Client,
    environment: &Name,
    writing: &Writing,
    output: &mut Output,
) -> Result<(), Failure> {
    let request = WriteVariablesRequest {
        environment: environment.to_string(),
        accepts_backup: true,
        ..Default::default()
    };
    let waiter = Waiter::for_variables(client, environment, &writing.wait).await?;
    let response = client.write_variables(request, &writing.intent.comment).await?;
    report_written(response.header.unwrap_or_default().revision, waiter, output).await
}
