//! Completes the answer of `cfgctl env explain` with the places from which a program has its values. Besides the
//! environment, these are the shell, the web server, the application's dotenv files, and Laravel's cached
//! configuration.
//!
//! A *link* gives a stored environment's variables to the PHP scripts in a directory. For a linked program, the shell's
//! value wins over the stored one, and that wins over the web server's and the files'.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

use cfgstore_config_cache::CacheReports;
use cfgstore_link_values::container_variables::ContainerVariables;
use cfgstore_link_values::edits::find_applied_edits;
use cfgstore_links::app_env::APP_ENV;
use cfgstore_links::dotenv::{self, DotenvLine, Values};
use cfgstore_links::frameworks::composer::VENDOR;
use cfgstore_links::frameworks::{app_env_options, laravel};
use cfgstore_links::resolve::real_path;
use cfgstore_links::{Decision, describe_unlisted_tools};

use super::answer::{AnswerNote, Explanation, IgnoredLines, Outcome, Remedy, ValueSource, Variable};
use super::query::{ExplainQuery, Subject};
use super::stored::StoredEnvironment;
use crate::access::SiteReader;
use crate::link::linked_user_ids;

/// Compares the stored environment with the other sources of a program's values.
pub(super) struct SourceComparer<'a> {
    question: &'a ExplainQuery,
    /// Whether PHP's extension would give the program the variables, and through which link.
    decision: &'a Decision,
    stored: &'a StoredEnvironment,
    site_reader: SiteReader,
}

/// The files from which an application gets values by itself.
#[derive(Default)]
struct ApplicationSources {
    files: Vec<PathBuf>,
    /// Laravel's cached configuration, if it would use that.
    cache: Option<PathBuf>,
}

