//! A text cursor shared by the parsers.

use crate::error::{Mistake, ParseError};

#[derive(Clone, Copy)]
pub(crate) struct Scanner<'a> {
    text: &'a str,
    at: usize,
    line: usize,
}

impl<'a> Scanner<'a> {
    pub fn new(text: &'a str) -> Scanner<'a> {
        Scanner { text, at: 0, line: 1 }
    }

    /// Returns the unread input.
    pub fn rest(&self) -> &'a str {
        &self.text[self.at..]
    }

    pub fn peek(&self) -> Option<char> {
        self.rest().chars().next()
    }

    pub fn next(&mut self) -> Option<char> {
        let next = self.peek()?;
        self.advance(next.len_utf8());
        Some(next)
    }

    pub fn eat(&mut self, text: &str) -> bool {
        let found = self.rest().starts_with(text);
        if found {
            self.advance(text.len());
        }
        found
    }

    pub fn take_while(&mut self, wanted: impl Fn(char) -> bool) -> &'a str {
        let rest = self.rest();
        let taken = &rest[..rest.find(|c| !wanted(c)).unwrap_or(rest.len())];
        self.advance(taken.len());
        taken
    }

    /// Consumes input through the delimiter `text` and returns the part before it. If the delimiter is
    /// missing, consumes nothing and returns `None`.
    pub fn take_until(&mut self, text: &str) -> Option<&'a str> {
        let taken = &self.rest()[..self.rest().find(text)?];
        self.advance(taken.len() + text.len());
        Some(taken)
    }

    /// Consumes a number of bytes, which must end at a character's boundary.
    pub fn advance(&mut self, bytes: usize) {
        let read = &self.text.as_bytes()[self.at..self.at + bytes];
        self.line += read.iter().filter(|&&byte| byte == b'\n').count();
        self.at += bytes;
    }

    pub fn line(&self) -> usize {
        self.line
    }

    pub fn error(&self, mistake: impl Into<Mistake>) -> ParseError {
        self.error_at(self.offset(), mistake)
    }

    /// Returns the number of bytes read.
    pub fn offset(&self) -> usize {
        self.at
    }

    /// Returns an error at an offset. This reads the text up to there, so call it only to fail.
    pub fn error_at(&self, offset: usize, mistake: impl Into<Mistake>) -> ParseError {
        ParseError::at_offset(self.text, offset, mistake)
    }
}

/// Returns whether `c` is whitespace within a line.
pub(crate) fn is_blank(c: char) -> bool {
    matches!(c, ' ' | '\t' | '\r')
}

/// Returns as much of a name as a message may quote.
pub(crate) fn shortened(name: &str) -> &str {
    name.char_indices().nth(60).map_or(name, |(at, _)| &name[..at])
}
