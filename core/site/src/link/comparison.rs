//! Compares what an application gets from its own files with an environment, before a link is made or removed.

use std::collections::{BTreeMap, BTreeSet};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use cfgstore_common::listed;
use cfgstore_documents::Dialect;
use cfgstore_import::{DUMP, Reader, Seen, Values};
use cfgstore_links::deployment::{children, copies, live_first};
use cfgstore_links::frameworks::{cakephp, laravel, symfony};
use cfgstore_links::{KEEP_CONFIG_CACHE, Link, Links, dotenv};
use cfgstore_local::environment::Resolved;

use crate::arguments::env::Framework;
use crate::commands::env::framework::Sources;
use crate::commands::env::import::{find_files, own_values, values_from};
use crate::commands::env::site::{Site, name_of_reader};
use crate::value::quoted;
use crate::views::links::{Verdict, search};

const MAX_NAMED_FILES: usize = 10;

/// Returns the current or else the newest release with dotenv files, and their values if the web server sets this `APP_ENV`.
fn live(link: &Link, app_env: Option<&String>) -> Option<(PathBuf, Values)> {
    live_first(&link.directory).find_map(|it| own_values(&it, app_env).map(|values| (it, values)))
}

/// Adds a sentence about some variables, if there are any.
fn note<'a>(
    to: &mut Vec<String>,
    names: impl Iterator<Item = &'a String>,
    sentence: impl Fn(&str) -> String,
) {
    to.extend(
        Some(listed(names.cloned()))
            .filter(|it| !it.is_empty())
            .map(|it| sentence(&it)),
    );
}

pub fn of_servers(link: &Link, variables: &Resolved, verdict: &mut Verdict) {
    let (name, stored) = (link.environment(), &variables.values);
    for (place, values) in &verdict.overridden {
        let changed = values
            .keys()
            .filter(|it| stored.get(*it).is_some_and(|new| *new != values[*it]));
        note(&mut verdict.failing, changed, |it| {
            format!(
                "{name} would override what {place} sets for {it}; store those values with `cfgctl env set`, or remove them there"
            )
        });
    }
}

pub fn of_link(link: &Link, variables: &Resolved, verdict: &mut Verdict) {
    let (name, stored) = (link.environment(), &variables.values);
    // The files may choose APP_ENV, or the web server may already set the stored one.
    let readings = [None, stored.get("APP_ENV")].map(|it| live(link, it).unwrap_or_default().1);
    let changes = |it: &&String| {
        readings
            .iter()
            .filter_map(|own| own.get(*it).map(Seen::value))
            .any(|own| !matches!(own.as_str(), "" | "null") && Some(&own) != stored.get(*it))
    };
    let emptied = variables
        .secrets
        .iter()
        .filter(|it| changes(it) && stored.get(*it).is_some_and(String::is_empty));
    note(&mut verdict.failing, emptied, |it| {
        format!(
            "these secrets are empty in {name}, but not in the application's files: {it}; set or import them"
        )
    });
    let changed = stored.keys().filter(changes);
    note(&mut verdict.warnings, changed, |it| {
        format!("{name} has other values than the application's files for {it}")
    });
    let for_build = stored.keys().filter(|it| laravel::is_for_build(it));
    note(&mut verdict.warnings, for_build, |it| {
        format!(
            "the front end's build still reads {it} from .env; build with: cfgctl env run {name} -- npm run build"
        )
    });
}

/// After a move, the files are often empty, and the application has had its values from the earlier link.
pub fn of_replacement(old: &Link, had: &Resolved, new: &Link, gets: &Resolved, verdict: &mut Verdict) {
    let (old, new) = (old.environment(), new.environment());
    let changed = had
        .values
        .keys()
        .filter(|it| gets.values.get(*it) != had.values.get(*it));
    let (lost, changed): (Vec<_>, Vec<_>) =
        changed.partition(|it| gets.values.get(*it).is_none_or(String::is_empty));
    note(&mut verdict.warnings, lost.into_iter(), |it| {
        format!(
            "the application had these variables from {old}, and they are empty or missing in {new}: {it}; set them, or link {old} again"
        )
    });
    note(&mut verdict.warnings, changed.into_iter(), |it| {
        format!("{new} has other values than {old} for {it}")
    });
}

