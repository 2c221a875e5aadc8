//! Reads and caches the variables that a request gets through its link.
//!
//! They come from the *mirror*, the host's live copy of the store in shared memory, or during an outage from the copy
//! that the host has saved on disk. Each request checks whether they have changed. Only then are the secrets decrypted
//! and the references resolved again.
//!
//! During a gradual *release*, some requests are its *canaries* and get new values. So one environment may have several
//! [`VariableSet`]s at a time. The host may also have *overrides*, values in a local file that outrank the store.

use std::cell::{Cell, RefCell};
use std::collections::{BTreeSet, HashMap, VecDeque};
use std::path::Path;
use std::rc::{Rc, Weak};
use std::sync::atomic::Ordering;

use cfgstore_client::Error;
use cfgstore_client::environment::Name;
use cfgstore_link_values::ValuesId;
use cfgstore_link_values::container_variables::ContainerVariables;
use cfgstore_link_values::disk::DiskCopy;
use cfgstore_link_values::edits::EditableVariables;
use cfgstore_links::app_env::APP_ENV;
use cfgstore_links::frameworks::laravel::CONFIG_CACHE_VARIABLE;
use cfgstore_links::process::{PARENT_LINK_VARIABLE, TOOL_SITE_VARIABLE};
use cfgstore_links::{KEEP_CONFIG_CACHE, Link, dotenv, mark};
use cfgstore_local::environment::{ResolvedEnvironment, Variables, digest};
use foldhash::fast::RandomState;

use super::applied_edits::AppliedEdits;
use super::config_cache::Origin;
use super::host_files::HostFiles;
use super::{cache, config_cache, facts, inherited, left_out, wording};
use crate::engine::zval;
use crate::failure::{Result, invalid};
use crate::module::globals;
use crate::read::{Reader, Scope, Store, Value};

/// The limits of the cache. It needs several entries, because a worker serves several applications, and both canaries
/// and other requests.
const MAX_ENVIRONMENTS: usize = 256;
const MAX_VARIABLE_SETS: usize = 8;

/// The environments that one thread of PHP keeps between requests.
#[derive(Default)]
pub struct EnvironmentCache {
    /// The key is a link's environment with its options.
    by_target: RefCell<HashMap<String, Vec<Rc<CachedEnvironment>>, RandomState>>,
    /// The same entries, in the order in which they are evicted.
    oldest_first: RefCell<VecDeque<Rc<CachedEnvironment>>>,
}

/// One environment, as the requests with the same store, link options and `cfgstore.env_allow` see it.
struct CachedEnvironment {
    /// A virtual host with another login has another store, and must not get these values.
    store: Weak<Store>,
    /// Whether the link covers all scripts, as in a container.
    is_of_everything: bool,
    /// The value of `cfgstore.env_allow`.
    allowed: String,
    /// The edits of a settings page. An application with some has an entry of its own, because they concern no other.
    edits: RefCell<Option<Rc<AppliedEdits>>>,
    name: Name,
    /// The prefix of the variables' keys.
    folder: String,
    /// The host's saved copy and overrides.
    files: HostFiles,
    /// The newest comes first.
    variable_sets: RefCell<VecDeque<Rc<VariableSet>>>,
}

/// The finished variables for the requests that are canaries of the same releases, or of none.
pub struct VariableSet {
    /// The ids of those releases. It is empty for the published values.
    pub canaries: Vec<i64>,
    /// The number of the last *view* (the snapshot of the mirror that a request reads) in which the variables were
    /// current.
    view: Cell<u64>,
    version: StoredVersion,
    /// A number that changes with the stored values and with the host's overrides.
    pub digest: u64,
    /// The hash of these variables that a process publishes for `cfgctl env status`.
    pub values_id: ValuesId,
    /// Whether the variables come from the host's saved copy.
    pub is_saved: bool,
    /// The variables as an immutable PHP array.
    pub variables: Value,
    /// The stored `APP_ENV`.
    pub app_env: Option<String>,
    /// The names of the secrets.
    pub secrets: BTreeSet<String>,
    /// The variables that a settings page can change.
    pub editable: EditableVariables,
    /// Why this command must not run, if its container was started with other values.
    pub conflict: Option<Error>,
    /// The revision and the keys for caching Laravel's configuration. It is `None` unless the requests may use
    /// `cache-config`.
    pub origin: Option<Origin>,
}

