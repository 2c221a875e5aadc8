//! An application's directory: its releases, and the files that matter to a link.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::path::{Path, PathBuf};

use cfgstore_check::is_secret_variable;
use cfgstore_client::environment::Text;
use cfgstore_common::listed;
use cfgstore_import::Seen;
use cfgstore_local::environment::Resolved;
use cfgstore_local::links::{KEEP_CONFIG_CACHE, Link, document_roots, is_other_environment};

use crate::commands::env::import::own_values;
use crate::views::dotenv::{assignments, displaced_by_laravel, is_for_build, text_of};
use crate::views::links::{Verdict, children, copies};

/// These hold nothing but releases, unlike `apps` or `sites`.
const RELEASE_FOLDERS: [&str; 5] = ["builds", "deployments", "deploys", "revisions", "versions"];
const SAMPLES: [&str; 6] = ["dist", "example", "sample", "template", "test", "testing"];
const STORE_SETTINGS: [&str; 3] = ["cfgstore.endpoints", "cfgstore.data_dir", "cfgstore.mirror_dir"];

/// Returns the directory for a link that survives deployments, and whether readers must resolve it.
pub fn place(named: &Path) -> io::Result<(PathBuf, bool)> {
    let (real, named) = (
        named.canonicalize()?,
        PathBuf::from_iter(&std::path::absolute(named)?),
    );
    let is_plain =
        |it: &str| it != "/" && it.trim() == it && !it.contains(|it: char| it == '*' || it.is_control());
    if !real.is_dir() {
        return Err(io::ErrorKind::NotADirectory.into());
    }
    if ![&real, &named].iter().all(|it| it.to_str().is_some_and(is_plain)) {
        return Err(io::Error::other(
            "it is the root, or its name has a character that a link cannot hold",
        ));
    }
    // Deployer, Envoyer and Capistrano run commands in releases/N before `current` points there.
    let all_releases = real.ancestors().find_map(|release| {
        let releases = release.parent()?;
        let current = releases.with_file_name("current");
        let is_meant = releases.ends_with("releases")
            || named.starts_with(&current) && RELEASE_FOLDERS.iter().any(|it| releases.ends_with(it));
        (is_meant && current.canonicalize().ok()?.starts_with(releases) && current.is_symlink()).then(|| {
            releases
                .join("*")
                .iter()
                .chain(real.iter().skip(release.iter().count()))
                .collect()
        })
    });
    let current = real.join("current");
    Ok(match all_releases {
        Some(pattern) => (pattern, false),
        None if current.canonicalize().is_ok_and(|it| !it.starts_with(&real)) => (current, true),
        None if named != real && named.iter().all(|it| it != "..") => (named, true),
        None => (real, false),
    })
}

pub fn is_same(one: &Path, other: &Path) -> bool {
    one == other
        || one
            .canonicalize()
            .is_ok_and(|one| other.canonicalize().is_ok_and(|it| it == one))
}

/// Returns whether the application loads a dotenv file under the stored `APP_ENV`.
fn is_loaded(file: &Path, variables: &Resolved) -> bool {
    let name = file.file_name().unwrap_or_default().to_string_lossy();
    let app_env = name
        .trim_end_matches(".php")
        .trim_end_matches(".local")
        .strip_prefix(".env.");
    app_env.is_none_or(|it| !is_other_environment(it, variables.values.get("APP_ENV").map(String::as_bytes)))
}

/// Returns the names to which lines that are not stored refer, also through other lines. The import's parser would
/// refuse a malformed file.
fn referred_to(lines: &[(String, String)], variables: &Resolved) -> BTreeSet<String> {
    let mut names = BTreeSet::new();
    let mut waiting = Vec::from_iter(lines.iter().filter(|it| !variables.values.contains_key(&it.0)));
    while let Some((_, value)) = waiting.pop() {
        for rest in value.split('$').skip(1) {
            let letters = rest.trim_start_matches('{').chars();
            let name = String::from_iter(letters.take_while(|it| it.is_ascii_alphanumeric() || *it == '_'));
            if names.insert(name.clone()) {
                waiting.extend(lines.iter().filter(|it| it.0 == name));
            }
        }
    }
    names
}

