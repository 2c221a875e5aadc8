//! Lets an access rule keep an environment when a backup lacks one of its roles, or that role's permission or grant.
//!
//! The rule gets a [`Loan`] of what it could read before the restore. A loan only shrinks: by what the restored store
//! gives, so that the store alone decides about that from then on, and by what the store records as revoked.

use cfgstore_client::environment::Name;
use cfgstore_common::prefix_range_end;
use cfgstore_link_values::disk::{DiskCopy, Loan, SavedFolder};
use cfgstore_mirror::KeyRanges;
use cfgstore_proto::cfgstore::v1::{HostKeys, Restore};
use cfgstore_store::{Grant, SiteRole};

use crate::host::layout::MirrorLayout;
use crate::host::mirror_writer::MirrorWriter;
use crate::host::rule::Rule;

/// What the store gives to an access rule.
#[derive(PartialEq)]
pub(crate) struct RuleRights {
    /// All roles of the rule.
    pub roles: Vec<String>,
    pub readable: KeyRanges,
}

/// Returns the loan for a rule whose mirror has nothing of the restored store yet, unless it could read nothing of `copy`.
pub(super) fn find(
    layout: &MirrorLayout,
    rule: &Rule,
    writer: &MirrorWriter,
    copy: &DiskCopy,
) -> Option<Loan> {
    let name = &copy.environment;
    let folder = SavedFolder::of_mirror(&layout.mirror_symlink_path(rule));
    let shown = writer
        .current()
        .filter(|shown| shown.cluster_id() == copy.cluster_id);
    // The mirror may be gone, or show the empty store that has replaced the lost one.
    let saved = folder.read(name).ok().flatten().filter(|saved| {
        saved.cluster_id == copy.cluster_id && shown.is_none_or(|shown| shown.revision() < saved.revision)
    });
    let is_offered = || {
        writer
            .offered_keys()
            .iter()
            .any(|(offered, _)| offered == name.as_str())
    };
    let (readable, has_keys) = match (saved, shown) {
        (Some(saved), _) => (KeyRanges::all(), !saved.keys.is_empty()),
        (None, Some(shown)) => (shown.ranges(), is_offered()),
        // After a reboot, an agent has only its saved rights and keys.
        (None, None) if writer.current().is_none() => (writer.readable()?.clone(), is_offered()),
        (None, None) => return None,
    };

    let ranges = if readable.contains_prefix(name.folder().as_bytes()) {
        vec![folder_range(name)]
    } else {
        let keys = copy.names().chain([""]).map(|variable| name.key(variable));
        let own = keys.filter(|key| readable.contains(key.as_bytes()));
        own.map(|key| (key, String::new())).collect()
    };
    let mut of_sites = rule.site_roles();
    of_sites.retain(|role| SiteRole::parse(role).is_some_and(|site| site.environment == name.as_str()));
    (!ranges.is_empty()).then(|| Loan {
        rule: rule.name.clone(),
        roles: [rule.roles.clone(), of_sites].concat(),
        ranges,
        has_keys,
    })
}

fn folder_range(environment: &Name) -> (String, String) {
    let folder = environment.folder();
    let end = String::from_utf8_lossy(&prefix_range_end(folder.as_bytes())).into_owned();
    (folder, end)
}

/// Returns the keys that a loan lets its rule read.
pub(crate) fn readable(loan: &Loan) -> KeyRanges {
    KeyRanges::from_pairs(
        loan.ranges
            .iter()
            .map(|(key, end)| (key.as_bytes(), end.as_bytes())),
    )
}

/// Returns whether a loan is for this rule, which still has its roles.
pub(super) fn is_for(loan: &Loan, rule: &Rule) -> bool {
    loan.rule == rule.name && has_roles(loan, &rule.all_roles())
}

fn has_roles(loan: &Loan, roles: &[String]) -> bool {
    loan.roles.iter().all(|role| roles.contains(role))
}

/// Returns what remains of a loan beside the rights and keys that the restored store gives.
pub(super) fn without_given(
    loan: &Loan,
    environment: &Name,
    given: &RuleRights,
    keys: &HostKeys,
) -> Option<Loan> {
    let mut rest = loan.clone();
    let lent = readable(loan);
    if lent.intersection(&given.readable) == lent {
        rest.ranges.clear();
    }
    let of_environment = keys
        .environments
        .iter()
        .filter(|it| it.environment == environment.as_str());
    let mut offered_to = of_environment.flat_map(|it| &it.roles);
    rest.has_keys &= !offered_to.any(|role| given.roles.contains(role));

    let folder = KeyRanges::from_pairs([folder_range(environment)]);
    let needs_keys = rest.has_keys && !folder.intersection(&given.readable).is_empty();
    (has_roles(loan, &given.roles) && (needs_keys || !rest.ranges.is_empty())).then_some(rest)
}

/// Returns the loans of a copy without what the store has revoked since the backup.
pub(super) fn without_revoked(copy: &DiskCopy, restore: &Restore, backup_revision: i64) -> Vec<Loan> {
    let rest_of = |loan: &Loan| {
        let records = restore.revoked_from_roles.iter();
        let own = records.filter(|it| it.revision > backup_revision && loan.roles.contains(&it.role));
        let revoked = KeyRanges::from_pairs(own.map(|it| (&it.key, &it.range_end)));
        let mut rest = loan.clone();
        if !revoked.intersection(&readable(loan)).is_empty() {
            rest.ranges.clear();
        }
        // The loss of a whole role includes its grants.
        let has_lost_grant = [Grant::Offer, Grant::Decrypt]
            .iter()
            .any(|grant| revoked.contains(&grant.key(&copy.environment)));
        (!has_lost_grant).then_some(rest)
    };
    copy.loans.iter().filter_map(rest_of).collect()
}
