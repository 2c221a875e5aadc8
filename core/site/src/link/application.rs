//! Examines an application's files before it is linked. It finds what would keep the link from working, the secrets
//! that remain in the files, and whether those can be deleted.
//!
//! A *link* gives an environment's variables to the PHP scripts in a directory, where they outrank the dotenv files. A
//! *copy* of the application is a folder with its code, such as one release, and the *live* copy serves the requests.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

use cfgstore_client::environment::Text;
use cfgstore_import::{APP_ENV, ResolvedVariable};
use cfgstore_links::deployment::{list_copies, list_entries};
use cfgstore_links::dotenv::{self, ReadText, read_assignments, warn_of_laravel_dotenv_switch};
use cfgstore_links::frameworks::laravel::{self, is_frontend_variable};
use cfgstore_links::frameworks::{cakephp, codeigniter, symfony};
use cfgstore_links::{KEEP_CONFIG_CACHE, Link, describe_unlisted_tools, document_roots};
use cfgstore_local::environment::ResolvedEnvironment;
use cfgstore_write_warnings::is_secret_variable;

use super::finding::{DeletionAdvice, LinkFinding, LinkVerdict, collect_non_empty};
use super::folders::live_copy;
use crate::access::{SiteReader, resolve_path};
use crate::application::load_dotenv_values;

/// With these settings in a site's own files, its requests would use another store than the one that was checked.
const STORE_SETTINGS: [&str; 3] = ["cfgstore.endpoints", "cfgstore.data_dir", "cfgstore.mirror_dir"];

/// Adds to `verdict` the problems that would keep the link from working, in any copy of the application.
pub(super) fn check_application_files(
    site_reader: &SiteReader,
    link: &Link,
    variables: &ResolvedEnvironment,
    verdict: &mut LinkVerdict,
) {
    for copy in list_copies(&link.directory) {
        check_entry_points(site_reader, &copy, verdict);
        // Once the link sets APP_ENV, Laravel loads `.env.APP_ENV` in place of `.env`, if that file exists.
        if let Some(app_env) = variables.values.get(APP_ENV) {
            let displaced = warn_of_laravel_dotenv_switch(site_reader, &copy, app_env, |name| {
                variables.values.contains_key(name)
            });
            verdict
                .failing
                .extend(displaced.map(LinkFinding::DotenvDisplaced));
        }
    }
}

/// Checks that the directory is not just the application's `public` folder, and reads the web server's files in it.
fn check_entry_points(site_reader: &SiteReader, copy: &Path, verdict: &mut LinkVerdict) {
    let has_console_above = [laravel::CONSOLE, symfony::CONSOLE]
        .iter()
        .any(|console| copy.with_file_name(console).is_file());
    if copy.ends_with("public") && has_console_above {
        verdict.failing.push(LinkFinding::IsDocumentRoot(copy.into()));
    }

    let chooses_store = |line: &str| {
        !line.trim().starts_with([';', '#']) && STORE_SETTINGS.iter().any(|setting| line.contains(setting))
    };
    for file in document_roots(copy).flat_map(|root| [root.join(".user.ini"), root.join(".htaccess")]) {
        let text = site_reader.text_of(&file);
        verdict
            .overridden
            .push((file.display().to_string(), parse_apache_set_env(&text)));
        if text.lines().any(chooses_store) {
            verdict.failing.push(LinkFinding::ChoosesStore(file));
        }
    }
}

/// Returns the names and values of Apache's `SetEnv NAME value` in a file.
pub(crate) fn parse_apache_set_env(text: &str) -> BTreeMap<String, String> {
    let unquoted = |text: &str| text.trim().trim_matches(['"', '\'']).to_owned();
    let assignment = |line: &str| {
        let (directive, rest) = line.trim().split_once([' ', '\t'])?;
        let (name, value) = rest.trim().split_once([' ', '\t']).unwrap_or((rest, ""));
        directive
            .eq_ignore_ascii_case("SetEnv")
            .then(|| (unquoted(name), unquoted(value)))
    };
    text.lines().filter_map(assignment).collect()
}