impl<'a> SourceComparer<'a> {
    pub fn new(
        question: &'a ExplainQuery,
        decision: &'a Decision,
        stored: &'a StoredEnvironment,
    ) -> SourceComparer<'a> {
        SourceComparer {
            question,
            decision,
            stored,
            site_reader: decision.link().map(SiteReader::for_link).unwrap_or_default(),
        }
    }

    /// Adds the comparison to the answer. With a `name`, it also lists the sources of that variable.
    pub fn add_to(&self, answer: &mut Explanation, name: Option<String>) {
        let gets_stored_variables = answer.environment.is_some();
        let ApplicationSources { files, cache } = match self.find_application() {
            Some(application) => self.examine_application(answer, &application),
            None => ApplicationSources::default(),
        };

        let unreadable = files.iter().filter(|file| !self.site_reader.can_open(file));
        answer
            .notes
            .extend(unreadable.cloned().map(AnswerNote::UnreadableFile));
        answer
            .notes
            .extend(cache.clone().map(AnswerNote::UsesConfigCache));
        answer.files = files.iter().map(|file| file.display().to_string()).collect();

        // A reference in a file may use the stored values, but only if the program gets those.
        let existing = if gets_stored_variables {
            &self.stored.values
        } else {
            &Values::new()
        };
        let lines = dotenv::read_last_assignments(&self.site_reader, &files, existing);
        if gets_stored_variables {
            self.add_names(answer, &lines);
            if !answer.cache_config.is_empty() && !answer.from_files.is_empty() {
                answer.notes.push(AnswerNote::CachedRequestReadsNoFile);
            }
        } else if answer.outcome == Outcome::None && !files.is_empty() {
            self.add_differences(answer, &lines);
        }

        if let Some(name) = name {
            let in_files = self.find_lines_of(&name, &files, existing);
            self.add_variable(answer, name, cache, in_files);
        }
    }

    /// Returns the application's folder: the nearest one with dotenv files or Laravel's `artisan`. The folders of
    /// packages in `vendor/` do not count.
    fn find_application(&self) -> Option<PathBuf> {
        if matches!(self.question.subject, Subject::OtherProgram(_)) {
            return None;
        }
        // Start from the place that the link has matched. With PHP's setting `cfgstore.environment` in the place of a
        // link, that has no path, so the script serves instead.
        let path = match &self.decision.place {
            Some(place) if place.path.is_absolute() => &place.path,
            _ => self.question.script(),
        };

        // For a script in `vendor/`, begin at that folder. Search upwards from the real path first, and then from the
        // path as it was given.
        let start = path
            .ancestors()
            .find(|folder| folder.ends_with(VENDOR))
            .unwrap_or(path);
        let real = start.ancestors().find_map(|part| real_path(part).ok())?;
        let mut folders = real.ancestors().chain(start.ancestors());
        folders
            .find(|folder| dotenv::exists_in(folder) || laravel::is_in_use(folder))
            .map(Path::to_owned)
    }

    /// Finds the application's own sources. For a linked one, it also adds the lines and caches that the link affects.
    fn examine_application(&self, answer: &mut Explanation, application: &Path) -> ApplicationSources {
        let gets_stored_variables = answer.environment.is_some();
        let app_env = match self.stored.app_env() {
            Some(value) if gets_stored_variables => Some(value.to_owned()),
            _ => self.unlinked_app_env(application),
        };
        if gets_stored_variables {
            self.add_ignored_lines(answer, application);
            self.add_cache_config(answer, application);
        }

        let cache = application.join(laravel::CONFIG_CACHE);
        ApplicationSources {
            files: dotenv::loaded_files_or_dump(&self.site_reader, application, app_env.as_deref()),
            cache: (answer.allows_config_cache && cache.is_file()).then_some(cache),
        }
    }

    /// Returns the `APP_ENV` that chooses the dotenv files when no link sets it. A value from the web server, an option
    /// or the shell comes first. Otherwise the files' own value counts, except in Laravel, whose `.env` cannot choose
    /// another file.
    fn unlinked_app_env(&self, application: &Path) -> Option<String> {
        let from_outside = match &self.question.subject {
            Subject::Request { app_env, .. } => app_env.clone(),
            Subject::Command(command) | Subject::OtherProgram(command) => {
                let from_option = app_env_options(command).next().map(String::from);
                from_option.or_else(|| self.question.process.own_variable(APP_ENV))
            }
        };
        if from_outside.is_some() || laravel::is_in_use(application) {
            return from_outside;
        }

        let files = dotenv::loaded_files_or_dump(&self.site_reader, application, None);
        dotenv::read_last_assignments(&self.site_reader, &files, &Values::new())
            .remove(APP_ENV)?
            .value
    }

    /// Adds the lines that the store outranks. If the application loads its files so that they overwrite variables,
    /// that is noted instead.
    fn add_ignored_lines(&self, answer: &mut Explanation, application: &Path) {
        let stored = self.stored;
        let overwriting = dotenv::find_overwriting_files(&self.site_reader, application, |name| {
            stored.names.contains(name)
        });
        if overwriting.is_empty() {
            let files = dotenv::loaded_files(&self.site_reader, application, stored.app_env());
            let edited = self.edited_names(&files);
            for (file, mut names) in
                dotenv::find_ignored_lines(&self.site_reader, &files, &stored.values, &stored.secrets)
            {
                names.retain(|name| !edited.contains(name));
                if !names.is_empty() {
                    let file = file.display().to_string();
                    answer.ignored.push(IgnoredLines { file, names });
                }
            }
        }
        answer.notes.extend(
            overwriting
                .into_iter()
                .map(|found| AnswerNote::Application(found.sentence)),
        );

        if !self.question.runs_as_caller()
            && let Some(link) = self.decision.link()
        {
            answer
                .notes
                .extend(describe_unlisted_tools(application, link).map(AnswerNote::Application));
        }
    }

    /// Adds the state of the link's option `cache-config`, which matters only to the web requests of a Laravel
    /// application.
    fn add_cache_config(&self, answer: &mut Explanation, application: &Path) {
        let Some(link) = self.decision.link().filter(|link| link.caches_config()) else {
            return;
        };
        if self.question.runs_as_caller() || !laravel::is_in_use(application) {
            return;
        }

        answer.cache_config = CacheReports::read().for_application(
            link.environment(),
            Some(application),
            &linked_user_ids(link),
        );
    }

    /// Returns the stored variables that a linked program has from these `files`, because its settings page has edited them.
    fn edited_names(&self, files: &[PathBuf]) -> Vec<String> {
        if self.decision.granted_path().is_none() {
            return Vec::new();
        }
        let stored = self.stored;
        let applied = find_applied_edits(&self.site_reader, files, &stored.values, &stored.editable);
        applied.into_values().flat_map(BTreeMap::into_keys).collect()
    }

    /// Returns the value that the caller's shell would give the program.
    fn of_shell(&self, name: &str) -> Option<String> {
        if self.question.runs_as_caller() {
            let environment = self
                .decision
                .link()
                .and_then(|link| link.environment().parse().ok());
            let container = environment
                .as_ref()
                .and_then(ContainerVariables::read)
                .unwrap_or_default();
            let own = container.own_value(&self.question.process, name);
            own.or_else(|| container.exempt.get(name).cloned())
        } else {
            None
        }
    }

    /// For a program that gets the stored variables, sorts the names by whether they come from the store, the shell or
    /// the files.
    fn add_names(&self, answer: &mut Explanation, lines: &BTreeMap<String, DotenvLine>) {
        let stored = self.stored;
        if stored.names.is_empty() {
            return;
        }

        let files = BTreeSet::from_iter(lines.values().map(|line| line.file.clone()));
        let edited = self.edited_names(&Vec::from_iter(files));
        for name in &stored.names {
            // Unlike a link, `cfgctl env run` replaces the shell's values.
            if self.decision.granted_path().is_some() && self.of_shell(name).is_some() {
                answer.from_shell.push(name.clone());
            } else if edited.contains(name) {
                answer.from_files.push(name.clone());
            } else {
                answer.names.push(name.clone());
            }
        }
        for name in lines.keys() {
            if !stored.names.contains(name) {
                answer.from_files.push(name.clone());
            } else if !stored.values.contains_key(name) {
                answer.not_compared.push(name.clone());
            }
        }
        if !stored.left_out.is_empty() {
            answer.notes.push(AnswerNote::LeftOut(stored.left_out.clone()));
        }
    }

    /// For a program that does not get the stored variables, sorts their names by how its own values differ.
    fn add_differences(&self, answer: &mut Explanation, lines: &BTreeMap<String, DotenvLine>) {
        for name in &self.stored.names {
            let list = if self.of_shell(name).is_some() {
                &mut answer.from_shell
            } else if let Some(line) = lines.get(name) {
                match (&line.value, self.stored.values.get(name)) {
                    (Some(actual), Some(stored)) if actual == stored => continue,
                    (Some(_), Some(_)) => &mut answer.differing,
                    _ => &mut answer.not_compared,
                }
            } else {
                &mut answer.missing
            };
            list.push(name.clone());
        }
    }

    /// Returns a name's line in each file that has one, from the last file to the first.
    fn find_lines_of(&self, name: &str, files: &[PathBuf], existing: &Values) -> Vec<DotenvLine> {
        // Load all files, then all but the last, and so on. Each round gives the line that wins among those files. A
        // line that wins several rounds is kept once.
        let winning_line = |count: usize| {
            dotenv::read_last_assignments(&self.site_reader, &files[..count], existing).remove(name)
        };
        let mut lines = Vec::from_iter((1..=files.len()).rev().filter_map(winning_line));
        lines.dedup_by(|one, other| one.file == other.file);
        lines
    }

    /// Lists the sources of one variable, the winner first.
    fn add_variable(
        &self,
        answer: &mut Explanation,
        name: String,
        cache: Option<PathBuf>,
        in_files: Vec<DotenvLine>,
    ) {
        let stored = self.stored;
        // Describes a source by whether its value equals the stored one. The value itself is not shown.
        let source = |place: String, value: Option<&String>| ValueSource {
            source: place,
            value: None,
            equals_stored: value
                .zip(stored.values.get(&name))
                .map(|(actual, stored)| actual == stored),
        };
        let mut sources = Vec::from_iter(cache.map(|cache| source(cache.display().to_string(), None)));

        // `stored.names` is empty if the caller cannot read the environment. The store may then have any variable.
        let is_from_store =
            answer.environment.is_some() && (stored.names.contains(&name) || stored.names.is_empty());
        let shell_wins = answer.from_shell.contains(&name);
        // The shell's value is left out if the stored one replaces it, as under `cfgctl env run`.
        if let Some(value) = self.of_shell(&name)
            && (shell_wins || !is_from_store)
        {
            sources.push(source("the shell".into(), Some(&value)));
        }

        // The line that a settings page has edited comes before the store.
        let mut in_files = in_files.into_iter();
        if is_from_store
            && answer.from_files.contains(&name)
            && let Some(DotenvLine { file, value }) = in_files.next()
        {
            sources.push(source(file.display().to_string(), value.as_ref()));
        }

        if let Some(environment) = answer.environment.clone() {
            let is_override = stored.overridden.contains(&name);
            if is_from_store {
                let place = if is_override {
                    format!("this host's override of {environment}")
                } else {
                    environment.clone()
                };
                sources.push(ValueSource {
                    value: stored.printable.get(&name).cloned(),
                    ..source(place, None)
                });
            }
            answer.to_change = Some(if shell_wins {
                Remedy::RemoveFromShell(name.clone())
            } else {
                Remedy::Set {
                    environment,
                    name: Some(name.clone()),
                    is_secret: stored.secrets.contains(&name),
                    is_override,
                }
            });
        }

        for (place, variables) in &self.question.server_variables {
            sources.extend(
                variables
                    .get(&name)
                    .map(|value| source(place.clone(), Some(value))),
            );
        }
        for DotenvLine { file, value } in in_files {
            sources.push(source(file.display().to_string(), value.as_ref()));
        }
        answer.variable = Some(Variable { name, sources });
    }
}
