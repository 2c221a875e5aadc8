//! Keeps the signals that reach a worker while it restarts.
//!
//! | phase | a stop | another signal, such as a pause |
//! |---|---|---|
//! | The worker ends. | is passed on, and cancels the restart | is recorded |
//! | PHP shuts down, and starts again. | is blocked | is blocked |
//! | The application boots. | ends the process, which has no job yet | is blocked until it has a handler |
//! | The successor runs. | is passed on, and rules out another attempt | is passed on |
//! | It has failed, and pauses. | ends the process | is blocked |
//!
//! Blocking would not do for the first phase: `pcntl_signal()` unblocks its signal, and children inherit the mask. Only
//! signals that the application handles are kept. The others have their usual effect throughout.

use std::ffi::{c_int, c_void};
use std::sync::atomic::{AtomicBool, AtomicU32, AtomicUsize, Ordering};
use std::sync::{Mutex, MutexGuard, Once, PoisonError};
use std::{mem, ptr};

use ext_php_rs::types::Zval;
use ext_php_rs::zend::ExecuteData;
use libc::{SIGCONT, SIGHUP, SIGINT, SIGQUIT, SIGTERM, SIGUSR1, SIGUSR2};

use super::sys::{self, RequestShutdown};
use crate::engine::protect;
use crate::env::hooks::OriginalFn;
use crate::env::sys::{Handler, cfg_function_handler};
use crate::failure::Result;

const STOP_SIGNALS: [c_int; 4] = [SIGHUP, SIGINT, SIGQUIT, SIGTERM];
const ALL_SIGNALS: [c_int; 7] = [SIGHUP, SIGINT, SIGQUIT, SIGTERM, SIGUSR1, SIGUSR2, SIGCONT];

type SignalHandler = extern "C" fn(c_int, *mut libc::siginfo_t, *mut c_void);

/// The process that records signals, or 0. Its forked children do not.
static RECORDING_PROCESS: AtomicU32 = AtomicU32::new(0);
/// One bit for each recorded signal.
static RECEIVED: AtomicU32 = AtomicU32::new(0);
/// One bit for each signal that is still blocked since the exec.
static STILL_BLOCKED: AtomicU32 = AtomicU32::new(0);
/// The signals that are being recorded, with the application's action for each.
static REPLACED: Mutex<Vec<(c_int, libc::sigaction)>> = Mutex::new(Vec::new());
/// The handlers of those actions by signal, in a form that a signal handler may read.
static REPLACED_HANDLERS: [AtomicUsize; 32] = [const { AtomicUsize::new(libc::SIG_DFL) }; 32];
/// Whether the application also gets the recorded stops.
static PASSES_STOPS_ON: AtomicBool = AtomicBool::new(false);

/// Whether the application's handlers of stops are always wrapped, so that [`has_seen_stop`] knows of each.
static WATCHES_STOPS: AtomicBool = AtomicBool::new(false);
static HAS_SEEN_STOP: AtomicBool = AtomicBool::new(false);

static PCNTL_SIGNAL: OriginalFn<Handler> = OriginalFn::new();
static PCNTL_SHUTDOWN: OriginalFn<RequestShutdown> = OriginalFn::new();

/// Lists the signals that this process ignores, among those for which the engine or a worker installs a handler.
pub fn ignored() -> Vec<c_int> {
    let is_ignored = |signal: &c_int| replace_action(*signal, None).sa_sigaction == libc::SIG_IGN;
    ALL_SIGNALS.into_iter().filter(is_ignored).collect()
}

/// Lists the signals for which the application has a handler.
pub fn handled() -> Result<Vec<c_int>> {
    let flags = protect(|| ALL_SIGNALS.map(|signal| sys::cfg_handles_signal(signal)))?;
    let signals = ALL_SIGNALS.into_iter().zip(flags);
    Ok(Vec::from_iter(
        signals
            .filter(|(_, is_handled)| *is_handled)
            .map(|(signal, _)| signal),
    ))
}

/// Records these signals instead of passing them to the application, and also those that get a handler later.
pub fn start_recording(signals: &[c_int]) {
    wrap_pcntl();
    RECORDING_PROCESS.store(std::process::id(), Ordering::SeqCst);
    signals.iter().copied().for_each(record);
}

