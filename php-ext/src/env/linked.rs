//! Obeys the decision of `cfgstore_links`: gives a request or a command its variables, withholds them, or stops it.

use std::collections::BTreeMap;
use std::path::Path;
use std::rc::Rc;
use std::{env, ptr};

use cfgstore_client::container;
use cfgstore_links::frameworks::{self, laravel, symfony};
use cfgstore_links::process::TOOL_SITE;
use cfgstore_links::{
    Command, Decision, NO_CHILDREN, Outcome, Place, Program, Reason, SWITCH, decide, dotenv, log_line, mark,
};
use ext_php_rs::types::ZendHashTable;

use super::declared::{Purpose, Variant};
use super::facts::{self, SAPI, Sapi};
use super::{Environment, cache, config_cache, hooks, left_out, usage};
use crate::failure::Result;

impl Environment {
    #[inline(never)]
    pub(super) fn begin_with_links(&self) {
        if *SAPI == Sapi::CommandLine {
            return self.begin_command();
        }
        let script = facts::script();
        let decision = facts::decide_for_request(script, &self.links.known.borrow());
        if decision.place.is_some() || decision.outcome() == Outcome::Stopped {
            self.follow(decision);
        }
    }

    #[cold]
    fn begin_command(&self) {
        let command = Rc::new(facts::command());
        let decision = decide(&facts::of(Program::Command(&command), &self.links.known.borrow()));
        self.opened.watch(&command, &decision);
        self.command.replace(Some(command));
        self.follow(decision);
    }

    /// Keeps a decision for the rest of the request. The first script that is compiled then applies it.
    pub(super) fn follow(&self, decision: Decision) {
        if decision.outcome() != Outcome::Untouched || decision.reason.is_logged() {
            self.is_pending.set(true);
            hooks::install();
        }
        self.keep(decision);
    }

    fn keep(&self, decision: Decision) -> Rc<Decision> {
        if *SAPI == Sapi::CommandLine && decision.reason.excludes_children() {
            // SAFETY: a command has one thread.
            unsafe { env::set_var(SWITCH, "off") };
        }
        self.decision.borrow_mut().insert(Rc::new(decision)).clone()
    }

    /// Returns the place whose variables the request has.
    pub(super) fn granted(&self) -> Option<Rc<Place>> {
        self.decision.borrow().as_ref()?.granted().cloned()
    }

    pub(super) fn variant(&self) -> Option<Rc<Variant>> {
        self.variant.borrow().clone()
    }

    /// An application may build its kept cache in any command, or in a request.
    #[cold]
    pub(super) fn note_if_kept_cache(&self, written: &Path) {
        if let Some((place, variant)) = self.granted().zip(self.variant()) {
            usage::note_if_kept_cache(&place, written, variant.recorded);
        }
    }

    /// Laravel passes its `.env` on with `putenv()`, so a link does the same.
    pub(super) fn reaches_children(&self) -> bool {
        self.is_inherited.get() == Some(true) || self.granted().is_some_and(|it| !it.link.has(NO_CHILDREN))
    }

    pub(super) fn is_linked_command(&self) -> bool {
        self.command.borrow().is_some() && self.granted().is_some()
    }

    /// Ends a script that has the variables, and turns out to run tests. It may have copied them already.
    #[cold]
    pub(super) fn refuse_tests(&self) -> Result {
        let Some(place) = self.granted() else {
            return Ok(());
        };
        let cause = format!(
            "tests must not get the linked variables of {}",
            place.link.environment()
        );
        left_out::stop(log_line(&cause, &format!("run this script with {SWITCH}=off")))
    }

    /// Returns a new array of the variables for a decision, or null.
    pub(super) fn read_linked(&self, decision: &Decision, allowed: &str) -> Result<*mut ZendHashTable> {
        let Some(place) = decision.granted() else {
            return self.without_variables(decision);
        };
        let command = self.command.borrow().clone();
        if command.is_some() && !container::await_start() {
            let line = log_line(
                "this container has not got its variables yet",
                "its log says what it waits for",
            );
            return left_out::stop(line).map(|()| ptr::null_mut());
        }
        let is_tool = matches!(decision.reason, Reason::Tool(_) | Reason::ChildOfTool);
        let purpose = Purpose {
            empties_secrets: command.as_deref().is_some_and(symfony::dumps_variables),
            tool_site: is_tool.then_some(&place.path),
        };
        let variant = self.declared.read(&place.link, allowed, &purpose)?;
        if let Some(other) = decision.overruled_by(variant.app_env.as_deref()) {
            if command.is_some() {
                self.usage.decline(variant.recorded)?;
            }
            return self.without_variables(&self.keep(other));
        }
        if let Some(command) = command {
            if let Some(site) = purpose.tool_site {
                // Even a child that gets no variables from its parent must not take those of another site.
                // SAFETY: a command has one thread.
                unsafe { env::set_var(TOOL_SITE, site) };
            }
            let role = self.usage.begin_command(place, &command, variant.recorded)?;
            report_unused_edits(&command, place, &variant)?;
            self.worker.watch(place, &command, &variant, role)?;
        } else {
            self.usage
                .begin_request(place, &variant, self.links.has_setting())?;
            self.notes.begin_request(&place.link);
        }
        self.variant.replace(Some(variant.clone()));
        if variant.origin.is_some() {
            self.config_cache.offer(&variant);
        }
        cache::array_of(&variant.variables)
    }

    #[cold]
    fn without_variables(&self, decision: &Decision) -> Result<*mut ZendHashTable> {
        if decision.reason.is_logged() {
            left_out::log_hourly(&[decision.log_line()])?;
        }
        match decision.outcome() {
            Outcome::Stopped => left_out::stop(decision.log_line()).map(|()| ptr::null_mut()),
            Outcome::Withheld => {
                let mut variables =
                    BTreeMap::from([(laravel::CONFIG_CACHE_VARIABLE.into(), config_cache::PATH.into())]);
                mark::add(&mut variables);
                // $_SERVER may be older than the switch, and Symfony's Process passes on only what that has.
                variables.extend(env::var(SWITCH).map(|it| (SWITCH.into(), it)));
                cache::array_of(&cache::value_of(&variables)?)
            }
            Outcome::Untouched | Outcome::Variables => Ok(ptr::null_mut()),
        }
    }
}

/// Without a link, these commands change or apply the dotenv files. Their user must learn that the link outranks those.
#[cold]
fn report_unused_edits(command: &Command, place: &Place, variant: &Variant) -> Result {
    let environment = place.link.environment();
    if laravel::writes_app_key(command) && variant.values().contains_key(laravel::APP_KEY) {
        let remedy = format!(
            "to change it, keep the present key in APP_PREVIOUS_KEYS, run `php artisan key:generate --show`, and paste the key into `cfgctl env set {environment} APP_KEY`"
        );
        left_out::write(log_line("the stored APP_KEY outranks .env", &remedy))?;
    }
    if frameworks::applies_dotenv(command)
        && let Some(application) = frameworks::application_of_console(&command.script)
    {
        for cause in dotenv::describe_ignored(
            &dotenv::AsSite,
            application,
            environment,
            &variant.values(),
            &variant.secrets,
        ) {
            left_out::tell_user(&log_line(&cause, dotenv::IGNORED_ADVICE));
        }
    }
    Ok(())
}
