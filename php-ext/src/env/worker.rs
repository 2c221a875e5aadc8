//! Ends a queue worker between two jobs once its variables have changed, so that its supervisor starts it again.
//!
//! The agent may not signal another user's process, and a signal from outside would cut a job's `sleep()` short. So
//! the process checks the mirror itself, in the functions that the frameworks' loops call, and raises SIGTERM there.

use std::cell::{Cell, RefCell};
use std::ffi::CStr;
use std::hash::{BuildHasher, RandomState};
use std::ops::RangeInclusive;
use std::rc::Rc;
use std::sync::Once;
use std::time::Duration;

use cfgstore_client::Options;
use cfgstore_client::blocking::Mode;
use cfgstore_client::environment::Name;
use cfgstore_link_usage::{Activity, Records};
use cfgstore_links::file::CHECK_EVERY_MS;
use cfgstore_links::frameworks::{self, laravel, symfony};
use cfgstore_links::{Command, NO_RESTART, Place, Role, log_line};
use cfgstore_local::Source;
use cfgstore_mirror::boot_ms;
use ext_php_rs::types::Zval;
use ext_php_rs::zend::ExecuteData;

use super::declared::Variant;
use super::facts::AT_START;
use super::hooks::Original;
use super::left_out;
use super::succession::{self, PROOF_MS, Succession};
use super::sys::{self, Handler};
use crate::engine::sys::cfg_has_exception;
use crate::engine::{protect, zval};
use crate::failure::{Result, boundary};
use crate::module::globals;
use crate::read::now_ms;

/// Each worker waits for a random part of this time, so that they do not all boot at once.
const STAGGER_MS: u64 = 3_000;
/// Horizon takes no new job while it stops, so it waits for the end of jobs that have run for this long.
const LONG_JOB_SECS: RangeInclusive<u32> = 2..=30;
/// A busy Horizon may always have such a job.
const MAX_QUIET_WAIT_MS: u64 = 600_000;
const TIMEOUT: Duration = Duration::from_secs(1);

/// The classes that call [`FUNCTIONS`] only outside of a job, and stop in good order on SIGTERM.
const LOOPS: [&[&[u8]]; 2] = [&laravel::WORKER_LOOPS, &symfony::WORKER_LOOPS];
/// An idle loop calls one of the first two, and a busy one the others.
const FUNCTIONS: [(&CStr, Handler); 4] = [
    (c"sleep", check_after::<0>),
    (c"usleep", check_after::<1>),
    (c"pcntl_alarm", check_after::<2>),
    (c"pcntl_signal_dispatch", check_after::<3>),
];
static ORIGINALS: [Original<Handler>; FUNCTIONS.len()] = [const { Original::new() }; FUNCTIONS.len()];

#[derive(Default)]
pub struct Worker {
    /// `None` outside of commands, and once the change was handled.
    watch: Cell<Option<Box<Watch>>>,
    /// `None` if nobody expects a successor.
    succession: RefCell<Option<Succession>>,
}

struct Watch {
    place: Rc<Place>,
    /// The script's own store may be pinned, and must not move.
    source: Source,
    digest: u64,
    /// Whether it has started with the candidates of a release. Otherwise only a publication restarts it.
    is_canary: bool,
    next_check_ms: u64,
    has_waited: bool,
    /// Whether calls outside of [`LOOPS`] are ignored.
    is_recognised: bool,
    /// What it is if it does not stop.
    role: Role,
    started_ms: u64,
    due_since_ms: Option<u64>,
    lacks_pcntl: bool,
    /// Whether it should stop by itself, but its record does not say so yet.
    is_unproven: bool,
}

/// The code that has called one of [`FUNCTIONS`].
struct Caller<'a> {
    class: &'a [u8],
    activity: Option<Activity>,
    is_quitting: bool,
}

