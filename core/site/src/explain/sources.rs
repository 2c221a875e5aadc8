//! Compares the environment with the other places from which a program can have a value.

use std::collections::BTreeMap;
use std::fs::File;
use std::path::{Path, PathBuf};

use cfgstore_config_cache::Reports;
use cfgstore_links::app_env::APP_ENV;
use cfgstore_links::dotenv::{self, Line, Values};
use cfgstore_links::frameworks::composer::VENDOR;
use cfgstore_links::frameworks::{app_env_options, laravel};
use cfgstore_links::{Decision, describe_unlisted_tools};

use super::answer::{Answer, Gets, Ignored, Source, Variable};
use super::question::{Question, Subject};
use super::stored::Stored;
use crate::views::links::ignores_cache_config;

pub fn add(
    answer: &mut Answer,
    question: &Question,
    decision: &Decision,
    stored: &Stored,
    name: Option<String>,
) {
    let has_variables = answer.environment.is_some();
    let path = decision.place.as_ref().map(|it| it.path.as_path());
    // Under `cfgstore.environment`, all requests share one place, which has no path.
    let path = path.filter(|it| it.is_absolute()).unwrap_or(question.script());
    let mut files = Vec::new();
    let mut cache = None;
    if let Some(application) = application_around(path, question) {
        let app_env = match stored.app_env() {
            Some(value) if has_variables => Some(value.to_owned()),
            _ => own_app_env(question, &application),
        };
        files = dotenv::files_or_dump(&application, app_env.as_deref());
        cache = Some(application.join(laravel::CONFIG_CACHE))
            .filter(|it| answer.allows_config_cache && it.is_file());
        if has_variables {
            examine_application(answer, &application, question, decision, stored);
            examine_cache_config(answer, &application, question, decision);
        }
    }
    for file in files.iter().filter(|it| File::open(it).is_err()) {
        answer.notes.push(format!(
            "this user cannot read {}, so its lines count as missing here",
            file.display()
        ));
    }
    if let Some(cache) = &cache {
        answer.notes.push(format!(
            "Laravel has its configuration from {}, so a change needs `php artisan config:cache`",
            cache.display()
        ));
    }
    answer.files = files.iter().map(|it| it.display().to_string()).collect();

    let existing = if has_variables {
        &stored.values
    } else {
        &Values::new()
    };
    let lines = dotenv::lines(&files, existing);
    if has_variables {
        add_names(answer, &lines, question, decision, stored);
        if !answer.cache_config.is_empty() && !answer.from_files.is_empty() {
            answer.notes.push(
                "a cached request reads no dotenv file, so only config/ sees the names that are not stored"
                    .into(),
            );
        }
    } else if answer.outcome == Gets::None && !files.is_empty() {
        compare(answer, &lines, question, stored);
    }
    if let Some(name) = name {
        let in_files = lines_of(&name, &files, existing);
        add_variable(answer, name, cache, in_files, question, stored);
    }
}

/// Returns a name's line in each file that has one, from the last file to the first.
fn lines_of(name: &str, files: &[PathBuf], existing: &Values) -> Vec<Line> {
    let last_of = |count: usize| dotenv::lines(&files[..count], existing).remove(name);
    let mut lines = Vec::from_iter((1..=files.len()).rev().filter_map(last_of));
    lines.dedup_by(|one, other| one.file == other.file);
    lines
}

/// Lists the sources of one variable, the winner first.
fn add_variable(
    answer: &mut Answer,
    name: String,
    cache: Option<PathBuf>,
    in_files: Vec<Line>,
    question: &Question,
    stored: &Stored,
) {
    let source = |place: String, value: Option<&String>| Source {
        source: place,
        value: None,
        equals_stored: value
            .zip(stored.values.get(&name))
            .map(|(own, stored)| own == stored),
    };
    let mut sources = Vec::from_iter(cache.map(|it| source(it.display().to_string(), None)));
    // An environment that the caller cannot read may have any name.
    let is_from_store =
        answer.environment.is_some() && (stored.names.contains(&name) || stored.names.is_empty());
    if let Some(value) = of_shell(question, &name)
        && (!is_from_store || answer.from_shell.contains(&name))
    {
        sources.push(source("the shell".into(), Some(&value)));
    }
    if let Some(environment) = &answer.environment {
        let (place, verb) = match stored.overridden.contains(&name) {
            true => (
                format!("this host's override of {environment}"),
                "sudo cfgctl env override",
            ),
            false => (environment.clone(), "cfgctl env set"),
        };
        if is_from_store {
            sources.push(Source {
                value: stored.printable.get(&name).cloned(),
                ..source(place, None)
            });
        }
        // Without a value, the command prompts for a secret.
        let value = if stored.secrets.contains(&name) {
            ""
        } else {
            "=VALUE"
        };
        answer.to_change = Some(if answer.from_shell.contains(&name) {
            format!("remove {name} from the shell")
        } else {
            format!("run `{verb} {environment} {name}{value}`")
        });
    }
    for (place, variables) in &question.of_server {
        sources.extend(variables.get(&name).map(|it| source(place.clone(), Some(it))));
    }
    for Line { file, value } in in_files {
        sources.push(source(file.display().to_string(), value.as_ref()));
    }
    answer.variable = Some(Variable { name, sources });
}

