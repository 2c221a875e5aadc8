//! Replaces a store that has lost its data. [`NoData`](cfgstore_server::NoData) explains why its successor serves
//! nobody until then.

use std::path::Path;

use cfgstore_client::Result;
use cfgstore_os::data_dir::{
    self, CHECKPOINT, FRESH_START, IDENTITY, PROGRESS, ReplaceScope, SNAPSHOT, STARTED_EMPTY, StagingPurpose,
};
use cfgstore_server::is_store_unwritten;

use super::commands::CommitFn;
use super::wording::CommandError;
use super::{Host, RunningServer, ServeResult};

/// Returns the step that lets an empty store serve, for `cfgctl start-fresh`, or `None` if it serves already.
pub(super) fn prepare_fresh_start(host: &Host, running: &RunningServer) -> Result<Option<CommitFn>> {
    let ctx = running.context().ok_or(CommandError::NoStore)?;
    if ctx.no_data.is_none() {
        // The command may be repeated.
        if is_store_unwritten(&ctx.member.state()) {
            return Ok(None);
        }
        return Err(CommandError::StoreHasData.into());
    }

    let dir = host.data_dir.clone();
    // A member with peers keeps its log, which may have a vote.
    if !running.has_no_peers() {
        let marker = dir.join(STARTED_EMPTY);
        return Ok(Some(Box::new(move || {
            Ok(std::fs::remove_file(&marker).map_err(|error| data_dir::Error(marker, error))?)
        })));
    }
    // The new store gets a new id, so that its backups never displace those of the lost one.
    Ok(Some(Box::new(move || Ok(commit_empty_store(&dir, FRESH_START)?))))
}

/// Turns the only member of a cluster into a single host without data, if its store is gone but its identity is not. It
/// would otherwise wait for ever for other members, and answer nobody.
pub(super) fn retire_only_member_without_log(host: &Host) -> ServeResult<()> {
    let Some(node) = host.node()? else { return Ok(()) };
    let is_only_member = node.address.is_some() && node.members == node.address.as_slice();

    // With these files, the member refuses to start, and asks for its log to be put back.
    let has_file = |name: &str| host.data_dir.join(name).exists();
    let is_repairable = has_file(IDENTITY) && [PROGRESS, CHECKPOINT, SNAPSHOT].into_iter().any(has_file);
    if !is_only_member || node.is_founding || is_repairable || data_dir::has_log(&host.data_dir) {
        return Ok(());
    }
    host.lock_data_dir()?;
    commit_empty_store(&host.data_dir, STARTED_EMPTY)?;
    host.finish_switch()
}

/// Commits a switch that sets the store's files aside, and leaves only a marker file.
fn commit_empty_store(dir: &Path, marker: &str) -> std::result::Result<(), data_dir::Error> {
    let staged = data_dir::create_staging_dir(dir, StagingPurpose::New)?;
    let file = staged.join(marker);
    cfgstore_os::replace_file(&file, b"", 0o600).map_err(|error| data_dir::Error(file, error))?;
    data_dir::commit_staged(&staged, ReplaceScope::Store)
}