/// Lets the application see the recorded stops from now on, because it may react to one by ending sooner.
pub fn pass_stops_on() {
    PASSES_STOPS_ON.store(true, Ordering::SeqCst);
}

/// Gives the application its handlers back, and the signals that have arrived meanwhile.
pub fn stop_recording() {
    replaced().retain(|(signal, action)| {
        if !is_watched(*signal) {
            replace_action(*signal, Some(action));
        }
        is_watched(*signal)
    });
    RECORDING_PROCESS.store(0, Ordering::SeqCst);
    raise_received();
}

/// Notices each stop from now on. Laravel's loop ends in the same way for a stop as for a lost connection.
pub fn watch_stops() {
    WATCHES_STOPS.store(true, Ordering::SeqCst);
}

fn is_watched(signal: c_int) -> bool {
    WATCHES_STOPS.load(Ordering::SeqCst) && STOP_SIGNALS.contains(&signal)
}

pub fn has_seen_stop() -> bool {
    HAS_SEEN_STOP.load(Ordering::SeqCst)
}

/// Adds the stops that end a process even if it has no handler for them.
pub fn with_stops(handled: &[c_int]) -> Vec<c_int> {
    let is_stop = |signal: &c_int| STOP_SIGNALS.contains(signal) && !super::was_ignored_at_start(*signal);
    Vec::from_iter(
        ALL_SIGNALS
            .into_iter()
            .filter(|signal| handled.contains(signal) || is_stop(signal)),
    )
}

pub fn block(signals: &[c_int]) {
    for signal in signals {
        set_blocked(*signal, libc::SIG_BLOCK);
    }
}

/// Lets the stops among these signals end the process, and keeps the others for its next attempt.
pub fn begin_pause(signals: &[c_int]) {
    block(signals);
    block_for_exec();
    resume_after_exec(signals);
}

/// Turns the recorded signals into blocked ones, which outlast an exec. Returns whether a stop is among them.
pub fn block_for_exec() -> bool {
    for (signal, _) in replaced().iter() {
        set_blocked(*signal, libc::SIG_BLOCK);
    }
    raise_received();

    // SAFETY: zeros are a valid set. The alarm of a job's time limit, or of a keepalive, would kill the successor.
    unsafe {
        libc::alarm(0);
        let mut pending: libc::sigset_t = mem::zeroed();
        libc::sigpending(&raw mut pending);
        STOP_SIGNALS
            .into_iter()
            .any(|signal| libc::sigismember(&raw const pending, signal) == 1)
    }
}

/// Lists the signals that [`block_for_exec`] blocks.
pub fn recorded() -> Vec<c_int> {
    replaced().iter().map(|(signal, _)| *signal).collect()
}

/// Takes over the signals that the predecessor has blocked. It must run at module startup.
pub fn resume_after_exec(blocked: &[c_int]) {
    wrap_pcntl();
    for signal in ALL_SIGNALS.into_iter().filter(|signal| blocked.contains(signal)) {
        if STOP_SIGNALS.contains(&signal) {
            // The default action would not do, because the kernel drops it for a container's process 1.
            install(signal, exit_at_once);
            set_blocked(signal, libc::SIG_UNBLOCK);
        } else {
            STILL_BLOCKED.fetch_or(1 << signal, Ordering::SeqCst);
        }
    }
}

extern "C" fn exit_at_once(_signal: c_int, _info: *mut libc::siginfo_t, _context: *mut c_void) {
    // SAFETY: a signal handler may make this call.
    unsafe { libc::_exit(0) }
}

extern "C" fn note_signal(signal: c_int, info: *mut libc::siginfo_t, context: *mut c_void) {
    if STOP_SIGNALS.contains(&signal) {
        HAS_SEEN_STOP.store(true, Ordering::SeqCst);
    }
    if is_recording() {
        RECEIVED.fetch_or(1 << signal, Ordering::SeqCst);
        if !PASSES_STOPS_ON.load(Ordering::SeqCst) || !STOP_SIGNALS.contains(&signal) {
            return;
        }
    }

    // SAFETY: a signal handler may make these calls, and the handlers of the engine and of pcntl take these arguments.
    unsafe {
        match REPLACED_HANDLERS[signal as usize].load(Ordering::SeqCst) {
            libc::SIG_IGN => {}
            libc::SIG_DFL => {
                libc::signal(signal, libc::SIG_DFL);
                libc::raise(signal);
            }
            handler => mem::transmute::<usize, SignalHandler>(handler)(signal, info, context),
        }
    }
}