pub fn examine(link: &Link, variables: &Resolved, verdict: &mut Verdict) {
    let (mut dotenv_files, mut caches, mut dumped) = (BTreeMap::new(), Vec::new(), Vec::new());
    for copy in copies(&link.directory) {
        let is_dotenv =
            |name: &str| name.starts_with(".env") && !name.split('.').any(|it| SAMPLES.contains(&it));
        let files =
            children(&copy).filter(|it| it.file_name().and_then(|it| it.to_str()).is_some_and(is_dotenv));
        for file in files {
            let Ok(real) = file.canonicalize() else { continue };
            let is_loaded = is_loaded(&file, variables);
            *dotenv_files.entry(real).or_insert(false) |= is_loaded;
            if is_loaded && copy.join("bin/console").is_file() {
                dumped.extend(assignments(&file));
            }
        }
        let cache = copy.join("bootstrap/cache/config.php");
        caches.extend(cache.is_file().then(|| cache.display().to_string()));
        examine_entry_points(&copy, verdict);
        let (stored, is_set) = (variables.values.get("APP_ENV"), |name: &str| {
            variables.values.contains_key(name)
        });
        verdict
            .failing
            .extend(stored.and_then(|it| displaced_by_laravel(&copy, it, is_set)));
    }
    // Symfony's dump resolves references without the stored secrets.
    let needed = referred_to(&dumped, variables);
    for (file, is_loaded) in dotenv_files {
        let is_credential = |(name, value): &(String, String)| {
            let text = Text::parse(value).unwrap_or_else(|_| Text::literal(value));
            !["", "null"].contains(&value.as_str())
                && !text.uses().any(|it| variables.secrets.contains(it))
                && (variables.secrets.contains(name) || is_secret_variable(name, &text))
        };
        let (lines, exact) = (assignments(&file), own_values(&file, None).unwrap_or_default());
        // What a build puts into every page is no secret, and it needs these lines.
        let is_public = |name: &String| {
            lines.iter().any(|(other, value)| {
                is_for_build(other) && (other == name || value.contains(&format!("${{{name}}}")))
            })
        };
        let names = lines
            .clone()
            .into_iter()
            .filter(is_credential)
            .map(|it| it.0)
            .filter(|it| !is_public(it));
        let (stored, others): (Vec<_>, _) = names.partition(|it| variables.values.contains_key(it));
        let (same, mut different): (Vec<_>, _) = stored.into_iter().partition(|it| {
            [lines.get(it), exact.get(it).map(Seen::value).as_ref()].contains(&variables.values.get(it))
        });
        // A harmless default may have the name of a stored secret.
        different.retain(|it| is_secret_variable(it, &Text::literal(&lines[it])));
        let (kept, same): (Vec<_>, _) = same.into_iter().partition(|it| needed.contains(it));
        let deletion = match is_loaded {
            true => "you can delete those lines",
            false => {
                "another APP_ENV gets no linked variables, so delete those only if nothing loads this file"
            }
        };
        for (names, advice) in [
            (same, deletion),
            (
                kept,
                "keep those if you dump the files, because lines that are not stored refer to them",
            ),
            (
                different,
                "the environment has other values, so delete those only if nothing needs them",
            ),
            (others, "the environment lacks those"),
        ] {
            if !names.is_empty() {
                verdict.warnings.push(format!(
                    "{} still holds {}; {advice}",
                    file.display(),
                    names.join(", ")
                ));
            }
        }
    }
    if !caches.is_empty() {
        let advice = match link.has(KEEP_CONFIG_CACHE) {
            true => "run `php artisan config:cache` now and after each change",
            false => "it is no longer used, so run `php artisan config:clear`",
        };
        verdict.warnings.push(format!(
            "Laravel's cache still holds credentials, in {}; {advice}",
            listed(caches)
        ));
    }
}

/// Returns the name and value in Apache's `SetEnv NAME value`.
fn set_env(line: &str) -> Option<(String, String)> {
    let (directive, rest) = line.trim().split_once([' ', '\t'])?;
    let (name, value) = rest.trim().split_once([' ', '\t']).unwrap_or((rest, ""));
    let unquoted = |text: &str| text.trim().trim_matches(['"', '\'']).to_owned();
    directive
        .eq_ignore_ascii_case("SetEnv")
        .then(|| (unquoted(name), unquoted(value)))
}

fn examine_entry_points(copy: &Path, verdict: &mut Verdict) {
    if copy.ends_with("public")
        && ["artisan", "bin/console"]
            .iter()
            .any(|it| copy.with_file_name(it).is_file())
    {
        let copy = copy.display();
        verdict.failing.push(format!(
            "{copy} lacks the application's commands; link the directory above it"
        ));
    }
    let chooses_store = |line: &str| {
        !line.trim().starts_with([';', '#']) && STORE_SETTINGS.iter().any(|it| line.contains(it))
    };
    for file in document_roots(copy).flat_map(|it| [it.join(".user.ini"), it.join(".htaccess")]) {
        let text = text_of(&file);
        let variables = text.lines().filter_map(set_env).collect();
        verdict.overridden.push((file.display().to_string(), variables));
        if text.lines().any(chooses_store) {
            let file = file.display();
            verdict.failing.push(format!(
                "{file} chooses a store; move that setting to php.ini or the pool"
            ));
        }
    }
}
