//! Cleans and stores the display names of people who log in through single sign-on.
//!
//! A name comes from the provider, and is shown in terminals and in the console. It decides nothing, so a failure to
//! store one fails no call.

use cfgstore_common::person::USER_PREFIX;
use cfgstore_store::{Caller, Command, DeleteRange, Put};
use unicode_normalization::char::is_combining_mark;

use crate::admission::NAME_PREFIX;
use crate::context::Context;

const MAX_NAME_CHARS: usize = 64;
/// A letter keeps at most this many combining marks, because a taller stack would cover the neighbouring lines.
const MAX_MARKS_PER_LETTER: usize = 6;
/// Unicode counts these as letters, but they look like spaces.
const BLANK_LETTERS: [char; 4] = ['\u{115f}', '\u{1160}', '\u{3164}', '\u{ffa0}'];
/// These invisible characters are kept like marks, because Persian and Sinhala are spelled with them.
const JOINERS: [char; 2] = ['\u{200c}', '\u{200d}'];

/// Removes from a name all characters that could control a terminal, or make it look like a user's id or a list of
/// names. The result is shortened, and is never empty.
pub(crate) fn sanitize(name: &str) -> String {
    let mut kept = String::new();
    // This is how many further combining marks, such as accents, the last kept character may get.
    let mut room_for_marks = 0;
    for character in name
        .chars()
        .filter(|character| !BLANK_LETTERS.contains(character))
    {
        if is_combining_mark(character) || JOINERS.contains(&character) {
            if room_for_marks > 0 {
                room_for_marks -= 1;
                kept.push(character);
            }
        } else if character.is_alphanumeric() || character.is_whitespace() || "@.-_+'’·・".contains(character)
        {
            room_for_marks = if character.is_alphabetic() {
                MAX_MARKS_PER_LETTER
            } else {
                0
            };
            kept.push(character);
        }
    }

    let words = Vec::from_iter(kept.split_whitespace()).join(" ");
    match String::from_iter(words.chars().take(MAX_NAME_CHARS)).trim_end() {
        "" => "unnamed".to_owned(),
        name => name.to_owned(),
    }
}

/// Stores the name of a user from single sign-on if it has changed. `None` deletes it.
pub(crate) async fn store_display_name(ctx: &Context, user: &str, name: Option<&str>) {
    let key = format!("{NAME_PREFIX}{user}");
    let is_stored = {
        let state = ctx.member.state();
        let stored_name = state.get(key.as_bytes()).map(|record| record.value());
        stored_name == name.map(str::as_bytes)
    };
    if is_stored || !user.starts_with(USER_PREFIX) {
        return;
    }

    let command = match name {
        Some(name) => Command::Put(Put {
            key: key.into(),
            value: name.to_owned().into(),
            ..Put::default()
        }),
        None => Command::DeleteRange(DeleteRange {
            key: key.into(),
            ..DeleteRange::default()
        }),
    };
    if let Err(status) = ctx.propose(Caller::internal(), command).await {
        tracing::warn!(
            user,
            reason = status.message(),
            "cannot update the user's display name"
        );
    }
}
