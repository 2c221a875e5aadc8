//! Decides how `cfgctl env setup` moves a site's variables into the store: which dotenv files to import, which
//! directories to link, and with which users, tools and options. Planning changes nothing, and runs no code of the
//! application.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::time::Duration;

use cfgstore_client::Error;
use cfgstore_import::{APP_ENV, Values};
use cfgstore_links::file::read_links_or_empty;
use cfgstore_links::{Link, Links, USER_PREFIX};
use cfgstore_os::{User, effective_user_id};

use super::error::SetupError;
use super::link_options::{Installed, merge_link_options};
use super::options::{SetupOptions, StoreState};
use super::record::{FileSearch, build_site_record};
use super::users::{ServerSelection, TasksByUser, UserSearch};
use crate::access::SiteReader;
use crate::application::{DeploymentLayout, NoDotenvReason, SiteRecord, load_values_from};
use crate::link::{LinkOptions, LinksFile, linked_user_ids};
use crate::php::{PhpRuntime, nginx};

/// The plan for moving one site.
pub struct SetupPlan {
    /// The options of the command.
    pub(super) requested: SetupOptions,
    /// The record that later commands use.
    pub site: SiteRecord,
    /// The real path of the live copy.
    pub application: PathBuf,
    /// Reads the site's files. It caches them, so the import gets the same bytes that the plan has seen.
    pub reader: SiteReader,
    /// The `APP_ENV` that comes from outside the files: from the command, or from the site's pool.
    pub app_env: Option<String>,
    /// The link that the application has now.
    pub current_link: Option<Link>,
    pub servers: ServerSelection,
    /// The variables that nginx passes to the site.
    pub(super) nginx_params: Vec<nginx::FastcgiParam>,
    /// The unix users that run the site, with the tasks of each.
    pub users: TasksByUser,
    /// The options of the new link.
    pub link: LinkOptions,
}

impl SetupPlan {
    /// Examines the site, and decides on its files, servers, users and link.
    pub fn new(options: SetupOptions, store: &StoreState, timeout: Duration) -> Result<SetupPlan, Error> {
        let layout = DeploymentLayout::detect(&options.directory)?;
        let previous_record = SiteRecord::find(&options.directory)?;
        let current_link = find_current_link(&options, &layout.application)?;
        let mut site = build_site_record(&options, &layout, previous_record.as_ref(), current_link.as_ref())?;
        let application = layout.application;

        // The users that the command or the site's present link names are trusted from the start.
        let repeated = current_link
            .as_ref()
            .filter(|link| link.environment() == site.environment);
        let linked_users = repeated.map(linked_user_ids).unwrap_or_default();
        let added_users = options.link.users.iter().chain(&options.link.writers);
        let trusted_users = BTreeSet::from_iter(
            added_users
                .filter_map(|name| User::id_of(name))
                .chain(linked_users.clone()),
        );

        // Find the dotenv files.
        let reader = SiteReader::with_users(trusted_users.clone());
        let files = FileSearch {
            reader: &reader,
            application: &application,
        };
        let sources = files.choose_sources(&options, site.framework, previous_record.as_ref())?;
        files.record_files(
            &mut site,
            options.app_env.as_ref().or(store.app_env.as_ref()),
            &sources,
        )?;

        // Find the web servers, jobs and users that run the site.
        let search = UserSearch::new(&site, &application, &options.directory, &trusted_users);
        let recorded_pools = Vec::from_iter(repeated.iter().flat_map(|link| link.pools()));
        let servers = find_servers(&search, &site, &options.link.pools, &recorded_pools, timeout)?;
        let nginx_params = nginx::find_fastcgi_params(|text| search.is_mentioned_via_symlink(text));
        let mut users = search.users(&servers);
        if servers.serving.is_empty() {
            search.add_idle_web_users(&store.web_users, &mut users);
        }
        users.retain(|user, _| *user != 0 && !is_declined(&site, *user));

        // If the command or the site's pool sets APP_ENV, that may choose other files, so search again.
        let pool_app_env = || {
            servers
                .serving
                .iter()
                .find_map(|server| server.variables.get(APP_ENV).cloned())
        };
        let app_env = options.app_env.clone().or_else(pool_app_env);
        if app_env.is_some() {
            files.record_files(&mut site, app_env.as_ref(), &sources)?;
        }
        files.check_external_files(&site, &trusted_users)?;

        let installed = Installed::find(&application, &site.environment);
        let mut link = merge_link_options(&options.link, repeated, &installed, &site.declined);
        link.directories.clone_from(&site.directories);
        // Add the users that were found to the link, which gives them access to the environment. Only root can do that.
        // The user of cfgstored, `store.user`, has access anyway.
        if effective_user_id() == 0 && store.user.is_some() {
            let new = users
                .keys()
                .filter(|user| Some(**user) != store.user && !linked_users.contains(user));
            link.users.extend(new.map(|user| User::name_of(*user)));
        }

        // An empty environment needs an import. The flag may be set already, if an earlier run was interrupted.
        site.is_importing |= store.is_empty;
        Ok(SetupPlan {
            requested: options,
            site,
            application,
            reader,
            app_env,
            current_link,
            servers,
            nginx_params,
            users,
            link,
        })
    }

