//! Chooses the moment between two jobs at which a queue worker restarts, once its variables have changed.
//!
//! The host's server may not signal another user's process, and a signal from outside would cut a job's `sleep()`
//! short. So the process looks for a change itself, in the functions that the frameworks' loops call between jobs, and
//! stops the loop there. Any other long-running command only logs the change.
//!
//! Horizon is Laravel's manager of workers. Its master starts supervisors, and those start the workers.
//!
//! The process also keeps a *record* with its [`Role`], from which the host's status tells whether it restarts by
//! itself or needs the user.

use std::cell::{Cell, RefCell};
use std::ffi::CStr;
use std::hash::{BuildHasher, RandomState};
use std::ops::RangeInclusive;
use std::path::PathBuf;
use std::rc::Rc;
use std::sync::Once;
use std::time::Duration;

use cfgstore_client::Options;
use cfgstore_client::blocking::Mode;
use cfgstore_client::environment::Name;
use cfgstore_link_values::{Activity, Processes};
use cfgstore_links::file::RELOAD_INTERVAL_MS;
use cfgstore_links::frameworks::{self, laravel, symfony};
use cfgstore_links::{LinkedPath, NO_RESTART, PhpCommand, Role};
use cfgstore_local::Source;
use cfgstore_mirror::boot_ms;
use ext_php_rs::types::Zval;
use ext_php_rs::zend::ExecuteData;

use super::declared::VariableSet;
use super::facts::STARTUP_ENV;
use super::hooks::OriginalFn;
use super::restart::{self, Loop, MESSENGER_CLASS, REDIS_CONNECTION_CLASS, Readiness, Restart, Sign, Trial};
use super::succession::{self, WorkerLifecycle};
use super::sys::{self, Handler};
use super::{left_out, wording};
use crate::engine::sys::cfg_has_exception;
use crate::engine::zval;
use crate::failure::{Result, boundary};
use crate::module::globals;
use crate::read::now_ms;

/// Each worker waits for a random time up to this limit, so that they do not all boot at once.
const MAX_JITTER_MS: u64 = 3_000;
/// The bounds of the time after which a job counts as long. Horizon takes no new job while it stops, so its master does
/// not begin to stop while a long job runs.
const LONG_JOB_SECS: RangeInclusive<u32> = 2..=30;
/// A busy Horizon may always have a long job. After this time, the status asks the user to restart it.
const MAX_IDLE_WAIT_MS: u64 = 600_000;
/// The limit for a call to the store during a check.
const CALL_TIMEOUT: Duration = Duration::from_secs(1);

/// The functions in which a command looks for a change. An idle loop calls one of the first two, and a busy one the
/// others.
const HOOKED_FUNCTIONS: [(&CStr, Handler); 4] = [
    (c"sleep", call_and_check::<0>),
    (c"usleep", call_and_check::<1>),
    (c"pcntl_alarm", call_and_check::<2>),
    (c"pcntl_signal_dispatch", call_and_check::<3>),
];
/// So many of them, from the first on, are for sleeping.
const SLEEP_FUNCTIONS: usize = 2;
static ORIGINALS: [OriginalFn<Handler>; HOOKED_FUNCTIONS.len()] =
    [const { OriginalFn::new() }; HOOKED_FUNCTIONS.len()];

/// A busy Messenger without its signal listeners calls none of those. But it reads the clock before each message, with
/// `microtime()` or by creating a date. Laravel does so before it waits for Redis.
static MICROTIME: OriginalFn<Handler> = OriginalFn::new();
static NEW_DATE: OriginalFn<Handler> = OriginalFn::new();

/// The watch of a linked command over its variables. It stays empty in a web server.
#[derive(Default)]
pub struct WorkerMonitor {
    /// `None` outside of commands, and once the change was handled.
    watch: Cell<Option<Box<ChangeWatch>>>,
    /// `None` if nobody expects a successor.
    lifecycle: RefCell<Option<WorkerLifecycle>>,
    restart: Restart,
    readiness: Readiness,
    /// Whether Messenger has got the listeners of [`restart::add_listeners`]. It then restarts only from the last one.
    has_listeners: Cell<bool>,
}

