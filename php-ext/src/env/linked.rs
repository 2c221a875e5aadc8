//! Obeys the decision of `cfgstore_links`: gives a request or a command its variables, withholds them, or stops it.
//!
//! That takes two steps. The decision is made when the request starts. The variables are read when it compiles its
//! first script, because only then can a failure end the request without ending the worker.
//!
//! A *link* gives the PHP scripts in a directory the variables of an *environment*, an application's set of variables
//! in the store.

use std::collections::BTreeMap;
use std::path::Path;
use std::rc::Rc;
use std::{env, ptr};

use cfgstore_client::container;
use cfgstore_links::frameworks::{self, laravel, symfony};
use cfgstore_links::process::TOOL_SITE_VARIABLE;
use cfgstore_links::{
    Decision, LinkOutcome, LinkedPath, NO_CHILDREN, PhpCommand, Program, Reason, SWITCH_VARIABLE,
    decide_link, dotenv, log_line, mark,
};
use ext_php_rs::ffi;
use ext_php_rs::types::ZendHashTable;

use super::declared::{CommandAdjustments, VariableSet};
use super::facts::{self, SAPI, Sapi};
use super::{Environment, cache, config_cache, hooks, left_out, merge_into_array, sys, usage, wording};
use crate::engine::protect;
use crate::failure::Result;

impl Environment {
    /// Decides what the starting request or command gets.
    #[inline(never)]
    pub(super) fn decide_by_links(&self) {
        if *SAPI == Sapi::CommandLine {
            return self.begin_command();
        }
        let script = facts::request_script();
        let decision = facts::decide_for_request(script, &self.links.cached.borrow());
        // A request that no link concerns keeps no decision, and so costs nothing more.
        if decision.place.is_some() || decision.outcome() == LinkOutcome::Stopped {
            self.set_pending_decision(decision);
        }
    }

    #[cold]
    fn begin_command(&self) {
        let command = Rc::new(facts::current_command());
        let decision = decide_link(&facts::program_facts(
            Program::Command(&command),
            &self.links.cached.borrow(),
        ));
        self.file_watch.watch(&command, &decision);
        self.command.replace(Some(command));
        self.set_pending_decision(decision);
    }

    /// Keeps a decision for the rest of the request. The first script that is compiled then applies it.
    pub(super) fn set_pending_decision(&self, decision: Decision) {
        // The compiler's hook is needed only if there is something to give, withhold, stop or log.
        if decision.outcome() != LinkOutcome::Untouched || decision.reason.is_logged() {
            self.is_load_pending.set(true);
            hooks::install_compiler_hooks();
        }
        self.store_decision(decision);
    }

    /// Stores a decision. For a test, it also turns the link off for the command's children.
    fn store_decision(&self, decision: Decision) -> Rc<Decision> {
        if *SAPI == Sapi::CommandLine && decision.reason.excludes_children() {
            // SAFETY: a command has one thread.
            unsafe { env::set_var(SWITCH_VARIABLE, "off") };
        }
        let decision = Rc::new(decision);
        *self.decision.borrow_mut() = Some(decision.clone());
        decision
    }

    /// Returns the linked path if the request gets its variables.
    pub(super) fn granted_path(&self) -> Option<Rc<LinkedPath>> {
        self.decision.borrow().as_ref()?.granted_path().cloned()
    }

    /// Returns the linked variables as the request got them.
    pub(super) fn variable_set(&self) -> Option<Rc<VariableSet>> {
        self.variable_set.borrow().clone()
    }

    /// Returns the same without the edits of the application's settings page.
    pub(super) fn stored_set(&self) -> Option<Rc<VariableSet>> {
        self.stored_set.borrow().clone()
    }