impl Worker {
    pub fn watch(&self, place: &Rc<Place>, command: &Command, variant: &Variant, role: Role) -> Result {
        let store = &globals().registry.default_scope()?.store;
        let options = Options {
            call_timeout: TIMEOUT,
            ..store.source().options().clone()
        };
        self.watch.set(Some(Box::new(Watch {
            place: place.clone(),
            source: Source::with_options(options, Mode::NoThread)?,
            digest: variant.digest,
            is_canary: !variant.canaries.is_empty(),
            next_check_ms: now_ms() + CHECK_EVERY_MS,
            has_waited: false,
            is_recognised: frameworks::follows_changes(command),
            role: Role::of(command, &AT_START),
            started_ms: now_ms(),
            due_since_ms: None,
            lacks_pcntl: role == Role::WithoutPcntl,
            is_unproven: role == Role::Worker && Role::of(command, &AT_START) == Role::StayingMessenger,
        })));
        self.succession
            .replace(Succession::begin(&place.link, command, role));

        static WRAP: Once = Once::new();
        WRAP.call_once(|| {
            for (original, (name, wrapper)) in ORIGINALS.iter().zip(FUNCTIONS) {
                // SAFETY: this happens once, and the name is a C string.
                unsafe { original.wrap(sys::cfg_function_handler(name.as_ptr()), wrapper) };
            }
        });
        Ok(())
    }

    /// Must precede the end of the process's record.
    #[cold]
    pub fn end_command(&self) {
        if let Some(succession) = self.succession.take() {
            succession.end();
        }
    }

    fn check(&self, caller: &Caller<'_>) -> Result {
        let is_in_loop = LOOPS.iter().any(|it| it.contains(&caller.class));
        if laravel::PAUSES.iter().any(|it| it.0 == caller.class) {
            globals()
                .env
                .usage
                .with_record(|it| it.set_activity(caller.activity));
        }
        if let Some(succession) = self.succession.borrow_mut().as_mut() {
            succession.observe(is_in_loop, caller.is_quitting);
        }

        let Some(mut watch) = self.watch.take() else {
            return Ok(());
        };
        watch.vouch_for_horizon(caller);
        if watch.is_unproven && is_in_loop && protect(|| sys::cfg_handles_sigterm())? {
            watch.is_unproven = false;
            globals()
                .env
                .usage
                .with_record(|record| record.renew(Role::Worker));
        }
        watch.is_recognised |= is_in_loop;
        if watch.is_recognised != is_in_loop || !watch.is_due() {
            self.watch.set(Some(watch));
            return Ok(());
        }
        let waited_ms = now_ms() - *watch.due_since_ms.get_or_insert_with(now_ms);
        if watch.must_wait(caller, waited_ms) {
            if caller.activity == Some(Activity::Paused) {
                (watch.next_check_ms, watch.due_since_ms) = (0, None);
            }
            if caller.class == laravel::HORIZON_LOOP
                && caller.activity.is_none()
                && waited_ms > MAX_QUIET_WAIT_MS
            {
                watch.ask_for_restart();
            }
            self.watch.set(Some(watch));
            return Ok(());
        }
        let stops =
            is_in_loop && !watch.place.link.has(NO_RESTART) && protect(|| sys::cfg_handles_sigterm())?;
        let outcome = match stops {
            true => "stops, so that its supervisor starts it with the new ones",
            false if watch.lacks_pcntl => {
                "keeps the old ones until you restart it, because its PHP lacks pcntl"
            }
            false => "keeps the old ones until you restart it",
        };
        let (name, id) = (watch.place.link.environment(), std::process::id());
        left_out::write(log_line(
            &format!("the variables of {name} have changed; process {id} {outcome}"),
            "",
        ))?;
        if stops {
            if let Some(succession) = self.succession.borrow_mut().as_mut() {
                succession.leave(&watch.place);
            }
            // SAFETY: pcntl's handler only queues the signal.
            unsafe { libc::raise(libc::SIGTERM) };
        } else {
            watch.ask_for_restart();
        }
        Ok(())
    }
}

impl Watch {
    fn vouch_for_horizon(&self, caller: &Caller<'_>) {
        let is_its_worker = self.role == Role::StayingHorizon && caller.class == laravel::QUEUE_LOOP;
        if is_its_worker && !caller.is_quitting && now_ms() >= self.started_ms + PROOF_MS {
            static CONFIRMED: Once = Once::new();
            CONFIRMED.call_once(succession::confirm_master);
        }
    }

    /// Makes the status name the command that restarts this process.
    fn ask_for_restart(&self) {
        globals().env.usage.with_record(|it| {
            if it.role().follows_changes() {
                it.renew(self.role);
            }
        });
    }

