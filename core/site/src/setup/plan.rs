//! Decides how a site is moved. It changes nothing, and runs no code of the application.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::time::Duration;

use cfgstore_client::cause;
use cfgstore_config_cache::Inputs;
use cfgstore_import::{APP_ENV, Reader};
use cfgstore_links::deployment::{copies, is_same};
use cfgstore_links::file::readable_links;
use cfgstore_links::{
    CACHE_CONFIG, KEEP_CONFIG_CACHE, Link, Links, NO_CHILDREN, NO_RESTART, TOOL_PREFIX, USER_PREFIX, dotenv,
    tools,
};
use cfgstore_os::{User, effective_user_id};

use super::layout::{Layout, directory_named, links_of};
use super::nginx;
use super::users::{Search, Servers, Users, owner};
use crate::arguments::env::{Framework, NewLink, Setup};
use crate::commands::env::compose;
use crate::commands::env::framework::Sources;
use crate::commands::env::import::find_files;
use crate::commands::env::site::{Site, name_of_reader};
use crate::failure::Failure;
use crate::views::exposure::is_open_to;
use crate::views::links::{Examiner, named_users};

pub struct Plan {
    pub site: Site,
    pub application: PathBuf,
    pub app_env: Option<String>,
    /// The link that the application has now.
    pub present: Option<Link>,
    pub servers: Servers,
    pub nginx: Vec<nginx::Parameter>,
    pub users: Users,
    pub link: NewLink,
}

/// What a plan needs to know of the store.
pub struct Store {
    /// The user of this host's server.
    pub user: Option<u32>,
    pub app_env: Option<String>,
}

impl Plan {
    pub fn new(
        arguments: &Setup,
        store: &Store,
        examiner: Examiner,
        timeout: Duration,
    ) -> Result<Plan, Failure> {
        let (layout, earlier) = (
            Layout::of(&arguments.directory)?,
            Site::find(&arguments.directory)?,
        );
        let present = present_link(arguments, &layout.application)?;
        let repeated = present
            .as_ref()
            .filter(|it| it.environment() == arguments.environment.as_str());
        let mut site = new_site(arguments, &layout, earlier.as_ref(), present.as_ref())?;
        let application = layout.application;
        let sources = sources(arguments, site.framework, earlier.as_ref(), &application)?;
        let mut app_env = arguments.app_env.clone().or_else(|| store.app_env.clone());
        add_files(&mut site, &application, app_env.as_ref(), &sources)?;

        let mut known = repeated.map(named_users).unwrap_or_default();
        known.extend(
            arguments
                .users
                .iter()
                .chain(&arguments.writers)
                .filter_map(|it| User::id_of(it)),
        );
        let search = Search {
            site: &site,
            application: &application,
            named: &std::path::absolute(&arguments.directory)?,
        };
        let is_declined = |uid: u32| {
            site.declined
                .contains(&format!("{USER_PREFIX}{}", User::name_of(uid)))
        };
        let servers = if arguments.pools.is_empty() {
            let mut all = (examiner.servers)(None, timeout);
            all.retain(|it| !it.user.is_some_and(is_declined));
            search.own_servers(all, &known)?
        } else {
            let own = arguments
                .pools
                .iter()
                .flat_map(|it| (examiner.servers)(Some(it), timeout))
                .collect();
            Servers {
                own,
                ..Servers::default()
            }
        };
        let nginx = nginx::parameters(|text| search.is_mentioned_in(text));
        let mut users = search.users(&servers);
        for &uid in &known {
            users.entry(uid).or_insert_with(|| ["named".into()].into());
        }
        users.retain(|uid, _| *uid != 0 && !is_declined(*uid));

        app_env = arguments.app_env.clone().or_else(|| {
            servers
                .own
                .iter()
                .find_map(|it| it.variables.get(APP_ENV).cloned())
        });
        if app_env.is_some() {
            add_files(&mut site, &application, app_env.as_ref(), &sources)?;
        }
        check_files(&site, &application, &known)?;
        let mut link = options(arguments, &site, &application, repeated);
        // Only root can admit users, and the server's own user needs no admission.
        if effective_user_id() == 0 && store.user.is_some() {
            let kept = repeated.map(named_users).unwrap_or_default();
            let new = users
                .keys()
                .filter(|it| Some(**it) != store.user && !kept.contains(it));
            link.users.extend(new.map(|it| User::name_of(*it)));
        }
        Ok(Plan {
            site,
            application,
            app_env,
            present,
            servers,
            nginx,
            users,
            link,
        })
    }

