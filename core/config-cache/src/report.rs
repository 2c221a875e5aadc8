//! Tells `doctor` and `env explain` whether an application is cached, and why not.

use std::collections::BTreeSet;
use std::path::Path;

use cfgstore_common::printable;
use cfgstore_links::deployment::is_same;
use cfgstore_os::{User, effective_user_id};
use serde::{Deserialize, Serialize};

use crate::error::Error;
use crate::folder::{Folder, check_room_for_mirror, users};
use crate::inputs::{Inputs, STAMP};
use crate::record::{Header, Name, Outcome};

/// The state of a cache.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum State {
    /// Requests use it.
    Cached,
    /// It is being built, or no request has needed it yet.
    Pending,
    /// No `config:cache` has asked for it.
    Off,
    /// It cannot be built.
    Failed,
    /// It may belong to another user.
    Unknown,
}

/// What is known of one cache.
#[derive(Clone, PartialEq, Serialize, Deserialize)]
pub struct Report {
    /// Its state.
    pub state: State,
    /// Continues "Laravel's configuration is".
    pub text: String,
    /// What to do, if anything.
    pub hint: Option<String>,
}

impl Report {
    fn new(state: State, text: &str, hint: Option<&str>) -> Report {
        Report {
            state,
            // The site's user can write anything into a record.
            text: printable(text).into(),
            hint: hint.map(String::from),
        }
    }

    fn of_error(whose: &str, error: &Error, output: &str) -> Report {
        let separator = if output.is_empty() { "" } else { ": " };
        let text = format!("not cached{whose}, because {error}{separator}{output}");
        Report::new(State::Failed, &text, Some(error.hint()))
    }
}

/// The records that the caller can read.
#[derive(Default)]
pub struct Reports {
    /// Each with the user of its folder.
    records: Vec<(u32, Header, Report)>,
    /// What may explain a missing record, with the user whom it concerns unless it concerns all.
    obstacles: Vec<(Option<u32>, Report)>,
}

impl Reports {
    /// Reads them.
    pub fn read() -> Reports {
        let mut all = Reports::default();
        all.obstacles.extend(
            check_room_for_mirror(0)
                .err()
                .map(|it| (None, Report::of_error("", &it, ""))),
        );
        for user in users() {
            let whose = format!(
                " for user {}",
                User::with_id(user).map_or_else(|| user.to_string(), |it| it.name)
            );
            match Folder::of(user) {
                Ok(folder) => {
                    all.records.extend(
                        folder
                            .names()
                            .iter()
                            .filter_map(|it| examine(&folder, it, &whose))
                            .map(|(header, report)| (user, header, report)),
                    );
                    all.obstacles.extend(
                        folder
                            .check_share(0)
                            .err()
                            .map(|it| (Some(user), Report::of_error(&whose, &it, ""))),
                    );
                }
                Err(error @ Error::NotPrivate(_)) => all
                    .obstacles
                    .push((Some(user), Report::of_error(&whose, &error, ""))),
                Err(_) => {}
            }
        }

        all
    }

    /// Returns at least one report. `application` is unknown for the link of a pool or a container.
    ///
    /// Any user can write a record about any site into its own folder. So only those of `site_users` count, unless that
    /// is empty.
    pub fn about(
        &self,
        environment: &str,
        application: Option<&Path>,
        site_users: &BTreeSet<u32>,
    ) -> Vec<Report> {
        let is_of_site = |user: &u32| site_users.is_empty() || site_users.contains(user);
        if let Some(application) = application
            && application.join(STAMP).try_exists().is_ok()
            && Inputs::of(application, None).versions().is_none()
        {
            let hint = format!(
                "run `php artisan config:cache` in {}, and in each deployment, as the site's user",
                application.display()
            );
            return vec![Report::new(
                State::Off,
                "not cached, because no `config:cache` has asked for that",
                Some(&hint),
            )];
        }
        let is_of_application = |header: &Header| {
            header.environment == environment.trim_matches('/')
                && application.is_none_or(|it| is_same(it, &header.application))
        };
        let is_meant = |header: &Header| is_of_application(header) && header.is_current();
        let mut found = Vec::from_iter(
            self.records
                .iter()
                .filter(|(user, header, _)| is_of_site(user) && is_meant(header))
                .map(|(_, _, report)| report.clone()),
        );
        found.sort_by(|one, other| one.text.cmp(&other.text));
        found.dedup();
        if !found.is_empty() {
            return found;
        }
        let stands_in = |(user, header, report): &(u32, Header, Report)| {
            is_of_site(user)
                && is_of_application(header)
                && header.is_of_use()
                && report.state == State::Cached
        };
        if self.records.iter().any(stands_in) {
            return vec![Report::new(
                State::Pending,
                "not known to be cached since the last edit of the dotenv file",
                Some("request a page; if this answer stays, see PHP's log"),
            )];
        }

        let own = self
            .obstacles
            .iter()
            .filter(|(user, _)| user.as_ref().is_none_or(is_of_site));
        let obstacles = Vec::from_iter(own.map(|(_, report)| report.clone()));
        if !obstacles.is_empty() {
            return obstacles;
        }
        vec![
            if effective_user_id() != 0 && users().any(|it| it != effective_user_id()) {
                Report::new(
                    State::Unknown,
                    "perhaps cached for another user",
                    Some("ask again with sudo"),
                )
            } else {
                let when = if application.is_some() {
                    ""
                } else {
                    " after `php artisan config:cache`"
                };
                let hint = format!("request a page{when}; if this answer stays, see PHP's log");
                Report::new(
                    State::Pending,
                    "not known to be cached, because no build is recorded",
                    Some(&hint),
                )
            },
        ]
    }
}

fn examine(folder: &Folder, name: &Name, whose: &str) -> Option<(Header, Report)> {
    let mut record = folder.read(name)?;
    let whose = format!("{whose}{}", if name.canaries > 0 { " in the canary" } else { "" });
    let report = match record.outcome(folder.is_building(name)) {
        Some(Outcome::Built(_)) => Report::new(State::Cached, &format!("cached in memory{whose}"), None),
        Some(Outcome::Failed(error, output)) => Report::of_error(&whose, &error, &output),
        None => Report::new(State::Pending, &format!("being cached{whose}"), None),
    };
    Some((record.header, report))
}
