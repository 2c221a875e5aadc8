//! The limits on a value that a program writes, which are the same in every language.
//!
//! A list may hold the same list twice, so thirty small lists can stand for a billion items. The encoders of PHP and
//! Python therefore leave out each part that they meet again, and [`Repeats`] copies it in once the whole value is known
//! to fit.

use std::collections::HashMap;
use std::ops::Range;

use bytes::Bytes;
use cfgstore_client::paths::json::{self, MAX_DEPTH};
use cfgstore_client::{Error, ErrorKind, Result, cause};

/// The size of the largest value that any server accepts.
pub const MAX_VALUE_BYTES: usize = 256 << 20;
/// The start of a text is written in full, so usual values need no bookkeeping.
const UNTRACKED_BYTES: usize = 64 << 10;
/// A smaller part is not worth remembering.
const MIN_PART_BYTES: usize = 128;

/// Refuses JSON that PHP would read as a string, because it is nested too deeply.
pub fn check_depth(value: &[u8]) -> Result<()> {
    let is_too_deep = |text| json::depth(text) > MAX_DEPTH;
    if value.len() > 2 * MAX_DEPTH && json::parse(value).is_some_and(is_too_deep) {
        return Err(too_deep_error());
    }
    Ok(())
}

/// Returns the error for a value with more than [`MAX_DEPTH`] levels.
pub fn too_deep_error() -> Error {
    let message = cause!("the value is nested deeper than {MAX_DEPTH} levels").hint("flatten it");
    Error::new(ErrorKind::InvalidArgument, message)
}

/// The parts that an encoder has left out of its text, because they repeat earlier ones.
///
/// `written` is always the present length of that text. A *position* counts in the whole text, with the repeats.
#[derive(Default)]
pub struct Repeats {
    /// The positions of the parts that may repeat, by their addresses.
    known: HashMap<usize, Range<usize>>,
    /// No part that begins before this position is remembered.
    forgotten_until: usize,
    /// Where the text lacks a part, and the positions of its original.
    omitted: Vec<(usize, Range<usize>)>,
    omitted_bytes: usize,
}

impl Repeats {
    /// Returns the position of the text's end.
    pub fn position(&self, written: usize) -> usize {
        written + self.omitted_bytes
    }

    /// Notes a part that began at the position `start` and has just ended. If this returns true, the caller must keep
    /// the part alive, so that no other gets its address.
    pub fn remember(&mut self, address: usize, start: usize, written: usize) -> bool {
        let end = self.position(written);
        let is_worthwhile =
            end > UNTRACKED_BYTES && end - start >= MIN_PART_BYTES && start >= self.forgotten_until;
        is_worthwhile && self.known.insert(address, start..end).is_none()
    }

    /// Forgets the parts that have begun so far, because code of the program runs that may change them.
    pub fn forget(&mut self, written: usize) {
        self.known = HashMap::new();
        self.forgotten_until = self.position(written) + 1;
    }

    /// Returns whether the part at `address` is known. The caller must then leave it out.
    pub fn omit(&mut self, address: usize, written: usize) -> bool {
        let Some(original) = self.known.get(&address) else {
            return false;
        };
        self.omitted_bytes += original.len();
        self.omitted.push((written, original.clone()));
        true
    }

    /// Fails once the whole text is too large. An encoder calls this after each item.
    pub fn check_size(&self, written: usize) -> Result<()> {
        if self.position(written) <= MAX_VALUE_BYTES {
            return Ok(());
        }
        let message = cause!(
            "the value is too large: its JSON exceeds {} MiB, the most that any server accepts",
            MAX_VALUE_BYTES >> 20
        );
        let hint = "store less under one key; a part counts each time that it occurs";
        Err(Error::new(ErrorKind::TooLarge, message.hint(hint)))
    }

    /// Returns the whole text, unless it is beyond a limit.
    pub fn expand(&self, text: &[u8]) -> Result<Bytes> {
        self.check_size(text.len())?;
        let mut whole = Vec::with_capacity(self.position(text.len()));
        let mut copied = 0;
        for (gap, original) in &self.omitted {
            whole.extend_from_slice(&text[copied..*gap]);
            whole.extend_from_within(original.clone());
            copied = *gap;
        }
        whole.extend_from_slice(&text[copied..]);
        // A repeat may lie deeper than its original, where the encoder has counted its levels.
        if !self.omitted.is_empty() && str::from_utf8(&whole).is_ok_and(|text| json::depth(text) > MAX_DEPTH)
        {
            return Err(too_deep_error());
        }
        Ok(whole.into())
    }
}