    pub fn is_repeated(&self) -> bool {
        self.present
            .as_ref()
            .is_some_and(|it| it.environment() == self.site.environment)
    }

    pub fn options(&self) -> Vec<&'static str> {
        let link = &self.link;
        let all = [
            (link.cache_config, CACHE_CONFIG),
            (link.keep_config_cache, KEEP_CONFIG_CACHE),
            (link.no_restart, NO_RESTART),
            (link.no_children, NO_CHILDREN),
        ];
        all.into_iter().filter(|it| it.0).map(|it| it.1).collect()
    }
}

fn present_link(arguments: &Setup, application: &Path) -> Result<Option<Link>, Failure> {
    let present = Links::new(readable_links())
        .covering(&application.join("index.php"))
        .map(|it| it.link.clone());
    match present {
        Some(link) if link.environment() != arguments.environment.as_str() && !arguments.replace => {
            Err(Failure::invalid(
                cause!("{} is linked to {}", link.directory.display(), link.environment()).hint(format!(
                    "check the directory; if it should get {} instead, add --replace",
                    arguments.environment
                )),
            ))
        }
        other => Ok(other),
    }
}

fn new_site(
    arguments: &Setup,
    layout: &Layout,
    earlier: Option<&Site>,
    present: Option<&Link>,
) -> Result<Site, Failure> {
    let mut directories = Vec::new();
    for named in &arguments.directories {
        directories.push(directory_named(named)?.path);
    }
    // Each present line of the site gets the new options, and goes with the others.
    if let Some(link) = present.filter(|it| {
        is_same(&it.directory, &layout.root) || copies(&it.directory).contains(&layout.application)
    }) {
        let former = earlier
            .filter(|it| it.has(link))
            .map_or_else(|| vec![link.directory.clone()], |it| it.directories.clone());
        directories.retain(|it| !former.contains(it));
        directories.extend(former);
    } else if directories.is_empty() {
        directories.extend(layout.directory.clone());
    }

    if present.is_none()
        && links_of(&directories)
            .covering(&layout.application.join("index.php"))
            .is_none()
    {
        return Err(Failure::invalid(
            cause!("cannot tell which folders are copies of {}", layout.application.display())
                .hint("name it and each other copy with --link, which also takes a quoted *, or deploy to releases/ beside a symlink named current"),
        ));
    }
    let mut declined = earlier.map(|it| it.declined.clone()).unwrap_or_default();
    let words =
        |prefix: &str, names: &[String]| BTreeSet::from_iter(names.iter().map(|it| format!("{prefix}{it}")));
    for (prefix, added) in [
        (USER_PREFIX, &arguments.users),
        (USER_PREFIX, &arguments.writers),
        (TOOL_PREFIX, &arguments.tools),
    ] {
        declined = &declined - &words(prefix, added);
    }
    declined.extend(
        &words(USER_PREFIX, &arguments.removed_users) | &words(TOOL_PREFIX, &arguments.removed_tools),
    );
    if arguments.no_cache_config {
        declined.insert(CACHE_CONFIG.into());
    } else if arguments.cache_config {
        declined.remove(CACHE_CONFIG);
    }
    Ok(Site {
        environment: arguments.environment.to_string(),
        root: layout.root.clone(),
        directories,
        framework: arguments
            .framework
            .or(earlier.filter(|it| !it.files.is_empty()).map(|it| it.framework))
            .unwrap_or_else(|| Framework::of(&layout.application)),
        reader: None,
        files: Vec::new(),
        has_usual_files: true,
        real_files: Vec::new(),
        declined,
        is_importing: present.is_none()
            && earlier.is_some_and(|it| it.is_importing && it.environment == arguments.environment.as_str()),
    })
}

