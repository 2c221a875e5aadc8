//! Virtual time. The world's clock counts milliseconds from the beginning of the simulation. Each machine has
//! a clock of its own, which may run a little faster or slower, and a date that may be wrong.

use std::cell::Cell;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::{Duration, Instant};

/// Monotonic time and wall-clock time at the start of the simulation.
const MONOTONIC_ORIGIN: Duration = Duration::from_secs(1_000_000);
const DATE_ORIGIN: Duration = Duration::from_secs(1_700_000_000);

/// The time slice of the machine that is currently running.
#[derive(Clone, Copy)]
pub(super) struct Turn {
    pub(super) host: usize,
    /// World time at the beginning of the turn.
    pub(super) world_ms: u64,
    /// Time of the machine at the beginning of the turn.
    pub(super) local_ms: u64,
    /// How far its date is ahead, in milliseconds.
    pub(super) date_ahead_ms: i64,
    /// Maximum sync latency of the machine's disk.
    pub(super) sync_ms: u64,
}

thread_local! {
    static TURN: Cell<Option<Turn>> = const { Cell::new(None) };
    /// Whether the machine's runtime is running. Its clock then provides the time, which advances during the
    /// turn.
    static IN_RUNTIME: Cell<bool> = const { Cell::new(false) };
    /// The instant at which machines' clocks show 0 milliseconds.
    static ORIGIN: Cell<Option<Instant>> = const { Cell::new(None) };
    /// Whether the current process has failed. Its further actions are then ignored.
    static DEAD: Cell<bool> = const { Cell::new(false) };
}

/// World time of the last turn, for the watchdog thread.
static PROGRESS: AtomicU64 = AtomicU64::new(0);

/// Returns the world time of the last turn. Any thread may call this.
pub(super) fn progress() -> u64 {
    PROGRESS.load(Relaxed)
}

/// Begins virtual time on this thread.
pub(super) fn begin() {
    take_world_turn(0);
    ORIGIN.set(Some(Instant::now()));
}

/// Returns whether this thread simulates.
pub(super) fn is_running() -> bool {
    TURN.get().is_some()
}

/// Switches to the world's clock, for code that runs outside any machine.
pub(super) fn take_world_turn(world_ms: u64) {
    PROGRESS.store(world_ms, Relaxed);
    take_turn(Turn {
        host: usize::MAX,
        world_ms,
        local_ms: world_ms,
        date_ahead_ms: 0,
        sync_ms: 0,
    });
}

pub(super) fn take_turn(turn: Turn) {
    TURN.set(Some(turn));
    DEAD.set(false);
}

pub(super) fn turn() -> Option<Turn> {
    TURN.get()
}

/// Marks the current process as failed.
pub(super) fn die() {
    DEAD.set(true);
}

pub(super) fn is_dead() -> bool {
    DEAD.get()
}

/// Returns the instant at which a machine's clock shows this time.
pub(super) fn instant(local_ms: u64) -> tokio::time::Instant {
    let origin = ORIGIN.get().expect("the simulation has begun");
    (origin + Duration::from_millis(local_ms)).into()
}

pub(super) fn set_in_runtime(in_runtime: bool) {
    IN_RUNTIME.set(in_runtime);
}

/// Returns the elapsed time on the current machine's clock.
fn local() -> Option<Duration> {
    let turn = TURN.get()?;
    // A paused tokio clock does not read the system clock. Clearing the flag prevents infinite recursion if
    // that ever changes.
    if IN_RUNTIME.replace(false) {
        let now = tokio::time::Instant::now().into_std();
        IN_RUNTIME.set(true);
        return Some(now - ORIGIN.get()?);
    }
    Some(Duration::from_millis(turn.local_ms))
}

/// Monotonic time of the machine whose turn it is; `None` on a thread that does not simulate.
pub(super) fn monotonic() -> Option<Duration> {
    Some(MONOTONIC_ORIGIN + local()?)
}

/// Returns the current machine's wall-clock time since the Unix epoch.
pub(super) fn wall() -> Option<Duration> {
    let ahead = TURN.get()?.date_ahead_ms;
    let date = DATE_ORIGIN + local()?;
    let change = Duration::from_millis(ahead.unsigned_abs());
    Some(if ahead < 0 {
        date.saturating_sub(change)
    } else {
        date + change
    })
}

/// Returns the world time, including the elapsed part of the current turn.
pub(super) fn world_ms() -> u64 {
    let Some(turn) = TURN.get() else { return 0 };
    let local_ms = local().map_or(0, |local| local.as_millis() as u64);
    turn.world_ms + local_ms.saturating_sub(turn.local_ms)
}
