//! Makes new links, for `cfgctl env link` and `env setup`.
//!
//! With the file of links locked, it gives the links' unix users access to the environment, checks that the site would
//! work, and only then writes the file. Afterwards it takes away the access that no link asks for, also if the check
//! has failed.
//!
//! A *link* is a line in that file that gives an environment's variables to the PHP scripts in a directory.

use cfgstore_client::Error;
use cfgstore_links::{Link, Links};
use cfgstore_local::environment::Resolved;

use super::admissions::Admissions;
use super::check::{Depth, check_links};
use super::exposure::Exposure;
use super::file::LinksFile;
use super::finding::{Finding, LinkVerdict, Refused, any_of};
use super::lines::NewLines;
use super::options::LinkOptions;
use super::running::running;
use super::stored::{overrides_of, read};
use super::usage::{HostUsage, environment_of};
use super::{application, comparison, config_cache, neighbours, saved};
use crate::access::SiteReader;
use crate::host_server::StoreAccess;

/// A last check that `env setup` supplies, and that runs once the link's users have access. It returns `Some` with
/// other options if the application turns out to need those.
///
/// Only `env setup` passes one, so its presence also identifies that caller. The dotenv files are then not compared
/// here, because `env setup` does that itself, and has its own advice for them.
pub type FinalCheck<'a> = &'a dyn Fn(&Resolved) -> Result<Option<LinkOptions>, Error>;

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
    pub warnings: Vec<Finding>,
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
    pub async fn make(
        mut self,
        variables: Option<&Resolved>,
        final_check: Option<FinalCheck<'_>>,
    ) -> Result<WrittenLinks, Refused> {
        let options = self.options;
        let store = self.store;
        let changed = [&self.lines.new[..], &self.lines.replaced].concat();
        let removes_users = !options.removed_users.is_empty();
        let is_setup = final_check.is_some();
        let admissions = Admissions::of(store, &changed, removes_users).await?;

        // Both arms of the `match` below release the lock by consuming `file`, because `settle` takes that lock again.
        let checked = self
            .admit_and_check(admissions.as_ref(), variables, final_check)
            .await;
        let NewLinks { file, lines, .. } = self;
        let earlier = Links::new(file.links());
        let written = match checked {
            Ok(verdict) => file
                .replace(&lines.replaced, &lines.new)
                .map(|all| (verdict, all))
                .map_err(Refused::from),
            Err(refused) => {
                drop(file);
                Err(refused)
            }
        };

        // Whether or not the links were written, only the users that the file names now keep their access.
        let revocations = match &admissions {
            Some(admissions) => admissions.settle().await,
            None => Vec::new(),
        };
        let (verdict, all) = match written {
            Ok(written) => written,
            Err(mut refused) => {
                // Nothing was linked, so only a failure to revoke an access is worth a warning.
                let failures = revocations
                    .into_iter()
                    .filter(|finding| matches!(finding, Finding::UserMayKeepAccess(_)));
                refused.warnings.extend(failures);
                return Err(refused);
            }
        };

        let mut made = WrittenLinks {
            warnings: [
                verdict.warnings,
                revocations,
                lines.unremoved_users(options, &all),
            ]
            .concat(),
            exposures: Vec::new(),
            lines,
            all,
        };
        made.tidy_up(store, &earlier, is_setup);
        // Look for users who can read the secrets of other sites. A forced link skips that like every other check.
        if !options.force
            && let Some(server) = store.host_server().await
        {
            let moved = is_setup.then_some(&options.environment);
            made.exposures = server.find_exposures(made.all.lines(), &verdict.pool_users, moved);
            if let Some(admissions) = &admissions {
                made.warnings.extend(admissions.open_port().await);
            }
        }
        Ok(made)
    }

    /// Gives the users their access, and runs the checks. It replaces `self.lines` if the final check amends the
    /// options.
    async fn admit_and_check(
        &mut self,
        admissions: Option<&Admissions>,
        variables: Option<&Resolved>,
        final_check: Option<FinalCheck<'_>>,
    ) -> Result<LinkVerdict, Refused> {
        let mut verdict = LinkVerdict::default();
        if let Some(admissions) = admissions {
            // Admit the users of the present links and of the new ones, because requests follow the present links until
            // the file is written.
            let both = [self.file.links(), self.lines.new.clone()].concat();
            verdict
                .warnings
                .extend(admissions.admit(&both, self.options.force).await?);
        }
        let Some(variables) = variables else {
            return Ok(verdict);
        };

        let examination = Examination {
            options: self.options,
            store: self.store,
            present: self.file.links(),
            lines: &self.lines,
            depth: Depth::Probes,
        };
        let is_setup = final_check.is_some();
        examination.run(variables, is_setup, &mut verdict);
        if !verdict.failing.is_empty() {
            let error = Error::from(LinkCheckFailed {
                is_denied: verdict.is_denied,
                is_setup,
                pool_choices: verdict.pool_choices,
            });
            return Err(Refused {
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
pub fn foresee(
    options: &LinkOptions,
    store: &StoreAccess,
    variables: &Resolved,
) -> Result<LinkVerdict, Error> {
    let present = LinksFile::read()?.lines().to_vec();
    let examination = Examination {
        options,
        store,
        lines: &NewLines::plan(options, &present)?,
        present,
        depth: Depth::Settings,
    };

    let mut verdict = LinkVerdict::default();
    let is_setup = true;
    examination.run(variables, is_setup, &mut verdict);
    Ok(verdict)
}

/// The checks of new lines.
struct Examination<'a> {
    options: &'a LinkOptions,
    store: &'a StoreAccess,
    /// The links that the file has now.
    present: Vec<Link>,
    lines: &'a NewLines,
    depth: Depth,
}

impl Examination<'_> {
    /// Adds the findings about each new link to `verdict`. With `is_setup`, it leaves out the checks of the
    /// application's usual dotenv files.
    fn run(&self, variables: &Resolved, is_setup: bool, verdict: &mut LinkVerdict) {
        let lines = self.lines;
        let kept = self.present.iter().filter(|link| !lines.replaced.contains(link));
        let all = Links::new(lines.new.iter().chain(kept).cloned().collect());
        let site = SiteReader::of_link(&lines.new[0]);
        if lines.new.len() > 1 {
            verdict
                .failing
                .extend(neighbours::examine_together(&site, lines, variables));
        }

        let tried = check_links(
            &lines.new,
            &all,
            &self.options.pools,
            self.depth,
            self.store.timeout,
        );
        for (link, mut link_verdict) in lines.new.iter().zip(tried) {
            application::examine(&site, link, variables, &mut link_verdict);
            if !is_setup {
                link_verdict
                    .warnings
                    .extend(application::leftovers(&site, link, variables));
            }
            neighbours::examine(&site, link, &all, variables, &mut link_verdict);

            comparison::with_servers(link, variables, &mut link_verdict);
            if !is_setup {
                comparison::with_files(&site, link, variables, &mut link_verdict);
            }
            link_verdict
                .warnings
                .extend(comparison::with_other_files(&site, link, &all, variables));
            link_verdict
                .warnings
                .extend(self.compare_with_predecessor(link, variables).unwrap_or_default());
            verdict.merge(link_verdict);
        }
    }

    /// Compares the variables with those of the link that this one replaces. Returns `None` if there is no such link to
    /// another environment, or if its variables cannot be read.
    fn compare_with_predecessor(&self, link: &Link, variables: &Resolved) -> Option<Vec<Finding>> {
        let old = self
            .lines
            .predecessor(link)
            .filter(|old| !old.has_environment_of(link))?;
        let had = read(self.store.options.clone()?, &environment_of(old)?).ok()?;
        Some(comparison::with_earlier_link(old, &had, link, variables))
    }
}

impl WrittenLinks {
    /// Deletes the caches and saved copies that only the `earlier` links needed, and adds warnings about the inner
    /// links and running commands that the new links do not reach.
    fn tidy_up(&mut self, store: &StoreAccess, earlier: &Links, is_setup: bool) {
        config_cache::remove_unused(earlier, &self.all);
        self.warnings
            .extend(saved::remove_unused(store, earlier, &self.all));
        self.warnings.extend(self.lines.inner_without_tools(&self.all));

        // A linked command records which values it has started with. Commands that began before the link have no such
        // record, so they are added to a list that the server reads. The lock of the links is held for that change.
        let commands = running(&self.all);
        if let Some(options) = &store.options
            && let Some(usage) = HostUsage::find(options, &commands)
            && let Ok(_lock) = LinksFile::lock()
            && let Err(error) = usage.list_unrecorded()
        {
            self.warnings.push(Finding::CommandsNotListed(error.to_string()));
        }

        // The remaining warnings are about earlier commands and overrides, which `env setup` names at other steps.
        if is_setup {
            return;
        }
        let is_first_link =
            |link: &Link| self.lines.new.contains(link) && self.lines.predecessor(link).is_none();
        let unlinked = commands
            .into_iter()
            .filter(|command| is_first_link(&command.link));
        self.warnings
            .extend(any_of(unlinked.map(|command| command.name)).map(Finding::EarlierCommands));
        if let Some((options, name)) = store.options.as_ref().zip(environment_of(&self.lines.new[0])) {
            self.warnings
                .extend(overrides_of(options, &name).map(Finding::Note));
        }
    }
}
