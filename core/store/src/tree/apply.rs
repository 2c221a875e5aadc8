//! Checks and dispatches the commands of the tree.

use super::error::require;
use super::import::MAX_SOURCE_ZXID;
use super::table::Source;
use super::{MAX_IDS, TreeCommand, TreeError, TreeOutcome, is_valid_prefix};
use crate::command::{LeaseRevoke, PutViolation};
use crate::error::CommandError;
use crate::key::KeyRange;
use crate::outcome::Outcome;
use crate::store::Store;
use crate::write::Origin;

impl TreeCommand {
    /// Makes the checks that do not depend on the state.
    pub(crate) fn check(&self) -> Result<(), TreeError> {
        let is_valid = match self {
            TreeCommand::Enable { prefix, limit } => is_valid_prefix(prefix) && *limit > 0,
            TreeCommand::SessionOpen { id, .. } => *id != 0,
            TreeCommand::Write(write) => write.ids.len() <= MAX_IDS,
            TreeCommand::Import(import) => import.last_zxid() <= MAX_SOURCE_ZXID,
            TreeCommand::SessionMove { .. } | TreeCommand::SessionClose { .. } | TreeCommand::Reap { .. } => {
                true
            }
        };
        require(is_valid, TreeError::BadArguments)
    }
}

impl Store {
    pub(crate) fn apply_tree(
        &mut self,
        by: Origin<'_>,
        command: &TreeCommand,
        violations: &[PutViolation],
    ) -> Result<Outcome, CommandError> {
        let state = &mut self.state;
        let mut result = Ok(Vec::new());
        match command {
            TreeCommand::Enable { prefix, limit } => state.enable_tree(prefix, *limit, by.time_unix_ms)?,
            _ if state.tree().is_none() => return Err(TreeError::NotEnabled.into()),
            &TreeCommand::SessionOpen { id, session } => return state.open_session(id, session),
            &TreeCommand::SessionMove { id, owner } => state.move_session(id, owner)?,
            &TreeCommand::SessionClose { id, owner } => {
                state.check_session(id, owner)?;
                return self.lease_revoke(by, &LeaseRevoke { id });
            }
            TreeCommand::Write(write) => {
                state.check_session(write.session, write.owner)?;
                let auth = state.auth.clone();
                let access = auth.access(by.caller)?;
                result = state.edit_tree(by, Source::Nodes, |edit| edit.write(write, access, violations));
            }
            TreeCommand::Reap { paths } => {
                result = state.edit_tree(by, Source::Nodes, |edit| {
                    edit.reap(paths);
                    Ok(Vec::new())
                });
            }
            TreeCommand::Import(import) => {
                if let Some(violation) = violations.first() {
                    let report = violation.report.clone();
                    return Err(CommandError::SchemaViolation { report });
                }
                if let Some(tree) = &state.tree {
                    for path in import.nodes.iter().map(|node| &node.path).chain(&import.remove) {
                        let key = tree.prefix.key_of(path.as_bytes());
                        state.check_unprotected(KeyRange::Single(&key))?;
                        if let Some(environment) = state.environment_of(KeyRange::Single(&key)) {
                            return Err(cfgstore_environment::Problem::Declaration
                                .of(environment.as_str())
                                .into());
                        }
                    }
                }
                state.edit_tree(by, Source::Import, |edit| edit.import(import))?;
            }
        }
        let zxid = state.tree().map_or(state.revision, |tree| tree.zxid());
        Ok(Outcome::Tree(TreeOutcome { zxid, result }))
    }
}
