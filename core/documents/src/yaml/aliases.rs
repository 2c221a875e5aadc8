//! Measures the size of a YAML file with its aliases expanded, before anything is copied.
//!
//! An alias (`*name`) stands for a copy of the value with that anchor (`&name`), so a few lines can expand to
//! gigabytes. Measuring first makes a refusal quick, and leaves the budget to the other files.

use std::collections::{HashMap, HashSet};

use saphyr_parser::{Event, Marker};

use super::events::{self, error_at};
use crate::budget::Budget;
use crate::error::ParseError;
use crate::value::{MAX_DEPTH, MAX_DOCUMENT_BYTES, Value, too_deep};

/// The approximate overhead of a small allocation.
const ALLOCATION_BYTES: usize = 32;

/// The size of a value with its aliases expanded. Members that a merge overrides count too.
#[derive(Clone, Copy, Default)]
struct Size {
    /// The number of names and values.
    nodes: usize,
    text_bytes: usize,
}

impl Size {
    fn memory_bytes(self) -> usize {
        self.nodes * (size_of::<Value>() + ALLOCATION_BYTES) + self.text_bytes
    }
}

/// Charges the memory of all copies to the budget, which limits the expansion of all files together, and returns the
/// anchors that an alias uses.
pub(super) fn charge_expansion(text: &str, budget: &mut Budget) -> Result<HashSet<usize>, ParseError> {
    if !text.contains('&') || !text.contains('*') {
        return Ok(HashSet::new());
    }

    // The measuring works on a copy of the budget.
    let mut expansion = ExpansionMeter {
        budget: budget.clone(),
        ..ExpansionMeter::default()
    };
    events::for_each_event(text, |event, span| expansion.on_event(event, span.start))?;

    // A file that is refused costs nothing, so the budget changes only now.
    *budget = expansion.budget;
    Ok(expansion.used_anchors)
}

/// The sizes that are known after a part of the file. The parser numbers anchors from 1, and uses 0 for none.
#[derive(Default)]
struct ExpansionMeter {
    budget: Budget,
    /// The size of the document so far.
    total: Size,
    /// The anchor of each open list or mapping, and the total before it began.
    open: Vec<(usize, Size)>,
    size_by_anchor: HashMap<usize, Size>,
    used_anchors: HashSet<usize>,
}

impl ExpansionMeter {
    fn on_event(&mut self, event: Event, position: Marker) -> Result<(), ParseError> {
        match event {
            Event::Scalar(text, _, anchor, _) => {
                let total_before = self.total;
                self.total.nodes += 1;
                self.total.text_bytes += text.len();
                self.end_value(anchor, total_before);
            }
            Event::SequenceStart(anchor, _) | Event::MappingStart(anchor, _) => {
                self.open.push((anchor, self.total));
                self.total.nodes += 1;
                if self.open.len() > MAX_DEPTH {
                    return Err(too_deep(position.line()));
                }
            }
            Event::SequenceEnd | Event::MappingEnd => {
                let (anchor, total_before) = self.open.pop().unwrap_or_default();
                self.end_value(anchor, total_before);
            }
            Event::Alias(anchor) => self.on_alias(anchor, position)?,
            _ => {}
        }
        Ok(())
    }

    /// Records the size of a value that has just ended, if it has an anchor.
    fn end_value(&mut self, anchor: usize, total_before: Size) {
        if anchor > 0 {
            let size = Size {
                nodes: self.total.nodes - total_before.nodes,
                text_bytes: self.total.text_bytes - total_before.text_bytes,
            };
            self.size_by_anchor.insert(anchor, size);
        }
    }

    fn on_alias(&mut self, anchor: usize, position: Marker) -> Result<(), ParseError> {
        // An alias inside its own anchor has no size yet. It is reported later, when the document is built.
        let size = self.size_by_anchor.get(&anchor).copied().unwrap_or_default();
        // The first alias of an anchor costs two copies: its own, and the one that the builder keeps for all aliases.
        let is_first_use = self.used_anchors.insert(anchor);
        let copies = if is_first_use { 2 } else { 1 };
        self.budget
            .charge_bytes(position.line(), copies * size.memory_bytes())?;

        self.total.nodes += size.nodes;
        self.total.text_bytes += size.text_bytes;
        if self.total.nodes + self.total.text_bytes > MAX_DOCUMENT_BYTES {
            let message =
                format!("with its aliases expanded, the document has more than {MAX_DOCUMENT_BYTES} bytes");
            return Err(error_at(position, message));
        }
        Ok(())
    }
}
