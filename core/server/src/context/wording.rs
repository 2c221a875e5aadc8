//! The findings of the status about a cluster that a restore from a backup has split in two.

use cfgstore_vocabulary::{Finding, Topic};

const TWO_CLUSTERS_REMEDY: &str = "if one is a test copy, stop it or cut it off. Otherwise run `cfgctl backup create` and `cfgctl join \
    --set-aside` on each member that you give up, with tokens of the cluster that you keep; see \
    docs/operate/incident.md#recover-a-lost-cluster";

pub(super) enum SplitProblem<'a> {
    /// The member with this name was restored, and has gone on as a new cluster. This one refuses writes.
    Superseded { successor: &'a str },
    /// This member was restored, but members from before the restore still run.
    FormerMembersRun { addresses: &'a [String] },
    /// Another cluster was restored from a backup of this one, and both accept writes.
    RestoredCopyRuns { address: &'a str },
}

impl SplitProblem<'_> {
    pub fn into_finding(self) -> Finding {
        match self {
            SplitProblem::Superseded { successor: name } => {
                let message =
                    format!("this cluster accepts no writes, because a restore on {name} has superseded it");
                let remedy = format!(
                    "save its data with `cfgctl backup create` here, and copy what you need on {name} with `cfgctl backup restore FILE \
                     --prefix PREFIX`. Then run `cfgctl token create member` on {name} and `cfgctl join --set-aside` on \
                     each old member. To keep this cluster instead, run `cfgctl cluster remove {name}` here; see docs/operate/incident.md#recover-a-lost-cluster"
                );
                Topic::Restore.problem("superseded", message, &remedy)
            }
            SplitProblem::FormerMembersRun { addresses } => {
                let addresses = addresses.join(", ");
                let message =
                    format!("members from before the restore run as another cluster at {addresses}");
                Topic::Restore.problem("former_members_run", message, TWO_CLUSTERS_REMEDY)
            }
            SplitProblem::RestoredCopyRuns { address } => {
                let message =
                    format!("another cluster, restored from a backup of this one, runs at {address}");
                Topic::Restore.warning("restored_copy_runs", message, TWO_CLUSTERS_REMEDY)
            }
        }
    }
}