/// The state with which a command notices a change, and chooses the moment for its exit.
struct ChangeWatch {
    linked_path: Rc<LinkedPath>,
    /// A separate connection to the store. The script may have fixed its own one at a single revision, which would hide
    /// all changes.
    source: Source,
    /// The digest of the variables with which the command has started.
    digest: u64,
    /// Whether it has started with the new values that a gradual release is trying out. Otherwise it ignores such
    /// values until they are published.
    is_canary: bool,
    next_check_ms: u64,
    /// Whether the previous check has found a change. The worker exits only if the next one, after a random delay,
    /// agrees.
    was_outdated: bool,
    /// Whether the command is known to run a [`Loop`]. Calls from other code are ignored then.
    has_known_loop: bool,
    /// The command's role if it does not stop by itself.
    manual_role: Role,
    started_ms: u64,
    /// Since when the command has been waiting for a good moment to exit.
    waiting_since_ms: Option<u64>,
    lacks_pcntl: bool,
    script: PathBuf,
    /// Whether the command retries Messenger's failed messages, which it must not do twice.
    is_retry: bool,
}

/// The code that has called one of [`HOOKED_FUNCTIONS`].
struct Caller<'a> {
    /// The class of the calling method. It is empty for a caller outside of any class.
    class: &'a [u8],
    /// Whether the worker is paused, or is beginning a job.
    activity: Option<Activity>,
    /// Whether the worker is about to give up, as after losing its database.
    is_quitting: bool,
    /// Whether it is the last listener of [`restart::add_listeners`].
    is_last_listener: bool,
    sign: Sign,
}

/// A command's reaction to a change of its variables.
#[derive(Clone, Copy, PartialEq)]
pub enum Reaction {
    /// It stops in good order, and executes itself again.
    Restart,
    /// It exits in good order, because it is a worker of Horizon, which starts another.
    Exit,
    /// It keeps running, although it would stop if its PHP had the extension pcntl.
    ContinueWithoutPcntl,
    /// It keeps running.
    Continue,
}

impl WorkerMonitor {
    /// Runs at module startup.
    pub fn startup(&self) {
        self.restart.startup();
    }

    /// Starts to watch the variables that a command has just got.
    pub fn watch(
        &self,
        linked_path: &Rc<LinkedPath>,
        command: &PhpCommand,
        variable_set: &VariableSet,
        role: Role,
    ) -> Result {
        let store = &globals().registry.scope_of_default_store()?.store;
        let options = Options {
            call_timeout: CALL_TIMEOUT,
            ..store.source().options().clone()
        };
        Restart::remember_command();
        let manual_role = Role::of(command, &STARTUP_ENV);
        self.watch.set(Some(Box::new(ChangeWatch {
            linked_path: linked_path.clone(),
            source: Source::with_options(options, Mode::NoThread)?,
            digest: variable_set.digest,
            is_canary: !variable_set.canaries.is_empty(),
            next_check_ms: now_ms() + RELOAD_INTERVAL_MS,
            was_outdated: false,
            has_known_loop: frameworks::picks_up_changes(command),
            manual_role,
            started_ms: now_ms(),
            waiting_since_ms: None,
            lacks_pcntl: role == Role::WithoutPcntl,
            script: command.script.clone(),
            is_retry: command.subcommand().starts_with("messenger:f"),
        })));
        self.lifecycle.replace(WorkerLifecycle::report_start(
            &linked_path.link,
            command,
            role,
            self.restart.retry(),
        ));

        static INSTALL_HOOKS: Once = Once::new();
        INSTALL_HOOKS.call_once(|| {
            for (original, (name, wrapper)) in ORIGINALS.iter().zip(HOOKED_FUNCTIONS) {
                // SAFETY: this happens once, and the name is a C string.
                unsafe { original.wrap(sys::cfg_function_handler(name.as_ptr()), wrapper) };
            }
            let may_be_messenger =
                manual_role == Role::ManualRestartMessenger || command.name() == symfony::CONSOLE_NAME;
            if may_be_messenger || manual_role.is_queue_worker() {
                // SAFETY: as above.
                unsafe { MICROTIME.wrap(sys::cfg_function_handler(c"microtime".as_ptr()), microtime) };
            }
            if may_be_messenger {
                // SAFETY: as above.
                unsafe {
                    NEW_DATE.wrap(
                        restart::sys::cfg_constructor_handler(c"datetimeimmutable".as_ptr()),
                        new_date,
                    );
                }
            }
        });
        if manual_role == Role::ManualRestartMessenger {
            self.restart.keep_signals_until_loop();
        }
        Ok(())
    }