    /// Returns whether the site has a link to this environment already.
    pub fn is_repeated(&self) -> bool {
        self.current_link
            .as_ref()
            .is_some_and(|link| link.environment() == self.site.environment)
    }

    /// Returns the values that the application gets from its dotenv files, or `None` if it has no readable ones.
    pub(super) fn load_file_values(&self) -> Option<Values> {
        load_values_from(
            &self.reader,
            &self.application,
            self.app_env.as_ref(),
            &self.site.sources(),
        )
    }

    /// Returns whether the move begins with an import. It fails if an import is needed but impossible, or if options
    /// for an import were given although none happens.
    pub fn needs_import(&self) -> Result<bool, Error> {
        let options = &self.requested;
        let environment = self.site.environment.clone();
        if !self.site.is_importing {
            if options.chooses_variables {
                return Err(SetupError::UnusedImportOptions { environment }.into());
            }
            if options.takes_descriptions {
                return Err(SetupError::UnusedDescriptionsOption { environment }.into());
            }
            return Ok(false);
        }

        // A site that is linked to another environment cannot be imported, because its files may have lost their
        // values.
        if let Some(link) = &self.current_link
            && !link.covers_all_scripts()
            && self.site.has_link(link)
        {
            let linked_environment = link.environment().to_owned();
            return Err(SetupError::ImportFromLinkedSite {
                environment,
                linked_environment,
            }
            .into());
        }

        let is_ignored =
            || NoDotenvReason::is_loader_disabled(self.site.framework, &self.reader, &self.application);
        if self.site.files.is_empty() || (options.files.is_empty() && is_ignored()) {
            return Err(self.nothing_to_import_error());
        }
        Ok(true)
    }

    /// Returns the error for an application from which there is nothing to import.
    pub fn nothing_to_import_error(&self) -> Error {
        Error::from(SetupError::NothingToImport {
            environment: self.site.environment.clone(),
            application: self.application.clone(),
            reason: NoDotenvReason::guess(self.site.framework, &self.reader, &self.application),
        })
    }

    /// Records that the import begins, so that a repeated command goes on with it.
    pub fn record_import_started(&self) -> Result<(), Error> {
        let _lock = LinksFile::lock()?;
        self.site.save()
    }
}

/// Returns the link that covers the application now. Fails if that has another environment, unless it is to be
/// replaced.
fn find_current_link(options: &SetupOptions, application: &Path) -> Result<Option<Link>, Error> {
    let links = Links::new(read_links_or_empty());
    let Some(place) = links.find_covering(&application.join("index.php")) else {
        return Ok(None);
    };

    let link = &place.link;
    let wanted = &options.link.environment;
    if link.environment() != wanted.as_str() && !options.replace {
        return Err(Error::from(SetupError::LinkedToOtherEnvironment {
            directory: link.directory.clone(),
            linked_environment: link.environment().to_owned(),
            environment: wanted.to_string(),
        }));
    }
    Ok(Some(link.clone()))
}

/// Returns whether the administrator has left this user out, now or in an earlier run.
fn is_declined(site: &SiteRecord, user: u32) -> bool {
    site.declined
        .contains(&format!("{USER_PREFIX}{}", User::name_of(user)))
}

/// Chooses the site's web servers: the pools that the command names, or else those that its link records, or else a
/// guess.
fn find_servers(
    search: &UserSearch<'_>,
    site: &SiteRecord,
    named_pools: &[String],
    recorded_pools: &[&str],
    timeout: Duration,
) -> Result<ServerSelection, Error> {
    if !named_pools.is_empty() {
        let pools = named_pools
            .iter()
            .flat_map(|name| PhpRuntime::find_servers(Some(name), timeout));
        return Ok(search.select_named_pools(pools.collect()));
    }

    let mut all = PhpRuntime::find_servers(None, timeout);
    all.retain(|server| !server.user.is_some_and(|user| is_declined(site, user)));

    // The recorded pools may be gone, as after an upgrade of PHP.
    let mut recorded = all.clone();
    recorded.retain(|server| recorded_pools.iter().any(|wanted| server.is_pool(wanted)));
    let servers = search.select_named_pools(recorded);
    if servers.serving.is_empty() {
        search.guess_site_servers(all)
    } else {
        Ok(servers)
    }
}
