//! Obeys the decision of `cfgstore_links`: gives a request or a command its variables, withholds them, or stops it.
//!
//! That takes two steps. The decision is made when the request starts. The variables are read when it compiles its
//! first script, because only then can a failure end the request without ending the worker.
//!
//! A *link* gives the PHP scripts in a directory the variables of an *environment*, an application's set of variables
//! in the store. A [`Place`] is a script with the link that covers it, and a [`Variant`] is one finished set of
//! variables.

use std::collections::BTreeMap;
use std::path::Path;
use std::rc::Rc;
use std::{env, ptr};

use cfgstore_client::container;
use cfgstore_links::frameworks::{self, laravel, symfony};
use cfgstore_links::process::TOOL_SITE;
use cfgstore_links::{
    Command, Decision, LinkOutcome, NO_CHILDREN, Place, Program, Reason, SWITCH, decide, dotenv, log_line,
    mark,
};
use ext_php_rs::types::ZendHashTable;

use super::declared::{Purpose, Variant};
use super::facts::{self, SAPI, Sapi};
use super::{Environment, cache, config_cache, hooks, left_out, usage, wording};
use crate::failure::Result;

impl Environment {
    /// Decides what the starting request or command gets.
    #[inline(never)]
    pub(super) fn begin_with_links(&self) {
        if *SAPI == Sapi::CommandLine {
            return self.begin_command();
        }
        let script = facts::script();
        let decision = facts::decide_for_request(script, &self.links.known.borrow());
        // A request that no link concerns keeps no decision, and so costs nothing more.
        if decision.place.is_some() || decision.outcome() == LinkOutcome::Stopped {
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
        // The compiler's hook is needed only if there is something to give, withhold, stop or log.
        if decision.outcome() != LinkOutcome::Untouched || decision.reason.is_logged() {
            self.is_pending.set(true);
            hooks::install();
        }
        self.keep_decision(decision);
    }

    /// Stores a decision. For a test, it also turns the link off for the command's children.
    fn keep_decision(&self, decision: Decision) -> Rc<Decision> {
        if *SAPI == Sapi::CommandLine && decision.reason.excludes_children() {
            // SAFETY: a command has one thread.
            unsafe { env::set_var(SWITCH, "off") };
        }
        let decision = Rc::new(decision);
        *self.decision.borrow_mut() = Some(decision.clone());
        decision
    }

    /// Returns the place whose variables the request has.
    pub(super) fn granted(&self) -> Option<Rc<Place>> {
        self.decision.borrow().as_ref()?.granted().cloned()
    }

    /// Returns the linked variables as the request got them.
    pub(super) fn variant(&self) -> Option<Rc<Variant>> {
        self.variant.borrow().clone()
    }

    /// Handles a write of the file `written`. If that is Laravel's configuration cache and the link has
    /// `keep-config-cache`, it records which values the cache now holds. Any command or request may build that cache.
    #[cold]
    pub(super) fn note_if_kept_cache(&self, written: &Path) {
        if let Some((place, variant)) = self.granted().zip(self.variant()) {
            usage::note_if_kept_cache(&place, written, variant.recorded);
        }
    }

    /// Returns whether the programs that the request starts get its variables. Laravel passes its `.env` on with
    /// `putenv()`, so a link does the same unless it has `no-children`.
    pub(super) fn reaches_children(&self) -> bool {
        self.passes_to_children.get() == Some(true)
            || self.granted().is_some_and(|place| !place.link.has(NO_CHILDREN))
    }

    pub(super) fn is_linked_command(&self) -> bool {
        self.command.borrow().is_some() && self.granted().is_some()
    }

    /// Stops a script that has got the variables, and is now loading a test runner. Withdrawing them would not be
    /// enough, because it may have copied them already.
    #[cold]
    pub(super) fn refuse_tests(&self) -> Result {
        let Some(place) = self.granted() else {
            return Ok(());
        };
        left_out::stop(wording::tests_refused(&place.link))
    }

    /// Applies a decision. Returns a new array of the script's variables, or null if it gets none. `allowed` is the
    /// value of `cfgstore.env_allow`.
    pub(super) fn read_linked(&self, decision: &Decision, allowed: &str) -> Result<*mut ZendHashTable> {
        let Some(place) = decision.granted() else {
            return self.without_variables(decision);
        };
        let command = self.command.borrow().clone();

        // A command from `docker exec` may come before the container's entrypoint is ready.
        if command.is_some() && !container::await_start() {
            return left_out::stop(wording::container_not_ready()).map(|()| ptr::null_mut());
        }

        let is_tool = matches!(decision.reason, Reason::Tool(_) | Reason::ChildOfTool);
        let purpose = Purpose {
            empties_secrets: command.as_deref().is_some_and(symfony::dumps_variables),
            tool_site: is_tool.then_some(&place.path),
        };
        let variant = self.declared.read(&place.link, allowed, &purpose)?;

        // Only now is the stored APP_ENV known. A program that asks for another one gets nothing after all.
        if let Some(other) = decision.overruled_by(variant.app_env.as_deref()) {
            if command.is_some() {
                // Tell the host's status that this command uses none of the values.
                self.usage.decline(variant.recorded)?;
            }
            let decision = self.keep_decision(other);
            return self.without_variables(&decision);
        }

        // Record which values this process has, and let a command watch for a change.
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
        // Only a request that may use the link's option `cache-config` has an origin.
        if variant.origin.is_some() {
            self.config_cache.offer(&variant);
        }
        cache::array_of(&variant.variables)
    }

    /// Obeys a decision that grants no variables. Returns the array that the script gets instead, or null.
    #[cold]
    fn without_variables(&self, decision: &Decision) -> Result<*mut ZendHashTable> {
        if decision.reason.is_logged() {
            left_out::log_hourly(&[decision.log_line()])?;
        }
        match decision.outcome() {
            LinkOutcome::Stopped => left_out::stop(decision.log_line()).map(|()| ptr::null_mut()),
            LinkOutcome::Withheld => {
                // Laravel's cache on disk may hold the real values, so the script is sent to another path.
                let mut variables =
                    BTreeMap::from([(laravel::CONFIG_CACHE_VARIABLE.into(), config_cache::PATH.into())]);
                mark::add(&mut variables);
                // Pass CFGSTORE_LINK=off on to the children. It may have been set after $_SERVER was filled, and
                // Symfony's Process passes on only the variables in $_SERVER.
                variables.extend(env::var(SWITCH).map(|value| (SWITCH.into(), value)));
                cache::array_of(&cache::value_of(&variables)?)
            }
            LinkOutcome::Untouched | LinkOutcome::Variables => Ok(ptr::null_mut()),
        }
    }
}

/// Tells the user of a command such as `key:generate` or `config:cache` that the link outranks the dotenv files. People
/// run those commands to change or apply these files, and would expect an effect.
#[cold]
fn report_unused_edits(command: &Command, place: &Place, variant: &Variant) -> Result {
    let environment = place.link.environment();
    if laravel::writes_app_key(command) && variant.values().contains_key(laravel::APP_KEY) {
        left_out::write(wording::app_key_outranked(environment))?;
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
