//! Lets async code wait for Unix signals. A signal's handler writes a byte into a socket pair, which the waiting task
//! reads.
//!
//! It replaces `tokio::signal`, whose process-wide socket pair breaks in a forked child that closes its descriptors
//! (see `lib.rs`).

use std::ffi::c_int;
use std::io;
use std::pin::pin;
use std::task::Poll;

use signal_hook::SigId;
use signal_hook::consts::{SIGHUP, SIGINT, SIGTERM};
use signal_hook::low_level::{pipe, unregister};
use tokio::io::AsyncReadExt;
use tokio::net::UnixStream;

/// A listener for one signal. The signal's default action stays disabled after the listener is dropped.
#[derive(Debug)]
pub struct Signal {
    id: SigId,
    /// The reading end of the socket pair.
    receiver: UnixStream,
}

impl Signal {
    /// Installs the handler. Call it inside a runtime.
    pub fn new(number: c_int) -> io::Result<Signal> {
        let (receiver, writer) = UnixStream::pair()?;
        let id = pipe::register(number, writer.into_std()?)?;
        Ok(Signal { id, receiver })
    }

    /// Waits for any of the signals, and returns its position. Canceling the call loses no signal.
    pub async fn recv_any(signals: &mut [Signal]) -> usize {
        std::future::poll_fn(|context| {
            let has_arrived = |signal: &mut Signal| pin!(signal.recv()).poll(context).is_ready();
            signals
                .iter_mut()
                .position(has_arrived)
                .map_or(Poll::Pending, Poll::Ready)
        })
        .await
    }

    /// Waits until the signal has arrived at least once since the last call. Canceling the call loses no signal.
    pub async fn recv(&mut self) {
        // Each arrival has written one byte, and one read takes many of them at once. A read fails only while the
        // runtime shuts down. The call then never returns, so that it reports no false signal.
        if self.receiver.read(&mut [0; 64]).await.is_err() {
            std::future::pending().await
        }
    }
}

impl Drop for Signal {
    fn drop(&mut self) {
        unregister(self.id);
    }
}

/// A signal that asks a program to stop.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Termination {
    /// The signal's number.
    pub number: c_int,
    /// The signal's name, such as `SIGTERM`.
    pub name: &'static str,
}

/// A listener for SIGHUP, SIGINT and SIGTERM.
#[derive(Debug)]
pub struct TerminationSignals {
    hangup: Signal,
    interrupt: Signal,
    terminate: Signal,
}

impl TerminationSignals {
    /// Installs the handlers. These signals then no longer terminate the process. Call it inside a runtime.
    pub fn new() -> io::Result<TerminationSignals> {
        Ok(TerminationSignals {
            hangup: Signal::new(SIGHUP)?,
            interrupt: Signal::new(SIGINT)?,
            terminate: Signal::new(SIGTERM)?,
        })
    }

    /// Waits for a signal. Canceling the call loses no signal.
    pub async fn next(&mut self) -> Termination {
        let (number, name) = tokio::select! {
            () = self.hangup.recv() => (SIGHUP, "SIGHUP"),
            () = self.interrupt.recv() => (SIGINT, "SIGINT"),
            () = self.terminate.recv() => (SIGTERM, "SIGTERM"),
        };
        Termination { number, name }
    }
}
