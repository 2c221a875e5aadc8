//! The files in an application's directory that matter to a link.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use cfgstore_check::is_secret_variable;
use cfgstore_client::environment::Text;
use cfgstore_common::listed;
use cfgstore_import::Seen;
use cfgstore_links::deployment::{children, copies, live_first};
use cfgstore_links::dotenv::{self, assignments, displaced_by_laravel, text_of};
use cfgstore_links::frameworks::laravel::{self, is_for_build};
use cfgstore_links::frameworks::{cakephp, codeigniter, symfony};
use cfgstore_links::{KEEP_CONFIG_CACHE, Link, describe_unlisted_tools, document_roots};
use cfgstore_local::environment::Resolved;

use crate::commands::env::import::own_values;
use crate::views::links::{Verdict, set_by_apache};

const STORE_SETTINGS: [&str; 3] = ["cfgstore.endpoints", "cfgstore.data_dir", "cfgstore.mirror_dir"];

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
        let of_cakephp = cakephp::is_in_use(&copy).then(|| copy.join(cakephp::DOTENV));
        let files = children(&copy)
            .chain(of_cakephp)
            .filter(|it| dotenv::is_for_servers(it));
        for file in files {
            let Ok(real) = file.canonicalize() else { continue };
            let is_loaded = dotenv::is_named_for(&file, variables.values.get("APP_ENV").map(String::as_str));
            *dotenv_files.entry(real).or_insert(false) |= is_loaded;
            if is_loaded && symfony::is_in_use(&copy) {
                dumped.extend(assignments(&file));
            }
        }
        let cache = copy.join(laravel::CONFIG_CACHE);
        caches.extend(cache.is_file().then(|| cache.display().to_string()));
        examine_entry_points(&copy, verdict);
        let (stored, is_set) = (variables.values.get("APP_ENV"), |name: &str| {
            variables.values.contains_key(name)
        });
        verdict
            .failing
            .extend(stored.and_then(|it| displaced_by_laravel(&copy, it, is_set)));
    }
    if let Some(live) = live_first(&link.directory)
        .next()
        .filter(|it| codeigniter::is_in_use(it))
        && assignments(&live.join(".env"))
            .keys()
            .any(|it| it != codeigniter::APP_ENV && variables.values.contains_key(it))
    {
        verdict.warnings.push("CodeIgniter prefers a line of .env to a stored 0 or empty value; `env setup` and `env clean` remove all imported lines".into());
    }
    // Symfony's dump resolves references without the stored secrets.
    let needed = referred_to(&dumped, variables);
    let lacks_tools = live_first(&link.directory)
        .next()
        .is_some_and(|it| describe_unlisted_tools(&it, link).is_some());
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
        let deletion = if !is_loaded {
            "another APP_ENV gets no linked variables, so delete those only if nothing loads this file"
        } else if lacks_tools {
            "keep those until the link names your tools"
        } else {
            "you can delete those lines"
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
            true => {
                "run `php artisan config:cache` now and after each change, and then `queue:restart` or `horizon:terminate`"
            }
            false if link.caches_config() => {
                "it is no longer used, so delete it with `php artisan config:cache`"
            }
            false => "it is no longer used, so run `php artisan config:clear`",
        };
        let place = if caches.len() > 1 && !link.has(KEEP_CONFIG_CACHE) {
            " in each of these releases"
        } else {
            ""
        };
        verdict.warnings.push(format!(
            "Laravel's cache still holds credentials, in {}; {advice}{place}",
            listed(caches)
        ));
    }
}

fn examine_entry_points(copy: &Path, verdict: &mut Verdict) {
    if copy.ends_with("public")
        && [laravel::CONSOLE, symfony::CONSOLE]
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
        let variables = set_by_apache(&text);
        verdict.overridden.push((file.display().to_string(), variables));
        if text.lines().any(chooses_store) {
            let file = file.display();
            verdict.failing.push(format!(
                "{file} chooses a store; move that setting to php.ini or the pool"
            ));
        }
    }
}
