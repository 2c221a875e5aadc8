//! One term in which this member leads, and the time for which it has really run in it.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use cfgstore_common::IgnorePoison;
use cfgstore_replica::{Mandate, Member};
use tokio::task::JoinHandle;
use tokio::time::Instant;

use crate::context::term::bind_to_term;

/// If either clock moves by more than this between two observations, the leader has not run meanwhile.
const MAX_GAP: Duration = Duration::from_secs(5);

/// The condition of this member at one moment.
#[derive(Clone, Copy)]
pub(super) struct Observation {
    /// `None` unless this member leads.
    pub mandate: Option<Mandate>,
    pub accepts_writes: bool,
    pub unix_ms: u64,
}

impl Observation {
    pub fn of(member: &Member) -> Observation {
        Observation {
            mandate: member.mandate(),
            accepts_writes: member.state().alarms().is_empty() && !member.is_stalled(),
            unix_ms: cfgstore_os::now_unix_ms(),
        }
    }
}

pub(super) type Observer = Arc<dyn Fn() -> Observation + Send + Sync>;

/// The leader's clocks at one moment. A task that measures somebody's silence must take all of them from one such
/// value, because the process can be paused between two readings.
#[derive(Clone, Copy)]
pub(crate) struct LeaderTime {
    pub instant: Instant,
    pub unix_ms: u64,
    /// For how long the leader has run and accepted writes without an interruption. A pause of the process or its
    /// machine, a step of the wall clock, an alarm and a stall each set it back to zero.
    pub running: Duration,
}

/// A term in which this member leads. Clones share its clock.
#[derive(Clone)]
pub(crate) struct Term {
    pub(super) mandate: Mandate,
    observer: Observer,
    last_reading: Arc<Mutex<LeaderTime>>,
}

impl Term {
    pub(super) fn begin(mandate: Mandate, observer: Observer) -> Term {
        let start = LeaderTime {
            unix_ms: observer().unix_ms,
            instant: Instant::now(),
            running: Duration::ZERO,
        };
        Term {
            mandate,
            observer,
            last_reading: Arc::new(Mutex::new(start)),
        }
    }

    /// Returns whether this member still leads in this term.
    pub fn is_current(&self) -> bool {
        (self.observer)().mandate == Some(self.mandate)
    }

    /// Reads the clocks. The runner does so several times a second, so a long gap between two readings is a pause.
    pub fn time(&self) -> LeaderTime {
        let observed = (self.observer)();
        let instant = Instant::now();
        let mut last = self.last_reading.lock().ignore_poison();

        // The monotonic clock may stand still while a machine is suspended. Only the wall clock then shows the pause.
        let gap = instant - last.instant;
        let wall_gap = Duration::from_millis(observed.unix_ms.abs_diff(last.unix_ms));
        let was_paused = gap.max(wall_gap) > MAX_GAP;
        let is_serving = observed.mandate == Some(self.mandate) && observed.accepts_writes;

        let running = if is_serving && !was_paused {
            last.running + gap
        } else {
            Duration::ZERO
        };
        *last = LeaderTime {
            instant,
            unix_ms: observed.unix_ms,
            running,
        };
        *last
    }

    /// Runs `work` beside the task's rounds, with its writes bound to this term. Those of `tokio::spawn` are not.
    pub fn spawn(&self, work: impl Future<Output = ()> + Send + 'static) -> JoinHandle<()> {
        tokio::spawn(bind_to_term(self.mandate, work))
    }
}
