//! `cfgctl env explain` collects the facts that PHP would have, and reports the decision of `cfgstore_links`.

#[path = "../../../../site/src/explain/answer.rs"]
mod answer;
#[path = "../../../../site/src/explain/question.rs"]
mod question;
#[path = "../../../../site/src/explain/stored.rs"]
mod stored;

#[path = "../../../../site/src/explain/command_line.rs"]
mod command_line;
#[path = "../../../../site/src/explain/request.rs"]
mod site;
#[path = "../../../../site/src/explain/sources.rs"]
mod sources;

use cfgstore_client::environment::check_name;
use cfgstore_client::{Error, cause};
use cfgstore_links::frameworks::symfony;
use cfgstore_links::process::own_ancestors;
use cfgstore_links::{
    BECAUSE_OF_ENV_RUN, Decision, Facts, KEEP_CONFIG_CACHE, Link, Links, Outcome, Program, Reason, Request,
    TOOL_PREFIX, decide, file, tools,
};

use crate::arguments::Connection;
use crate::arguments::env::Explain;
use crate::clients;
use crate::failure::Failure;
use crate::output::Output;
use crate::time::seconds;
use crate::views::links::{Examiner, knows_new_options};
use answer::{Answer, Gets, Origin};
use question::{Question, Subject};
use stored::{Obstacle, Stored};

pub fn run(
    connection: &Connection,
    arguments: &Explain,
    examiner: Examiner,
    output: &mut Output,
) -> Result<(), Failure> {
    let timeout = seconds(connection.timeout);
    let (mut question, name) = if arguments.command.is_empty() {
        (
            site::question(arguments, examiner, timeout)?,
            arguments.name.clone(),
        )
    } else {
        let name = arguments
            .path
            .as_ref()
            .map(|it| it.to_string_lossy().into_owned());
        (
            command_line::question(&arguments.command, examiner, timeout)?,
            name,
        )
    };
    if name.as_ref().is_some_and(|it| check_name(it.as_bytes()).is_err()) {
        return Err(Failure::invalid(cause!("that is not the name of a variable").hint(
            "use `cfgctl env explain DIR NAME` for a site, or `cfgctl env explain NAME -- COMMAND` in the command's directory",
        )));
    }

    let links = links_of(&mut question);
    let mut decision = decision_for(&question, &links);
    let environment = match &decision.reason {
        Reason::EnvRun(environment) => Some(environment.as_str()),
        _ => decision.link().map(Link::environment),
    };
    let mut stored = Stored::default();
    if let Some(environment) = environment {
        let store = question
            .php
            .store
            .clone()
            .map_or_else(|| clients::options(connection, false), Ok);
        stored = Stored::read(
            store.ok(),
            environment,
            question.setting("env_allow").unwrap_or("*"),
        );
    }
    if stored.knows_app_env()
        && let Some(other) = decision.overruled_by(stored.app_env())
    {
        decision = other;
    }

    let mut answer = verdict(&question, &decision, &stored);
    answer.link = decision.link().map(|it| origin(it, &links));
    answer.notes.extend(stored.notes.clone());
    answer.notes.extend(remarks(&question, &decision, &links));
    if !matches!(answer.outcome, Gets::Fails | Gets::Documents) {
        sources::add(&mut answer, &question, &decision, &stored, name);
    }
    answer.print(output)
}

/// Returns the links as the question's PHP reads them.
fn links_of(question: &mut Question) -> Links {
    let mut links = Links::default();
    links.read(&file::path());
    if file::path().try_exists().is_err() {
        question.notes.push(format!(
            "this user cannot reach {}, so its PHP sees no links; open that directory to all users",
            file::path().display()
        ));
    }
    let mut setting = question.setting("environment").unwrap_or_default().to_owned();
    let has_tools =
        setting.contains(TOOL_PREFIX) || links.lines().iter().any(|it| it.tools().next().is_some());
    if has_tools && let Some(version) = question.php.version.as_ref().filter(|it| !knows_new_options(it)) {
        let without_tools = |target: &str| {
            Vec::from_iter(
                target
                    .split_ascii_whitespace()
                    .filter(|it| !it.starts_with(TOOL_PREFIX)),
            )
            .join(" ")
        };
        let mut lines = links.lines().to_vec();
        lines
            .iter_mut()
            .for_each(|it| it.target = without_tools(&it.target));
        links = Links::new(lines);
        setting = without_tools(&setting);
        question.notes.push(format!(
            "{} has the extension {version}, which is too old for the tools of a link and ignores them; upgrade it",
            question.php.name
        ));
    }
    links.set_setting(&setting);
    links
}

