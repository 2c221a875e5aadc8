//! All mirrors of a host: the main one, and a filtered copy of it for each [rule](super::rules).
//!
//! The mirrors of the rules are published first. A write that has waited for the main mirror is therefore
//! visible in all of them.
//!
//! Small changes go into the journals of all mirrors or of none, and the files follow within 5 ms. An extension of release
//! 0.6.0 reads only the files, so whatever must not wait for them goes there at once.
//!
//! POSIX ACLs on a rule's mirror, the socket, its directory and the data directory admit the readers, which needs no
//! privileges. The other files stay private. A new data directory has mode 0700 and the socket 0660, and a running
//! server follows a changed mode of the socket's directory within about a second.
//!
//! When a permission is withdrawn, the affected mirrors are replaced and their old files removed, and pinned views
//! move to the newest revision. An agent receives permissions and values on separate streams, possibly from different
//! members, so a value can overtake a withdrawal. A view that is pinned on a mirror whose directory was deleted misses
//! later withdrawals until it is refreshed, but receives no new values.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::{Duration, Instant};

use cfgstore_client::environment::Name;
use cfgstore_common::namespace::is_reserved;
use cfgstore_common::prefix_range_end;
use cfgstore_flags::flag_name_in_key;
use cfgstore_link_values::disk::SavedFolder;
use cfgstore_mirror::releases::HostSteps;
use cfgstore_mirror::{Change, Entry, KeyRanges, Origin, PublishError, Publisher, Reader, boot_ms};
use cfgstore_proto::cfgstore::v1::{EnvironmentKeys, HostKeys, ReadableRange, Restore};
use cfgstore_store::{SiteRole, WebRole};
use tokio::task::JoinHandle;

use super::applied_rights::AppliedRights;
use super::displaced::loans::{self, RuleRights};
use super::displaced::{DisplacedCopies, Lent, Replacement, key_of};
use super::last_rules::LastRules;
use super::metrics::HostMetrics;
use super::mirror_writer::MirrorWriter;
use super::rule::{Rule, confirmed_name};
use super::saved::{RightsSource, SavedCopies};
use super::shared::SharedHost;
use super::state::{MirrorState, SiteStatus};
use super::{usage_scan, web_keys};

/// How long after the journal's first record the files are written. A timer may add a millisecond.
const FILES_DELAY: Duration = Duration::from_millis(4);

/// What the readers of a host may read. By default, that is nothing.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Rights {
    /// Whether no member has ever answered this host, so that these rights are a guess.
    pub is_assumed: bool,
    /// Whether the members report neither roles nor whether authentication is enabled.
    pub is_etcd: bool,
    /// The keys of the main mirror.
    pub readable: KeyRanges,
    /// The keys of each role that the host may give to its processes.
    pub roles: BTreeMap<String, KeyRanges>,
    /// Whether the store has authentication enabled.
    pub auth_enabled: bool,
    /// Whether only the server can have written the records of releases.
    pub has_releases: bool,
    /// An agent's copy from before this revision may hold a redacted value. 0 if the members do not tell.
    pub redacted_before: i64,
    /// What the members tell an agent about their last restore.
    pub restore: Option<Restore>,
}

impl Rights {
    /// Returns the roles of a rule, without those of sites that the members have not confirmed.
    pub(crate) fn roles_of(&self, rule: &Rule) -> Vec<String> {
        let of_sites = rule
            .site_roles()
            .into_iter()
            .filter(|role| self.confirmed_keys(role).is_some());
        rule.roles.iter().cloned().chain(of_sites).collect()
    }

    /// Returns `None` if the members have not confirmed a role. etcd knows no roles of ours, but it has no environments
    /// either, so all of the host's keys are ordinary ones there.
    fn confirmed_keys(&self, role: &str) -> Option<&KeyRanges> {
        if self.is_etcd && WebRole::parse(role).is_some() {
            return Some(&self.readable);
        }
        self.roles.get(confirmed_name(role))
    }

    /// Returns the keys that a mirror gets for one of [`Rights::roles_of`].
    fn keys_of(&self, role: &str) -> KeyRanges {
        let confirmed = self.confirmed_keys(role).cloned().unwrap_or_default();
        match WebRole::parse(role) {
            Some(web_role) => web_keys::within(web_role, &confirmed),
            None => confirmed,
        }
    }

