//! The cost budget of validation.

/// The remaining validation budget. A step takes tens of nanoseconds: checking one keyword, comparing a few
/// characters, or matching one character against a small regular expression.
///
/// The number of steps is deterministic. It depends only on the schema and the value.
#[derive(Clone, Debug)]
pub struct Steps {
    left: u64,
}

/// The budget is exhausted.
#[derive(Debug)]
pub(crate) struct OutOfSteps;

impl Steps {
    /// The budget for all values in one request, equal to a few tenths of a second.
    pub const PER_WRITE: u64 = 20_000_000;
    /// The budget for all existing values when a schema is bound, equal to tens of seconds at most.
    pub const PER_BIND: u64 = 1_000_000_000;

    /// Creates a budget of `count` steps.
    pub fn new(count: u64) -> Steps {
        Steps { left: count }
    }

    /// Returns the number of remaining steps.
    pub fn left(&self) -> u64 {
        self.left
    }

    pub(crate) fn take(&mut self, count: u64) -> Result<(), OutOfSteps> {
        match self.left.checked_sub(count) {
            Some(left) => {
                self.left = left;
                Ok(())
            }
            None => {
                self.left = 0;
                Err(OutOfSteps)
            }
        }
    }
}
