//! Makes new links, for `cfgctl env link` and `env setup`.
//!
//! With the file of links locked, it gives the links' unix users access to the environment, checks that the site would
//! work, and only then writes the file. Afterwards it takes away the access that no link asks for, also if the check
//! has failed.
//!
//! A *link* is a line in that file that gives an environment's variables to the PHP scripts in a directory.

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

/// A last check that `env setup` supplies, and that runs once the link's users have access. It returns `Some` with
/// other options if the application turns out to need those.
///
/// Only `env setup` passes one, so its presence also identifies that caller. The dotenv files are then not compared
/// here, because `env setup` does that itself, and has its own advice for them.
pub type FinalCheck<'a> = &'a dyn Fn(&ResolvedEnvironment) -> Result<Option<LinkOptions>, Error>;

/// Links that are planned. No other command can change the file meanwhile.
pub struct NewLinks<'a> {
    options: &'a LinkOptions,
    store: &'a StoreAccess,
    file: LinksFile,
    lines: NewLines,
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
    pub fn plan(options: &'a LinkOptions, store: &'a StoreAccess) -> Result<NewLinks<'a>, Error> {
        let file = LinksFile::lock()?;
        let lines = NewLines::plan(options, &file.links())?;
        Ok(NewLinks {
            options,
            store,
            file,
            lines,
        })
    }

    /// Checks and writes the links. `variables` are those of the environment. With `None`, the site is not checked.
    pub async fn check_and_write(
        mut self,
        variables: Option<&ResolvedEnvironment>,
        final_check: Option<FinalCheck<'_>>,
    ) -> Result<WrittenLinks, LinkChangeError> {
        let options = self.options;
        let store = self.store;
        let changed = [&self.lines.new[..], &self.lines.replaced].concat();
        let removes_users = !options.removed_users.is_empty();
        let is_setup = final_check.is_some();
        let user_access = UserAccess::prepare(store, &changed, removes_users).await?;

        // Both arms of the `match` below release the lock by consuming `file`, because `revoke_unlinked` takes that
        // lock again.
        let checked = self
            .grant_and_check(user_access.as_ref(), variables, final_check)
            .await;
        let NewLinks { file, lines, .. } = self;
        let old_links = Links::new(file.links());
        let written = match checked {
            Ok(verdict) => file
                .replace(&lines.replaced, &lines.new)
                .map(|all| (verdict, all))
                .map_err(LinkChangeError::from),
            Err(refused) => {
                drop(file);
                Err(refused)
            }
        };

        // Whether or not the links were written, only the users that the file names now keep their access.
        let mut revocations = match &user_access {
            Some(user_access) => user_access.revoke_unlinked().await,
            None => Vec::new(),
        };
        let (verdict, all) = match written {
            Ok(written) => written,
            Err(mut refused) => {
                // Nothing was linked, so only a failure to revoke an access is worth a warning.
                let failures = revocations
                    .into_iter()
                    .filter(|finding| matches!(finding, LinkFinding::UserMayKeepAccess(_)));
                refused.warnings.extend(failures);
                return Err(refused);
            }
        };

        if let Some(user_access) = &user_access {
            user_access.rotate_lost_keys(&mut revocations).await;
        }

        let mut result = WrittenLinks {
            warnings: [
                verdict.warnings,
                revocations,
                lines.check_removed_users(options, &all),
            ]
            .concat(),
            exposures: Vec::new(),
            lines,
            all,
        };
        result.clean_up_and_warn(store, &old_links, is_setup);
        // Look for users who can read the secrets of other sites. A forced link skips that like every other check.
        if !options.force
            && let Some(server) = store.host_server().await
        {
            let new_environment = is_setup.then_some(&options.environment);
            result.exposures =
                server.find_exposures(result.all.lines(), &verdict.pool_users, new_environment);
        }
        Ok(result)
    }

    /// Gives the users their access, and runs the checks. It replaces `self.lines` if the final check amends the
    /// options.
    async fn grant_and_check(
        &mut self,
        user_access: Option<&UserAccess>,
        variables: Option<&ResolvedEnvironment>,
        final_check: Option<FinalCheck<'_>>,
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
            store: self.store,
            current_links: self.file.links(),
            lines: &self.lines,
            depth: CheckDepth::Probes,
        };
        let is_setup = final_check.is_some();
        check.run(variables, is_setup, &mut verdict);
        if !verdict.failing.is_empty() {
            let error = Error::from(LinkCheckFailed {
                is_denied: verdict.is_denied,
                is_setup,
                pool_choices: verdict.pool_choices,
            });
            return Err(LinkChangeError {
                failing: verdict.failing,
                ..error.into()
            });
        }
        if let Some(final_check) = final_check
            && let Some(amended) = final_check(variables)?
        {
            self.lines = NewLines::plan(&amended, &self.file.links())?;
        }
        Ok(verdict)
    }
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
