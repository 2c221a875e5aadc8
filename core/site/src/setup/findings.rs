//! Finds the warnings and the next steps that `cfgctl env setup` prints. None of them prevents the move.
//! `wording/setup.rs` has their sentences.

use std::collections::BTreeMap;
use std::path::PathBuf;

use cfgstore_client::Options;
use cfgstore_client::environments::VariableResult;
use cfgstore_client::variables::php::is_reserved;
use cfgstore_common::join_abbreviated;
use cfgstore_join::pb::UsageFinding;
use cfgstore_link_values::Fingerprint;
use cfgstore_links::dotenv::{self, ReadText};
use cfgstore_links::file::read_links_or_empty;
use cfgstore_links::frameworks::Framework;
use cfgstore_links::{CACHE_CONFIG, KEEP_CONFIG_CACHE, Link, Links, is_application};
use cfgstore_local::environment::ResolvedEnvironment;

use super::plan::SetupPlan;
use crate::link::{HostUsage, collect_non_empty, find_running_commands};
use crate::php::mentions;
use crate::php::{LinkObstacle, PhpRuntime, other_servers};

/// A warning about a move.
pub enum SetupWarning {
    /// The environment has other sites already. That may be on purpose, but a mistyped name would give away its
    /// secrets.
    ServesOtherSites {
        environment: String,
        directories: Vec<PathBuf>,
    },
    /// The site's files have variables that the environment lacks. They were not imported, because a move imports only
    /// into an empty environment.
    Unstored { environment: String, names: Vec<String> },
    /// These secrets are empty, as they are after `cfgctl env copy`. The site may fail: Laravel, for example, answers
    /// no request without `APP_KEY`.
    EmptySecrets(Vec<String>),
    /// A link would put these secrets into `$_SERVER`. Bedrock's own loader avoids that, because some plugins write
    /// that array to logs.
    SecretsInServerArray(Vec<String>),
    /// The file that turns on the link's `cache-config` could not be created.
    CacheStampFailed(std::io::Error),
    /// The settings of a server mention stored variables with other values, which a link would outrank.
    ServerMaySet { place: String, names: Vec<String> },
    /// These settings of a web server could not be searched.
    UnreadSettings(Vec<PathBuf>),
    /// A Laravel application lacks this file, which deployment tools expect.
    NoDotenvReason(PathBuf),
    /// A server of a kind whose settings cannot be read, such as php-cgi, ignores links.
    OtherServer(LinkObstacle),
}

/// A step that the administrator should take after a move.
pub enum NextStep {
    /// Restart a process that has old values.
    Process(UsageFinding),
    /// Set this prefix of keys for cfgstore's Composer package, which has none.
    SetPrefix(String),
    /// Consider the option `cache-config` for a Laravel application.
    CacheConfig,
    /// Let Symfony's deployments import the defaults that change in git.
    ImportDefaults,
    /// The directory has no application yet.
    RepeatAfterDeployment,
    /// The environment has secrets, so keep the key that can decrypt them elsewhere.
    SaveRecoveryKey,
    /// Keep a backup elsewhere too.
    SaveBackup,
    /// Remove the imported lines from the dotenv files with `env clean`.
    Clean {
        directory: PathBuf,
        is_codeigniter: bool,
    },
}

impl SetupPlan {
    /// Warns if the environment serves other sites already.
    pub fn check_other_sites(&self) -> Option<SetupWarning> {
        if self.is_repeated() {
            return None;
        }
        let site = &self.site;
        let links = read_links_or_empty().into_iter();
        let others = links.filter(|link| link.environment() == site.environment && !site.has_link(link));
        Some(SetupWarning::ServesOtherSites {
            environment: site.environment.clone(),
            directories: collect_non_empty(others.map(|link| link.directory))?,
        })
    }

    /// Returns the warnings from comparing the site's files, servers and workers with the `stored` variables that it is
    /// about to get.
    pub fn find_warnings(&self, stored: &ResolvedEnvironment) -> Vec<SetupWarning> {
        let mut warnings = Vec::new();
        // Without an import, the environment comes from elsewhere, and may lack some of this site's values. Reserved
        // names, and those that Symfony's loader sets for itself, do not count.
        if !self.site.is_importing {
            let is_unstored = |name: &String| {
                !stored.values.contains_key(name)
                    && !is_reserved(name, &[])
                    && !name.starts_with("SYMFONY_DOTENV_")
            };
            let file_names = self.load_file_values().unwrap_or_default().into_keys();
            if let Some(names) = collect_non_empty(file_names.filter(is_unstored)) {
                let environment = self.site.environment.clone();
                warnings.push(SetupWarning::Unstored { environment, names });
            }

            let is_empty = |name: &&String| stored.values.get(*name).is_some_and(String::is_empty);
            warnings.extend(
                collect_non_empty(stored.secrets.iter().filter(is_empty).cloned())
                    .map(SetupWarning::EmptySecrets),
            );
        }
        if self.site.framework == Framework::Laravel
            && self.site.files.is_empty()
            && is_application(&self.application)
        {
            warnings.push(SetupWarning::NoDotenvReason(self.application.join(".env")));
        }
        if self.site.framework == Framework::Bedrock {
            warnings
                .extend(collect_non_empty(stored.secrets.clone()).map(SetupWarning::SecretsInServerArray));
        }

        warnings.extend(self.check_server_variables(stored));
        let has_site_user =
            |server: &PhpRuntime| server.user.is_none_or(|user| self.users.contains_key(&user));
        let other_servers = other_servers::find().into_iter().filter(has_site_user);
        warnings.extend(
            other_servers
                .filter_map(|server| server.obstacle)
                .map(SetupWarning::OtherServer),
        );
        warnings
    }