/// Returns the nearest folder with dotenv files or Laravel's console. Those of a package do not count.
fn application_around(path: &Path, question: &Question) -> Option<PathBuf> {
    if matches!(question.subject, Subject::OtherProgram(_)) {
        return None;
    }
    let start = path.ancestors().find(|it| it.ends_with(VENDOR)).unwrap_or(path);
    let real = start.ancestors().find_map(|it| it.canonicalize().ok())?;
    let mut folders = real.ancestors().chain(start.ancestors());
    folders
        .find(|it| dotenv::exists_in(it) || laravel::is_in_use(it))
        .map(Path::to_owned)
}

/// Returns the `APP_ENV` that chooses the files when no link sets it. Laravel's `.env` cannot choose another file.
fn own_app_env(question: &Question, application: &Path) -> Option<String> {
    let from_outside = match &question.subject {
        Subject::Request { app_env, .. } => app_env.clone(),
        Subject::Command(command) | Subject::OtherProgram(command) => app_env_options(command)
            .next()
            .map(String::from)
            .or_else(|| question.process.own_text(APP_ENV)),
    };
    if from_outside.is_some() || laravel::is_in_use(application) {
        return from_outside;
    }
    dotenv::lines(&dotenv::files_or_dump(application, None), &Values::new())
        .remove(APP_ENV)?
        .value
}

fn of_shell(question: &Question, name: &str) -> Option<String> {
    if question.has_shell() {
        question.process.of_shell(name)
    } else {
        None
    }
}

fn examine_application(
    answer: &mut Answer,
    application: &Path,
    question: &Question,
    decision: &Decision,
    stored: &Stored,
) {
    let overwriting = dotenv::overwriting(application, |it| stored.names.contains(it));
    if overwriting.is_empty() {
        let files = dotenv::files(application, stored.app_env());
        for (file, names) in dotenv::ignored(&files, &stored.values, &stored.secrets) {
            let file = file.display().to_string();
            answer.ignored.push(Ignored { file, names });
        }
    }
    answer.notes.extend(overwriting.into_iter().map(|it| it.sentence));
    if !question.has_shell() {
        answer.notes.extend(
            decision
                .link()
                .and_then(|it| describe_unlisted_tools(application, it)),
        );
    }
}

fn examine_cache_config(answer: &mut Answer, application: &Path, question: &Question, decision: &Decision) {
    let Some(link) = decision.link().filter(|it| it.caches_config()) else {
        return;
    };
    if question.has_shell() || !laravel::is_in_use(application) {
        return;
    }
    if question.php.lacks_new_options {
        let cause = ignores_cache_config(&question.php.name);
        answer.notes.push(format!("{cause}; upgrade and restart it"));
    } else {
        answer.cache_config = Reports::read().about(link.environment(), Some(application));
    }
}

/// For a program with the variables, says which names come from where.
fn add_names(
    answer: &mut Answer,
    lines: &BTreeMap<String, Line>,
    question: &Question,
    decision: &Decision,
    stored: &Stored,
) {
    if stored.names.is_empty() {
        return;
    }
    for name in &stored.names {
        // Unlike a link, `cfgctl env run` replaces the shell's values.
        if decision.granted().is_some() && of_shell(question, name).is_some() {
            answer.from_shell.push(name.clone());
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
        let names = stored.left_out.join(", ");
        answer.notes.push(format!(
            "PHP leaves out {names}; see cfgstore.env_allow and `cfgctl env allow`"
        ));
    }
}

/// For a program without the variables, says how its files differ from them.
fn compare(answer: &mut Answer, lines: &BTreeMap<String, Line>, question: &Question, stored: &Stored) {
    for name in &stored.names {
        let values = lines
            .get(name)
            .map(|line| line.value.as_ref().zip(stored.values.get(name)));
        let list = match values {
            _ if of_shell(question, name).is_some() => &mut answer.from_shell,
            None => &mut answer.missing,
            Some(None) => &mut answer.not_compared,
            Some(Some((own, stored))) if own != stored => &mut answer.differing,
            Some(Some(_)) => continue,
        };
        list.push(name.clone());
    }
}