/// A script may choose a dotenv file itself, such as a tenant's. The link outranks that one too.
pub fn of_other_files(link: &Link, all: &Links, variables: &Resolved, verdict: &mut Verdict) {
    let Some(application) = live_first(&link.directory).next() else {
        return;
    };
    let mut usual = dotenv::files(&application, variables.values.get("APP_ENV").map(String::as_str));
    // The comparison above reads what an import reads, and so misses Bedrock's `.env.local`.
    usual.retain(|it| symfony::is_in_use(&application) || !it.ends_with(symfony::LOCAL));
    usual.extend([application.join(".env"), application.join(DUMP)]);
    let mut replaced = BTreeMap::new();
    search([application], |folder| {
        let files = children(folder).filter(|it| dotenv::is_for_servers(it) && !usual.contains(it));
        for file in files {
            if !all.covering(folder).is_some_and(|it| it.link == *link) {
                return false;
            }
            replaced.extend(dotenv::ignored(&[file], &variables.values, &variables.secrets));
        }
        true
    });
    let name = link.environment();
    for (file, names) in replaced.iter().take(MAX_NAMED_FILES) {
        note(&mut verdict.warnings, names.iter(), |it| {
            format!(
                "a script that loads {} itself now gets {it} from {name} instead",
                file.display()
            )
        });
    }
    if replaced.len() > MAX_NAMED_FILES {
        let more = replaced.len() - MAX_NAMED_FILES;
        verdict.warnings.push(format!(
            "{name} also replaces values in {more} further dotenv files"
        ));
    }
}

/// Fails unless the application gets the same variables without its link. `others` are the links that remain.
pub fn of_unlink(
    link: &Link,
    site: Option<&Site>,
    others: &Links,
    variables: &Resolved,
    tried: &Verdict,
) -> Verdict {
    let (mut verdict, name, stored) = (Verdict::default(), link.environment(), &variables.values);
    let Some(last) = copies(&link.directory).pop_last() else {
        return verdict;
    };
    if let Some(place) = others.covering(&last.join("index.php")) {
        let outer = &place.link;
        verdict.failing.extend((outer.environment() != name).then(|| {
            format!(
                "the application would get {} from the link of {}; remove that link first",
                outer.environment(),
                outer.directory.display()
            )
        }));
        return verdict;
    }
    let sources = |copy: &Path| site.map_or_else(|| Framework::of(copy).sources(copy), Site::sources);
    let found = live_first(&link.directory)
        .find_map(|it| values_from(&it, None, &sources(&it)).map(|values| (it, values)));
    let (copy, own) = found.unwrap_or((last, Values::new()));
    let changed = stored
        .keys()
        .filter(|it| own.get(*it).map(Seen::value).as_ref() != stored.get(*it));
    let files = BTreeSet::from_iter(own.values().map(|it| it.line.source.as_str()).chain([
        ".env",
        DUMP,
        cakephp::DOTENV,
    ]));
    let lacks_values = |other: &PathBuf| {
        values_from(other, None, &sources(other))
            .is_some_and(|own| stored.keys().any(|it| !own.contains_key(it)))
    };
    let lacking = Vec::from_iter(
        live_first(&link.directory)
            .filter(|it| site.is_some() && lacks_values(it))
            .map(|it| it.display().to_string()),
    );
    note(&mut verdict.warnings, lacking.iter(), |it| {
        format!("the files in {it} lack stored variables, so do not return to such a release")
    });
    let framework = site.map_or_else(|| Framework::of(&copy), |it| it.framework);
    let mut sources = sources(&copy);
    if let Some(site) = site {
        sources.files.clone_from(&site.files);
    }
    let advice = advice_for_leaving(link, &copy, framework, &sources, stored);
    note(&mut verdict.failing, changed, |it| match &advice {
        Some(advice) => format!(
            "the files in {} have another value or none for {it}; {advice}",
            copy.display()
        ),
        None => format!(
            "{} has no dotenv file, so nothing shows that it would still get {it}; put the values of `cfgctl env export {name} --host-copy` where the application had them, and add --force",
            copy.display()
        ),
    });
    for file in files.iter().map(|it| copy.join(it).display().to_string()) {
        let programs = tried.unreadable.iter().filter(|it| it.1 == file);
        note(&mut verdict.failing, programs.map(|it| &it.0), |it| {
            format!("{it} cannot read {file}; give the application's users access to it")
        });
    }
    if copy.join(DUMP).is_file() {
        verdict.warnings.push(format!(
            "reload php-fpm, because opcache may still have an earlier {DUMP}"
        ));
    }
    let [cached, edited] =
        [laravel::CONFIG_CACHE, ".env"].map(|it| copy.join(it).metadata().and_then(|it| it.modified()).ok());
    if cached.is_some() && cached < edited && !link.has(KEEP_CONFIG_CACHE) {
        verdict.failing.push(format!(
            "Laravel would return to an old configuration cache; run `php artisan config:clear` in {}",
            copy.display()
        ));
    }
    verdict
}

