//! Limits how far documents may grow while they are parsed. With YAML's aliases or references to variables, a few
//! bytes of input could otherwise expand to gigabytes.

use crate::error::ParseError;

/// Memory that aliases, references to variables and computed values may add to all documents of one run.
pub const MAX_EXPANSION_BYTES: usize = 64 << 20;

/// The remaining part of [`MAX_EXPANSION_BYTES`]. All files of a run share one budget.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Budget {
    remaining_bytes: usize,
}

impl Default for Budget {
    fn default() -> Budget {
        Budget {
            remaining_bytes: MAX_EXPANSION_BYTES,
        }
    }
}

impl Budget {
    /// Charges the memory of a copy, before the copy is made. `line` is the place of the error, if too little is left.
    pub(crate) fn charge_bytes(&mut self, line: usize, bytes: usize) -> Result<(), ParseError> {
        self.remaining_bytes = self.remaining_bytes.checked_sub(bytes).ok_or_else(|| {
            let message = format!(
                "aliases and variables, in all files together, expand to more than {} MiB in memory; repeat less",
                MAX_EXPANSION_BYTES >> 20
            );
            ParseError::new(line, message)
        })?;
        Ok(())
    }
}