impl VariableSet {
    /// Returns a copy of the variables as text.
    pub fn values(&self) -> dotenv::Values {
        let text = |bytes| String::from_utf8_lossy(bytes).into_owned();
        let entries = zval::as_array(&self.variables.zval)
            .into_iter()
            .flat_map(zval::entries);
        entries
            .filter_map(|(name, value)| Some((text(name?), text(zval::bytes(zval::as_string(value)?)))))
            .collect()
    }
}

/// The adjustments that a special command needs in its variables. A command reads them only once, so this is no part of
/// the cache's key.
#[derive(Default)]
pub struct CommandAdjustments<'a> {
    /// Whether each secret becomes an empty string. That is for the command with which Symfony dumps its variables to
    /// disk. Leaving the secrets out would not do, because Symfony would then copy them from its previous dump.
    pub empties_secrets: bool,
    /// If the command is a tool such as wp-cli, the path of the site on which it works. Its children get that path in a
    /// variable.
    pub tool_site: Option<&'a Path>,
}

/// Identifies a state of the stored variables, so that two states can be compared. This is the slower of two checks. It
/// is used when the mirror's list of recent changes cannot prove that the variables are unchanged.
#[derive(Clone, Copy, PartialEq)]
struct StoredVersion {
    mirror_id: u64,
    /// This changes with the withdrawal of a permission or an encryption key.
    revocation_counter: u64,
    digest: u64,
}

impl StoredVersion {
    fn from_mirror(store: &Store, folder: &str, is_canary: bool) -> Result<StoredVersion> {
        let snapshot = store.snapshot()?;
        let revocation_counter = snapshot.withdrawn_before().load(Ordering::Acquire);
        Ok(StoredVersion {
            mirror_id: snapshot.mirror_id(),
            revocation_counter,
            digest: digest(&snapshot, folder, is_canary)?,
        })
    }

    fn from_saved_copy(saved: &DiskCopy) -> StoredVersion {
        StoredVersion {
            mirror_id: 0,
            revocation_counter: 0,
            digest: saved.digest,
        }
    }
}

impl EnvironmentCache {
    /// Returns the current variables of a link. `allowed` is the value of `cfgstore.env_allow`.
    pub fn read(
        &self,
        link: &Link,
        allowed: &str,
        adjustments: &CommandAdjustments<'_>,
        edits: Option<&Rc<AppliedEdits>>,
    ) -> Result<Rc<VariableSet>> {
        let scope = globals().registry.scope_of_default_store()?;
        let store = &scope.store;
        let environment = self.find_or_add(store, link, allowed, edits)?;
        if edits.is_some() && environment.edits.replace(edits.cloned()).as_ref() != edits {
            environment.variable_sets.take();
        }

        // Other overrides, or a switch to or from the saved copy, outdate all variable sets.
        if environment.files.needs_reload(store) {
            let has_changed = environment.files.reload(store, &environment.name)?;
            if has_changed {
                environment.variable_sets.take();
            }
        }

        // The loop runs at most twice. It repeats if a read of the mirror fails, and `fall_back_after` switches to the
        // saved copy.
        loop {
            let saved = environment.files.saved.borrow().clone();
            if let Some(saved) = saved {
                return environment.load_from_saved_copy(&saved, link, adjustments);
            }

            let has_copy = match environment.load_from_mirror(scope.clone(), link, adjustments) {
                Err(failure) => environment
                    .files
                    .fall_back_after(failure, store, &environment.name)?,
                variable_set => return variable_set,
            };
            // No copy can help, but a newer mirror may have the environment. Retry once, and return any error.
            if !has_copy {
                store.refresh_mirror()?;
                return environment.load_from_mirror(scope.clone(), link, adjustments);
            }
            // Drop the mirror's variable sets, so that the next round builds one from the copy.
            environment.variable_sets.take();
        }
    }

