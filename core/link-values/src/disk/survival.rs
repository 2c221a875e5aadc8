//! Decides what remains on disk of one environment, when the server compares a folder with its mirror.
//!
//! Usually a copy just follows its mirror. It is kept if the mirror has older data or none, as after a power cut or the
//! loss of the store, because the sites would otherwise lose their last values. It is removed when its readers lose
//! their rights.
//!
//! A restore gives the store a new cluster id, and the stores that its backups came from are its *ancestors*.

#[cfg(test)]
mod tests;

use std::sync::Arc;

use cfgstore_proto::cfgstore::v1::Restore;

use super::{DiskCopy, FallbackReason};

/// The inputs of [`choose_survivor`].
pub struct SurvivalFacts<'a> {
    /// The copy that is on disk.
    pub old: Option<&'a Arc<DiskCopy>>,
    /// The environment's state in the mirror.
    pub content: &'a EnvironmentState,
    /// The id of the mirror's store, or 0 if it has no content.
    pub mirror_cluster_id: u64,
    /// The mirror's revision.
    pub mirror_revision: i64,
    /// The facts that all mirrors share.
    pub server: &'a ServerFacts,
}

/// What a host's server knows of its store.
#[derive(Clone)]
pub struct ServerFacts {
    /// Whether the mirrors' data is known to be up to date.
    pub is_current: bool,
    /// Whether the server runs in a container.
    pub is_container: bool,
    /// Where the mirrors' rights and keys come from, which decides whether a lost right removes a copy.
    pub authority: RightsSource,
    /// The store's last restore from a backup, if there was one. The mirrors may still show an earlier store.
    pub restore: Option<Restore>,
}

/// The state of one environment in one mirror.
#[derive(Clone)]
pub enum EnvironmentState {
    /// The mirror's rights, keys or values are not known for sure.
    Unknown,
    /// The mirror's readers may not read the environment.
    Denied,
    /// The mirror is not up to date, but its readers are known to get no keys.
    Keyless,
    /// The members have lost the keys of the environment's secrets.
    Locked,
    /// The store has no such environment.
    Missing,
    /// The mirror has these values.
    Present(Arc<DiskCopy>),
}

/// Where the rights and keys in the mirrors come from.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum RightsSource {
    /// An agent's own files, which may be incomplete, and so change no copy.
    Files,
    /// A member's state, which may be older than a copy after a power cut.
    OwnState,
    /// The response of a member to an agent, which is newer than any copy.
    Members,
    /// Such a response that gives the host nothing, as after its removal.
    Refusal,
}

/// The result of [`choose_survivor`].
pub struct Survival {
    /// The file's next content. `None` removes the file.
    pub next: Option<Arc<DiskCopy>>,
    /// Whether that is the old copy, which stays although the mirror may differ.
    pub keeps_old: bool,
}

/// Decides which copies of an environment survive.
pub fn choose_survivor(facts: &SurvivalFacts<'_>) -> Survival {
    let kept = facts.old.and_then(|old| facts.copy_to_keep(old));
    let keeps_old = kept.is_some();
    let next = match facts.content {
        EnvironmentState::Present(new) if !keeps_old => Some(new.clone()),
        _ => kept,
    };
    let next = next.map(|copy| facts.with_ancestors(copy));
    Survival { next, keeps_old }
}

