//! Measures what aliases expand to, before anything is copied. So a refusal is quick, and leaves the budget to
//! the other files.

use std::collections::{HashMap, HashSet};

use saphyr_parser::Event;

use super::events::{self, error_at};
use crate::budget::Budget;
use crate::error::ParseError;
use crate::value::{MAX_DEPTH, MAX_DOCUMENT_BYTES, Value, too_deep};

/// What the allocator adds to a small allocation, roughly.
const ALLOCATION_BYTES: usize = 32;

/// The size of a value with its aliases expanded. Members that a merge overrides count too.
#[derive(Clone, Copy, Default)]
struct Size {
    /// Names and values.
    nodes: usize,
    text_bytes: usize,
}

impl Size {
    fn memory_bytes(self) -> usize {
        self.nodes * (size_of::<Value>() + ALLOCATION_BYTES) + self.text_bytes
    }
}

/// Takes the memory of all copies from the budget, and returns the anchors that an alias uses.
pub(super) fn reserve(text: &str, budget: &mut Budget) -> Result<HashSet<usize>, ParseError> {
    let mut used = HashSet::new();
    if !text.contains('&') || !text.contains('*') {
        return Ok(used);
    }
    let mut left = budget.clone();
    let mut total = Size::default();
    // The anchor of each open list or mapping, and the total before it.
    let mut open = Vec::new();
    let mut anchors = HashMap::new();
    events::for_each(text, |event, span| {
        let line = span.start.line();
        let (anchor, before) = match event {
            Event::Scalar(text, _, anchor, _) => {
                let before = total;
                total.nodes += 1;
                total.text_bytes += text.len();
                (anchor, before)
            }
            Event::SequenceStart(anchor, _) | Event::MappingStart(anchor, _) => {
                open.push((anchor, total));
                total.nodes += 1;
                return if open.len() > MAX_DEPTH {
                    Err(too_deep(line))
                } else {
                    Ok(())
                };
            }
            Event::SequenceEnd | Event::MappingEnd => open.pop().unwrap_or_default(),
            Event::Alias(anchor) => {
                // The builder reports an alias within its own anchor.
                let size: Size = anchors.get(&anchor).copied().unwrap_or_default();
                // The first alias also pays for the copy that is kept under the anchor.
                let copies = 1 + usize::from(used.insert(anchor));
                left.spend(line, copies * size.memory_bytes())?;
                total.nodes += size.nodes;
                total.text_bytes += size.text_bytes;
                if total.nodes + total.text_bytes > MAX_DOCUMENT_BYTES {
                    let message = format!(
                        "with its aliases expanded, the document has more than {MAX_DOCUMENT_BYTES} bytes"
                    );
                    return Err(error_at(span.start, message));
                }
                return Ok(());
            }
            _ => return Ok(()),
        };
        if anchor > 0 {
            let size = Size {
                nodes: total.nodes - before.nodes,
                text_bytes: total.text_bytes - before.text_bytes,
            };
            anchors.insert(anchor, size);
        }
        Ok(())
    })?;
    *budget = left;
    Ok(used)
}