/// Returns findings about the credentials that remain in the application's dotenv files and in Laravel's cache. Each
/// finding about a dotenv file says whether its lines can be deleted.
pub(super) fn find_leftover_secrets(
    site_reader: &SiteReader,
    link: &Link,
    variables: &ResolvedEnvironment,
) -> Vec<LinkFinding> {
    let mut findings = Vec::new();
    let live = live_copy(&link.directory);
    if live
        .as_ref()
        .is_some_and(|live| codeigniter_prefers_file(site_reader, live, variables))
    {
        findings.push(LinkFinding::CodeigniterPrefersFile);
    }

    let files = DotenvFileSet::collect(site_reader, link, variables);
    // `composer dump-env` compiles Symfony's files into a *dump*, and does not see the store. So if an unstored line
    // refers to `${DB_PASSWORD}`, the line of that secret must stay.
    let needed_by_dump = find_referenced_names(&files.dumped_lines, variables);
    // A command-line tool that the link does not name, such as `wp`, still reads the files.
    let has_unlinked_tools = live.is_some_and(|live| describe_unlisted_tools(&live, link).is_some());

    for DotenvFile {
        path,
        is_loaded,
        real,
    } in files.by_real_path.into_values()
    {
        let secrets = FileSecrets::classify(site_reader, &path, variables);
        let (referred, unneeded): (Vec<_>, Vec<_>) = secrets
            .stored
            .into_iter()
            .partition(|name| needed_by_dump.contains(name));
        let deletion = if !is_loaded {
            DeletionAdvice::FileIsForOtherAppEnv
        } else if has_unlinked_tools {
            DeletionAdvice::NeededByTools
        } else {
            DeletionAdvice::Safe
        };

        for (names, deletion) in [
            (unneeded, deletion),
            (referred, DeletionAdvice::NeededByDump),
            (secrets.differing, DeletionAdvice::OtherValue),
            (secrets.unstored, DeletionAdvice::NotStored),
        ] {
            if !names.is_empty() {
                let file = real.clone();
                findings.push(LinkFinding::LeftoverSecrets {
                    file,
                    names,
                    deletion,
                });
            }
        }
    }

    let caches = list_copies(&link.directory)
        .into_iter()
        .map(|copy| copy.join(laravel::CONFIG_CACHE));
    if let Some(files) = collect_non_empty(caches.filter(|cache| cache.is_file())) {
        findings.push(LinkFinding::CacheHoldsCredentials {
            files,
            is_kept: link.has_option(KEEP_CONFIG_CACHE),
            caches_config: link.caches_config(),
        });
    }
    findings
}

/// Returns whether a CodeIgniter application's `.env` has a line for a stored variable. CodeIgniter prefers such a line
/// whenever the stored value is empty or 0.
fn codeigniter_prefers_file(
    site_reader: &SiteReader,
    application: &Path,
    variables: &ResolvedEnvironment,
) -> bool {
    let is_stored = |name: &String| name != codeigniter::APP_ENV && variables.values.contains_key(name);
    codeigniter::is_in_use(application)
        && read_assignments(site_reader, &application.join(".env"))
            .keys()
            .any(is_stored)
}

/// The dotenv files of all copies of an application.
#[derive(Default)]
struct DotenvFileSet {
    by_real_path: BTreeMap<PathBuf, DotenvFile>,
    /// The name and value of each line from which `composer dump-env` would compile Symfony's `.env.local.php`.
    dumped_lines: Vec<(String, String)>,
}

struct DotenvFile {
    /// A path in the site, through which the file may be read.
    path: PathBuf,
    real: PathBuf,
    /// Whether the application loads it under the stored `APP_ENV`.
    is_loaded: bool,
}

