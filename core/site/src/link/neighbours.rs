//! PHP tells an application's copies from its neighbours by their names. This checks that guess against their files.

use std::path::{Path, PathBuf};

use cfgstore_common::listed;
use cfgstore_import::{Seen, Values};
use cfgstore_links::deployment::{
    CURRENT, Pointer, RELEASES, copies, fixed_part, is_named_for_releases, is_pattern, live_first,
};
use cfgstore_links::{Link, Links, after_switch};
use cfgstore_local::environment::Resolved;

use super::lines::NewLines;
use crate::commands::env::import::own_values;
use crate::views::links::Verdict;

/// Returns whether a folder's files have the application's secrets and database, or `None` if they have neither.
fn agrees(folder: &Path, live: &[Values], variables: &Resolved) -> Option<bool> {
    let values = own_values(folder, None)?;
    let answers = variables.values.iter().filter_map(|(name, stored)| {
        let value = values.get(name)?.value();
        let is_live = live
            .iter()
            .any(|it| it.get(name).map(Seen::value).as_ref() == Some(&value));
        let is_same = is_live || value == *stored;
        // Two applications may well share a database's host.
        let tells = variables.secrets.contains(name)
            || ["DATABASE_URL", "DB_DATABASE", "DB_NAME", "DB_URL"].contains(&name.as_str())
            || !is_same && (name.starts_with("DB_") || name.starts_with("DATABASE_"));
        (tells && !["", "null"].contains(&value.as_str())).then_some(is_same)
    });
    answers.reduce(|all, it| all && it)
}

pub fn examine(link: &Link, all: &Links, variables: &Resolved, verdict: &mut Verdict) {
    let followed = Pointer::of(&link.directory);
    let is_followed = followed.is_some();
    // `link .` in `current` names the present copy by its real path.
    let mut above = link.directory.ancestors().take(3).map(|it| it.join(CURRENT));
    let pointing = above.find(|it| it.is_symlink() && it.canonicalize().is_ok_and(|it| it == link.directory));
    let rest = PathBuf::new();
    let Some(pointer) = followed.or(pointing.map(|symlink| Pointer { symlink, rest })) else {
        return examine_pattern(link, all, variables, verdict);
    };
    let Pointer { symlink, rest } = &pointer;
    let Ok(target) = pointer.application().canonicalize() else {
        return;
    };
    // Another copy may have only the committed defaults.
    let live = [&target, &target.join(".env")].map(|it| own_values(it, None).unwrap_or_default());
    let covers = |all: &Links, folder: &Path| all.covering(folder).is_some_and(|it| it.link == *link);
    let others = Vec::from_iter(
        pointer
            .candidates()
            .map(|it| PathBuf::from_iter(it.iter().chain(rest)))
            .filter(|it| *it != target),
    );
    let names = |is_wanted: &dyn Fn(&Path) -> bool| {
        let found = others.iter().filter(|it| is_wanted(it));
        Some(listed(found.map(|it| it.display().to_string()))).filter(|it| !it.is_empty())
    };
    // Old releases have old values.
    let is_release = |folder: &Path| {
        let copy = link.directory.iter().zip(folder).find(|it| it.0 == "*");
        target.iter().any(|it| it == RELEASES)
            || copy.is_some_and(|it| it.1.as_encoded_bytes().iter().any(u8::is_ascii_digit))
    };
    let foreign =
        names(&|it| !is_release(it) && covers(all, it) && agrees(it, &live, variables) == Some(false));
    verdict.failing.extend(foreign.map(|it| {
        format!("the link would also cover {it}, whose files have other secrets or another database; link those first, or move them")
    }));
    if !is_followed {
        let unlinked = names(&|it| all.covering(it).is_none() && agrees(it, &live, variables) == Some(true));
        return verdict.failing.extend(unlinked.map(|it| {
            format!(
                "the copies in {it} have no link; name those too, or link {} instead",
                symlink.display()
            )
        }));
    }
    // A link of the other copy does not suffice: after a switch, the present one would have none.
    let alone = Links::new(vec![link.clone()]);
    let missed = names(&|it| !covers(&alone, it) && agrees(it, &live, variables) == Some(true));
    let (name, advice) = (
        symlink.display(),
        "link each copy by its real path, or deploy to releases/ beside a symlink named current",
    );
    if let Some(missed) = missed {
        verdict.failing.push(format!(
            "commands in {missed} would lack this link until {name} points there; {advice}"
        ));
    } else if link.directory.starts_with(symlink) && after_switch(&link.directory, &target).is_none() {
        verdict.warnings.push(format!(
            "the link covers only the target of {name}; if deployments switch that, {advice}"
        ));
    }
}

/// A `*` without a `current` beside it may cover other sites, as `/var/www/*` would. Old releases have old values.
fn examine_pattern(link: &Link, all: &Links, variables: &Resolved, verdict: &mut Verdict) {
    if !is_pattern(&link.directory) || is_named_for_releases(&fixed_part(&link.directory)) {
        return;
    }
    let mut foreign = copies(&link.directory);
    foreign.retain(|it| all.covering(it).is_some_and(|it| it.link == *link));
    foreign.retain(|it| agrees(it, &[], variables) == Some(false));
    if foreign.is_empty() {
        return;
    }
    let names = listed(foreign.iter().map(|it| it.display().to_string()));
    verdict.failing.push(format!(
        "the * would cover {names}, whose files have other secrets or another database; if those are other sites, name each directory instead"
    ));
}

/// A shell expands an unquoted `/var/www/*` to every site of the host. Copies of one application agree with each other.
pub fn examine_together(lines: &NewLines, variables: &Resolved, verdict: &mut Verdict) {
    let first = &lines.new[0];
    let earlier = |link| {
        lines
            .predecessor(link)
            .filter(|it| !it.has_environment_of(first))
            .map(Link::environment)
    };
    let applications = Vec::from_iter(lines.new.iter().filter_map(|it| live_first(&it.directory).next()));
    let model = applications.iter().max_by_key(|it| agrees(it, &[], variables));
    let values = Vec::from_iter(model.and_then(|it| own_values(it, None)));
    let problem = if lines.new.iter().any(|it| earlier(it) != earlier(first)) {
        "only some of them are linked to another environment".to_owned()
    } else if let Some(other) = applications
        .iter()
        .find(|it| agrees(it, &values, variables) == Some(false))
    {
        format!(
            "the files of {} have other secrets or another database",
            other.display()
        )
    } else {
        return;
    };
    verdict.failing.push(format!("these directories may be different sites, because {problem}; link each on its own, and put a * in quotes"));
}