    /// Explains why a rule grants nothing, if one of its roles is unavailable.
    pub(crate) fn refusal_of(&self, rule: &Rule) -> Option<String> {
        if rule.roles.is_empty() && self.roles_of(rule).is_empty() {
            if WebRole::find(&rule.site_roles()).is_some() {
                return Some(format!(
                    "cfgstore: the user {} has no linked environment, and gets other keys only while authentication is \
                     off, or from a cluster whose members are all upgraded",
                    rule.name
                ));
            }
            return Some(format!(
                "cfgstore: the user {} has no environment that the members have confirmed",
                rule.name
            ));
        }
        let role = rule.roles.iter().find(|role| !self.roles.contains_key(*role))?;
        Some(format!(
            "cfgstore: the rule for {} grants nothing, because the role {role:?} is unavailable: it must exist in \
             a cfgstore cluster, and an agent's user must have it",
            rule.name
        ))
    }
}

/// Reads the ranges in which members report rights.
pub(crate) fn key_ranges(ranges: Vec<ReadableRange>) -> KeyRanges {
    KeyRanges::from_pairs(ranges.into_iter().map(|range| (range.key, range.range_end)))
}

fn union(sets: &[KeyRanges]) -> KeyRanges {
    KeyRanges::from_pairs(sets.iter().flat_map(KeyRanges::pairs))
}

/// Adds the folders of some environments to `ranges`.
fn with_folders<'a>(ranges: &KeyRanges, environments: impl IntoIterator<Item = &'a Name>) -> KeyRanges {
    let pairs = ranges.pairs().map(|(key, end)| (key.to_vec(), end.to_vec()));
    let folders = environments.into_iter().map(|name| {
        let folder = name.folder().into_bytes();
        let end = prefix_range_end(&folder).to_vec();
        (folder, end)
    });
    KeyRanges::from_pairs(pairs.chain(folders))
}

/// Returns whether a site of a rule's user is linked to an environment.
fn has_site_of(rule: &Rule, environment: &str) -> bool {
    let roles = rule.site_roles();
    let mut sites = roles.iter().filter_map(|role| SiteRole::parse(role));
    sites.any(|site| site.environment == environment)
}

/// The write side of all mirrors. The mirror thread owns it, and [lends](super::lender) it while it waits.
pub struct Mirrors {
    /// The mirror with every key that the host may read.
    pub main: MirrorWriter,
    /// What the threads of the host share.
    pub host: Arc<SharedHost>,
    /// The counters of the host.
    pub metrics: Arc<HostMetrics>,
    /// The copies of linked environments on disk.
    pub saved: SavedCopies,
    /// The variables that the host holds on to after a restore.
    pub displaced: DisplacedCopies,
    /// Whether the mirrors have got changes that the store has not made, since the source last reset this.
    pub(crate) has_own_changes: bool,
    /// The last rights of the store, and what was lent with them.
    last_rights: Option<(Rights, Lent)>,
    /// The rights and keys that a member has given to the mirrors. `None` while no value may be published.
    pub applied_rights: Option<AppliedRights>,
    /// The last scan of the host's processes.
    usage_scan: Option<JoinHandle<()>>,
    /// Whether the rights or keys have changed since the last [`Mirrors::save`].
    pub(crate) has_unsaved_rights: bool,
    /// When the files must get the journals' changes, or `None` if they have them.
    files_due: Option<Instant>,
    rules: Vec<RuleMirror>,
    /// Why the mirror of a site's user is missing.
    site_error: Option<String>,
    /// Whether the store lets an admitted group read. `None` until the rights are known.
    group_may_read: Option<bool>,
}

struct RuleMirror {
    rule: Arc<Rule>,
    writer: MirrorWriter,
    /// The roles that `readable` reflects.
    roles: Vec<String>,
    /// `None` until the rights are known.
    readable: Option<KeyRanges>,
    /// Whether it has received every change since its last full copy.
    is_synced: bool,
    /// Whether the last process ended between publishing this mirror and the main one. Copying the main mirror
    /// would take back a revision that readers have seen, so this one waits for the first full copy.
    is_ahead: bool,
}

