//! Makes new links, for `cfgctl env link` and `env setup`.
//!
//! With the file of links locked, it gives the links' unix users access to the environment, checks that the site would
//! work, and only then writes the file. Afterwards it takes away the access that no link asks for, also if the check
//! has failed.

use cfgstore_client::{Error, ErrorKind, cause, shell_word};
use cfgstore_common::listed;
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

/// The last check of `env setup`, which runs once the link's users have access. It returns other options if the
/// application turns out to need those. With this check, the files are not compared here, because `env setup` does that
/// itself, and has its own advice for them.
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

impl<'a> NewLinks<'a> {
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

    /// Checks and writes the links. `variables` are those of the environment. Without them, nothing is checked.
    pub async fn make(
        mut self,
        variables: Option<&Resolved>,
        proof: Option<FinalCheck<'_>>,
    ) -> Result<WrittenLinks, Refused> {
        let options = self.options;
        let store = self.store;
        let changed = [&self.lines.new[..], &self.lines.replaced].concat();
        let admissions = Admissions::of(store, &changed, !options.removed_users.is_empty()).await?;

        let checked = self.admit_and_check(admissions.as_ref(), variables, proof).await;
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
        let settled = match &admissions {
            Some(admissions) => admissions.settle().await,
            None => Vec::new(),
        };
        let (verdict, all) = match written {
            Ok(written) => written,
            Err(mut refused) => {
                let failures = settled
                    .into_iter()
                    .filter(|finding| matches!(finding, Finding::UserMayKeepAccess(_)));
                refused.warnings.extend(failures);
                return Err(refused);
            }
        };

        let mut made = WrittenLinks {
            warnings: [verdict.warnings, settled, lines.unremoved_users(options, &all)].concat(),
            exposures: Vec::new(),
            lines,
            all,
        };
        made.tidy_up(store, &earlier, proof.is_some());
        if !options.force
            && let Some(server) = store.host_server().await
        {
            let moved = proof.is_some().then_some(&options.environment);
            made.exposures = server.find_exposures(made.all.lines(), &verdict.pool_users, moved);
            if let Some(admissions) = &admissions {
                made.warnings.extend(admissions.open_port().await);
            }
        }
        Ok(made)
    }

    async fn admit_and_check(
        &mut self,
        admissions: Option<&Admissions>,
        variables: Option<&Resolved>,
        proof: Option<FinalCheck<'_>>,
    ) -> Result<LinkVerdict, Refused> {
        let mut verdict = LinkVerdict::default();
        if let Some(admissions) = admissions {
            // The users of both links have access until running requests follow the new one.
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
        examination.run(variables, proof.is_some(), &mut verdict);
        if !verdict.failing.is_empty() {
            return Err(refusal(verdict, proof.is_some()));
        }
        if let Some(proof) = proof
            && let Some(amended) = proof(variables)?
        {
            self.lines = NewLines::plan(&amended, &self.file.links())?;
        }
        Ok(verdict)
    }
}

/// Returns what `env setup` would find with these variables, as far as settings and files show it. It changes nothing.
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
    examination.run(variables, true, &mut verdict);
    Ok(verdict)
}

/// The checks of new lines.
struct Examination<'a> {
    options: &'a LinkOptions,
    store: &'a StoreAccess,
    present: Vec<Link>,
    lines: &'a NewLines,
    depth: Depth,
}

impl Examination<'_> {
    /// Adds the findings about each new link to `verdict`.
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
        for (link, mut own) in lines.new.iter().zip(tried) {
            application::examine(&site, link, variables, &mut own);
            if !is_setup {
                own.warnings
                    .extend(application::leftovers(&site, link, variables));
            }
            neighbours::examine(&site, link, &all, variables, &mut own);

            comparison::with_servers(link, variables, &mut own);
            if !is_setup {
                comparison::with_files(&site, link, variables, &mut own);
            }
            own.warnings
                .extend(comparison::with_other_files(&site, link, &all, variables));
            own.warnings
                .extend(self.compare_with_predecessor(link, variables).unwrap_or_default());
            verdict.merge(own);
        }
    }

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
    /// Removes what only the `earlier` links needed, and looks for what the new ones do not reach.
    fn tidy_up(&mut self, store: &StoreAccess, earlier: &Links, is_setup: bool) {
        config_cache::remove_unused(earlier, &self.all);
        self.warnings
            .extend(saved::remove_unused(store, earlier, &self.all));
        self.warnings.extend(self.lines.inner_without_tools(&self.all));

        // Commands that began before the link have no record of their values, so the server is told of them.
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

fn refusal(verdict: LinkVerdict, is_setup: bool) -> Refused {
    let hint = if verdict.is_denied {
        "name only this site's own users with --unix-user, or its pool with --pool. The other pools are then left out"
    } else if is_setup {
        "correct that, and repeat this command; if it concerns other sites, name this one's pool with --pool"
    } else {
        "correct that; if it concerns other sites, name this one's pool with --pool, or add --force"
    };
    let hint = hint.to_owned() + &wording_of_choices(&verdict.pool_choices);
    let message = cause!("nothing was linked, because the application could fail").hint(hint);
    Refused {
        failing: verdict.failing,
        ..Error::new(ErrorKind::InvalidArgument, message).into()
    }
}

/// Continues a hint that names `--pool`.
fn wording_of_choices(choices: &[(String, String)]) -> String {
    if choices.is_empty() {
        return String::new();
    }
    let describe = |(pool, word): &(String, String)| format!("`--pool {}` for {pool}", shell_word(word));
    format!(". Use {}", listed(choices.iter().map(describe)))
}
