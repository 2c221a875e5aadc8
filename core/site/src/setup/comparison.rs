//! Decides for `cfgctl env setup` whether a link would change an application's configuration. It reads nothing, and runs
//! nothing: `proof.rs` gathers the facts.

#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};

use cfgstore_client::environment::Text;
use cfgstore_import::{APP_ENV, Values};
use cfgstore_links::frameworks::{Framework, cakephp, symfony};
use cfgstore_local::environment::ResolvedEnvironment;
use cfgstore_write_warnings::is_secret_variable;

use crate::php::nginx::FastcgiParam;

/// The result of comparing the configuration with and without the link.
#[derive(Debug, PartialEq)]
pub enum ConfigComparison {
    /// The application's code was not run.
    OnlyFiles,
    /// These settings or variables change, which the administrator has allowed.
    Changed { names: Vec<String>, ran_on_cache: bool },
    /// This many settings were compared, and are the same.
    Same { settings: usize },
    /// The configuration loads with the link. The files have no values of their own to compare.
    Loads,
}

/// Why the stored variables must not be linked to the site.
#[derive(Debug, PartialEq)]
pub enum ConfigMismatch {
    /// The link would change these settings or variables.
    ValuesWouldChange {
        names: Vec<String>,
        likely_cause: ChangeCause,
    },
    /// The site may get these variables from its web server, with values that cannot be compared.
    ReplacesServerVariables(Vec<String>),
    /// CakePHP would skip its dotenv file, and the store lacks these variables.
    CakephpLacksVariables(Vec<String>),
}

/// The likely reason why the stored values differ from those that the application has.
#[derive(Debug, PartialEq)]
pub enum ChangeCause {
    /// The stored values were not imported from this site.
    WrongEnvironment,
    /// nginx passes other values with `fastcgi_param`.
    NginxParameters,
    /// Laravel's configuration cache was built from other values.
    StaleConfigCache,
    /// The application loads other files than the imported ones.
    WrongFiles,
}

/// A hash of each setting, by its key.
pub(super) type SettingHashes = BTreeMap<String, String>;

/// What the application's code has shown about its settings.
#[derive(Default)]
pub(super) struct ComparedSettings {
    pub count: usize,
    /// The keys of those that the link changes.
    pub changed: BTreeSet<String>,
}

impl ComparedSettings {
    /// Compares all settings but the `unstable` ones, which differ between two equal runs.
    pub fn between(
        current: &SettingHashes,
        linked: &SettingHashes,
        unstable: &BTreeSet<String>,
    ) -> ComparedSettings {
        let keys = BTreeSet::from_iter(current.keys().chain(linked.keys()).cloned());
        ComparedSettings {
            count: keys.difference(unstable).count(),
            changed: &differing_keys(current, linked) - unstable,
        }
    }
}

/// Returns the keys of the settings that differ, or that only one side has.
pub(super) fn differing_keys(one: &SettingHashes, other: &SettingHashes) -> BTreeSet<String> {
    let keys = one.keys().chain(other.keys());
    keys.filter(|key| one.get(*key) != other.get(*key))
        .cloned()
        .collect()
}

/// How the new link relates to the one that the site has.
#[derive(Clone, Copy, PartialEq)]
pub(super) enum LinkKind {
    /// The site has no link.
    First,
    /// The site has a link to the same environment.
    Repeated,
    /// The site has a link to another environment.
    Replacing,
}

/// Where a site has its values from today, and which it would get from the link.
pub(super) struct SiteFacts<'a> {
    pub framework: Framework,
    pub link: LinkKind,
    /// Whether the stored variables come from this site's files.
    pub is_importing: bool,
    /// Whether the site runs on Laravel's own cache today, and would stop doing so with the link.
    pub runs_on_cache: bool,
    /// Whether the proof runs the application's code.
    pub is_code_run: bool,
    pub allows_changes: bool,
    pub file_values: Values,
    pub nginx_params: &'a [FastcgiParam],
    /// The stored variables that the web server may set to unknown values, each with its place.
    pub server_variables: Vec<String>,
    pub stored: &'a ResolvedEnvironment,
}