    /// Gives the running script the values that it has just saved in a dotenv file. It may go on to build a cache of them.
    #[cold]
    pub(super) fn follow_edits(&self) -> Result {
        let (Some(linked_path), Some(stored), Some(previous)) =
            (self.granted_path(), self.stored_set(), self.variable_set())
        else {
            return Ok(());
        };
        let edits = self.applied_edits.reload(&linked_path, &stored);
        let present = match edits.and_then(|edits| edits.applied.clone()) {
            Some(applied) => {
                let allowed = self.allowed.borrow().clone();
                let adjustments = CommandAdjustments::default();
                (self.environment_cache).read(&linked_path.link, &allowed, &adjustments, Some(&applied))?
            }
            None => stored,
        };

        let previous_values = previous.values();
        let mut changed = present.values();
        changed.retain(|name, value| previous_values.get(name) != Some(value));
        self.variable_set.replace(Some(present));
        if changed.is_empty() || self.table.get().is_null() {
            return Ok(());
        }
        // SAFETY: each text comes with its length, the arrays are the request's, and nothing else refers to the new one.
        protect(|| unsafe {
            let array = ffi::_zend_new_array(0);
            for (name, value) in &changed {
                for table in [array, self.table.get()] {
                    sys::cfg_set_variable(table, name.as_ptr(), name.len(), value.as_ptr(), value.len());
                }
            }
            merge_into_array(sys::cfg_superglobal(sys::SERVER_GLOBAL), array);
            merge_into_array(sys::cfg_superglobal(sys::ENV_GLOBAL), array);
            ffi::zend_array_destroy(array);
        })
    }

    /// Handles a write of the file `written`. If that is Laravel's configuration cache and the link has
    /// `keep-config-cache`, it records which values the cache now holds. Any command or request may build that cache.
    #[cold]
    pub(super) fn record_if_kept_cache(&self, written: &Path) {
        if let Some((linked_path, variable_set)) = self.granted_path().zip(self.variable_set()) {
            usage::record_if_kept_cache(&linked_path, written, variable_set.values_id);
        }
    }

    /// Returns whether the programs that the request starts get its variables. Laravel passes its `.env` on with
    /// `putenv()`, so a link does the same unless it has `no-children`.
    pub(super) fn exports_to_children(&self) -> bool {
        self.passes_to_children.get() == Some(true)
            || self
                .granted_path()
                .is_some_and(|linked_path| !linked_path.link.has_option(NO_CHILDREN))
    }

    pub(super) fn is_linked_command(&self) -> bool {
        self.command.borrow().is_some() && self.granted_path().is_some()
    }

    /// Stops a script that has got the variables, and is now loading a test runner. Withdrawing them would not be
    /// enough, because it may have copied them already.
    #[cold]
    pub(super) fn abort_if_linked_test(&self) -> Result {
        let Some(linked_path) = self.granted_path() else {
            return Ok(());
        };
        left_out::abort_request(wording::tests_refused(&linked_path.link))
    }