    /// Runs after the script, before PHP frees its resources.
    #[inline]
    pub fn end_script(&self) {
        self.restart.end_script();
    }

    /// Runs after all PHP code. If a restarted worker has failed on its new values, this waits for its next attempt.
    #[inline]
    pub fn retry_if_failed(&self) {
        if let Some(trial) = self.restart.take_failed_trial() {
            self.retry(trial);
        }
    }

    #[cold]
    fn retry(&self, trial: Trial) {
        let Some(mut watch) = self.watch.take().filter(|watch| watch.can_restart()) else {
            return;
        };
        // A worker that is meant to end soon has none.
        let Some(lifecycle) = self.lifecycle.take() else {
            return;
        };

        let pause = trial.begin_pause();
        let seat = lifecycle.report_failed_trial();
        // With its record, the status would take the process for a running worker.
        globals().env.usage.drop_record();
        left_out::print_to_stderr(&wording::worker_tries_again(&watch.linked_path.link, pause));
        trial.try_again(pause, seat, || watch.poll_for_change());
    }

    /// Reports how the worker has ended. This must precede the end of the process's record.
    #[cold]
    pub fn end_command(&self) {
        let was_stopped = self.restart.end_command();
        if let Some(lifecycle) = self.lifecycle.take() {
            lifecycle.report_exit(was_stopped);
        }
    }

    /// Runs after each call of one of [`HOOKED_FUNCTIONS`], and reacts to a change if this is a good moment.
    fn on_hooked_call(&self, caller: &Caller<'_>) -> Result {
        let worker_loop = Loop::of(caller.class);
        let is_in_loop = worker_loop.is_some();
        if let Some(worker_loop) = worker_loop {
            if !caller.is_quitting && !self.readiness.has_come_up() {
                self.report_if_come_up(worker_loop, caller.sign)?;
            }
            self.restart
                .on_loop(worker_loop, self.readiness.has_come_up(), caller.is_quitting);
        }
        self.report_activity(caller, is_in_loop);

        // The watch is put back unless this call handles a change.
        let Some(mut watch) = self.watch.take() else {
            return Ok(());
        };

        // In a command with a known loop, a call from other code comes from a job, which must not be disturbed.
        watch.has_known_loop |= is_in_loop;
        let is_in_job = watch.has_known_loop && !is_in_loop;
        let is_due = !is_in_job
            && self.is_end_of_round(caller)
            && watch.poll_for_change()
            && !watch.postpones_exit(caller);
        if !is_due || !self.react_to_change(&mut watch, worker_loop)? {
            self.watch.set(Some(watch));
        }
        Ok(())
    }

    /// Tells the host's status if this sign shows that the worker has come up.
    fn report_if_come_up(&self, worker_loop: Loop, mut sign: Sign) -> Result {
        let is_awaited = self
            .lifecycle
            .borrow()
            .as_ref()
            .is_some_and(WorkerLifecycle::is_awaited);
        if sign == Sign::Clock && !self.has_listeners.get() {
            if is_awaited && restart::add_listeners()? {
                self.has_listeners.set(true);
            } else {
                sign = Sign::Other;
            }
        }
        if !self.readiness.on_sign(worker_loop, sign) {
            return Ok(());
        }

        if let Some(lifecycle) = self.lifecycle.borrow_mut().as_mut() {
            lifecycle.report_come_up();
        }
        let watch = self.watch.take();
        if worker_loop == Loop::Laravel && watch.as_deref().is_some_and(ChangeWatch::is_part_of_horizon) {
            succession::mark_horizon_master_working();
        }
        self.watch.set(watch);
        Ok(())
    }

    /// Returns whether the loop would end without a further job if it were stopped now. Only then is its progress
    /// final.
    fn is_end_of_round(&self, caller: &Caller<'_>) -> bool {
        if self.has_listeners.get() {
            return caller.is_last_listener;
        }
        !matches!(caller.activity, Some(Activity::JobSince(_)))
    }

