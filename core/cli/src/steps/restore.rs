//! Prepares the store of a restore: asks which variables it is to have, and merges what has happened since the backup.

use cfgstore_backup::{Kept, Keys, Present, Restore};
use cfgstore_client::cause;
use cfgstore_common::join_abbreviated;
use cfgstore_etcd_snapshot::Loaded;

use crate::arguments::RestoredVariables;
use crate::failure::Failure;
use crate::{question, stderr};

/// Returns the choice of variables. If some differ and none was `given`, a terminal is asked, and a script is refused.
pub fn choose_variables(
    given: Option<RestoredVariables>,
    differing: Vec<String>,
) -> Result<Option<RestoredVariables>, Failure> {
    if given.is_some() || differing.is_empty() {
        return Ok(given);
    }
    let names = join_abbreviated(differing);
    let refusal = || {
        Failure::invalid(cause!("nothing is restored, because these variables differ from the backup: {names}").hint(
            "add --variables=current to keep them, or --variables=backup to give the running sites the old ones",
        ))
    };
    if !question::is_interactive() {
        return Err(refusal());
    }
    stderr::say(&format!("these variables differ from the backup: {names}"));
    let choice = question::decide(
        "Which shall the sites have? [current/backup]",
        |answer| match answer {
            "c" | "current" => Some(RestoredVariables::Current),
            "b" | "backup" => Some(RestoredVariables::Backup),
            _ => None,
        },
    );
    choice.map(Some).ok_or_else(refusal)
}

/// Returns the store to write, what it has kept of the present, and the variables that it takes back to the backup.
/// `variables` is the option, and gets the user's answer.
pub fn merge(
    mut backup: Loaded,
    present: &Present,
    variables: &mut Option<RestoredVariables>,
    is_cluster: bool,
    keys: &Keys,
) -> Result<(Restore, Kept, Vec<String>), Failure> {
    let masters = keys.all();
    let differing = present.differing_variables(&backup.store.state(), &masters);
    *variables = choose_variables(*variables, differing.clone())?;
    let wants_old_variables = *variables == Some(RestoredVariables::Backup);
    let kept = present.merge_into(&mut backup, !wants_old_variables, is_cluster, &masters);

    let mut restore = Restore::new(backup, keys)?;
    if wants_old_variables {
        restore.release_variables();
    }
    let reverted = if wants_old_variables {
        differing
    } else {
        Vec::new()
    };
    Ok((restore, kept, reverted))
}