fn is_recording() -> bool {
    RECORDING_PROCESS.load(Ordering::SeqCst) == std::process::id()
}

fn record(signal: c_int) {
    let action = replace_action(signal, None);
    if action.sa_sigaction == note_signal as SignalHandler as libc::sighandler_t {
        return;
    }
    REPLACED_HANDLERS[signal as usize].store(action.sa_sigaction, Ordering::SeqCst);
    install(signal, note_signal);

    let mut replaced = replaced();
    replaced.retain(|(other, _)| *other != signal);
    replaced.push((signal, action));
}

fn raise_received() {
    let received = RECEIVED.swap(0, Ordering::SeqCst);
    for signal in ALL_SIGNALS {
        if received & (1 << signal) != 0 {
            // SAFETY: the signal is blocked, or pcntl's handler queues it.
            unsafe { libc::raise(signal) };
        }
    }
}

fn replaced() -> MutexGuard<'static, Vec<(c_int, libc::sigaction)>> {
    REPLACED.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Replaces only the handler of an action. pcntl's handler relies on the mask with which it was installed.
fn install(signal: c_int, handler: SignalHandler) {
    let mut action = replace_action(signal, None);
    action.sa_sigaction = handler as libc::sighandler_t;
    action.sa_flags |= libc::SA_SIGINFO;
    replace_action(signal, Some(&action));
}

/// Returns a signal's action, and replaces it if there is a new one.
fn replace_action(signal: c_int, new: Option<&libc::sigaction>) -> libc::sigaction {
    // SAFETY: zeros are a valid action, and the new one is this module's or was installed before.
    unsafe {
        let mut old: libc::sigaction = mem::zeroed();
        libc::sigaction(signal, new.map_or(ptr::null(), ptr::from_ref), &raw mut old);
        old
    }
}

fn set_blocked(signal: c_int, how: c_int) {
    // SAFETY: zeros are an empty set.
    unsafe {
        let mut set: libc::sigset_t = mem::zeroed();
        libc::sigaddset(&raw mut set, signal);
        libc::pthread_sigmask(how, &raw const set, ptr::null_mut());
    }
}

/// Wraps the two places at which pcntl changes the action and the mask of a signal.
fn wrap_pcntl() {
    static WRAP: Once = Once::new();
    // SAFETY: this happens once, and the name is a C string.
    WRAP.call_once(|| unsafe {
        PCNTL_SIGNAL.wrap(cfg_function_handler(c"pcntl_signal".as_ptr()), pcntl_signal);
        PCNTL_SHUTDOWN.wrap(sys::cfg_pcntl_request_shutdown(), pcntl_shutdown);
    });
}

unsafe extern "C" fn pcntl_signal(frame: *mut ExecuteData, result: *mut Zval) {
    // SAFETY: the arguments are the engine's.
    let signal = unsafe {
        PCNTL_SIGNAL.get()(frame, result);
        sys::cfg_number(sys::cfg_first_argument(frame)) as c_int
    };
    if !ALL_SIGNALS.contains(&signal) {
        return;
    }

    // A handler in place of an ignored signal would interrupt a job's sleep, and its children would not inherit it.
    let has_handler = || replace_action(signal, None).sa_sigaction != libc::SIG_IGN;
    if is_recording() || (is_watched(signal) && has_handler()) {
        record(signal);
    }
    // Some builds of PHP unblock the signal themselves.
    if STILL_BLOCKED.fetch_and(!(1 << signal), Ordering::SeqCst) & (1 << signal) != 0 {
        set_blocked(signal, libc::SIG_UNBLOCK);
    }
}

/// pcntl gives each signal its default action back, with which a pause would kill the process.
unsafe extern "C" fn pcntl_shutdown(kind: c_int, module: c_int) -> c_int {
    // SAFETY: the arguments are the engine's.
    let result = unsafe { PCNTL_SHUTDOWN.get()(kind, module) };
    if is_recording() {
        block_for_exec();
    }
    result
}
