//! Finds out whether an environment would survive the loss of this member's machine, for `env clean` and `doctor`.
//!
//! That takes a copy elsewhere: on another member, or in a backup that has left the machine. Secrets also need a saved
//! recovery key.

use std::sync::atomic::Ordering::Relaxed;

use cfgstore_client::environment::{Name, Stored};
use cfgstore_proto::cfgstore::v1 as pb;
use cfgstore_store::{Record, State};
use pb::recovery::Elsewhere;

use crate::context::Context;

/// What protects all environments of a store.
pub(super) struct Safeguards {
    /// The newest revision that another machine has, or 0.
    copied_revision: i64,
    expects_copy: bool,
    is_key_unsaved: bool,
    is_locked: bool,
}

impl Safeguards {
    pub fn of(ctx: &Context, state: &State) -> Safeguards {
        let supervisor = ctx.config.supervisor.as_ref();
        let backups = supervisor
            .map(|supervisor| supervisor.backups.borrow().clone())
            .unwrap_or_default();
        Safeguards {
            copied_revision: if is_replicated(ctx) {
                state.revision()
            } else {
                backups.copied_revision
            },
            expects_copy: backups.is_enabled && backups.has_hook && backups.problems.is_empty(),
            is_key_unsaved: ctx.secrets.unsaved_recovery_key_warning(state).is_some(),
            is_locked: !ctx.secrets.locked(state).is_empty(),
        }
    }

    pub fn judge(&self, state: &State, environment: &Name) -> pb::Recovery {
        let variables = state.variables(environment);
        let is_secret =
            |record: &&&Record| Stored::parse(record.value()).is_ok_and(|stored| stored.is_secret());
        let last_added = variables.iter().map(|record| record.create_revision()).max();
        let last_secret = variables
            .iter()
            .filter(is_secret)
            .map(|record| record.mod_revision())
            .max();

        let elsewhere = compare(
            self.copied_revision,
            last_added.unwrap_or(0),
            last_secret.unwrap_or(0),
        );
        pb::Recovery {
            elsewhere: elsewhere.into(),
            expects_copy: self.expects_copy,
            has_secrets: last_secret.is_some(),
            is_key_unsaved: self.is_key_unsaved,
            is_locked: self.is_locked,
        }
    }
}

/// Returns whether another member has the data. A write waits for a second voter, but not for a learner, which
/// therefore counts only while it answers.
fn is_replicated(ctx: &Context) -> bool {
    let members = ctx.member.members();
    let peers = ctx.member.stats().peers();
    let answers = |id| peers.get(&id).is_some_and(|peer| peer.active.load(Relaxed));
    let mut others = members
        .iter()
        .filter(|member| member.id != ctx.member_id && member.started);
    others.any(|member| !member.is_learner || answers(member.id))
}

/// Compares the revision of a copy with those at which the last variable was added, and the last secret was written.
fn compare(copied: i64, last_added: i64, last_secret: i64) -> Elsewhere {
    if copied == 0 {
        Elsewhere::Nothing
    } else if copied < last_added {
        Elsewhere::Incomplete
    } else if copied < last_secret {
        Elsewhere::Outdated
    } else {
        Elsewhere::Current
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_copy_is_current_if_it_has_each_variable_and_the_present_secrets() {
        for (copied, last_added, last_secret, expected) in [
            (0, 0, 0, Elsewhere::Nothing),
            (0, 5, 5, Elsewhere::Nothing),
            (4, 5, 0, Elsewhere::Incomplete),
            (4, 5, 7, Elsewhere::Incomplete),
            (5, 5, 7, Elsewhere::Outdated),
            (5, 5, 0, Elsewhere::Current),
            (7, 5, 7, Elsewhere::Current),
        ] {
            assert_eq!(
                compare(copied, last_added, last_secret),
                expected,
                "{copied} {last_added} {last_secret}"
            );
        }
    }
}
