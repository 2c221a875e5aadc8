//! Prints differences as text: one line per key, followed by one line per changed path in its document.
//!
//! Long values are cut, and sealed (encrypted) ones are shown as `<sealed>`.

use std::collections::HashMap;
use std::io::{self, IsTerminal};

use cfgstore_client::environment::Stored;
use cfgstore_client::{DifferenceKind, KeyDifference};
use cfgstore_common::printable;
use cfgstore_common::redacted::is_placeholder;
use cfgstore_documents::{Value, diff};
use cfgstore_flags::FlagChange;

use crate::output::Output;
use crate::print::secrets::{PLAINTEXT_PLACEHOLDER, is_sealed, masked_difference};
use crate::value::to_line;

/// Values are truncated to this many characters.
const MAX_VALUE_CHARS: usize = 120;
/// If two values differ only beyond [`MAX_VALUE_CHARS`], they are shown from this many characters before the
/// difference.
const CONTEXT_CHARS: usize = 40;

/// Output style. Colours are used only on a terminal.
pub struct DifferenceStyle {
    colours: bool,
    /// Whether everything is shown in full, as the reviewer of a proposal needs it.
    is_unabridged: bool,
}

impl DifferenceStyle {
    pub fn of_stdout() -> DifferenceStyle {
        DifferenceStyle {
            is_unabridged: false,
            colours: io::stdout().is_terminal()
                && std::env::var_os("NO_COLOR").is_none_or(|value| value.is_empty()),
        }
    }

    /// Returns a style that truncates no value, and does not hide one that merely looks sealed.
    pub fn unabridged(self) -> DifferenceStyle {
        DifferenceStyle {
            is_unabridged: true,
            ..self
        }
    }

    fn truncate_if_abridged(&self, text: String) -> String {
        if self.is_unabridged { text } else { truncate(&text) }
    }

    /// Formats `before → after`. If cutting would hide the first difference, both texts begin shortly before it.
    fn format_change(&self, before: String, after: String) -> String {
        let common_chars = before
            .chars()
            .zip(after.chars())
            .take_while(|(old, new)| old == new)
            .count();
        let would_cut_difference = !self.is_unabridged && common_chars >= MAX_VALUE_CHARS && before != after;
        let excerpt = |text: String| match text
            .char_indices()
            .nth(common_chars.saturating_sub(CONTEXT_CHARS))
        {
            Some((at, _)) if would_cut_difference => format!("…{}", truncate(&text[at..])),
            _ => self.truncate_if_abridged(text),
        };
        format!("{} → {}", excerpt(before), excerpt(after))
    }

    /// Formats a whole stored value, without cutting it.
    fn format_stored(&self, bytes: &[u8]) -> String {
        if self.is_unabridged && !is_sealed(bytes) && bytes != PLAINTEXT_PLACEHOLDER {
            to_line(bytes)
        } else {
            format_bytes_in_full(bytes)
        }
    }

    /// Formats a part of a document, without cutting it.
    fn format_part(&self, value: &Value) -> String {
        if self.is_unabridged {
            printable(&value.to_json()).into_owned()
        } else {
            format_in_full(value)
        }
    }

    /// Returns the old and the new document, if the change can be shown path by path.
    fn diffable_documents(&self, difference: &KeyDifference) -> Option<(Value, Value)> {
        let (old, new) = difference.documents()?;

        // An encrypted value, and the placeholder for one that `cfgctl redact` has destroyed, are JSON objects too. But
        // their fields mean nothing to the user.
        let mut values = difference.before.iter().chain(&difference.after);
        let is_redacted = values.any(|value| is_placeholder(value));
        if old.is_sealed() || new.is_sealed() || is_redacted {
            return None;
        }
        // A list of paths would not show a change of the formatting or of the order, which a reviewer must see.
        if self.is_unabridged && (old == new || is_reordered(&old, &new)) {
            return None;
        }
        Some((old, new))
    }

    /// Prints a line with a sign: `+` in green, `-` in red, and `~` in yellow.
    fn print_line(&self, output: &mut Output, indent: &str, sign: char, text: &str) -> io::Result<()> {
        let colour = match sign {
            '+' => 32,
            '-' => 31,
            _ => 33,
        };
        if self.colours {
            output.styled_line(&format!("{indent}\x1b[{colour}m{sign} {text}\x1b[0m"))
        } else {
            output.line(&format!("{indent}{sign} {text}"))
        }
    }

    /// Prints the difference for one key.
    pub fn print_change(&self, output: &mut Output, difference: &KeyDifference) -> io::Result<()> {
        let no_prefix = b"";
        self.print_change_with_prefix(output, no_prefix, difference)
    }

    /// Like [`DifferenceStyle::print_change`], for a key that is named without its prefix. The change of a feature flag
    /// is described in words, and its values follow only if the words leave something out.
    pub fn print_change_with_prefix(
        &self,
        output: &mut Output,
        prefix: &[u8],
        difference: &KeyDifference,
    ) -> io::Result<()> {
        let difference = &masked_difference(difference);
        let before = difference.before.as_deref();
        let after = difference.after.as_deref();
        let Some(flag) = FlagChange::of(&[prefix, &difference.key].concat(), before, after) else {
            return self.print_values(output, difference);
        };

        let sign = match difference.kind() {
            DifferenceKind::Added => '+',
            DifferenceKind::Changed => '~',
            DifferenceKind::Deleted => '-',
        };
        let audiences = flag.audiences(|text| printable(text).into_owned());
        self.print_line(
            output,
            "",
            sign,
            &format!("{}: {audiences}", to_line(&difference.key)),
        )?;
        for detail in &flag.details {
            self.print_line(output, "    ", sign, &printable(detail))?;
        }
        if flag.complete {
            Ok(())
        } else {
            self.print_values(output, difference)
        }
    }

