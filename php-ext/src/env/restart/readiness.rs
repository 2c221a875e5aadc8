//! Tells when a worker has *come up*: its queue has answered, or its loop has chosen not to ask, as during a pause or
//! in maintenance mode. To have reached the loop is not enough, because that connects only when it first asks.

use std::cell::Cell;
use std::ffi::CStr;

use cfgstore_links::frameworks::laravel::{HORIZON_MASTER_CLASS, QUEUE_WORKER_CLASS};

use ext_php_rs::zend::ExecuteData;

use super::loops::Loop;
use super::sys::{Variable, cfg_first_argument, count_calls};
use crate::engine::zval;

/// Laravel asks its queue in this method, and sleeps there only after an exception.
const NEXT_JOB_METHOD: &CStr = c"getNextJob";
/// This class reads the clock before each command to Redis, in a method whose first argument is the command.
pub const REDIS_CONNECTION_CLASS: &[u8] = br"Illuminate\Redis\Connections\Connection";
/// This method asks Redis for a job. If the answer is that there is none, it may wait for one without a limit.
const REDIS_NEXT_JOB: (&[u8], &CStr) = (br"Illuminate\Queue\RedisQueue", c"retrieveNextJob");

/// The call with which a loop has given a sign of life.
#[derive(Clone, Copy, PartialEq)]
pub enum Sign {
    Sleep,
    /// The loop is paused.
    Pause,
    /// Laravel has asked its queue, and is about to run the job, if it has got one.
    BeforeJob,
    /// Laravel has found its queue in Redis empty, and waits there for a job.
    Blocking,
    /// Messenger has read the clock, as it does before it asks its queue. Without our listeners, a busy one may give no
    /// further sign, so this is `Other` then.
    Clock,
    Other,
}

/// What the signs of a worker's loop have shown so far.
#[derive(Default)]
pub struct Readiness {
    has_come_up: Cell<bool>,
    /// Whether Laravel's queue has failed in this round of the loop, which ends with a sleep.
    has_queue_failed: Cell<bool>,
    has_earlier_sign: Cell<bool>,
}

impl Readiness {
    pub fn has_come_up(&self) -> bool {
        self.has_come_up.get()
    }

    /// Judges a sign from a loop that has not come up before, and is not about to give up. Returns whether it has now.
    pub fn on_sign(&self, worker_loop: Loop, sign: Sign) -> bool {
        let has_earlier_sign = self.has_earlier_sign.replace(true);
        self.has_come_up.set(match (worker_loop, sign) {
            (_, Sign::Pause | Sign::Blocking) => true,
            (Loop::Laravel, Sign::Sleep) if count_calls(QUEUE_WORKER_CLASS, NEXT_JOB_METHOD) > 0 => {
                self.has_queue_failed.set(true);
                false
            }
            (Loop::Laravel, Sign::Sleep) => !self.has_queue_failed.take(),
            (Loop::Laravel, _) => sign == Sign::BeforeJob && !self.has_queue_failed.get(),
            (Loop::Messenger, _) => sign != Sign::Clock,
            // One of its workers speaks for the master, unless it has none. It sleeps once before it starts them.
            (Loop::HorizonMaster, _) => has_earlier_sign && count_supervisors() == Some(0.0),
        });
        self.has_come_up()
    }
}

/// Returns whether a reading of the clock is a [`Sign::Blocking`].
///
/// # Safety
/// `frame` must be running, and a method of [`REDIS_CONNECTION_CLASS`] must have called it.
pub unsafe fn is_about_to_block(frame: *mut ExecuteData) -> bool {
    // SAFETY: the caller guarantees both frames, which own their arguments.
    let command = unsafe { cfg_first_argument((*frame).prev_execute_data).as_ref() };
    command
        .and_then(zval::as_string)
        .is_some_and(|name| zval::bytes(name) == b"blpop")
        && count_calls(REDIS_NEXT_JOB.0, REDIS_NEXT_JOB.1) > 0
}

fn count_supervisors() -> Option<f64> {
    let collection = Variable::of(HORIZON_MASTER_CLASS, c"supervisors")?;
    collection.property(c"items")?.number()
}
