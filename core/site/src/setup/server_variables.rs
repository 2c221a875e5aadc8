//! Finds the stored variables that a site may get from its web server or its pool today, without knowing their values.
//! A link would outrank them, and the proof cannot see that, because its scripts do not get them.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

use cfgstore_links::deployment::is_same_file;
use cfgstore_links::document_roots;
use cfgstore_links::dotenv::ReadText;

use super::plan::SetupPlan;
use crate::php::jobs::absolute_paths_in;
use crate::php::mentions::{self, Mentions};
use crate::php::nginx::{self, FastcgiParam};

/// The result of the search.
#[derive(Default)]
pub(super) struct ServerVariables {
    /// Those that concern this site, each as in `DB_HOST of pool www`. They stop the move.
    pub of_site: Vec<String>,
    /// The names in each file that may belong to another site.
    pub elsewhere: BTreeMap<PathBuf, BTreeSet<String>>,
    /// The settings that could not be searched.
    pub unread: BTreeSet<PathBuf>,
}

impl SetupPlan {
    /// Searches the site's pools and the web servers' settings for the `stored` variables.
    pub(super) fn find_server_variables(&self, stored: &BTreeMap<String, String>) -> ServerVariables {
        let mut found = ServerVariables::default();
        // Only a first link newly outranks the web server's variables.
        if self.current_link.is_some() {
            return found;
        }

        let mut own_files =
            Vec::from_iter(document_roots(&self.application).map(|root| root.join(".htaccess")));
        for server in &self.servers.serving {
            let Some(own) = &server.pool else { continue };
            for name in own.pool.inherited_names() {
                if stored.contains_key(&name) {
                    found.of_site.push(format!("{name} of {}", server.name));
                }
            }

            // php-fpm hides the variables of its master, so only the files of a service can show them.
            if own.pool.inherits_master_variables() {
                let service_files = mentions::find_service_files(own.master);
                if service_files.is_empty() {
                    let pool = &server.name;
                    found
                        .of_site
                        .push(format!("whatever {pool} inherits with clear_env=no"));
                }
                own_files.extend(service_files);
            }
        }

        let own = Mentions::find(own_files, &self.reader, stored);
        let mut of_servers = Mentions::find(mentions::find_config_paths(), &self.reader, stored);
        let of_other_sites = nginx::find_params_of_other_sites(|line| self.has_path_of_site(line));
        let mut site_files = own.names_by_file;
        for (file, names) in of_servers.names_by_file {
            if self.is_configured_by(&file, &names, &of_other_sites) {
                site_files.insert(file, names);
            } else {
                found.elsewhere.insert(file, names);
            }
        }
        for (file, names) in site_files {
            let with_file = |name| format!("{name} of {}", file.display());
            found.of_site.extend(names.into_iter().map(with_file));
        }

        found.unread = own.unread;
        found.unread.append(&mut of_servers.unread);
        found
    }

    /// Returns whether a web server's file, which mentions these `names`, also has a path in the site. Two kinds of
    /// nginx's parameters do not count: the site's own, which are compared exactly, and those `of_other_sites`.
    fn is_configured_by(
        &self,
        file: &Path,
        names: &BTreeSet<String>,
        of_other_sites: &[FastcgiParam],
    ) -> bool {
        let is_in_file = |parameter: &FastcgiParam| is_same_file(&parameter.file, file);
        let is_known = |name: &String| {
            self.nginx_params.iter().any(|own| own.name == *name)
                || of_other_sites
                    .iter()
                    .any(|other| other.name == *name && is_in_file(other))
        };
        !names.iter().all(is_known) && self.has_path_of_site(&self.reader.text_of(file))
    }

    fn has_path_of_site(&self, text: &str) -> bool {
        let typed = std::path::absolute(&self.requested.directory).unwrap_or_else(|_| self.site.root.clone());
        absolute_paths_in(text).any(|path| path.starts_with(&self.site.root) || path.starts_with(&typed))
    }
}
