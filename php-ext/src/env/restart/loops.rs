//! Stops the loop of Laravel, Horizon or Messenger in good order, and tells whether it is about to stop anyway.

use std::ffi::CStr;

use cfgstore_links::frameworks::laravel::{self, HORIZON_MASTER_CLASS, QUEUE_WORKER_CLASS};
use cfgstore_links::frameworks::symfony;
use libc::SIGTERM;

use super::sys::{self, Variable, call_with_loop, number_in};
use crate::engine::protect;
use crate::failure::Result;

pub const MESSENGER_CLASS: &[u8] = symfony::WORKER_LOOP_CLASSES[0];
/// Both frameworks run each command through this method.
const RUN_COMMAND: (&[u8], &CStr) = (br"Symfony\Component\Console\Command\Command", c"run");

const DISPATCH_SIGNALS: &CStr =
    c"static fn () => function_exists('pcntl_signal_dispatch') && pcntl_signal_dispatch()";
const CALL_SIGTERM_HANDLER: &CStr =
    c"static fn () => pcntl_signal_get_handler(SIGTERM)(SIGTERM, ['signo' => SIGTERM, 'errno' => 0, 'code' => 0])";
const CALL_STOP: &CStr = c"static fn ($worker) => $worker->stop()";
/// The listeners have the worker's scope, so that their call of a hooked function counts as one from the loop. Only the
/// last one passes no argument. Since Symfony 8.2, only a scoped dispatcher may get further listeners.
const ADD_LISTENERS: &CStr = cr"static fn ($worker) => Closure::bind(function () {
    try {
        if (class_exists($scoped = Symfony\Component\EventDispatcher\ScopedEventDispatcher::class)) {
            $this->eventDispatcher = new $scoped($this->eventDispatcher);
        }
        $event = Symfony\Component\Messenger\Event\WorkerMessageReceivedEvent::class;
        $this->eventDispatcher->addListener($event, static function () { return microtime(true); });
        $event = Symfony\Component\Messenger\Event\WorkerRunningEvent::class;
        $this->eventDispatcher->addListener($event, static function () { return microtime(); }, PHP_INT_MIN);
        return true;
    } catch (Throwable) {
        return false;
    }
}, $worker, Symfony\Component\Messenger\Worker::class)()";

/// The main loop of a queue worker.
#[derive(Clone, Copy, PartialEq)]
pub enum Loop {
    Laravel,
    HorizonMaster,
    Messenger,
}

impl Loop {
    /// Returns the loop that a class belongs to. Such a class calls the hooked functions only outside of a job.
    pub fn of(class: &[u8]) -> Option<Loop> {
        match class {
            QUEUE_WORKER_CLASS => Some(Loop::Laravel),
            HORIZON_MASTER_CLASS => Some(Loop::HorizonMaster),
            _ if symfony::WORKER_LOOP_CLASSES.contains(&class) => Some(Loop::Messenger),
            _ => None,
        }
    }

    fn class(self) -> &'static [u8] {
        match self {
            Loop::Laravel => QUEUE_WORKER_CLASS,
            Loop::HorizonMaster => HORIZON_MASTER_CLASS,
            Loop::Messenger => MESSENGER_CLASS,
        }
    }

    pub fn can_stop(self) -> Result<bool> {
        if self == Loop::Messenger {
            return Ok(true);
        }
        protect(|| sys::cfg_handles_signal(SIGTERM))
    }

    /// Messenger needs no signal, and has no handler if a web request has compiled its container.
    pub fn stop(self) -> Result {
        let code = if self == Loop::Messenger {
            CALL_STOP
        } else {
            CALL_SIGTERM_HANDLER
        };
        call_with_loop(self.class(), code).map(drop)
    }

    /// Runs the handlers of the signals that pcntl has queued.
    pub fn dispatch_signals(self) -> Result {
        call_with_loop(self.class(), DISPATCH_SIGNALS).map(drop)
    }

    /// Returns whether the loop has a reason of its own to end or to pause, which its successor would not find again.
    pub fn is_stopping(self) -> bool {
        let is_set = |name: &CStr| number_in(self.class(), name).is_some_and(|value| value > 0.0);
        match self {
            Loop::Laravel => {
                laravel::QUIT_PROPERTIES.into_iter().any(is_set) || is_set(c"paused") || has_done_max_jobs()
            }
            Loop::HorizonMaster => {
                is_set(c"pendingSignals") || number_in(self.class(), c"working") == Some(0.0)
            }
            Loop::Messenger => is_set(c"shouldStop"),
        }
    }
}

/// Returns a limit among the options of Laravel's loop, unless that is off.
pub fn laravel_limit(name: &CStr) -> Option<f64> {
    let options = Variable::of(QUEUE_WORKER_CLASS, c"options")?;
    options.property(name)?.number().filter(|limit| *limit > 0.0)
}

pub fn has_done_max_jobs() -> bool {
    let done = number_in(QUEUE_WORKER_CLASS, c"jobsProcessed").unwrap_or_default();
    laravel_limit(c"maxJobs").is_some_and(|limit| done >= limit)
}

/// Adds two listeners to Messenger. One runs before each message. The *last* one runs after all others at the end of a
/// round, when each has had its chance to stop the worker. Returns false if the worker takes no listeners.
pub fn add_listeners() -> Result<bool> {
    call_with_loop(MESSENGER_CLASS, ADD_LISTENERS)
}

/// Returns whether the loop runs directly in the console's command, and not in one that another command has called.
pub fn is_in_outermost_command() -> bool {
    sys::count_calls(RUN_COMMAND.0, RUN_COMMAND.1) == 1
}