impl RuleMirror {
    fn open(host: &SharedHost, rule: Arc<Rule>, main: &MirrorWriter) -> Result<RuleMirror, PublishError> {
        let layout = &host.layout;
        let options = layout.rule_options(layout.mirror_symlink_path(&rule), Some(&rule));
        let writer = MirrorWriter::open(options, layout.lock.clone(), Arc::default(), host.state.clone())?;
        let both = writer.current().zip(main.current());
        let is_ahead = both.is_some_and(|(own, main)| own.revision() > main.revision());
        Ok(RuleMirror {
            rule,
            writer,
            is_ahead,
            roles: Vec::new(),
            readable: None,
            is_synced: false,
        })
    }

    /// Returns the state with which the mirror is first listed.
    fn first_state(&self) -> MirrorState {
        MirrorState {
            rule: Some(self.rule.clone()),
            live: self.writer.live().clone(),
            directory: self.writer.dir().map(Path::to_path_buf),
            refusal: None,
            pools: Vec::new(),
        }
    }

    /// Leaves the readers of an access rule only the variables of their sites, in the mirror and on disk.
    fn withdraw_roles_of_access_rule(&mut self, host: &SharedHost) -> io::Result<()> {
        let roles = self.rule.site_roles();
        let sites = roles.iter().filter_map(|role| SiteRole::parse(role));
        let names = Vec::from_iter(sites.filter_map(|site| site.environment.parse::<Name>().ok()));
        self.writer.limit_to(&with_folders(&KeyRanges::default(), &names));
        let folder = SavedFolder::of_mirror(&host.layout.mirror_symlink_path(&self.rule));
        folder.retain(|name| names.contains(name))
    }

    /// Returns whether the readers keep what they have while the rights are assumed, as those of the main mirror do. Their
    /// requests would otherwise fail until a member answers. A web server's user may also get a part of a seed.
    fn outlasts_assumed_rights(&self) -> bool {
        let has_keys = self
            .writer
            .current()
            .is_some_and(|shown| !shown.ranges().is_empty());
        has_keys || WebRole::find(&self.rule.site_roles()).is_some()
    }

    /// Says why the mirror does not reflect the sites of its user yet.
    fn site_delay(&self) -> Option<String> {
        // The members may withhold the role of a web server's user for good, and its sites work without it.
        let [roles, reflected] = [self.rule.all_roles(), self.roles.clone()].map(|mut roles| {
            roles.retain(|role| WebRole::parse(role).is_none());
            roles
        });
        if roles == self.rule.roles && reflected.len() <= roles.len() {
            None
        } else if reflected != roles {
            Some(format!(
                "no member has confirmed the rights of {}",
                self.rule.name
            ))
        } else if self.is_synced {
            None
        } else {
            Some(
                self.writer
                    .last_error()
                    .unwrap_or_else(|| "the host has no copy of the store yet".to_owned()),
            )
        }
    }
}