    /// Tells the host's status whether the worker is paused or in a job, and that it is alive.
    fn report_activity(&self, caller: &Caller<'_>, is_in_loop: bool) {
        if laravel::PAUSE_PROPERTIES
            .iter()
            .any(|(class, ..)| *class == caller.class)
        {
            globals()
                .env
                .usage
                .with_record(|record| record.set_activity(caller.activity));
        }
        if let Some(lifecycle) = self.lifecycle.borrow_mut().as_mut() {
            lifecycle.on_heartbeat(is_in_loop, caller.is_quitting);
        }
    }

    /// Logs the change, and stops the worker if it can come back. Returns false if that must be tried again later.
    fn react_to_change(&self, watch: &mut ChangeWatch, worker_loop: Option<Loop>) -> Result<bool> {
        let reaction = watch.choose_reaction(worker_loop)?;
        let message = wording::variables_changed(&watch.linked_path.link, reaction);
        let (Some(worker_loop), Reaction::Restart | Reaction::Exit) = (worker_loop, reaction) else {
            watch.mark_as_needing_restart();
            left_out::log_error(message)?;
            return Ok(true);
        };

        if worker_loop == Loop::Messenger && !self.has_listeners.get() && restart::add_listeners()? {
            self.has_listeners.set(true);
            watch.next_check_ms = 0;
            return Ok(false);
        }
        if reaction == Reaction::Restart && !self.restart.prepare(worker_loop)? {
            return Ok(false);
        }

        left_out::log_error(message)?;
        if let Some(lifecycle) = self.lifecycle.borrow_mut().as_mut() {
            lifecycle.report_exit_for_change(&watch.linked_path);
        }
        worker_loop.stop()?;
        Ok(true)
    }
}

impl ChangeWatch {
    fn choose_reaction(&self, worker_loop: Option<Loop>) -> Result<Reaction> {
        if self.lacks_pcntl {
            return Ok(Reaction::ContinueWithoutPcntl);
        }
        let Some(worker_loop) = worker_loop else {
            return Ok(Reaction::Continue);
        };
        if self.linked_path.link.has_option(NO_RESTART) || !worker_loop.can_stop()? {
            return Ok(Reaction::Continue);
        }
        if self.is_part_of_horizon() && worker_loop == Loop::Laravel {
            return Ok(Reaction::Exit);
        }

        // A command that runs a worker among other things, as `schedule:run` may, would do those things twice.
        let is_only_a_worker =
            self.manual_role.is_queue_worker() || (restart::is_in_outermost_command() && !self.is_retry);
        if is_only_a_worker && self.can_restart() {
            Ok(Reaction::Restart)
        } else {
            Ok(Reaction::Continue)
        }
    }

    fn can_restart(&self) -> bool {
        !self.linked_path.link.has_option(NO_RESTART) && self.script.is_file() && Restart::is_possible()
    }

    fn is_part_of_horizon(&self) -> bool {
        self.manual_role == Role::ManualRestartHorizon
    }

    /// Changes the record to a role that does not stop by itself, so that the status tells the user how to restart this
    /// process.
    fn mark_as_needing_restart(&self) {
        globals().env.usage.with_record(|record| {
            if record.role().picks_up_changes() {
                record.relock_as(self.manual_role);
            }
        });
    }

    /// Returns whether a worker with changed variables waits for a better moment, and keeps track of that wait.
    fn postpones_exit(&mut self, caller: &Caller<'_>) -> bool {
        let checked_ms = now_ms();
        let waiting_since_ms = *self.waiting_since_ms.get_or_insert(checked_ms);
        let waited_ms = checked_ms - waiting_since_ms;
        if !self.must_wait(caller, waited_ms) {
            return false;
        }

        // A pause does not count as waiting, and the worker checks again as soon as it continues.
        if caller.activity == Some(Activity::Paused) {
            self.next_check_ms = 0;
            self.waiting_since_ms = None;
        }
        // Horizon's master has waited too long for a quiet moment, so the status asks the user to restart it.
        if caller.class == laravel::HORIZON_MASTER_CLASS
            && caller.activity.is_none()
            && waited_ms > MAX_IDLE_WAIT_MS
        {
            self.mark_as_needing_restart();
        }
        true
    }

