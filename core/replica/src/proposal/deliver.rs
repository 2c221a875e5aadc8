//! Moves responses from the member's threads to the callers' runtime in batches. Reads and lease requests use
//! this too, and the [queue](super::queue) announces a new batch through it.
//!
//! Waking a task on another thread's runtime costs a system call. The responses of a batch therefore cross as
//! one message, and a task on the callers' runtime distributes them.

use tokio::sync::mpsc;

type Work = Box<dyn FnOnce() + Send>;

/// The sending side. Clones share it.
#[derive(Clone)]
pub(crate) struct Deliver(mpsc::UnboundedSender<Work>);

impl Deliver {
    /// Starts the delivery task on the current runtime. The number of requests in flight bounds its queue.
    pub(crate) fn to_this_runtime() -> Deliver {
        let (sender, mut receiver) = mpsc::unbounded_channel::<Work>();
        tokio::spawn(async move {
            while let Some(work) = receiver.recv().await {
                work();
            }
        });
        Deliver(sender)
    }

    /// Runs `work` on the callers' runtime, or on the current thread if that runtime has stopped.
    pub(crate) fn run(&self, work: impl FnOnce() + Send + 'static) {
        if let Err(mpsc::error::SendError(work)) = self.0.send(Box::new(work)) {
            work();
        }
    }
}