impl Mirrors {
    /// Opens all mirrors, and removes those of rules that no longer exist.
    pub(crate) fn open(host: &Arc<SharedHost>) -> Result<Mirrors, PublishError> {
        let layout = &host.layout;
        let live = host.state.get().main.live.clone();
        let main = MirrorWriter::open(
            layout.main_options(),
            layout.lock.clone(),
            live,
            host.state.clone(),
        )?;
        let rules = host
            .rules
            .iter()
            .map(|rule| RuleMirror::open(host, rule.clone(), &main));
        let rules = rules.collect::<Result<_, _>>()?;
        let wanted = Vec::from_iter(
            host.rules
                .with_sites()
                .iter()
                .map(|rule| layout.mirror_symlink_path(rule)),
        );
        let remove = |link| Publisher::open(layout.rule_options(link, None))?.remove();
        layout
            .paths
            .rule_links()
            .into_iter()
            .filter(|it| !wanted.contains(it))
            .try_for_each(remove)?;
        for (_, link) in layout
            .paths
            .site_links()
            .into_iter()
            .filter(|it| !wanted.contains(&it.1))
        {
            log_unremoved(remove(link));
        }
        let confirmed_boot_ms = last_confirmed_boot_ms(&main).unwrap_or_else(boot_ms);
        host.metrics.confirmed_boot_ms.store(confirmed_boot_ms, Relaxed);
        let mut mirrors = Mirrors {
            main,
            metrics: host.metrics.clone(),
            rules,
            host: host.clone(),
            site_error: None,
            saved: SavedCopies::new(host),
            displaced: DisplacedCopies::load(host),
            has_own_changes: false,
            last_rights: None,
            applied_rights: None,
            usage_scan: None,
            has_unsaved_rights: false,
            files_due: None,
            group_may_read: None,
        };
        if let Err(error) = mirrors.withdraw_lost_roles() {
            tracing::error!(%error, "an access rule that has lost a role may keep saved copies; the next start tries again");
        }
        mirrors.open_sites();
        if let Err(error) = cfgstore_link_values::UsageRecord::create_file(&layout.group.socket_dir) {
            tracing::warn!(%error, "cannot create a file beside the socket, so `cfgctl env status` will not see this host's processes");
        }
        Ok(mirrors)
    }

    /// Takes from each access rule that has lost a role since the last start what the last server has left it.
    fn withdraw_lost_roles(&mut self) -> io::Result<()> {
        let last = LastRules::read(&self.host);
        let mut result = Ok(());
        for mirror in self.rules.iter_mut().filter(|it| last.has_lost_role(&it.rule)) {
            result = result.and(mirror.withdraw_roles_of_access_rule(&self.host));
        }
        result.and_then(|()| last.update(&self.host))
    }

    /// Follows the list of the sites' users. If this returns `true`, the caller must set the keys and rights again.
    pub(crate) fn follow_sites(&mut self) -> bool {
        let has_changed = self.host.rules.sites.refresh();
        if has_changed {
            self.host.news.send_replace(());
        } else if self.site_error.is_none() {
            return false;
        }
        self.open_sites();
        true
    }

    fn open_sites(&mut self) {
        for former in self.rules.extract_if(.., |it| it.rule.all_roles().is_empty()) {
            log_unremoved(former.writer.remove());
        }
        let was_failing = self.site_error.take().is_some();
        for rule in self.host.rules.sites.rules() {
            if self.rules.iter().all(|it| it.rule != rule) {
                match RuleMirror::open(&self.host, rule, &self.main) {
                    Ok(mirror) => self.rules.push(mirror),
                    Err(error) => self.site_error = Some(error.to_string()),
                }
            }
        }
        if let Some(reason) = self.site_error.as_ref().filter(|_| !was_failing) {
            tracing::error!(
                reason,
                "cannot open the mirror of a site's unix user; it will be retried"
            );
        }
        let open = || self.rules.iter().map(RuleMirror::first_state);
        self.host.state.update(|state| state.list_rule_mirrors(open()));
    }

    fn report_sites(&self) {
        let sites = &self.host.rules.sites;
        let delay = sites
            .error()
            .or_else(|| self.site_error.clone())
            .or_else(|| self.rules.iter().find_map(RuleMirror::site_delay));
        let status = SiteStatus {
            digest: sites.digest(),
            delay,
        };
        self.host.state.update(|state| state.site_status = status.clone());
    }

    fn share_with_group(&mut self, may_read: bool) {
        let is_shared = may_read && self.host.layout.group.is_admitted();
        self.host.rules.sites.set_group_admitted(is_shared);
        self.main.share_with_group(is_shared);
    }

    /// Takes the news of the store's last restore. It must come before that store's rights, keys and values.
    pub fn set_restore(&mut self, restore: Option<Restore>) {
        let access_rules = self.rules.iter().filter(|it| !it.rule.roles.is_empty());
        let rules = Vec::from_iter(access_rules.map(|it| (&*it.rule, &it.writer)));
        self.displaced.set_restore(restore, &self.main, &rules);
    }