    /// A successor would not be paused, and Horizon's would not start before the end of the longest job.
    fn must_wait(&self, caller: &Caller<'_>, waited_ms: u64) -> bool {
        // A job from before the change stays long, whereas a steady flow of slow ones cannot put the restart off for ever.
        let long_secs = ((waited_ms / 2_000) as u32).clamp(*LONG_JOB_SECS.start(), *LONG_JOB_SECS.end());
        let has_occupied_child = || {
            let records = Records::read(&self.source.socket_dir()).unwrap_or_default();
            records.activities.into_iter().any(|(id, activity)| {
                let mut ancestors = cfgstore_os::lineage(id);
                !matches!(activity, Activity::JobSince(secs) if boot_secs().saturating_sub(secs) < long_secs)
                    && ancestors.any(|it| it == std::process::id())
            })
        };
        match caller.class {
            // Its supervisor keeps the pause, and then starts a successor with the new values.
            laravel::QUEUE_LOOP if caller.activity == Some(Activity::Paused) => {
                self.role != Role::StayingHorizon
            }
            _ if caller.activity == Some(Activity::Paused) => true,
            laravel::HORIZON_LOOP => has_occupied_child(),
            _ => {
                self.role == Role::StayingHorizon && now_ms() < self.started_ms + laravel::HORIZON_COOLDOWN_MS
            }
        }
    }

    fn is_due(&mut self) -> bool {
        if now_ms() < self.next_check_ms {
            return false;
        }
        // A worker with old values is better than a successor that cannot start.
        let is_outdated = self.is_outdated().unwrap_or(false);
        let stagger_ms = is_outdated.then(|| RandomState::new().hash_one(std::process::id()) % STAGGER_MS);
        self.next_check_ms = now_ms() + stagger_ms.unwrap_or(CHECK_EVERY_MS);
        std::mem::replace(&mut self.has_waited, is_outdated) && is_outdated
    }

    fn is_outdated(&mut self) -> cfgstore_client::Result<bool> {
        let links = &globals().env.links;
        links.refresh();
        match links.known.borrow().covering(&self.place.path) {
            Some(place) => self.place = place,
            // With CFGSTORE_LINK=on, it has the setting of its parent, which no change of the file ends.
            None if AT_START.parent_link.as_ref() == Some(&self.place.link) => {}
            None => return Ok(true),
        }
        let name: Name = self.place.link.environment().parse()?;
        let (basis, overrides) = (self.source.basis_of(&name)?, self.source.overrides(&name)?);
        if basis.digest(&name, self.is_canary)? ^ overrides.digest() == self.digest {
            return Ok(false);
        }
        let variables = self.source.variables_in(&basis, &name)?;
        variables
            .overridden_by(&overrides)?
            .resolve(|_, _| None)
            .map(|_| true)
    }
}

fn boot_secs() -> u32 {
    (boot_ms() / 1_000) as u32
}

unsafe extern "C" fn check_after<const INDEX: usize>(frame: *mut ExecuteData, result: *mut Zval) {
    // SAFETY: the arguments are the engine's, and the name of a running class is null or a string.
    unsafe {
        ORIGINALS[INDEX].get()(frame, result);
        let mut callers =
            (1..).map_while(|depth| sys::cfg_calling_class(frame, depth).as_ref().map(zval::bytes));
        let class = callers
            .find(|it| !it.starts_with(symfony::CLOCK_NAMESPACE))
            .unwrap_or_default();
        let activity = match laravel::PAUSES.iter().find(|it| it.0 == class) {
            Some(_) if sys::cfg_caller_is(frame, laravel::HORIZON_ENDING.as_ptr()) => None,
            Some((_, name, value)) if sys::cfg_caller_has(frame, name.as_ptr(), *value) => {
                Some(Activity::Paused)
            }
            Some(_)
                if sys::cfg_caller_is(frame, laravel::BEFORE_JOB.as_ptr())
                    && sys::cfg_caller_got_object(frame) =>
            {
                Some(Activity::JobSince(boot_secs()))
            }
            _ => None,
        };
        let is_quitting = class == laravel::QUEUE_LOOP
            && laravel::QUITTING
                .iter()
                .any(|name| sys::cfg_caller_has(frame, name.as_ptr(), true));
        if !cfg_has_exception() {
            boundary(|| {
                globals().env.worker.check(&Caller {
                    class,
                    activity,
                    is_quitting,
                })
            });
        }
    }
}
