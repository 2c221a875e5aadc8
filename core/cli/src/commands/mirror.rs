//! `cfgctl mirror`: saves the host's mirror as a seed file.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, Instant};

use cfgstore_client::{Address, Client, cause};
use cfgstore_mirror::{ReadError, Reader, Snapshot};
use cfgstore_site::access::{OutputFolder, owner_of};
use serde_json::json;

use crate::arguments::{Connection, MirrorCommand};
use crate::failure::Failure;
use crate::output::Output;
use crate::print::owner::owner_change_warning;
use crate::time::seconds;

/// Polling interval while the agent builds the mirror.
const POLL: Duration = Duration::from_millis(20);

pub async fn run(
    connection: &Connection,
    command: MirrorCommand,
    output: &mut Output,
) -> Result<(), Failure> {
    match command {
        MirrorCommand::Save { file } => save(connection, &file, output).await,
    }
}

async fn save(connection: &Connection, file: &Path, output: &mut Output) -> Result<(), Failure> {
    let failed = |error| Failure::internal(cause!("cannot create {}: {error}", file.display()));
    let folder = OutputFolder::of_file(file).map_err(failed)?;
    check_replaceable(file)?;
    let (copy, server_user) = newest(connection).await?;
    let (revision, keys) = (copy.revision(), copy.len());

    // The server's user has every key anyway, and must be able to read a seed in its own folder.
    let folder = folder.trusting(server_user);
    let warning = owner_change_warning(&folder, file);
    // Blocking is fine here, because no other task needs to run.
    copy.save_with(file, |file, mode| folder.stage(file, mode))
        .map_err(|error| Failure::internal(cause!("{error}")))?;
    if let Some(warning) = warning {
        output.warn(&warning);
    }
    output.print(
        format!("saved revision {revision}, {keys} keys, to {}", file.display()),
        json!({ "file": file.display().to_string(), "revision": revision, "keys": keys }),
    )
}

/// Allows replacing an older seed or an empty file from `mktemp`, but not an unrelated file.
fn check_replaceable(file: &Path) -> Result<(), Failure> {
    let Ok(found) = std::fs::metadata(file) else {
        return Ok(());
    };
    let is_no_seed = || {
        matches!(
            Snapshot::open_file(file),
            Err(ReadError::Foreign { .. } | ReadError::Truncated { .. })
        )
    };
    // Anything but a regular file is not even opened, because a pipe would block.
    if !found.is_file() || (found.len() > 0 && is_no_seed()) {
        return Err(Failure::invalid(
            cause!("{} is not a seed file and was not changed", file.display())
                .hint("choose another name, or remove it"),
        ));
    }
    Ok(())
}

/// Waits for a mirror snapshot that a member has confirmed. Returns it with the user who owns the mirror.
async fn newest(connection: &Connection) -> Result<(Arc<Snapshot>, Option<u32>), Failure> {
    let client = host_client(connection)?;
    let deadline = Instant::now() + seconds(connection.timeout);
    loop {
        let Some(agent) = client.agent_status().await? else {
            return Err(Failure::invalid(
                "the server at this address is not a host agent and has no mirror".to_owned(),
            ));
        };
        let owner = owner_of(&agent.mirror_dir);
        let read = read(agent.mirror_dir);
        let why = match read {
            Ok(copy) if !copy.is_restored() => return Ok((copy, owner)),
            Ok(_) => "no member has confirmed it".to_owned(),
            Err(ReadError::NotFound { .. } | ReadError::NotPublished { .. }) => {
                "it has not been published yet".to_owned()
            }
            Err(error) => return Err(Failure::internal(cause!("{error}"))),
        };
        if Instant::now() >= deadline {
            let detail = match &agent.last_error[..] {
                "" => String::new(),
                last_error => format!("; the agent reports: {last_error}"),
            };
            return Err(Failure::unreachable(format!(
                "this host's mirror is not ready: {why}{detail}"
            )));
        }
        tokio::time::sleep(POLL).await;
    }
}

fn read(dir: PathBuf) -> Result<Arc<Snapshot>, ReadError> {
    if dir.as_os_str().is_empty() {
        return Err(ReadError::NotFound { path: dir });
    }
    Reader::open(&dir)?.snapshot()
}

/// Creates a client for this host's agent. Member addresses select the agent for those members.
fn host_client(connection: &Connection) -> Result<Client, Failure> {
    let mut options = crate::clients::client_options(connection, !connection.no_start)?;
    if let Address::Members(members) = options.address {
        options.address = Address::Agent(members);
    }
    Ok(Client::new(options)?)
}