    /// Applies a decision. Returns a new array of the script's variables, or null if it gets none. `allowed` is the
    /// value of `cfgstore.env_allow`.
    pub(super) fn load_linked_variables(
        &self,
        decision: &Decision,
        allowed: &str,
    ) -> Result<*mut ZendHashTable> {
        let Some(linked_path) = decision.granted_path() else {
            return self.apply_refusal(decision);
        };
        let command = self.command.borrow().clone();

        // A command from `docker exec` may come before the container's entrypoint is ready.
        if command.is_some() && !container::await_start() {
            return left_out::abort_request(wording::container_not_ready()).map(|()| ptr::null_mut());
        }

        let is_tool = matches!(decision.reason, Reason::Tool(_) | Reason::ChildOfTool);
        let adjustments = CommandAdjustments {
            empties_secrets: command.as_deref().is_some_and(symfony::dumps_variables),
            tool_site: is_tool.then_some(&linked_path.path),
        };
        let mut variable_set =
            (self.environment_cache).read(&linked_path.link, allowed, &adjustments, None)?;

        // Only now is the stored APP_ENV known. A program that asks for another one gets nothing after all.
        if let Some(other) = decision.check_stored_app_env(variable_set.app_env.as_deref()) {
            if command.is_some() {
                // Tell the host's status that this command uses none of the values.
                self.usage.record_without_values(variable_set.values_id)?;
            }
            let decision = self.store_decision(other);
            return self.apply_refusal(&decision);
        }

        if let Some(conflict) = &variable_set.conflict {
            return left_out::abort_request(log_line(&conflict.message, "")).map(|()| ptr::null_mut());
        }

        let edits = self.applied_edits.begin_request(linked_path, &variable_set)?;
        self.stored_set.replace(Some(variable_set.clone()));
        if let Some(applied) = &edits.applied {
            variable_set =
                (self.environment_cache).read(&linked_path.link, allowed, &adjustments, Some(applied))?;
        }

        // Record which values this process has, and let a command watch for a change.
        if let Some(command) = command {
            if let Some(site) = adjustments.tool_site {
                // Even a child that gets no variables from its parent must not take those of another site.
                // SAFETY: a command has one thread.
                unsafe { env::set_var(TOOL_SITE_VARIABLE, site) };
            }
            let role = self
                .usage
                .begin_command(linked_path, &command, variable_set.values_id)?;
            report_unused_edits(&command, linked_path, &variable_set)?;
            self.worker.watch(linked_path, &command, &variable_set, role)?;
        } else {
            self.usage
                .begin_request(linked_path, &variable_set, self.links.has_setting())?;
            self.notes.begin_request(&linked_path.link);
        }

        self.variable_set.replace(Some(variable_set.clone()));
        // Only a request that may use the link's option `cache-config` has an origin.
        if variable_set.origin.is_some() {
            self.config_cache.enable_for_request(&variable_set);
        }
        cache::to_request_array(&variable_set.variables)
    }

    /// Obeys a decision that grants no variables. Returns the array that the script gets instead, or null.
    #[cold]
    fn apply_refusal(&self, decision: &Decision) -> Result<*mut ZendHashTable> {
        if decision.reason.is_logged() {
            left_out::log_hourly(&[decision.log_line()])?;
        }
        match decision.outcome() {
            LinkOutcome::Stopped => left_out::abort_request(decision.log_line()).map(|()| ptr::null_mut()),
            LinkOutcome::Withheld => {
                // Laravel's cache on disk may hold the real values, so the script is sent to another path.
                let mut variables = BTreeMap::from([(
                    laravel::CONFIG_CACHE_VARIABLE.into(),
                    config_cache::VIRTUAL_CACHE_PATH.into(),
                )]);
                mark::add_marker(&mut variables);
                // Pass CFGSTORE_LINK=off on to the children. It may have been set after $_SERVER was filled, and
                // Symfony's Process passes on only the variables in $_SERVER.
                variables.extend(env::var(SWITCH_VARIABLE).map(|value| (SWITCH_VARIABLE.into(), value)));
                cache::to_request_array(&cache::to_immutable_array(&variables)?)
            }
            LinkOutcome::Untouched | LinkOutcome::Variables => Ok(ptr::null_mut()),
        }
    }
}

/// Tells the user of a command such as `key:generate` or `config:cache` that the link outranks the dotenv files. People
/// run those commands to change or apply these files, and would expect an effect.
#[cold]
fn report_unused_edits(command: &PhpCommand, linked_path: &LinkedPath, variable_set: &VariableSet) -> Result {
    let environment = linked_path.link.environment();
    if laravel::writes_app_key(command) && variable_set.values().contains_key(laravel::APP_KEY) {
        left_out::log_error(wording::app_key_overridden(environment))?;
    }

    if frameworks::applies_dotenv(command)
        && let Some(application) = frameworks::application_of_console(&command.script)
    {
        for cause in dotenv::describe_ignored(
            &dotenv::DirectReader,
            application,
            environment,
            &variable_set.values(),
            &variable_set.secrets,
        ) {
            left_out::print_to_stderr(&log_line(&cause, dotenv::IGNORED_ADVICE));
        }
    }
    Ok(())
}