    /// Returns the cache's entry for a link. It adds an empty one if necessary, and evicts the oldest for that.
    fn find_or_add(
        &self,
        store: &Rc<Store>,
        link: &Link,
        allowed: &str,
        edits: Option<&Rc<AppliedEdits>>,
    ) -> Result<Rc<CachedEnvironment>> {
        let mut by_target = self.by_target.borrow_mut();
        let is_wanted = |cached: &&Rc<CachedEnvironment>| {
            cached.store.as_ptr() == Rc::as_ptr(store)
                && cached.is_of_everything == link.covers_all_scripts()
                && cached.allowed == allowed
                && cached.edits.borrow().as_ref().map(|own| &own.files) == edits.map(|wanted| &wanted.files)
        };
        if let Some(same_target) = by_target.get(&link.target)
            && let Some(cached) = same_target.iter().find(is_wanted)
        {
            return Ok(cached.clone());
        }

        let name: Name = link.environment().parse().map_err(Error::from)?;
        let mut oldest_first = self.oldest_first.borrow_mut();
        if oldest_first.len() >= MAX_ENVIRONMENTS
            && let Some(oldest) = oldest_first.pop_front()
        {
            by_target.retain(|_, same_target| {
                same_target.retain(|cached| !Rc::ptr_eq(cached, &oldest));
                !same_target.is_empty()
            });
        }

        let added = Rc::new(CachedEnvironment {
            store: Rc::downgrade(store),
            is_of_everything: link.covers_all_scripts(),
            allowed: allowed.into(),
            edits: RefCell::new(edits.cloned()),
            folder: name.folder(),
            name,
            files: HostFiles::default(),
            variable_sets: RefCell::default(),
        });
        by_target
            .entry(link.target.clone())
            .or_default()
            .push(added.clone());
        oldest_first.push_back(added.clone());
        Ok(added)
    }
}

impl CachedEnvironment {
    /// Returns the request's variables from the mirror.
    #[inline]
    fn load_from_mirror(
        &self,
        scope: Rc<Scope>,
        link: &Link,
        adjustments: &CommandAdjustments<'_>,
    ) -> Result<Rc<VariableSet>> {
        let reader = Reader::of(scope)?;
        let store = &reader.scope.store;

        // Find the releases whose canary this request is. Once none is running, their variable sets can go.
        let canaries = reader.canary_release_ids(&self.folder)?;
        let has_release = canaries.is_some();
        if !has_release {
            self.variable_sets
                .borrow_mut()
                .retain(|variable_set| variable_set.canaries.is_empty());
        }
        let canaries = canaries.unwrap_or_default();

        // Use the last variable set again if it is still current. The mirror's list of changes is the cheaper proof of
        // that.
        let last = self
            .variable_sets
            .borrow()
            .iter()
            .find(|variable_set| variable_set.canaries == canaries)
            .cloned();
        let current_version = || StoredVersion::from_mirror(store, &self.folder, !canaries.is_empty());
        let variable_set = if let Some(last) = last
            && (reader.is_folder_unchanged(last.view.get(), &self.folder)
                || last.version == current_version()?)
        {
            last
        } else {
            let version = current_version()?;
            let variables = reader.with_folder_entries(&self.folder, |entries| {
                let variables = store.source().variables(&self.name, entries)?;
                let editable = variables.editable(entries);
                Ok((variables, editable))
            })?;
            let origin = if Origin::is_needed(link) {
                Some(Origin::from_mirror(store, &self.name)?)
            } else {
                None
            };
            self.add_variable_set(variables, canaries, version, origin, link, adjustments)?
        };

        variable_set.view.set(store.view());
        if let Some(origin) = &variable_set.origin {
            origin.remove_finished_canaries(has_release);
        }
        let exists = true;
        store.stats.count_read(exists);
        Ok(variable_set)
    }

    /// Returns the variables from the host's saved copy. That has no canaries, and so only one variable set.
    #[cold]
    fn load_from_saved_copy(
        &self,
        saved: &Rc<DiskCopy>,
        link: &Link,
        adjustments: &CommandAdjustments<'_>,
    ) -> Result<Rc<VariableSet>> {
        if let Some(only) = self.variable_sets.borrow().front() {
            return Ok(only.clone());
        }
        let origin = Origin::is_needed(link).then(|| Origin::from_saved_copy(saved, &self.name));
        let variables = Variables::from_saved_copy(&self.name, saved)?;
        let editable = variables.editable(&[]);
        self.add_variable_set(
            (variables, editable),
            Vec::new(),
            StoredVersion::from_saved_copy(saved),
            origin,
            link,
            adjustments,
        )
    }

