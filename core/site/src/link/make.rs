//! Makes new links, for `cfgctl env link` and `env setup`.
//!
//! [`NewLinks`] locks the file of links, gives the links' unix users access to the environment, and checks that the site
//! would work. Only [`CheckedLinks`] can write the file. Afterwards the access that no link asks for is taken away, also
//! if nothing was written.

use cfgstore_client::Error;
use cfgstore_links::{Link, Links};
use cfgstore_local::environment::ResolvedEnvironment;

use super::admissions::UserAccess;
use super::check::{CheckDepth, check_links};
use super::exposure::Exposure;
use super::file::LinksFile;
use super::finding::{LinkChangeError, LinkFinding, LinkVerdict, collect_non_empty};
use super::lines::NewLines;
use super::options::LinkOptions;
use super::running::find_running_commands;
use super::stored::{find_host_overrides, read_environment};
use super::usage::{HostUsage, environment_of};
use super::{application, comparison, config_cache, neighbours, saved};
use crate::access::SiteReader;
use crate::host_server::StoreAccess;

/// Links that are planned. No other command can change the file meanwhile.
pub struct NewLinks<'a> {
    options: &'a LinkOptions,
    store: StoreAccess,
    /// `env setup` compares the dotenv files itself, and has its own advice for them.
    is_setup: bool,
    file: LinksFile,
    lines: NewLines,
}

/// Links that have passed their checks, and whose users have access. The file is still locked.
#[must_use = "the users keep their access, unless the links are written or abandoned"]
pub struct CheckedLinks<'a> {
    links: NewLinks<'a>,
    user_access: Option<UserAccess>,
    verdict: LinkVerdict,
}

/// Links that have been written.
pub struct WrittenLinks {
    pub lines: NewLines,
    /// All links of the host, after the change.
    pub all: Links,
    pub warnings: Vec<LinkFinding>,
    /// The users that can read the secrets of other sites.
    pub exposures: Vec<Exposure>,
}

/// The error if the application could fail with the new links. Its fields choose the hint in `wording/link.rs`.
pub(crate) struct LinkCheckFailed {
    /// Whether the store has denied one of the PHP programs.
    pub is_denied: bool,
    pub is_setup: bool,
    /// The display name of each pool that may serve the site, with its value for `--pool`.
    pub pool_choices: Vec<(String, String)>,
}

impl<'a> NewLinks<'a> {
    /// Locks the file of links, and works out the new lines. It changes nothing yet.
    pub fn plan(options: &'a LinkOptions, store: StoreAccess) -> Result<NewLinks<'a>, Error> {
        let file = LinksFile::lock()?;
        let lines = NewLines::plan(options, &file.links())?;
        Ok(NewLinks {
            options,
            store,
            is_setup: false,
            file,
            lines,
        })
    }

    /// Like [`NewLinks::plan`], for `env setup`.
    pub fn plan_for_setup(options: &'a LinkOptions, store: StoreAccess) -> Result<NewLinks<'a>, Error> {
        Ok(NewLinks {
            is_setup: true,
            ..NewLinks::plan(options, store)?
        })
    }

    /// Gives the users their access, and checks the site with the environment's `variables`. With `None`, the site is
    /// not checked.
    pub async fn check(
        self,
        variables: Option<&ResolvedEnvironment>,
    ) -> Result<CheckedLinks<'a>, LinkChangeError> {
        let changed = [&self.lines.new[..], &self.lines.replaced].concat();
        let removes_users = !self.options.removed_users.is_empty();
        let user_access = UserAccess::prepare(&self.store, &changed, removes_users).await?;

        match self.grant_and_check(user_access.as_ref(), variables).await {
            Ok(verdict) => Ok(CheckedLinks {
                links: self,
                user_access,
                verdict,
            }),
            Err(refused) => {
                drop(self.file);
                Err(revoke_after_refusal(user_access, refused).await)
            }
        }
    }

    async fn grant_and_check(
        &self,
        user_access: Option<&UserAccess>,
        variables: Option<&ResolvedEnvironment>,
    ) -> Result<LinkVerdict, LinkChangeError> {
        let mut verdict = LinkVerdict::default();
        if let Some(user_access) = user_access {
            // Admit the users of the present links and of the new ones, because requests follow the present links until
            // the file is written.
            let current_and_new = [self.file.links(), self.lines.new.clone()].concat();
            verdict
                .warnings
                .extend(user_access.grant(&current_and_new, self.options.force).await?);
        }
        let Some(variables) = variables else {
            return Ok(verdict);
        };

        let check = NewLinkCheck {
            options: self.options,
            store: &self.store,
            current_links: self.file.links(),
            lines: &self.lines,
            depth: CheckDepth::Probes,
        };
        check.run(variables, self.is_setup, &mut verdict);
        if !verdict.failing.is_empty() {
            let error = Error::from(LinkCheckFailed {
                is_denied: verdict.is_denied,
                is_setup: self.is_setup,
                pool_choices: verdict.pool_choices,
            });
            return Err(LinkChangeError {
                failing: verdict.failing,
                ..error.into()
            });
        }
        Ok(verdict)
    }
}

impl CheckedLinks<'_> {
    /// Works out the lines again, with other options for the same directories and users.
    pub(crate) fn amend(&mut self, options: &LinkOptions) -> Result<(), Error> {
        self.links.lines = NewLines::plan(options, &self.links.file.links())?;
        Ok(())
    }