fn decision_for(question: &Question, links: &Links) -> Decision {
    let program = match &question.subject {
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
    decide(&Facts {
        program,
        process: &question.process,
        ancestors: &own_ancestors,
        links,
        has_documents: question.setting("env").is_some(),
    })
}

/// Puts the decision into words. It holds only where the extension runs, and can read the environment.
fn verdict(question: &Question, decision: &Decision, stored: &Stored) -> Answer {
    let mut answer = Answer {
        program: question.title(),
        reason: decision.reason.code(),
        because: decision.because(),
        allows_config_cache: question.php.obstacle.is_some()
            || decision.outcome() == Outcome::Untouched
            || decision
                .granted()
                .is_some_and(|it| it.link.has(KEEP_CONFIG_CACHE)),
        to_change: decision.remedy(),
        notes: question.notes.clone(),
        ..Answer::default()
    };
    let run = question.process.run.as_ref().map(|it| it.environment.clone());
    let obeys_links =
        question.php.obstacle.is_none() && !matches!(question.subject, Subject::OtherProgram(_));
    if let Some(place) = decision.granted()
        && obeys_links
    {
        answer.grant(place.link.environment());
    } else if matches!(decision.reason, Reason::Documents) && obeys_links {
        answer.outcome = Gets::Documents;
        answer.documents = question.setting("env").map(String::from);
    } else if decision.outcome() == Outcome::Stopped && obeys_links {
        answer.outcome = Gets::Fails;
    } else if matches!(decision.reason, Reason::ToolWithAlias(_)) && obeys_links {
        answer.outcome = Gets::Unknown;
    } else if let Some(environment) = run {
        // `cfgctl env run` needs neither a link nor the extension.
        answer.restate("env_run", BECAUSE_OF_ENV_RUN.into());
        answer.grant(&environment);
    } else if let Some(obstacle) = &question.php.obstacle {
        answer.restate("no_extension", obstacle.clone());
    } else if !obeys_links && question.process.has_linked_parent {
        answer.restate(
            "not_php",
            "it is not PHP, and keeps what its linked parent has passed on".into(),
        );
        answer.outcome = Gets::Inherited;
    } else if !obeys_links {
        answer.restate("not_php", "links reach only PHP and its children".into());
        let environment = decision.link().map_or("ENVIRONMENT", Link::environment);
        answer.to_change = Some(format!(
            "if it starts PHP, explain that command; otherwise start it with `cfgctl env run {environment} --`"
        ));
    }
    if let Some(obstacle) = &stored.obstacle {
        apply_obstacle(&mut answer, obstacle, question);
    }
    answer
}

fn apply_obstacle(answer: &mut Answer, obstacle: &Obstacle, question: &Question) {
    let is_linked = answer.outcome == Gets::Variables && answer.reason != "env_run";
    // A command runs as the caller. A web server has a user of its own, but never more rights than root.
    let is_caller = question.has_shell() || cfgstore_os::effective_user_id() == 0;
    let mut fail = |error: &Error| {
        answer.restate("unreadable_environment", error.message.clone());
        answer.outcome = Gets::Fails;
        answer.environment = None;
    };
    match obstacle {
        Obstacle::Broken(error) if is_linked => fail(error),
        Obstacle::Refused(error) if is_linked && is_caller => fail(error),
        Obstacle::Broken(error) | Obstacle::Refused(error) => {
            answer
                .notes
                .push(format!("not all values can be compared: {}", error.message));
        }
        Obstacle::NoCopy => {
            if is_linked {
                answer.outcome = Gets::Unknown;
            }
            answer.notes.push(
                "this user cannot read this host's copy of the store, and neither can its PHP; ask again with sudo, and then run `sudo cfgctl doctor`".into(),
            );
        }
    }
}

fn origin(link: &Link, links: &Links) -> Origin {
    let path = file::path();
    let text = file::read(&path).unwrap_or_default();
    let has_link = |line: &str| Link::parse(line).is_some_and(|it| it.directory == link.directory);
    let index = if links.has_setting() {
        None
    } else {
        text.lines().position(has_link)
    };
    Origin {
        directory: link.directory.display().to_string(),
        environment: link.environment().into(),
        options: link.options().map(String::from).collect(),
        file: index.map(|_| path.display().to_string()),
        line: index.map(|it| it + 1),
    }
}

/// Returns what may still happen once a linked command runs.
fn remarks(question: &Question, decision: &Decision, links: &Links) -> Vec<String> {
    let mut remarks = Vec::new();
    let (Subject::Command(command), Some(place)) = (&question.subject, decision.granted()) else {
        return remarks;
    };
    if tools::has_alias(command) || tools::other_named_site(command, &place.link, links).is_some() {
        remarks.push(format!(
            "it starts with {}, whichever site it names; it stops if it loads another site's settings, but may start that site's own copy of itself, which follows its own link",
            place.link.environment()
        ));
    }
    if symfony::dumps_variables(command) {
        remarks.push("the secrets are empty for this command, which would write them to a file".into());
    }
    remarks
}