impl DotenvFileSet {
    fn collect(site_reader: &SiteReader, link: &Link, variables: &ResolvedEnvironment) -> DotenvFileSet {
        let app_env = variables.values.get(APP_ENV).map(String::as_str);
        let mut all = DotenvFileSet::default();

        for copy in list_copies(&link.directory) {
            let cakephp_file = cakephp::is_in_use(&copy).then(|| copy.join(cakephp::DOTENV));
            for path in list_entries(&copy)
                .chain(cakephp_file)
                .filter(|path| dotenv::is_non_test_dotenv(path))
            {
                let Some(real) = resolve_path(&path) else { continue };
                let is_loaded = dotenv::is_loaded_automatically(&path, app_env);
                if is_loaded && symfony::is_in_use(&copy) {
                    all.dumped_lines.extend(read_assignments(site_reader, &path));
                }

                let file = DotenvFile {
                    path,
                    real: real.clone(),
                    is_loaded,
                };
                // Several copies may share one file through symbolic links. It counts as loaded if any of them loads
                // it.
                all.by_real_path.entry(real).or_insert(file).is_loaded |= is_loaded;
            }
        }
        all
    }
}

/// The names of the credentials in one file, by what the environment has for them.
#[derive(Default)]
struct FileSecrets {
    /// The environment has the same value.
    stored: Vec<String>,
    /// The environment has another value.
    differing: Vec<String>,
    /// The environment has no such variable.
    unstored: Vec<String>,
}

impl FileSecrets {
    fn classify(site_reader: &SiteReader, file: &Path, variables: &ResolvedEnvironment) -> FileSecrets {
        let lines = read_assignments(site_reader, file);
        // `lines` has the texts as they are written, and this has the values as the application's library resolves
        // them.
        let as_loaded = load_dotenv_values(site_reader, file, None).unwrap_or_default();
        // The front end's build puts some variables into every page. Those are no secrets, and the build needs their
        // lines.
        let is_public = |name: &String| {
            let mut for_build = lines.iter().filter(|(other, _)| is_frontend_variable(other));
            for_build.any(|(other, value)| other == name || value.contains(&format!("${{{name}}}")))
        };

        let mut found = FileSecrets::default();
        for (name, value) in &lines {
            if !is_literal_secret(name, value, variables) || is_public(name) {
                continue;
            }
            match variables.values.get(name) {
                None => found.unstored.push(name.clone()),
                Some(stored)
                    if stored == value
                        || as_loaded.get(name).map(ResolvedVariable::value).as_ref() == Some(stored) =>
                {
                    found.stored.push(name.clone());
                }
                Some(_) if is_secret_variable(name, &Text::literal(value)) => {
                    found.differing.push(name.clone())
                }
                // The line has another value that does not look like a secret. It is a harmless default, and is not
                // reported.
                Some(_) => {}
            }
        }
        found
    }
}

/// Returns whether a line holds a secret itself. A placeholder does not, and neither does a line that refers to a
/// stored secret.
fn is_literal_secret(name: &str, value: &str, variables: &ResolvedEnvironment) -> bool {
    let text = Text::parse(value).unwrap_or_else(|_| Text::literal(value));
    let refers_to_secret = text.uses().any(|target| variables.secrets.contains(target));
    let is_secret = variables.secrets.contains(name) || is_secret_variable(name, &text);
    is_secret && !refers_to_secret && !["", "null"].contains(&value)
}

/// Returns the names to which the lines of unstored variables refer, also through other lines. It only scans for
/// `$NAME` and `${NAME`, because the import's parser would refuse a malformed file.
fn find_referenced_names(lines: &[(String, String)], variables: &ResolvedEnvironment) -> BTreeSet<String> {
    let mut targets = BTreeSet::new();
    let mut pending = Vec::from_iter(
        lines
            .iter()
            .filter(|(name, _)| !variables.values.contains_key(name)),
    );

    while let Some((_, value)) = pending.pop() {
        for rest in value.split('$').skip(1) {
            let letters = rest.trim_start_matches('{').chars();
            let target = String::from_iter(
                letters.take_while(|letter| letter.is_ascii_alphanumeric() || *letter == '_'),
            );
            if targets.insert(target.clone()) {
                pending.extend(lines.iter().filter(|(name, _)| *name == target));
            }
        }
    }
    targets
}