    /// Prints the old and the new value of a key, path by path if both are documents.
    fn print_values(&self, output: &mut Output, difference: &KeyDifference) -> io::Result<()> {
        let key = to_line(&difference.key);
        let shown = |bytes: &[u8]| self.truncate_if_abridged(self.format_stored(bytes));
        match (&difference.before, &difference.after) {
            (None, Some(after)) => self.print_line(output, "", '+', &format!("{key}: {}", shown(after))),
            (Some(before), None) => self.print_line(output, "", '-', &format!("{key}: {}", shown(before))),
            (Some(before), Some(after)) => match self.diffable_documents(difference) {
                Some((old, new)) => self.print_paths(output, &key, &old, &new),
                None => self.print_line(
                    output,
                    "",
                    '~',
                    &format!(
                        "{key}: {}",
                        self.format_change(self.format_stored(before), self.format_stored(after))
                    ),
                ),
            },
            (None, None) => Ok(()),
        }
    }

    /// Prints a key whose previous value is unknown.
    pub fn print_replaced(&self, output: &mut Output, key: &[u8], after: &[u8]) -> io::Result<()> {
        let text = format!(
            "{}: (no longer kept) → {}",
            to_line(key),
            self.truncate_if_abridged(self.format_stored(after))
        );
        self.print_line(output, "", '~', &text)
    }

    /// Prints each path in which two documents differ. A change of the whole value stays on the key's line.
    fn print_paths(&self, output: &mut Output, key: &str, old: &Value, new: &Value) -> io::Result<()> {
        let differences = diff(old, new);
        if let [only] = &differences[..]
            && only.path.is_empty()
            && !only.is_order()
        {
            return self.print_line(
                output,
                "",
                '~',
                &format!(
                    "{key}: {}",
                    self.format_change(self.format_part(old), self.format_part(new))
                ),
            );
        }

        self.print_line(output, "", '~', key)?;
        for difference in differences {
            let path = printable(&difference.path);
            let (sign, text) = match (difference.before, difference.after) {
                _ if difference.is_order() => (
                    '~',
                    format!(
                        "{path}{}fields in another order",
                        if path.is_empty() { "" } else { ": " }
                    ),
                ),
                (Some(before), Some(after)) => (
                    '~',
                    format!(
                        "{path}: {}",
                        self.format_change(self.format_part(before), self.format_part(after))
                    ),
                ),
                (None, Some(after)) => (
                    '+',
                    format!("{path}: {}", self.truncate_if_abridged(self.format_part(after))),
                ),
                (Some(before), None) => (
                    '-',
                    format!("{path}: {}", self.truncate_if_abridged(self.format_part(before))),
                ),
                (None, None) => continue,
            };
            self.print_line(output, "    ", sign, &text)?;
        }
        Ok(())
    }
}

/// Returns whether some object has changed the order of the members that are in both versions.
fn is_reordered(old: &Value, new: &Value) -> bool {
    match (old, new) {
        (Value::Array(old), Value::Array(new)) => {
            old.iter().zip(new).any(|(old, new)| is_reordered(old, new))
        }
        (Value::Object(old), Value::Object(new)) => {
            let positions: HashMap<_, _> = new.iter().enumerate().map(|(at, (name, _))| (name, at)).collect();
            // Walk through the remaining members in their old order, each with its new position. The order is unchanged
            // if those positions ascend.
            let mut kept = old
                .iter()
                .filter_map(|(name, value)| Some((*positions.get(name)?, value)));
            let is_in_order = kept.clone().is_sorted_by_key(|(at, _)| at);
            !is_in_order || kept.any(|(at, old_value)| is_reordered(old_value, &new[at].1))
        }
        _ => false,
    }
}

/// Like [`format_truncated`], for a value as it is stored.
pub fn format_bytes_truncated(bytes: &[u8]) -> String {
    truncate(&format_bytes_in_full(bytes))
}

/// Formats a value on one line, hiding sealed values.
pub fn format_truncated(value: &Value) -> String {
    truncate(&format_in_full(value))
}

fn format_bytes_in_full(bytes: &[u8]) -> String {
    Value::of_stored(bytes).map_or_else(|_| to_line(bytes), |value| format_in_full(&value))
}

/// Formats a value without cutting it. A sealed variable shows only the names of the variables that it refers to.
fn format_in_full(value: &Value) -> String {
    match value.to_json() {
        json if json.as_bytes() == PLAINTEXT_PLACEHOLDER => "<hidden plaintext>".to_owned(),
        json if value.is_sealed() => match Stored::parse(json.as_bytes()) {
            Ok(Stored::Secret { uses, .. }) if !uses.is_empty() => {
                format!("<sealed, uses {}>", uses.join(" "))
            }
            _ => "<sealed>".to_owned(),
        },
        json => printable(&json).into_owned(),
    }
}

fn truncate(text: &str) -> String {
    let text = printable(text);
    match text.char_indices().nth(MAX_VALUE_CHARS) {
        Some((at, _)) => format!("{}…", &text[..at]),
        None => text.into_owned(),
    }
}
