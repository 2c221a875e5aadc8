use cfgstore_import::ResolvedVariable;

use super::ChangeCause::{NginxParameters, StaleConfigCache, WrongEnvironment, WrongFiles};
use super::ConfigComparison::{Loads, OnlyFiles, Same};
use super::Framework::{Cakephp, Laravel, Symfony};
use super::LinkKind::{First, Repeated, Replacing};
use super::*;
use crate::setup::examples::{assignments, environment, words};

type Verdict = Result<ConfigComparison, ConfigMismatch>;

/// The facts about a site, with its variables as texts.
#[derive(Clone, Copy)]
struct Site {
    framework: Framework,
    link: LinkKind,
    is_importing: bool,
    runs_on_cache: bool,
    is_code_run: bool,
    allows_changes: bool,
    file_name: &'static str,
    file: &'static str,
    nginx: &'static str,
    stored: &'static str,
    secrets: &'static str,
    /// The settings that differ when the code is run.
    changed: &'static str,
}

/// A Laravel whose file has just been imported.
const IMPORTED: Site = Site {
    framework: Laravel,
    link: First,
    is_importing: true,
    runs_on_cache: false,
    is_code_run: true,
    allows_changes: false,
    file_name: ".env",
    file: "HOST=db KEY=k",
    nginx: "",
    stored: "HOST=db KEY=k",
    secrets: "KEY",
    changed: "",
};
/// The same site on a host that finds the variables in the store.
const FURTHER_HOST: Site = Site {
    is_importing: false,
    ..IMPORTED
};
const SAME: Verdict = Ok(Same { settings: 9 });

impl Site {
    fn judge(self) -> Verdict {
        let variable =
            |(name, value): (String, String)| ResolvedVariable::literal(&name, &value, self.file_name, 0);
        let parameter = |(name, value)| FastcgiParam {
            file: "nginx.conf".into(),
            name,
            value,
        };
        let facts = SiteFacts {
            framework: self.framework,
            link: self.link,
            is_importing: self.is_importing,
            runs_on_cache: self.runs_on_cache,
            is_code_run: self.is_code_run,
            allows_changes: self.allows_changes,
            file_values: assignments(self.file).into_iter().map(variable).collect(),
            nginx_params: &Vec::from_iter(assignments(self.nginx).into_iter().map(parameter)),
            server_variables: Vec::new(),
            stored: &environment(self.stored, self.secrets),
        };
        facts.judge(ComparedSettings {
            count: 9,
            changed: words(self.changed),
        })
    }
}

fn refused(name: &str, likely_cause: ChangeCause) -> Verdict {
    let names = vec![name.to_owned()];
    Err(ConfigMismatch::ValuesWouldChange { names, likely_cause })
}

fn allowed(name: &str, ran_on_cache: bool) -> Verdict {
    let names = vec![name.to_owned()];
    Ok(ConfigComparison::Changed { names, ran_on_cache })
}

fn assert_verdicts(cases: &[(Site, Verdict)]) {
    for (row, (site, expected)) in cases.iter().enumerate() {
        assert_eq!(&site.judge(), expected, "row {row}");
    }
}

#[test]
#[rustfmt::skip]
fn a_changed_setting_is_refused_unless_it_is_meant() {
    let changing = Site { changed: "db.host", ..IMPORTED };
    assert_verdicts(&[
        (IMPORTED, SAME),
        (Site { is_code_run: false, ..IMPORTED }, Ok(OnlyFiles)),
        (changing, refused("db.host", WrongFiles)),
        (Site { runs_on_cache: true, ..changing }, refused("db.host", StaleConfigCache)),
        (Site { is_importing: false, runs_on_cache: true, ..changing }, refused("db.host", WrongEnvironment)),
        (Site { is_importing: false, link: Repeated, ..changing }, refused("db.host", WrongEnvironment)),
        (Site { is_importing: false, link: Replacing, ..changing }, allowed("db.host", false)),
        (Site { allows_changes: true, ..changing }, allowed("db.host", false)),
        (Site { allows_changes: true, runs_on_cache: true, ..changing }, allowed("db.host", true)),
    ]);
}

