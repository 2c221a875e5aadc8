//! Lets another thread use the mirrors while their own thread is idle.
//!
//! The thread that serves clients then publishes a small change by itself, which is faster than waking the mirror
//! thread. A member's shortcut does that. It takes the mirrors away and brings them back, so no lock is held
//! while it publishes.

use tokio::sync::Notify;

use super::sync::Exclusive;

/// Holds a value while its owner is idle, so that another thread can use it.
pub struct Lender<T> {
    /// `None` while the owner or a borrower uses the value.
    idle: Exclusive<Option<Box<T>>>,
    returned: Notify,
}

impl<T> Default for Lender<T> {
    fn default() -> Lender<T> {
        Lender {
            idle: Exclusive::default(),
            returned: Notify::new(),
        }
    }
}

impl<T> Lender<T> {
    /// Lends `value` until `waiting` completes, and then takes it back.
    pub(crate) async fn lend_while<R>(&self, value: Box<T>, waiting: impl Future<Output = R>) -> (Box<T>, R) {
        self.idle.with(|idle| *idle = Some(value));
        let output = waiting.await;
        loop {
            if let Some(value) = self.idle.with(Option::take) {
                return (value, output);
            }
            self.returned.notified().await;
        }
    }

    /// Runs `work` with the value. Returns `None` without waiting if that is in use.
    pub fn use_if_idle<R>(&self, work: impl FnOnce(&mut T) -> R) -> Option<R> {
        let value = self.idle.with(Option::take)?;
        let mut loan = Loan {
            value: Some(value),
            lender: self,
        };
        loan.value.as_deref_mut().map(work)
    }
}

/// Brings a value back when it is dropped, so that the owner gets it even after a panic.
struct Loan<'a, T> {
    value: Option<Box<T>>,
    lender: &'a Lender<T>,
}

impl<T> Drop for Loan<'_, T> {
    fn drop(&mut self) {
        self.lender.idle.with(|idle| *idle = self.value.take());
        self.lender.returned.notify_one();
    }
}

#[cfg(test)]
mod tests {
    use std::panic::{AssertUnwindSafe, catch_unwind};
    use std::pin::pin;

    use futures_util::FutureExt;

    use super::*;

    #[test]
    fn the_owner_waits_until_the_borrower_has_finished() {
        let lender = Lender::<u32>::default();
        let work_arrived = Notify::new();
        assert_eq!(lender.use_if_idle(|number| *number), None);
        let mut lending = pin!(lender.lend_while(Box::new(1), work_arrived.notified()));
        assert_eq!(lending.as_mut().now_or_never(), None);

        lender.use_if_idle(|number| {
            work_arrived.notify_one();
            assert_eq!(lending.as_mut().now_or_never(), None);
            *number = 2;
        });
        assert_eq!(lending.now_or_never(), Some((Box::new(2), ())));
        assert_eq!(lender.use_if_idle(|number| *number), None);
    }

    #[test]
    fn a_borrower_that_panics_brings_the_value_back() {
        let lender = Lender::<u32>::default();
        let fail = || lender.use_if_idle(|number| assert_eq!(*number, 0));
        let has_panicked = async { catch_unwind(AssertUnwindSafe(fail)).is_err() };
        let lending = lender.lend_while(Box::new(1), has_panicked);
        assert_eq!(lending.now_or_never(), Some((Box::new(1), true)));
    }
}