    /// Gives the links up because of an `error`.
    pub(crate) async fn abandon(self, error: Error) -> LinkChangeError {
        drop(self.links.file);
        revoke_after_refusal(self.user_access, error.into()).await
    }

    /// Writes the links. Only the users that the file names afterwards keep their access.
    pub async fn write(self) -> Result<WrittenLinks, LinkChangeError> {
        let NewLinks {
            options,
            store,
            is_setup,
            file,
            lines,
        } = self.links;
        let old_links = Links::new(file.links());
        let all = match file.replace(&lines.replaced, &lines.new) {
            Ok(all) => all,
            Err(error) => return Err(revoke_after_refusal(self.user_access, error.into()).await),
        };

        let mut warnings = self.verdict.warnings;
        if let Some(user_access) = &self.user_access {
            let mut revocations = user_access.revoke_unlinked().await;
            user_access.rotate_lost_keys(&mut revocations).await;
            warnings.extend(revocations);
        }
        warnings.extend(lines.check_removed_users(options, &all));

        let mut written = WrittenLinks {
            lines,
            all,
            warnings,
            exposures: Vec::new(),
        };
        written.clean_up_and_warn(&store, &old_links, is_setup);
        // Look for users who can read the secrets of other sites. A forced link skips that like every other check.
        if !options.force
            && let Some(server) = store.host_server().await
        {
            let new_environment = is_setup.then_some(&options.environment);
            written.exposures =
                server.find_exposures(written.all.lines(), &self.verdict.pool_users, new_environment);
        }
        Ok(written)
    }
}

/// Takes back the access that was given for links which were not written. It locks the file of links, so the caller must
/// have released that lock.
async fn revoke_after_refusal(
    user_access: Option<UserAccess>,
    mut refused: LinkChangeError,
) -> LinkChangeError {
    if let Some(user_access) = user_access {
        // Nothing was linked, so only a failure to revoke an access is worth a warning.
        let findings = user_access.revoke_unlinked().await.into_iter();
        let failures = findings.filter(|finding| matches!(finding, LinkFinding::UserMayKeepAccess(_)));
        refused.warnings.extend(failures);
    }
    refused
}

/// Runs the checks of `env setup` for a dry run, as far as settings and files allow. It changes nothing.
pub fn check_dry_run(
    options: &LinkOptions,
    store: &StoreAccess,
    variables: &ResolvedEnvironment,
) -> Result<LinkVerdict, Error> {
    let current_links = LinksFile::read()?.lines().to_vec();
    let check = NewLinkCheck {
        options,
        store,
        lines: &NewLines::plan(options, &current_links)?,
        current_links,
        depth: CheckDepth::Settings,
    };

    let mut verdict = LinkVerdict::default();
    let is_setup = true;
    check.run(variables, is_setup, &mut verdict);
    Ok(verdict)
}

/// The checks of new lines.
struct NewLinkCheck<'a> {
    options: &'a LinkOptions,
    store: &'a StoreAccess,
    /// The links that the file has now.
    current_links: Vec<Link>,
    lines: &'a NewLines,
    depth: CheckDepth,
}

