//! Validation results.

/// Maximum number of violations listed per value.
pub const MAX_VIOLATIONS: usize = 100;

/// One violated constraint.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Violation {
    /// A JSON Pointer (RFC 6901) to the offending or missing part of the value, truncated to about 1 KB. It
    /// is empty for the root.
    pub path: String,
    /// The problem as a sentence without a subject, such as "is required". It never quotes the value.
    pub message: String,
    /// A JSON Pointer to the violated keyword. It is empty if there is no such keyword, as for invalid JSON.
    pub schema_path: String,
}

/// All violations of a value.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Violations {
    /// The first [`MAX_VIOLATIONS`].
    pub list: Vec<Violation>,
    /// The total number, including unlisted violations.
    pub count: u64,
}

impl Violations {
    /// Returns whether the value is valid.
    pub fn is_empty(&self) -> bool {
        self.count == 0
    }

    /// Creates a single violation of the value as a whole.
    pub(crate) fn of_whole(message: String) -> Violations {
        let whole = Violation {
            path: String::new(),
            message,
            schema_path: String::new(),
        };
        Violations {
            list: vec![whole],
            count: 1,
        }
    }

    /// Counts a violation, and calls `make` to list it unless the list is full.
    pub(crate) fn add(&mut self, make: impl FnOnce() -> Violation) {
        self.count += 1;
        if self.list.len() < MAX_VIOLATIONS {
            self.list.push(make());
        }
    }
}