impl SurvivalFacts<'_> {
    /// Returns the old copy as it must remain, or `None` if it is to follow its mirror.
    fn copy_to_keep(&self, old: &Arc<DiskCopy>) -> Option<Arc<DiskCopy>> {
        let server = self.server;
        let keep_if = |should_keep: bool| should_keep.then(|| old.clone());
        let stand_in = |reason| {
            let mut marked = DiskCopy::clone(old);
            marked.stands_in = Some(reason);
            Some(Arc::new(marked))
        };

        // A host that the cluster refuses keeps nothing.
        if server.authority == RightsSource::Refusal {
            return None;
        }
        // A copy from an earlier store stays until the present store has a usable environment of that name.
        if old.stands_in == Some(FallbackReason::Environment) {
            let has_arrived = server.is_current
                && matches!(self.content, EnvironmentState::Present(new) if new.is_usable());
            return keep_if(!has_arrived && !self.is_revoked_since_restore(old));
        }

        let is_mirror_newer =
            server.is_current || old.is_not_newer_than(self.mirror_cluster_id, self.mirror_revision);
        match self.content {
            EnvironmentState::Unknown => Some(old.clone()),
            // Nobody has deleted or revoked anything, so the sites go on with the copy.
            EnvironmentState::Missing | EnvironmentState::Denied if self.has_store_lost(old) => {
                stand_in(FallbackReason::Environment)
            }
            EnvironmentState::Locked => stand_in(FallbackReason::MasterKey),
            EnvironmentState::Present(_) | EnvironmentState::Missing => keep_if(!is_mirror_newer),
            // `Keyless` says that the readers get no encryption keys. A copy that has none reveals nothing to them.
            EnvironmentState::Keyless if old.keys.is_empty() => Some(old.clone()),
            // The readers have lost a right, so the copy goes. It stays only if the rights may be outdated: the mirror is
            // older than the copy, and the rights do not come fresh from the members.
            EnvironmentState::Denied | EnvironmentState::Keyless => {
                keep_if(!is_mirror_newer && server.authority != RightsSource::Members)
            }
        }
    }

    /// Returns whether the readers have lost a copy's environment after a restore of its store. The host lends them
    /// whatever the backup merely lacks, so only a revocation leaves their mirror without it.
    fn is_revoked_since_restore(&self, old: &DiskCopy) -> bool {
        let server = self.server;
        let restore = server
            .restore
            .as_ref()
            .filter(|restore| restore.cluster_id == self.mirror_cluster_id);
        server.is_current
            && !server.is_container
            && matches!(
                self.content,
                EnvironmentState::Denied | EnvironmentState::Present(_)
            )
            && restore.is_some_and(|restore| old.backup_revision(restore, server.is_container).is_some())
    }

    /// Returns whether the store lacks the history from which a copy comes, as a new store does after a loss of data.
    fn has_store_lost(&self, old: &DiskCopy) -> bool {
        let server = self.server;
        if !server.is_current {
            return false;
        }
        // Only a store that nobody has written to is at revision 1.
        if self.mirror_revision == 1 {
            return true;
        }

        // A new store may write records of its own, or serve a client, before a host looks at it. A restored store is
        // different, because it has the data that somebody has asked for.
        if server.restore.is_some() || self.mirror_cluster_id == 0 {
            return false;
        }
        if self.mirror_cluster_id != old.cluster_id {
            return true;
        }
        // A new store with the same members has the same id. But an agent's rights may be newer than its mirror.
        let may_be_revoked =
            matches!(self.content, EnvironmentState::Denied) && server.authority == RightsSource::Members;
        self.mirror_revision < old.revision && !may_be_revoked
    }

    /// Sets a copy's ancestors, which later distinguish the restore of an older backup from the host's move to another
    /// cluster. An equal old copy is reused.
    fn with_ancestors(&self, mut copy: Arc<DiskCopy>) -> Arc<DiskCopy> {
        let ancestors = match (&self.server.restore, self.old) {
            (Some(restore), _) if restore.cluster_id == copy.cluster_id => {
                restore.backups.iter().map(|backup| backup.cluster_id).collect()
            }
            // The restore is not about this copy's store, as when an agent hears of it before its mirror shows the
            // restored data. Keep the ancestors that the file has.
            (_, Some(old)) if old.cluster_id == copy.cluster_id => old.ancestors.clone(),
            _ => Vec::new(),
        };

        if let Some(old) = self.old
            && old.has_same_content(&copy)
            && old.ancestors == ancestors
        {
            return old.clone();
        }
        if copy.ancestors != ancestors {
            Arc::make_mut(&mut copy).ancestors = ancestors;
        }
        copy
    }
}