fn sources(
    arguments: &Setup,
    framework: Framework,
    earlier: Option<&Site>,
    application: &Path,
) -> Result<Sources, Failure> {
    let recorded = earlier.filter(|it| it.framework == framework && !it.files.is_empty());
    let mut sources = recorded.map_or_else(|| framework.sources(application), Site::sources);
    sources.reader = arguments.reader.or(sources.reader);
    if let Some(missing) = arguments
        .files
        .iter()
        .map(|it| application.join(it))
        .find(|it| !it.is_file())
    {
        return Err(Failure::invalid(
            cause!("{} is no file", missing.display()).hint("--file is relative to the application"),
        ));
    } else if !arguments.files.is_empty() {
        sources.files.clone_from(&arguments.files);
    }
    if recorded.is_none()
        && arguments.reader.is_none()
        && are_env_files(application, arguments.app_env.as_deref(), &sources.files)
    {
        sources.reader = Some(Reader::Compose);
    }
    Ok(sources)
}

/// Returns whether Compose gives the application all its files.
fn are_env_files(application: &Path, app_env: Option<&str>, chosen: &[String]) -> bool {
    let files = match chosen {
        [] => dotenv::files(application, app_env),
        _ => chosen
            .iter()
            .map(|it| application.join(it))
            .filter(|it| it.exists())
            .collect(),
    };
    let of_compose = compose::env_files(application);
    !files.is_empty()
        && files
            .iter()
            .all(|file| of_compose.iter().any(|it| !it.is_raw && it.is(file)))
}

fn add_files(
    site: &mut Site,
    application: &Path,
    app_env: Option<&String>,
    sources: &Sources,
) -> Result<(), Failure> {
    let found = find_files(application, app_env, sources)?;
    site.reader = found.reader.map(name_of_reader);
    site.has_usual_files = sources.files.is_empty();
    site.real_files = found
        .files
        .iter()
        .flat_map(|it| application.join(it).canonicalize())
        .collect();
    site.files = found.files;
    Ok(())
}

/// Root reads the files, so a site must not get another one's secrets through a symbolic link.
fn check_files(site: &Site, application: &Path, named: &BTreeSet<u32>) -> Result<(), Failure> {
    let is_closed = |file: &&PathBuf| {
        !file.starts_with(&site.root)
            && !named
                .iter()
                .copied()
                .chain(owner(application))
                .any(|it| is_open_to(it, file))
    };
    match site.real_files.iter().find(is_closed) {
        Some(file) => Err(Failure::invalid(
            cause!(
                "a dotenv file leads to {}, which the directory's owner cannot read",
                file.display()
            )
            .hint("if that is this site's file, name a user that reads it with --unix-user"),
        )),
        None => Ok(()),
    }
}

fn options(arguments: &Setup, site: &Site, application: &Path, repeated: Option<&Link>) -> NewLink {
    let had = |option| repeated.is_some_and(|it| it.has(option));
    let keep_config_cache = arguments.keep_config_cache
        || had(KEEP_CONFIG_CACHE) && !arguments.cache_config && !arguments.no_cache_config;
    let has_cache = Inputs::of(application, None).versions().is_some();
    let caches = has_cache && !site.declined.contains(CACHE_CONFIG) || had(CACHE_CONFIG);
    let found = tools::unlisted(application, &Link::of_everything(&site.environment));
    let mut tools = BTreeSet::from_iter(found.into_iter().map(String::from).chain(arguments.tools.clone()));
    tools.retain(|it| !site.declined.contains(&format!("{TOOL_PREFIX}{it}")));
    tools.extend(
        repeated
            .iter()
            .flat_map(|it| it.tools())
            .map(String::from)
            .filter(|it| !arguments.removed_tools.contains(it)),
    );
    let mut removed_users = arguments.removed_users.clone();
    removed_users.retain(|name| repeated.is_some_and(|link| link.users().any(|it| it.0 == name)));
    NewLink {
        environment: arguments.environment.clone(),
        directories: site.directories.clone(),
        users: arguments.users.clone(),
        writers: arguments.writers.clone(),
        removed_users,
        tools: tools.into_iter().collect(),
        removed_tools: arguments.removed_tools.clone(),
        pools: arguments.pools.clone(),
        cache_config: arguments.cache_config || caches && !keep_config_cache && !arguments.no_cache_config,
        no_cache_config: arguments.no_cache_config,
        keep_config_cache,
        no_restart: arguments.no_restart || had(NO_RESTART),
        no_children: had(NO_CHILDREN),
        force: false,
    }
}