    /// Applies the last keys and rights again, if something else is lent now.
    fn follow_lent(&mut self) {
        let lent = self.displaced.all_lent();
        let outdated = self.last_rights.take_if(|(_, applied)| *applied != lent);
        let (Some((rights, _)), Some(group_may_read)) = (outdated, self.group_may_read) else {
            return;
        };
        if let Some(keys) = self.displaced.keys().cloned() {
            self.offer_keys(&keys);
        }
        self.set_rights(&rights, group_may_read);
    }

    /// Takes from each mirror what its readers may no longer read, and extends the mirrors of the rules. The
    /// main mirror grows only with the next full copy.
    pub fn set_rights(&mut self, rights: &Rights, group_may_read: bool) {
        let lent = self.displaced.all_lent();
        let of_host = with_folders(&rights.readable, &lent.environments);
        let mut named = self.rules.iter().flat_map(|it| &it.rule.roles);
        let missing = named.find(|it| rights.auth_enabled && !rights.roles.contains_key(*it));
        let missing = missing.map(|role| format!("{role:.200}")).unwrap_or_default();
        self.host
            .state
            .update(|state| state.missing_role.clone_from(&missing));
        let mut of_rules = BTreeMap::new();
        for mirror in &mut self.rules {
            if rights.is_assumed && mirror.outlasts_assumed_rights() {
                continue;
            }
            let refusal = rights.refusal_of(&mirror.rule);
            mirror.roles = rights.roles_of(&mirror.rule);
            let roles = mirror.roles.iter().filter(|_| refusal.is_none());
            let keys = Vec::from_iter(roles.map(|role| rights.keys_of(role)));
            let given = union(&keys).intersection(&rights.readable);

            let borrowed = lent.loans_of(&mirror.rule).map(|(_, loan)| loans::readable(loan));
            let environments = lent.environments.iter();
            let of_sites = environments.filter(|name| has_site_of(&mirror.rule, name.as_str()));
            let own_lent = with_folders(&union(&Vec::from_iter(borrowed)), of_sites).intersection(&of_host);
            let refusal = refusal.filter(|_| own_lent.is_empty());
            let readable = union(&[given.clone(), own_lent]);
            if !mirror.rule.roles.is_empty() {
                let roles = mirror.rule.all_roles();
                of_rules.insert(
                    mirror.rule.name.clone(),
                    RuleRights {
                        roles,
                        readable: given,
                    },
                );
            }
            if mirror.readable.as_ref() != Some(&readable) {
                mirror.writer.limit_to(&readable);
                mirror.readable = Some(readable);
                mirror.is_synced = false;
            }
            mirror
                .writer
                .update_state(|state| state.refusal.clone_from(&refusal));
        }
        self.main.limit_to(&of_host);
        self.displaced.set_rights(&rights.readable, of_rules);
        self.last_rights = Some((rights.clone(), lent));
        // Readers that lose the main mirror to a new rule must find that rule's mirror filled.
        self.sync_rules();
        self.group_may_read = Some(group_may_read);
        self.has_unsaved_rights = true;
        self.share_with_group(group_may_read);
        self.report_sites();
    }

    /// Gives the readers of each mirror their data keys.
    pub fn offer_keys(&mut self, keys: &HostKeys) {
        self.displaced.set_keys(keys);
        self.offer_with(keys, MirrorWriter::offer_keys);
    }

    /// Offers keys from the disk. If that was full, those that a mirror still has are newer, so they stay.
    pub(crate) fn offer_saved_keys(&mut self, saved: &HostKeys) {
        self.offer_with(saved, |writer, granted| {
            let mut keys = BTreeMap::from_iter(granted);
            for (name, kept) in writer.offered_keys() {
                // The mirror's rule may have lost a role with this start.
                if keys.contains_key(&name) || saved.environments.iter().all(|it| it.environment != name) {
                    keys.insert(name, kept);
                }
            }
            writer.offer_keys(keys.into_iter().collect());
        });
    }