impl NewLinkCheck<'_> {
    /// Adds the findings about each new link to `verdict`. With `is_setup`, it leaves out the checks of the
    /// application's usual dotenv files.
    fn run(&self, variables: &ResolvedEnvironment, is_setup: bool, verdict: &mut LinkVerdict) {
        let lines = self.lines;
        let kept = self
            .current_links
            .iter()
            .filter(|link| !lines.replaced.contains(link));
        let all = Links::new(lines.new.iter().chain(kept).cloned().collect());
        let site_reader = SiteReader::for_link(&lines.new[0]);
        if lines.new.len() > 1 {
            verdict.failing.extend(neighbours::check_directories_are_one_site(
                &site_reader,
                lines,
                variables,
            ));
        }

        let link_verdicts = check_links(
            &lines.new,
            &all,
            &self.options.pools,
            self.depth,
            self.store.timeout,
        );
        for (link, mut link_verdict) in lines.new.iter().zip(link_verdicts) {
            application::check_application_files(&site_reader, link, variables, &mut link_verdict);
            if !is_setup {
                link_verdict.warnings.extend(application::find_leftover_secrets(
                    &site_reader,
                    link,
                    variables,
                ));
            }
            neighbours::check_link_coverage(&site_reader, link, &all, variables, &mut link_verdict);

            comparison::compare_with_servers(link, variables, &mut link_verdict);
            if !is_setup {
                comparison::compare_with_files(&site_reader, link, variables, &mut link_verdict);
            }
            link_verdict.warnings.extend(comparison::compare_with_other_files(
                &site_reader,
                link,
                &all,
                variables,
            ));
            link_verdict.warnings.extend(
                self.compare_with_replaced_link(link, variables)
                    .unwrap_or_default(),
            );
            verdict.merge(link_verdict);
        }
    }

    /// Compares the variables with those of the link that this one replaces. Returns `None` if there is no such link to
    /// another environment, or if its variables cannot be read.
    fn compare_with_replaced_link(
        &self,
        link: &Link,
        variables: &ResolvedEnvironment,
    ) -> Option<Vec<LinkFinding>> {
        let old = self
            .lines
            .replaced_link(link)
            .filter(|old| !old.has_same_environment(link))?;
        let old_variables = read_environment(self.store.options.clone()?, &environment_of(old)?).ok()?;
        Some(comparison::compare_with_replaced_link(
            old,
            &old_variables,
            link,
            variables,
        ))
    }
}

impl WrittenLinks {
    /// Deletes the caches and saved copies that only the `old_links` needed, and adds warnings about the inner
    /// links and running commands that the new links do not reach.
    fn clean_up_and_warn(&mut self, store: &StoreAccess, old_links: &Links, is_setup: bool) {
        config_cache::remove_unused_caches(old_links, &self.all);
        self.warnings
            .extend(saved::remove_unused_copies(store, old_links, &self.all));
        self.warnings.extend(self.lines.check_inner_link_tools(&self.all));

        // A linked command records which values it has started with. Commands that began before the link have no such
        // record, so they are added to a list that the server reads. The lock of the links is held for that change.
        let commands = find_running_commands(&self.all);
        if let Some(options) = &store.options
            && let Some(usage) = HostUsage::find(options, &commands)
            && let Ok(_lock) = LinksFile::lock()
            && let Err(error) = usage.save_unrecorded_commands()
        {
            self.warnings
                .push(LinkFinding::CommandsNotListed(error.to_string()));
        }

        // The remaining warnings are about earlier commands and overrides, which `env setup` names at other steps.
        if is_setup {
            return;
        }
        let is_first_link =
            |link: &Link| self.lines.new.contains(link) && self.lines.replaced_link(link).is_none();
        let unlinked = commands
            .into_iter()
            .filter(|command| is_first_link(&command.link));
        self.warnings.extend(
            collect_non_empty(unlinked.map(|command| command.name)).map(LinkFinding::CommandsPredateLink),
        );
        if let Some((options, name)) = store.options.as_ref().zip(environment_of(&self.lines.new[0])) {
            self.warnings
                .extend(find_host_overrides(options, &name).map(LinkFinding::Note));
        }
    }
}
