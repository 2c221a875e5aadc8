//! What a move leaves for the administrator to know or to do.

use std::path::PathBuf;

use cfgstore_client::Options;
use cfgstore_client::variables::php::is_reserved;
use cfgstore_join::pb::UsageFinding;
use cfgstore_links::dotenv::{self, ReadText};
use cfgstore_links::file::readable_links;
use cfgstore_links::frameworks::Framework;
use cfgstore_links::{CACHE_CONFIG, Links, is_application};
use cfgstore_local::environment::Resolved;

use super::options::SetupOptions;
use super::plan::Plan;
use crate::link::{HostUsage, any_of, running};

/// A warning about a move.
pub enum Gap {
    /// Two sites may share an environment on purpose, but a mistyped name would give away its secrets.
    ServesOtherSites {
        environment: String,
        directories: Vec<PathBuf>,
    },
    /// An environment may have got a few variables before the move, which then imports nothing.
    Unstored {
        environment: String,
        names: Vec<String>,
    },
    /// `env copy` leaves the secrets empty, and Laravel answers no request without its key.
    EmptySecrets(Vec<String>),
    /// Bedrock's loader leaves `$_SERVER` alone, because plugins write that array to logs. A link fills it.
    SecretsInServerArray(Vec<String>),
    CacheIsOff(std::io::Error),
}

pub enum NextStep {
    Process(UsageFinding),
    /// The Composer package lacks this prefix.
    SetPrefix(String),
    CacheConfig,
    ImportDefaults,
    RepeatAfterDeployment,
    SaveRecoveryKey,
    Clean {
        directory: PathBuf,
        is_codeigniter: bool,
    },
}

impl Plan {
    pub fn other_sites(&self) -> Option<Gap> {
        if self.is_repeated() {
            return None;
        }
        let site = &self.site;
        let links = readable_links().into_iter();
        let others = links.filter(|link| link.environment() == site.environment && !site.has(link));
        Some(Gap::ServesOtherSites {
            environment: site.environment.clone(),
            directories: any_of(others.map(|link| link.directory))?,
        })
    }

    /// Compares the site with the `stored` variables that it is about to get.
    pub fn gaps(&self, stored: &Resolved) -> Vec<Gap> {
        let mut gaps = Vec::new();
        if !self.site.is_importing {
            let is_unstored = |name: &String| {
                !stored.values.contains_key(name)
                    && !is_reserved(name, &[])
                    && !name.starts_with("SYMFONY_DOTENV_")
            };
            if let Some(names) = any_of(
                self.own_values()
                    .unwrap_or_default()
                    .into_keys()
                    .filter(is_unstored),
            ) {
                let environment = self.site.environment.clone();
                gaps.push(Gap::Unstored { environment, names });
            }

            let is_empty = |name: &&String| stored.values.get(*name).is_some_and(String::is_empty);
            gaps.extend(any_of(stored.secrets.iter().filter(is_empty).cloned()).map(Gap::EmptySecrets));
        }
        if self.site.framework == Framework::Bedrock {
            gaps.extend(any_of(stored.secrets.clone()).map(Gap::SecretsInServerArray));
        }
        gaps
    }

    /// Asks for the cache of the live copy, if the link has that option.
    pub fn turn_on_cache(&self) -> Option<Gap> {
        if !self.link.cache_config {
            return None;
        }
        self.site.stamp(&self.application).err().map(Gap::CacheIsOff)
    }

    /// `all` are the links after the move.
    pub fn next_steps(
        &self,
        options: &SetupOptions,
        store: &Options,
        all: &Links,
        has_secrets: bool,
    ) -> Vec<NextStep> {
        let (site, name) = (&self.site, &self.link.environment);
        let mut steps = Vec::new();
        if let Some(usage) = HostUsage::find(store, &running(all)) {
            steps.extend(
                usage
                    .lasting_findings(name, all.lines())
                    .into_iter()
                    .map(NextStep::Process),
            );
        }

        if site.framework == Framework::Laravel {
            if self.lacks_prefix() {
                steps.push(NextStep::SetPrefix(name.prefix()));
            }
            let has_chosen =
                self.link.cache_config || self.link.keep_config_cache || site.declined.contains(CACHE_CONFIG);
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

        if !site.files.is_empty() {
            let directory = std::path::absolute(&options.directory).unwrap_or_default();
            steps.push(NextStep::Clean {
                directory: directory.components().as_path().into(),
                is_codeigniter: site.framework == Framework::Codeigniter,
            });
        }
        steps
    }

    fn lacks_prefix(&self) -> bool {
        let published = self.application.join("config/cfgstore.php");
        let has_package = self.application.join("vendor/cfgstore/cfgstore").is_dir();
        let asks_for_variable =
            !published.exists() || self.reader.text_of(&published).contains("env('CFGSTORE_PREFIX')");

        let lines = dotenv::assignments(&self.reader, &self.application.join(".env"));
        let is_unset = |name: &str| lines.get(name).is_none_or(String::is_empty);
        has_package && asks_for_variable && is_unset("CFGSTORE_PREFIX") && is_unset("CFGSTORE_LAYERS")
    }
}