    fn offer_with(&mut self, keys: &HostKeys, offer: impl Fn(&mut MirrorWriter, Vec<(String, String)>)) {
        let keys = &self.displaced.with_own_keys(keys);
        let lent = self.displaced.all_lent();
        let give = |writer: &mut MirrorWriter, is_offered: &dyn Fn(&EnvironmentKeys) -> bool| {
            let granted = keys.environments.iter().filter(|it| is_offered(it));
            let (locked, held): (Vec<_>, Vec<_>) = granted
                .map(|it| (it.environment.clone(), it.keyring.clone()))
                .partition(|it| it.1.is_empty());
            writer.locked = locked.into_iter().map(|it| it.0).collect();
            offer(writer, held);
        };
        for RuleMirror { rule, writer, .. } in &mut self.rules {
            let roles = rule.all_roles();
            give(writer, &|keys| {
                let is_meant = |name: &Name| name.as_str() == keys.environment;
                let is_lent = lent
                    .loans_of(rule)
                    .any(|(name, loan)| is_meant(name) && loan.has_keys)
                    || (lent.environments.iter().any(is_meant) && has_site_of(rule, &keys.environment));
                roles.iter().any(|role| keys.roles.contains(role)) || (is_lent && keys.without_rule)
            });
        }
        give(&mut self.main, &|it| it.without_rule);
        self.has_unsaved_rights = true;
        let all = keys.environments.iter();
        let granted = all.filter(|it| it.without_rule || !it.roles.is_empty());
        let offered = Arc::new(BTreeSet::from_iter(granted.map(|keys| keys.environment.clone())));
        self.host
            .state
            .update(|state| state.offered_keys = Some(offered.clone()));
    }

    /// Returns whether the data directory was taken from this server.
    pub fn is_displaced(&self) -> bool {
        self.host.layout.lock.is_displaced()
    }