    /// Returns whether an exit would do harm right now.
    fn must_wait(&self, caller: &Caller<'_>, waited_ms: u64) -> bool {
        // The successor of a paused process would not be paused. Only a worker of Horizon may go, because its
        // supervisor keeps the pause, and then starts a successor with the new values.
        if caller.activity == Some(Activity::Paused) {
            let is_worker_of_horizon =
                self.is_part_of_horizon() && caller.class == laravel::QUEUE_WORKER_CLASS;
            return !is_worker_of_horizon;
        }

        // Horizon's master waits for all running jobs before it exits, and no new job is taken meanwhile. So it does
        // not begin to exit during a long job.
        if caller.class == laravel::HORIZON_MASTER_CLASS {
            return self.has_busy_descendant(waited_ms);
        }

        // Horizon does not restart a process again within its cooldown, so an early exit would leave the queue without
        // a worker.
        self.is_part_of_horizon() && now_ms() < self.started_ms + laravel::HORIZON_COOLDOWN_MS
    }

    /// Returns whether a process below this one is paused, or is in a long job.
    fn has_busy_descendant(&self, waited_ms: u64) -> bool {
        // A job counts as long once it has run for half of the time that the master has waited, within `LONG_JOB_SECS`.
        // So a job from before the change always counts as long. But jobs of 5 seconds, for example, stop counting
        // after a wait of 10 seconds, and a steady flow of them cannot put the restart off for ever.
        let long_secs = ((waited_ms / 2_000) as u32).clamp(*LONG_JOB_SECS.start(), *LONG_JOB_SECS.end());

        let processes = Processes::read(&self.source.socket_dir());
        processes.activities.into_iter().any(|(id, activity)| {
            let mut ancestors = cfgstore_os::process_and_ancestors(id);
            let is_busy = match activity {
                Activity::Paused => true,
                Activity::JobSince(secs) => boot_secs().saturating_sub(secs) >= long_secs,
            };
            is_busy && ancestors.any(|ancestor| ancestor == std::process::id())
        })
    }

    /// Checks for a change if that is due, and schedules the next check. Returns true only if two checks in a row have
    /// found one, with the worker's random delay between them.
    fn poll_for_change(&mut self) -> bool {
        if now_ms() < self.next_check_ms {
            return false;
        }

        // An error counts as no change, because a worker with old values is better than a successor that cannot start.
        let is_outdated = self.is_outdated().unwrap_or(false);
        let delay_ms = if is_outdated {
            RandomState::new().hash_one(std::process::id()) % MAX_JITTER_MS
        } else {
            RELOAD_INTERVAL_MS
        };
        self.next_check_ms = now_ms() + delay_ms;

        let was_outdated = self.was_outdated;
        self.was_outdated = is_outdated;
        was_outdated && is_outdated
    }

    /// Returns whether a new process would get other variables. It fails if that process could not read them.
    fn is_outdated(&mut self) -> cfgstore_client::Result<bool> {
        let links = &globals().env.links;
        links.reload_if_due();
        match links.cached.borrow().find_covering(&self.linked_path.path) {
            Some(linked_path) => self.linked_path = linked_path,
            // The link is the parent's `cfgstore.environment`, which this command uses with CFGSTORE_LINK=on. It is not
            // in the file of links, and so has not been removed.
            None if STARTUP_ENV.parent_link.as_ref() == Some(&self.linked_path.link) => {}
            // The link was removed, so a new process would get no variables.
            None => return Ok(true),
        }

        let name: Name = self.linked_path.link.environment().parse()?;
        // The basis is the host's live or saved copy of the store. The overrides are local values that outrank it.
        let basis = self.source.choose_copy(&name)?;
        let overrides = self.source.overrides(&name)?;
        let current_digest = basis.digest(&name, self.is_canary)? ^ overrides.digest();
        if current_digest == self.digest && !globals().env.applied_edits.has_changed() {
            return Ok(false);
        }

        // Make sure that a successor can decrypt and resolve the new values.
        let variables = self.source.variables_in(&basis, &name)?;
        variables
            .overridden_by(&overrides)?
            .resolve(|_name, _is_secret| None)?;
        Ok(true)
    }
}

fn boot_secs() -> u32 {
    (boot_ms() / 1_000) as u32
}

