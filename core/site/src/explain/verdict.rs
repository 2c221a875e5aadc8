//! Answers a question of `cfgctl env explain`.
//!
//! `cfgstore_links` decides as it would inside PHP's extension. This file then adds what that decision cannot know: the
//! program may not be PHP, may lack the extension, or may be unable to read the environment.
//!
//! A *link* is a line in this host's file of links, by which the extension gives an environment's variables to the
//! scripts in a directory. PHP's setting `cfgstore.environment` acts as one link for all scripts.

use cfgstore_client::{Error, Options};
use cfgstore_links::frameworks::symfony;
use cfgstore_links::process::own_ancestor_commands;
use cfgstore_links::{
    Decision, KEEP_CONFIG_CACHE, Link, LinkOutcome, Links, Program, ProgramFacts, Reason, Request,
    decide_link, file, tools,
};

use super::answer::{AnswerNote, Explanation, LinkOrigin, Outcome, OutcomeReason, Remedy};
use super::query::{ExplainQuery, Subject};
use super::sources::SourceComparer;
use super::stored::{ReadFailure, StoredEnvironment};
use crate::access::host_files;
use crate::php::LinkObstacle;

impl ExplainQuery {
    /// Works out the answer. With a `name`, it lists the sources of that variable. `store` returns the client's
    /// options, and is called only if an environment must be read.
    pub fn explain(mut self, name: Option<String>, store: impl FnOnce() -> Option<Options>) -> Explanation {
        let links = self.links();
        let mut decision = self.decide(&links);

        let environment = match &decision.reason {
            Reason::EnvRun(environment) => Some(environment.as_str()),
            _ => decision.link().map(Link::environment),
        };
        let stored = match environment {
            Some(environment) => {
                let allowed = self.setting("env_allow").unwrap_or("*");
                StoredEnvironment::read(self.php.store.clone().or_else(store), environment, allowed)
            }
            None => StoredEnvironment::default(),
        };

        // A program that asks for another APP_ENV than the stored one, as a test does, does not get the variables.
        if stored.knows_app_env()
            && let Some(other) = decision.check_stored_app_env(stored.app_env())
        {
            decision = other;
        }

        let mut answer = self.start_answer(&decision);
        answer.notes = std::mem::take(&mut self.notes);
        if let Some(failure) = &stored.failure {
            self.apply_read_failure(&mut answer, failure);
        }
        answer.link = decision.link().map(|link| locate_link(link, &links));
        answer
            .notes
            .extend(stored.notes.iter().cloned().map(AnswerNote::Stored));
        answer.notes.extend(self.command_notes(&decision, &links));

        if !matches!(answer.outcome, Outcome::Fails | Outcome::Documents) {
            SourceComparer::new(&self, &decision, &stored).add_to(&mut answer, name);
        }
        answer
    }

    /// Returns the links as the question's PHP reads them.
    fn links(&mut self) -> Links {
        let mut links = Links::default();
        links.read(&file::path());
        if file::path().try_exists().is_err() {
            self.notes.push(AnswerNote::LinksFileInaccessible(file::path()));
        }

        links.set_ini_setting(self.setting("environment").unwrap_or_default());
        links
    }

    fn decide(&self, links: &Links) -> Decision {
        let program = match &self.subject {
            Subject::Command(command) | Subject::OtherProgram(command) => Program::Command(command),
            Subject::Request {
                script,
                app_env,
                is_built_in_server,
            } => Program::Request(Request {
                script: Some(script),
                app_env: app_env.as_deref(),
                is_built_in_server: *is_built_in_server,
            }),
        };
        decide_link(&ProgramFacts {
            program,
            process: &self.process,
            ancestors: &own_ancestor_commands,
            links,
            has_documents: self.setting("env").is_some(),
        })
    }