impl SiteFacts<'_> {
    /// Decides whether the site may be linked, from nginx's variables, the files and the `settings`.
    pub fn judge(&self, settings: ComparedSettings) -> Result<ConfigComparison, ConfigMismatch> {
        if self.framework == Framework::Cakephp && self.link == LinkKind::First {
            self.check_cakephp()?;
        }

        let nginx_changes = self.overridden_nginx_params();
        let concerns_nginx = !nginx_changes.is_empty();
        let mut changed = settings.changed;
        changed.extend(nginx_changes);
        changed.extend(self.overridden_file_values());

        if changed.is_empty() && !self.server_variables.is_empty() && !self.allows_changes {
            return Err(ConfigMismatch::ReplacesServerVariables(
                self.server_variables.clone(),
            ));
        }
        changed.extend(self.server_variables.iter().cloned());

        if changed.is_empty() {
            return Ok(if !self.is_code_run {
                ConfigComparison::OnlyFiles
            } else if self.is_configured() {
                ConfigComparison::Same {
                    settings: settings.count,
                }
            } else {
                ConfigComparison::Loads
            });
        }

        // A link that replaces one to another environment is meant to change the values, so it is not refused.
        let names = Vec::from_iter(changed);
        if self.allows_changes || self.link == LinkKind::Replacing {
            return Ok(ConfigComparison::Changed {
                names,
                ran_on_cache: self.runs_on_cache,
            });
        }
        Err(ConfigMismatch::ValuesWouldChange {
            names,
            likely_cause: self.guess_change_cause(concerns_nginx),
        })
    }

    /// Returns whether the application has values of its own. Without any, as on a new host, it has nothing that a link
    /// could change.
    pub fn is_configured(&self) -> bool {
        self.is_importing
            || self.link != LinkKind::First
            || self.runs_on_cache
            || self.has_site_specific_values()
    }

    /// Returns whether the files have real values for this site. On a further host, they often have only defaults.
    fn has_site_specific_values(&self) -> bool {
        let stored = self.stored;
        self.file_values.iter().any(|(name, variable)| {
            let value = variable.value();
            let is_default =
                self.framework == Framework::Symfony && symfony::is_committed(&variable.line.source);
            // A value shows that the site was configured on this host if it is a secret, or if it differs from the
            // stored one. If the environment has no secrets at all, every stored variable but APP_ENV counts like one.
            let counts_as_secret = if stored.secrets.is_empty() {
                name != APP_ENV && stored.values.contains_key(name)
            } else {
                stored.secrets.contains(name) || is_secret_variable(name, &Text::literal(&value))
            };
            (counts_as_secret || self.is_stored_differently(name, &value))
                && !is_default
                && !["", "null"].contains(&value.as_str())
        })
    }

    fn is_stored_differently(&self, name: &str, value: &str) -> bool {
        self.stored.values.get(name).is_some_and(|stored| stored != value)
    }

    /// Names each value of nginx that a first link would replace, with its file.
    fn overridden_nginx_params(&self) -> Vec<String> {
        if self.link != LinkKind::First {
            return Vec::new();
        }
        let parameters = self.nginx_params.iter();
        parameters
            .filter(|parameter| self.is_stored_differently(&parameter.name, &parameter.value))
            .map(|parameter| format!("{} of {}", parameter.name, parameter.file.display()))
            .collect()
    }

    /// Names each variable of the files that a first link would replace, if the files must be compared at all.
    fn overridden_file_values(&self) -> Vec<String> {
        if self.link != LinkKind::First || !self.is_configured() || !self.must_compare_files() {
            return Vec::new();
        }
        let variables = self.file_values.iter();
        variables
            .filter(|(name, variable)| self.is_stored_differently(name, &variable.value()))
            .map(|(name, _)| name.clone())
            .collect()
    }

    /// Returns whether the files must be compared with the store. There are two cases:
    ///
    /// - No code is run, so the files are the only evidence.
    /// - The site is a Laravel without a cache, and the stored values were not just imported from its files. Its code
    ///   can call `env()` outside of `config/`, which a comparison of settings would miss.
    fn must_compare_files(&self) -> bool {
        !self.is_code_run
            || (self.framework == Framework::Laravel && !self.is_importing && !self.runs_on_cache)
    }

    fn guess_change_cause(&self, concerns_nginx: bool) -> ChangeCause {
        if !self.is_importing {
            ChangeCause::WrongEnvironment
        } else if concerns_nginx {
            ChangeCause::NginxParameters
        } else if self.runs_on_cache {
            ChangeCause::StaleConfigCache
        } else {
            ChangeCause::WrongFiles
        }
    }

    /// Fails unless the store has all variables of a CakePHP application's file, and also
    /// [`cakephp::SKIP_DOTENV_VARIABLE`]. CakePHP loads either its whole file or nothing, and skips the file if that
    /// variable is set.
    fn check_cakephp(&self) -> Result<(), ConfigMismatch> {
        let mut needed = BTreeSet::from_iter(self.file_values.keys().map(String::as_str));
        if !self.file_values.is_empty() {
            needed.insert(cakephp::SKIP_DOTENV_VARIABLE);
        }
        // Keep the names that the store lacks. `SKIP_DOTENV_VARIABLE` also counts as lacking if it is "" or "0", which
        // are false in PHP.
        needed.retain(|name| match self.stored.values.get(*name) {
            Some(value) => *name == cakephp::SKIP_DOTENV_VARIABLE && ["", "0"].contains(&value.as_str()),
            None => true,
        });
        if needed.is_empty() {
            return Ok(());
        }

        let names = needed.into_iter().map(String::from);
        Err(ConfigMismatch::CakephpLacksVariables(names.collect()))
    }
}
