//! Runs work that may hang, such as opening a file on a dead network mount, so that the command can go on without it.

use std::sync::mpsc;

/// Runs `work` in a detached thread, and returns a channel for its result. The caller can wait on that with a time
/// limit, and abandon the thread.
pub fn spawn_with_result<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> mpsc::Receiver<T> {
    let (sender, receiver) = mpsc::channel();
    std::thread::spawn(move || sender.send(work()).is_ok());
    receiver
}