    /// Begins the answer with the decision. The decision holds only for a PHP with the extension, so any other program
    /// gets its own reason and outcome.
    fn start_answer(&self, decision: &Decision) -> Explanation {
        let keeps_cache = decision
            .granted_path()
            .is_some_and(|place| place.link.has_option(KEEP_CONFIG_CACHE));
        let mut answer = Explanation {
            program: self.display_name(),
            reason: decision.reason.code(),
            because: OutcomeReason::Decided(decision.explanation()),
            // Laravel uses its own cache if the extension is missing or does nothing, or if the link keeps that cache.
            allows_config_cache: self.php.obstacle.is_some()
                || decision.outcome() == LinkOutcome::Untouched
                || keeps_cache,
            to_change: decision.remedy().map(Remedy::Decided),
            ..Explanation::default()
        };

        let is_php = !matches!(self.subject, Subject::OtherProgram(_));
        let has_extension = is_php && self.php.obstacle.is_none();
        if has_extension {
            let is_decided = self.apply_decision(&mut answer, decision);
            if is_decided {
                return answer;
            }
        }

        if let Some(run) = &self.process.run {
            // `cfgctl env run` needs neither a link nor the extension.
            answer.override_reason(OutcomeReason::EnvRun);
            answer.set_environment(&run.environment);
        } else if let Some(obstacle) = &self.php.obstacle {
            answer.override_reason(OutcomeReason::NoExtension(obstacle.clone()));
            if matches!(obstacle, LinkObstacle::UnsupportedVersion { .. }) {
                answer.outcome = Outcome::Unknown;
            }
        } else if !is_php && self.process.has_linked_parent {
            answer.override_reason(OutcomeReason::HasLinkedParent);
            answer.outcome = Outcome::Inherited;
        } else if !is_php {
            answer.override_reason(OutcomeReason::NotPhp);
            let environment = decision.link().map(|link| link.environment().into());
            answer.to_change = Some(Remedy::StartWithEnvRun { environment });
        }
        answer
    }

    /// Sets the answer's outcome from the decision. Returns `false`, and sets nothing, if the extension leaves the
    /// program alone.
    fn apply_decision(&self, answer: &mut Explanation, decision: &Decision) -> bool {
        if let Some(place) = decision.granted_path() {
            answer.set_environment(place.link.environment());
        } else if matches!(decision.reason, Reason::Documents) {
            answer.outcome = Outcome::Documents;
            answer.documents = self.setting("env").map(String::from);
        } else if decision.outcome() == LinkOutcome::Stopped {
            answer.outcome = Outcome::Fails;
        } else if matches!(decision.reason, Reason::ToolWithAlias(_)) {
            answer.outcome = Outcome::Unknown;
        } else {
            return false;
        }
        true
    }

    /// Changes the answer because the caller could not read the environment. A refusal shows that the program fails too
    /// only if the program has no more rights than the caller.
    fn apply_read_failure(&self, answer: &mut Explanation, failure: &ReadFailure) {
        let is_linked = answer.outcome == Outcome::Variables && answer.reason != "env_run";
        // A command runs as the caller. A web server has a user of its own, but never more rights than root.
        let has_no_more_rights = self.runs_as_caller() || cfgstore_os::effective_user_id() == 0;
        let mut fail = |error: &Error| {
            answer.override_reason(OutcomeReason::Unreadable(error.message.clone()));
            answer.outcome = Outcome::Fails;
            answer.environment = None;
        };

        match failure {
            ReadFailure::Broken(error) if is_linked => fail(error),
            ReadFailure::Refused(error) if is_linked && has_no_more_rights => fail(error),
            ReadFailure::Broken(error) | ReadFailure::Refused(error) => {
                answer
                    .notes
                    .push(AnswerNote::NotAllCompared(error.message.clone()));
            }
            ReadFailure::NoCopy => {
                if is_linked {
                    answer.outcome = Outcome::Unknown;
                }
                answer.notes.push(AnswerNote::NoCopy);
            }
        }
    }

    /// Returns notes on what may still happen once a linked command runs.
    fn command_notes(&self, decision: &Decision, links: &Links) -> Vec<AnswerNote> {
        let mut remarks = Vec::new();
        let (Subject::Command(command), Some(place)) = (&self.subject, decision.granted_path()) else {
            return remarks;
        };

        if tools::has_alias(command) || tools::other_site_in_options(command, &place.link, links).is_some() {
            let environment = place.link.environment().into();
            remarks.push(AnswerNote::MayChangeSite { environment });
        }
        if symfony::dumps_variables(command) {
            remarks.push(AnswerNote::SecretsAreEmpty);
        }
        remarks
    }
}

/// Describes a link, with the line of the file in which it is written.
fn locate_link(link: &Link, links: &Links) -> LinkOrigin {
    let text = host_files::read_links_file().unwrap_or_default();
    let has_link = |line: &str| Link::parse(line).is_some_and(|parsed| parsed.directory == link.directory);
    let index = if links.has_ini_setting() {
        None
    } else {
        text.lines().position(has_link)
    };

    LinkOrigin {
        directory: link.directory.display().to_string(),
        environment: link.environment().into(),
        options: link.options().map(String::from).collect(),
        file: index.map(|_| file::path().display().to_string()),
        line: index.map(|index| index + 1),
    }
}