/// Wraps one of [`HOOKED_FUNCTIONS`].
unsafe extern "C" fn call_and_check<const INDEX: usize>(frame: *mut ExecuteData, result: *mut Zval) {
    // SAFETY: the arguments are the engine's.
    unsafe {
        ORIGINALS[INDEX].get()(frame, result);
        let sign = if INDEX < SLEEP_FUNCTIONS {
            Sign::Sleep
        } else {
            Sign::Other
        };
        check(frame, calling_class(frame), sign);
    }
}

unsafe extern "C" fn microtime(frame: *mut ExecuteData, result: *mut Zval) {
    // SAFETY: the arguments are the engine's.
    unsafe { read_clock(&MICROTIME, frame, result) }
}

unsafe extern "C" fn new_date(frame: *mut ExecuteData, result: *mut Zval) {
    // SAFETY: the arguments are the engine's.
    unsafe { read_clock(&NEW_DATE, frame, result) }
}

/// # Safety
/// Only the wrapper of `original` may call this, with its own arguments.
unsafe fn read_clock(original: &OriginalFn<Handler>, frame: *mut ExecuteData, result: *mut Zval) {
    // SAFETY: the caller guarantees all arguments.
    unsafe {
        original.get()(frame, result);
        let (class, worker) = (calling_class(frame), &globals().env.worker);
        if class == MESSENGER_CLASS {
            check(frame, MESSENGER_CLASS, Sign::Clock);
        } else if class == REDIS_CONNECTION_CLASS
            && !worker.readiness.has_come_up()
            && restart::is_about_to_block(frame)
        {
            boundary(|| worker.report_if_come_up(Loop::Laravel, Sign::Blocking));
        }
    }
}

/// Returns the class of a function's caller. Symfony's loop sleeps through a clock, so it is the first outside of that.
///
/// # Safety
/// `frame` must be running.
unsafe fn calling_class<'a>(frame: *mut ExecuteData) -> &'a [u8] {
    // SAFETY: the name of a running class is null or a string.
    let mut callers =
        (1..).map_while(|depth| unsafe { sys::cfg_calling_class(frame, depth).as_ref() }.map(zval::bytes));
    callers
        .find(|class| !class.starts_with(symfony::CLOCK_NAMESPACE))
        .unwrap_or_default()
}

/// Finds out from the call stack what the worker is doing, and lets it look for a change.
///
/// # Safety
/// `frame` must be that of a hooked function, which `class` has called. `sign` says which kind of function.
unsafe fn check(frame: *mut ExecuteData, class: &[u8], sign: Sign) {
    // SAFETY: the caller guarantees the frame, and all names are C strings.
    unsafe {
        let is_before_job = sys::cfg_caller_is(frame, laravel::BEFORE_JOB_METHOD.as_ptr());
        let activity = match laravel::PAUSE_PROPERTIES
            .iter()
            .find(|(pausing_class, ..)| *pausing_class == class)
        {
            // Horizon only looks paused while it waits for its children to end.
            Some(_) if sys::cfg_caller_is(frame, laravel::HORIZON_TERMINATE_METHOD.as_ptr()) => None,
            // The loop's property shows a pause.
            Some((_, property, when_paused))
                if sys::cfg_caller_has(frame, property.as_ptr(), *when_paused) =>
            {
                Some(Activity::Paused)
            }
            // The loop is about to run a job: its method has got an object, and not null.
            Some(_) if is_before_job && sys::cfg_caller_got_object(frame) => {
                Some(Activity::JobSince(boot_secs()))
            }
            _ => None,
        };
        let is_quitting = class == laravel::QUEUE_WORKER_CLASS
            && laravel::QUIT_PROPERTIES
                .iter()
                .any(|name| sys::cfg_caller_has(frame, name.as_ptr(), true));

        let is_listener = restart::sys::cfg_caller_is_own_code(frame);
        let is_last_listener = is_listener && restart::sys::cfg_first_argument(frame).is_null();
        let sign = match activity {
            Some(Activity::Paused) => Sign::Pause,
            _ if is_before_job => Sign::BeforeJob,
            _ if is_listener => Sign::Other,
            _ => sign,
        };

        if !cfg_has_exception() {
            boundary(|| {
                globals().env.worker.on_hooked_call(&Caller {
                    class,
                    activity,
                    is_quitting,
                    is_last_listener,
                    sign,
                })
            });
        }
    }
}