/// Returns `None` if the application is not known to load any file. A new one could then only end up on the web.
fn advice_for_leaving(
    link: &Link,
    copy: &Path,
    framework: Framework,
    sources: &Sources,
    stored: &dotenv::Values,
) -> Option<String> {
    let name = link.environment();
    let exists = |file: &&str| copy.join(file).is_file();
    let reader = sources
        .reader
        .map(|it| format!(" --reader {}", name_of_reader(it)))
        .unwrap_or_default();
    let is_private = |file: &str| copy.join(file).metadata().is_ok_and(|it| it.mode() & 0o004 == 0);
    let append = |file: &str| {
        let model = sources
            .files
            .iter()
            .find(|it| is_private(it) && exists(&file) && !is_private(file));
        let first = model.map_or_else(String::new, |it| {
            let both = format!(
                "--reference={} {}",
                quoted(copy.join(it)),
                quoted(copy.join(file))
            );
            format!("sudo chown {both} && sudo chmod {both} && ")
        });
        format!(
            "run `{first}(echo; sudo cfgctl env export {name} --host-copy{reader}) | sudo tee -a {} >/dev/null`",
            quoted(copy.join(file))
        )
    };
    let found = find_files(copy, None, sources).unwrap_or_default();
    if framework == Framework::Symfony || Reader::dialect(found.reader) == Dialect::Symfony {
        let app_env = stored.get("APP_ENV").map_or("prod", String::as_str);
        let committed = dotenv::assignments(&copy.join(format!(".env.{app_env}")));
        let is_outranked = committed
            .iter()
            .any(|(name, it)| stored.get(name).is_some_and(|value| value != it));
        let last = format!(".env.{app_env}.local");
        // A deployment usually shares only .env.local, but a committed file may outrank that one.
        let file = if exists(&&*last) || is_outranked {
            &last
        } else {
            symfony::LOCAL
        };
        // A rollback, or PHP's cache of real paths, would use the dump of an earlier release.
        let dumps = live_first(&link.directory)
            .map(|it| it.join(DUMP))
            .filter(|it| it.is_file());
        let dump = match Vec::from_iter(dumps.map(quoted)).join(" ") {
            none if none.is_empty() => none,
            files => format!(", and `sudo rm {files}`"),
        };
        let first = if exists(&file) {
            String::new()
        } else {
            format!("create {file} for the site's users alone, and let deployments keep it. Then ")
        };
        return Some(format!(
            "{first}{}{dump}. APP_ENV must be in .env.local",
            append(file)
        ));
    }
    let file = sources
        .files
        .iter()
        .map(String::as_str)
        .rev()
        .chain([".env"])
        .find(exists);
    Some(match (file, framework) {
        (None, Framework::Laravel) => {
            format!("create .env for the site's users alone, and {}", append(".env"))
        }
        (file, Framework::Codeigniter) => format!(
            "delete any lines for those, because the first one wins in CodeIgniter, and {}",
            append(file?)
        ),
        (file, _) => append(file?),
    })
}