    /// Returns the folders and files in which [`SetupPlan::find_warnings`] looks for the variables of a web server.
    pub fn searched_config_paths(&self) -> Vec<PathBuf> {
        mentions::find_config_paths().into_iter().collect()
    }

    /// Warns of the stored variables in those settings of a web server that may belong to another site.
    fn check_server_variables(&self, stored: &ResolvedEnvironment) -> Vec<SetupWarning> {
        let mut warnings = Vec::new();
        let found = self.find_server_variables(&stored.values);

        // A host with many sites has a file for each, so files that mention the same variables share one warning.
        let mut files_by_names = BTreeMap::<_, Vec<_>>::new();
        for (file, names) in found.elsewhere {
            files_by_names
                .entry(names)
                .or_default()
                .push(file.display().to_string());
        }
        for (names, files) in files_by_names {
            warnings.push(SetupWarning::ServerMaySet {
                place: join_abbreviated(files),
                names: names.into_iter().collect(),
            });
        }
        warnings.extend(collect_non_empty(found.unread).map(SetupWarning::UnreadSettings));
        warnings
    }

    /// Returns the variables that the import with this `preview` would store. A dry run uses them in place of stored
    /// ones.
    pub fn imported_values(&self, preview: &[VariableResult]) -> ResolvedEnvironment {
        let own = self.load_file_values().unwrap_or_default();
        let with_value =
            |variable: &VariableResult| Some((variable.name.clone(), own.get(&variable.name)?.value()));
        let secrets = preview.iter().filter(|variable| variable.secret);
        ResolvedEnvironment {
            values: preview.iter().filter_map(with_value).collect(),
            secrets: secrets.map(|variable| variable.name.clone()).collect(),
            left_out: Vec::new(),
            fingerprint: Fingerprint::UNKNOWN,
        }
    }

    /// Returns whether the site's files may still have `stored` variables. A cleaned file keeps some plain lines, such as
    /// those for a build, so the secrets decide if there are any.
    pub(super) fn has_lines_to_clean(&self, stored: &ResolvedEnvironment) -> bool {
        let is_telling = |name: &String| {
            stored.secrets.contains(name) || (stored.secrets.is_empty() && stored.values.contains_key(name))
        };
        self.site.is_importing
            || self
                .load_file_values()
                .is_none_or(|values| values.keys().any(is_telling))
    }

    /// Returns the steps that the administrator should take now. `all_links` are the links after the move.
    pub fn next_steps(
        &self,
        store: &Options,
        all_links: &Links,
        has_secrets: bool,
        has_lines_to_clean: bool,
    ) -> Vec<NextStep> {
        let site = &self.site;
        let name = &self.link.environment;
        let mut steps = Vec::new();
        if let Some(usage) = HostUsage::find(store, &find_running_commands(all_links)) {
            steps.extend(
                usage
                    .findings_needing_action(name, all_links.lines())
                    .into_iter()
                    .map(NextStep::Process),
            );
        }

        if site.framework == Framework::Laravel {
            if self.package_lacks_prefix() {
                steps.push(NextStep::SetPrefix(name.prefix()));
            }
            // Suggest the cache only if nobody has decided for or against it yet.
            let has_cache = |link: &Link| {
                site.has_link(link) && (link.has_option(CACHE_CONFIG) || link.has_option(KEEP_CONFIG_CACHE))
            };
            let has_chosen = all_links.lines().iter().any(has_cache) || site.declined.contains(CACHE_CONFIG);
            if !site.is_importing && !has_chosen {
                steps.push(NextStep::CacheConfig);
            }
        }
        if site.framework == Framework::Symfony && site.is_importing {
            steps.push(NextStep::ImportDefaults);
        }
        if site.files.is_empty() && !is_application(&self.application) {
            steps.push(NextStep::RepeatAfterDeployment);
        }
        if has_secrets {
            steps.push(NextStep::SaveRecoveryKey);
        }
        if has_secrets || !site.files.is_empty() {
            steps.push(NextStep::SaveBackup);
        }

        if !site.files.is_empty() && has_lines_to_clean {
            let directory = std::path::absolute(&self.requested.directory).unwrap_or_default();
            steps.push(NextStep::Clean {
                directory: directory.components().as_path().into(),
                is_codeigniter: site.framework == Framework::Codeigniter,
            });
        }
        steps
    }

    /// Returns whether the application has cfgstore's Composer package, but has not told it which keys to read.
    fn package_lacks_prefix(&self) -> bool {
        let published = self.application.join("config/cfgstore.php");
        let has_package = self.application.join("vendor/cfgstore/cfgstore").is_dir();
        let asks_for_variable =
            !published.exists() || self.reader.text_of(&published).contains("env('CFGSTORE_PREFIX')");

        let lines = dotenv::read_assignments(&self.reader, &self.application.join(".env"));
        let is_unset = |name: &str| lines.get(name).is_none_or(String::is_empty);
        has_package && asks_for_variable && is_unset("CFGSTORE_PREFIX") && is_unset("CFGSTORE_LAYERS")
    }
}