#[test]
#[rustfmt::skip]
fn a_first_link_must_not_outrank_other_values_of_nginx() {
    let outranking = Site { nginx: "HOST=other", ..IMPORTED };
    assert_verdicts(&[
        (Site { nginx: "HOST=db UNSTORED=1", ..IMPORTED }, SAME),
        (outranking, refused("HOST of nginx.conf", NginxParameters)),
        (Site { runs_on_cache: true, ..outranking }, refused("HOST of nginx.conf", NginxParameters)),
        (Site { is_importing: false, file: "", ..outranking }, refused("HOST of nginx.conf", WrongEnvironment)),
        (Site { link: Repeated, ..outranking }, SAME),
    ]);
}

#[test]
#[rustfmt::skip]
fn the_files_are_compared_where_the_settings_prove_too_little() {
    let differing = Site { file: "HOST=other KEY=k UNSTORED=1", ..FURTHER_HOST };
    let symfony = Site { framework: Symfony, file_name: ".env.local", ..differing };
    assert_verdicts(&[
        (differing, refused("HOST", WrongEnvironment)),
        (Site { runs_on_cache: true, ..differing }, SAME),
        (Site { link: Repeated, ..differing }, SAME),
        (Site { is_importing: true, ..differing }, SAME),
        (Site { is_importing: true, is_code_run: false, ..differing }, refused("HOST", WrongFiles)),
        (symfony, SAME),
        (Site { is_code_run: false, ..symfony }, refused("HOST", WrongEnvironment)),
        (Site { is_code_run: false, file_name: ".env", ..symfony }, Ok(OnlyFiles)),
    ]);
}

#[test]
#[rustfmt::skip]
fn a_site_without_values_of_its_own_only_has_to_load() {
    let empty = Site { file: "", ..FURTHER_HOST };
    assert_verdicts(&[
        (empty, Ok(Loads)),
        (Site { runs_on_cache: true, ..empty }, SAME),
        (Site { link: Repeated, ..empty }, SAME),
        (Site { file: "HOST=db", ..empty }, Ok(Loads)),
        (Site { file: "HOST=null KEY=", ..empty }, Ok(Loads)),
        (Site { file: "KEY=k", ..empty }, SAME),
        (Site { file: "MAIL_PASSWORD=hunter2", ..empty }, SAME),
        (Site { file: "KEY=k", framework: Symfony, ..empty }, Ok(Loads)),
        (Site { file: "HOST=db", secrets: "", ..empty }, SAME),
        (Site { file: "APP_ENV=prod", stored: "APP_ENV=prod", secrets: "", ..empty }, Ok(Loads)),
    ]);
}

#[test]
#[rustfmt::skip]
fn cakephp_needs_its_whole_file_in_the_store() {
    let cakephp = Site { framework: Cakephp, is_code_run: false, ..IMPORTED };
    let lacks = |names| Err(ConfigMismatch::CakephpLacksVariables(words(names)));
    assert_verdicts(&[
        (Site { stored: "APP_NAME=shop HOST=db KEY=k", ..cakephp }, Ok(OnlyFiles)),
        (Site { stored: "APP_NAME=shop KEY=k", ..cakephp }, lacks("HOST")),
        (Site { stored: "APP_NAME=0 HOST=db KEY=k", ..cakephp }, lacks("APP_NAME")),
        (cakephp, lacks("APP_NAME")),
        (Site { allows_changes: true, ..cakephp }, lacks("APP_NAME")),
        (Site { file: "", ..cakephp }, Ok(OnlyFiles)),
        (Site { link: Repeated, ..cakephp }, Ok(OnlyFiles)),
    ]);
}

#[test]
fn settings_that_differ_between_equal_runs_are_left_out() {
    // The settings today, with the link and today again; then the number of the compared ones, and those that change.
    for (current, linked, repeated, count, changed) in [
        ("a=1 b=2", "a=1 b=2", "a=1 b=2", 2, ""),
        ("a=1 b=2", "a=1 b=3", "a=1 b=2", 2, "b"),
        ("a=1 gone=2", "a=1 new=3", "a=1 gone=2", 3, "gone new"),
        ("a=1 time=1", "a=2 time=2", "a=1 time=3", 1, "a"),
        ("a=1 random1=1", "a=1", "a=1 random2=1", 1, ""),
    ] {
        let unstable = differing_keys(&assignments(current), &assignments(repeated));
        let compared = ComparedSettings::between(&assignments(current), &assignments(linked), &unstable);
        assert_eq!(
            (compared.count, compared.changed),
            (count, words(changed)),
            "{current}, {linked}"
        );
    }
}