    /// Publishes a full copy of `ranges`. Returns whether that succeeded for the main mirror.
    pub(crate) fn publish_full(&mut self, origin: Origin, ranges: &KeyRanges, entries: &[Entry<'_>]) -> bool {
        let began = Instant::now();
        self.metrics.known_revision.store(origin.revision, Relaxed);
        let shown = self.main.current().map(|current| &**current);
        let replacements = self
            .displaced
            .replace_in_full_copy(origin, ranges, entries, shown);
        let ranges = &with_folders(ranges, &self.displaced.lent());
        let steps = HostSteps::new(
            &self.host.layout.release_host,
            origin.cluster_id,
            entries.iter().copied(),
        );
        let publish = |writer: &mut MirrorWriter, ranges: &KeyRanges| {
            let of_store = entries
                .iter()
                .filter(|entry| !is_replaced(&replacements, entry.key));
            let served = replacements
                .iter()
                .flat_map(|replacement| replacement.served.entries());
            let entries = of_store.filter_map(|entry| steps.entry(*entry)).chain(served);
            writer.publish(|publisher| publisher.publish_ranges(origin, ranges, entries))
        };
        for mirror in &mut self.rules {
            if origin.restored
                && mirror.readable.is_none()
                && let Some(readable) = web_keys::in_seed(&mirror.rule.site_roles(), entries)
            {
                mirror.writer.limit_to(&readable);
                mirror.readable = Some(readable);
            }
            if let Some(readable) = &mirror.readable {
                mirror.is_synced = publish(&mut mirror.writer, &readable.intersection(ranges));
                mirror.is_ahead = false;
            }
        }
        let is_published = publish(&mut self.main, ranges);
        if is_published {
            self.displaced.note_published();
        }
        self.metrics.record_publish(began.elapsed());
        self.metrics
            .reloads
            .fetch_add((is_published && !origin.restored).into(), Relaxed);
        is_published
    }

    /// Publishes the changes since the main mirror's revision. Returns whether that succeeded for it.
    pub fn publish_changes(&mut self, revision: i64, changes: &[Change<'_>]) -> bool {
        let began = Instant::now();
        let puts = changes.iter().filter_map(|change| match change {
            Change::Put(entry) => Some(*entry),
            Change::Delete { .. } => None,
        });
        let steps = HostSteps::new(
            &self.host.layout.release_host,
            self.main.progress().get().cluster_id,
            puts,
        );
        let shown = self.main.current().map(|current| &**current);
        let replacements = self.displaced.replace_in_changes(revision, changes, shown);
        self.has_own_changes |= !replacements.is_empty();
        let of_store = changes
            .iter()
            .filter(|change| !is_replaced(&replacements, key_of(change)));
        let own = replacements
            .iter()
            .flat_map(|replacement| replacement.changes(revision));
        let changes = &Vec::from_iter(of_store.map(|change| steps.change(*change)).chain(own));

        let is_appended = replacements.is_empty() && self.can_append(revision, changes);
        let may_append_later =
            !is_appended && !self.host.skips_journal.swap(false, Relaxed) && !needs_files(changes);
        let publish = |writer: &mut MirrorWriter| {
            if is_appended {
                return writer.append_changes(revision, changes);
            }
            let is_published = writer.publish_changes(revision, changes);
            if is_published && may_append_later {
                writer.prepare_journal();
            }
            is_published
        };
        for mirror in &mut self.rules {
            if mirror.is_synced {
                mirror.is_synced = publish(&mut mirror.writer);
            } else {
                mirror.writer.write_files();
            }
        }
        let is_published = publish(&mut self.main);
        self.files_due = is_appended.then(|| self.files_due.unwrap_or(began + FILES_DELAY));
        if is_published {
            self.displaced.note_published();
        }
        self.metrics.record_publish(began.elapsed());
        is_published
    }

    /// Returns whether [`Mirrors::publish_changes`] would write only to the journals, which is always quick.
    ///
    /// It ignores the clock, so that the answer still holds when the caller publishes.
    pub(crate) fn can_append(&self, revision: i64, changes: &[Change<'_>]) -> bool {
        !self.host.skips_journal.load(Relaxed)
            && !self.displaced.is_outdated()
            && self
                .synced_writers()
                .all(|writer| writer.can_append(revision, changes))
            && !needs_files(changes)
    }

    /// Returns when the files must get the changes that only the journals have.
    pub fn files_due(&self) -> Option<Instant> {
        self.files_due
    }

    /// Makes the files due at once, so that the next changes go there too.
    pub fn end_journal_delay(&mut self) {
        self.files_due = Some(Instant::now());
        self.host.skips_journal.store(true, Relaxed);
    }

    /// Gives the files the changes that only the journals have.
    pub(crate) fn write_files(&mut self) {
        self.files_due = None;
        self.host.skips_journal.store(false, Relaxed);
        for mirror in &mut self.rules {
            mirror.is_synced &= mirror.writer.write_files();
        }
        self.main.write_files();
    }

    /// Returns the writers that [`Mirrors::publish_changes`] uses.
    pub fn synced_writers(&self) -> impl Iterator<Item = &MirrorWriter> {
        let synced = self.rules.iter().filter(|mirror| mirror.is_synced);
        synced.map(|mirror| &mirror.writer).chain([&self.main])
    }

    /// Copies the main mirror into those that have missed changes.
    fn sync_rules(&mut self) {
        // A failing main mirror may be older than the others.
        let Some(main) = self.main.current().filter(|_| !self.main.is_failing()) else {
            return;
        };
        for mirror in self
            .rules
            .iter_mut()
            .filter(|mirror| !mirror.is_synced && !mirror.is_ahead && mirror.writer.may_try())
        {
            if let Some(readable) = &mirror.readable {
                mirror.is_synced = mirror
                    .writer
                    .publish(|publisher| publisher.publish_part_of(main, readable));
            }
        }
    }

    /// See [`MirrorWriter::heartbeat`]. The result is that of the main mirror.
    pub(crate) fn heartbeat(&mut self, is_current: bool) -> bool {
        // The heartbeat also vouches for the files.
        self.write_files();
        // This follows a changed mode. A directory that is missing has none.
        if let Some(may_read) = self
            .group_may_read
            .filter(|_| self.host.layout.group.socket_dir.exists())
        {
            self.share_with_group(may_read);
        }
        let is_current = is_current && !self.main.is_failing();
        self.follow_displaced(is_current);
        if is_current {
            self.metrics.confirmed_boot_ms.store(boot_ms(), Relaxed);
        }
        for mirror in &mut self.rules {
            mirror.is_synced &= mirror.writer.heartbeat(is_current && mirror.is_synced);
        }
        self.sync_rules();
        self.report_sites();
        let has_first_worker = |writer: &MirrorWriter| writer.live().pools.has_first_worker();
        if has_first_worker(&self.main) || self.rules.iter().any(|mirror| has_first_worker(&mirror.writer)) {
            self.host.first_worker.notify_one();
        }
        self.saved.report_overrides(&self.main);
        self.main.heartbeat(is_current)
    }

    /// Applies what has changed about the held variables without a write of one, such as their release.
    fn follow_displaced(&mut self, is_current: bool) {
        let has_fresh_rights = matches!(
            self.saved.authority,
            RightsSource::Members | RightsSource::Refusal
        );
        self.displaced.tidy(is_current || has_fresh_rights);
        if is_current
            && self.displaced.is_outdated()
            && let Some(revision) = self.main.current().map(|current| current.revision())
        {
            self.publish_changes(revision, &[]);
            self.displaced.tidy(is_current);
        }
        self.follow_lent();
    }

    /// Makes the saved copies follow the mirrors, in the background.
    pub fn save(&mut self, is_current: bool) {
        self.has_unsaved_rights = false;
        // A container's mirror relies on a closed folder around it, which its volume lacks.
        if self.host.layout.group.admits_all_users {
            let private = (
                SavedFolder::for_container_server(&self.host.layout.paths),
                Some(&self.main),
            );
            return self
                .saved
                .update_from_mirrors([private].into_iter(), is_current, &self.displaced);
        }

        let of_rules = self.host.rules.with_sites().into_iter().map(|rule| {
            let open = self.rules.iter().find(|it| it.rule == rule);
            (
                SavedFolder::of_mirror(&self.host.layout.mirror_symlink_path(&rule)),
                open.map(|it| &it.writer),
            )
        });
        let main = (
            SavedFolder::of_mirror(&self.host.layout.paths.mirror_link()),
            Some(&self.main),
        );
        self.saved
            .update_from_mirrors(of_rules.chain([main]), is_current, &self.displaced);
    }

    /// Compares the host's processes with the mirror, in the background, unless the last scan still runs.
    pub(crate) fn scan_usage(&mut self) {
        if self.usage_scan.as_ref().is_some_and(|scan| !scan.is_finished()) {
            return;
        }
        let writers = self.rules.iter().map(|open| &open.writer).chain([&self.main]);
        let place_and_content = |writer: &MirrorWriter| {
            let dir = writer.dir()?.to_path_buf();
            Some((dir, writer.current()?.clone()))
        };
        let shown = usage_scan::MirrorSnapshots {
            main: self.main.current().cloned(),
            all: writers.filter_map(place_and_content).collect(),
        };
        self.usage_scan = Some(usage_scan::spawn_scan(self.host.clone(), shown));
    }

    /// See [`MirrorWriter::close`].
    pub fn close(self) {
        self.rules.into_iter().for_each(|mirror| mirror.writer.close());
        self.main.close();
        self.saved.close();
    }
}

/// Returns whether every reader must see these changes at once: those of variables, of releases, and of flags, which
/// include kill switches.
fn needs_files(changes: &[Change<'_>]) -> bool {
    let is_flag = |key| str::from_utf8(key).is_ok_and(|key| flag_name_in_key(key).is_some());
    let mut keys = changes.iter().map(key_of);
    keys.any(|key| is_reserved(key) || is_flag(key) || Name::of_key(key).is_some())
}

/// Returns whether the mirrors get a key from one of the `replacements`, and not from the store.
#[inline]
fn is_replaced(replacements: &[Replacement], key: &[u8]) -> bool {
    replacements
        .iter()
        .any(|replacement| replacement.served.contains(key))
}

/// Returns when a server last confirmed that a mirror is current, in milliseconds since the boot, so that a restart
/// does not reset its age. A time of 0 or in the future counts as unknown.
fn last_confirmed_boot_ms(writer: &MirrorWriter) -> Option<u64> {
    let reader = Reader::open(writer.dir()?).ok()?;
    Some(reader.heartbeat_boot_ms()).filter(|time| (1..=boot_ms()).contains(time))
}

fn log_unremoved(result: Result<(), PublishError>) {
    if let Err(error) = result {
        tracing::error!(%error, "cannot remove the mirror of a site's former unix user");
    }
}