    /// Applies the host's overrides to the stored variables, resolves them, and keeps the result as a new variable set.
    #[cold]
    fn add_variable_set(
        &self,
        (variables, mut editable): (Variables, EditableVariables),
        canaries: Vec<i64>,
        version: StoredVersion,
        origin: Option<Origin>,
        link: &Link,
        adjustments: &CommandAdjustments<'_>,
    ) -> Result<Rc<VariableSet>> {
        let container = ContainerVariables::read(&self.name).unwrap_or_default();
        // The values that this process uses in place of the stored ones.
        let local_value = |name: &str, is_secret| {
            inherited::shell_override(&container, name)
                .or_else(|| (is_secret && adjustments.empties_secrets).then(String::new))
        };
        let overrides = self.files.overrides.borrow().clone();
        let mut variables = variables.overridden_by(&overrides)?;
        editable
            .retain(|name, _| !variables.overridden.contains(name) && !container.exempt.contains_key(name));
        variables = variables.with_own_values(&container.exempt);
        if let Some(edits) = self.edits.borrow().as_ref() {
            variables = variables.with_own_values(&edits.values);
        }
        let stored_fingerprint = variables.fingerprint();
        let mut resolved = variables.resolve(local_value)?;
        left_out::log_skipped_link_variables(link, &resolved.retain_allowed(&self.allowed))?;

        // Choose the hash that the status sees. `resolved.fingerprint` has a special value if the process replaces a
        // stored secret, which makes it count as outdated. Emptying the secrets must not have that effect.
        let fingerprint = if adjustments.empties_secrets {
            stored_fingerprint
        } else {
            resolved.fingerprint
        };
        let variable_set = Rc::new(VariableSet {
            canaries,
            view: Cell::default(),
            version,
            digest: version.digest ^ overrides.digest(),
            values_id: ValuesId::of(&self.name, fingerprint),
            is_saved: self.files.saved.borrow().is_some(),
            app_env: resolved.values.get(APP_ENV).cloned(),
            secrets: std::mem::take(&mut resolved.secrets),
            editable,
            conflict: inherited::check_command(&container, &resolved.values).err(),
            variables: to_php_array(resolved, link, adjustments, &container)?,
            origin,
        });

        let mut variable_sets = self.variable_sets.borrow_mut();
        variable_sets.retain(|older| older.canaries != variable_set.canaries);
        variable_sets.truncate(MAX_VARIABLE_SETS - 1);
        variable_sets.push_front(variable_set.clone());
        Ok(variable_set)
    }
}

/// Builds the array that requests get: the stored variables, and those with which the link steers Laravel and children.
#[cold]
fn to_php_array(
    resolved: ResolvedEnvironment,
    link: &Link,
    adjustments: &CommandAdjustments<'_>,
    container: &ContainerVariables,
) -> Result<Value> {
    if resolved.values.is_empty() {
        return Err(invalid("cfgstore.env_allow allows none of its variables"));
    }
    let ResolvedEnvironment {
        mut values,
        left_out: reserved_names,
        ..
    } = resolved;
    let problems = reserved_names.iter().map(|name| wording::reserved_name(name));
    left_out::log_skipped_link_variables(link, &Vec::from_iter(problems))?;

    // The shell's variables outrank the stored ones, and are in the process already.
    values.retain(|name, _| inherited::shell_override(container, name).is_none());

    // In a container, log each variable of the web server that a stored one overrides. On a host, `cfgctl env link` has
    // already warned of such conflicts, but it cannot see what a container's start script exports.
    if link.covers_all_scripts() {
        let problems = values
            .iter()
            .filter(|(name, value)| inherited::server_value_differs(name, value))
            .map(|(name, _)| wording::differs_from_server(name));
        left_out::log_skipped_link_variables(link, &Vec::from_iter(problems))?;
    }

    // Keep Laravel away from a cache on disk, which would freeze the values.
    if !link.has_option(KEEP_CONFIG_CACHE) {
        values.insert(
            CONFIG_CACHE_VARIABLE.into(),
            config_cache::VIRTUAL_CACHE_PATH.into(),
        );
    }
    if Origin::is_needed(link) {
        values.insert(config_cache::CACHE_CONFIG_VARIABLE.into(), "1".into());
    }

    // Tell PHP children what they need to find their own link, and to recognise these variables as inherited.
    if globals().env.links.has_setting() {
        values.insert(PARENT_LINK_VARIABLE.into(), link.target.clone());
    }
    if let Some(site) = adjustments.tool_site {
        values.insert(TOOL_SITE_VARIABLE.into(), site.to_string_lossy().into());
    }
    if facts::is_cli_or_cli_server() {
        mark::protect_from_dotenv_reload(&mut values);
    }
    mark::add_marker(&mut values);

    cache::to_immutable_array(&values)
}
