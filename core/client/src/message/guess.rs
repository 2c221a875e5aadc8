//! Guesses which part of an error message is its hint, such as "put it again" in "it is gone: put it again".
//!
//! Newer code states its hints. This guess is for the messages that do not.

/// The verbs with which a hint begins. Do not extend this list: give a new message an explicit hint instead.
const HINT_VERBS: &str = "accept acquire add advance apply are ask begin bind call change check chmod choose \
    close combine configure connect contact convert copy correct create define delete deregister destroy disarm \
    discard drop edit encode encrypt enlarge export extract find follow free get give go grant import install join \
    keep leave let list log make mount move name omit open pass promote propose publish put quote raise read refer \
    register remove rename renew repeat replace require restart restore retry review revoke rewrite rotate run \
    save say schedule see send separate set share specify split start stop store take try unpack unset upgrade use \
    wait write";

/// Splits a message into its cause and its hint.
///
/// Messages have the form `cause; hint`, `cause: hint` or `cause. Hint`.
/// The hint is the first clause that gives an instruction. Text in quotes or parentheses is never split.
pub(super) fn split_off_hint(message: &str) -> (&str, Option<&str>) {
    if message.contains('\n') {
        return (message, None);
    }

    // These are the characters that would close the open quotes and parentheses.
    let mut closers = Vec::new();
    // The hint begins at the last semicolon or full stop, even if its instruction comes after a later colon or comma.
    // In "it failed; the disk is full, retry later", the hint is all that follows the semicolon.
    let mut clause_start = None;
    let mut characters = message.char_indices();
    while let Some((at, character)) = characters.next() {
        // The first five arms track quotes and parentheses. The sixth looks at punctuation outside them.
        match (character, closers.last().copied()) {
            ('\\', Some('"')) => _ = characters.next(),
            (_, Some(closer)) if character == closer => _ = closers.pop(),
            (_, Some('"' | '`')) => {}
            ('"' | '`', _) => closers.push(character),
            ('(', _) => closers.push(')'),
            (';' | ':' | '.' | ',', None) if message[at + 1..].starts_with(' ') => {
                if matches!(character, ';' | '.') {
                    clause_start = Some(at);
                }
                // A single word, such as the name of a file, is no cause.
                if message[..at].contains(' ') && is_instruction(&message[at + 2..], character) {
                    let at = clause_start.unwrap_or(at);
                    return (&message[..at], Some(&message[at + 2..]));
                }
            }
            _ => {}
        }
    }
    (message, None)
}

/// Returns whether the text after a punctuation mark gives an instruction.
fn is_instruction(clause: &str, separator: char) -> bool {
    let (first, rest) = clause.split_once(' ').unwrap_or((clause, ""));
    let is_new_clause = separator != ':';
    let first = match separator {
        '.' if first.starts_with(char::is_uppercase) => &first.to_lowercase(),
        '.' => return false,
        // Most commas join the items of a list, such as `put, set or delete`.
        ',' => {
            let starts = ["retry ", "try again", "review the "];
            return starts.iter().any(|start| clause.starts_with(start));
        }
        _ => first,
    };

    match first.trim_end_matches(',') {
        // These words begin an instruction after a semicolon or a full stop, but not after a colon.
        "if" | "unless" | "first" | "to" | "for" | "otherwise" | "`cfgctl" | "`sudo" => is_new_clause,
        option if option.starts_with("--") => is_new_clause,
        "did" => rest.starts_with("you "),
        // Some verbs are also nouns, as in `put of "a" failed` and `change set 3 is open`.
        verb => {
            HINT_VERBS.split(' ').any(|known| known == verb)
                && !["of ", "failed", "got no ", "set ", "timed out"]
                    .iter()
                    .any(|noun_follows| rest.starts_with(noun_follows))
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_next_step_is_the_first_instruction_outside_quotes() {
        for marked in [
            "permission denied; |ask an administrator",
            "no keyring is configured: |use --keyring FILE; or set $CFGSTORE_KEYRING",
            "a: /x is required; b: /y is required; |nothing was written: correct the value",
            "cannot reach x: refused; tried for 5 s; |are the members running?",
            r#"key "a\"; run this" exists (see: use it); |--force replaces it"#,
            "é is no folder; |did you mean \"e\"?",
            "this host has keys. |To join without them, add --set-aside",
            "the keys changed; |nothing was applied, try again",
            "no leader: this member cannot accept writes now, |retry or use another member",
            "the file is compressed; |unpack it",
            "the kind must be get, put or delete, e.g. put",
            "the key has 9 bytes; the limit is 8",
            "lock a is held by another client; did not wait",
            "nothing is written: put of \"a\" got no response",
            "2 files have errors; see below:\na: remove it",
            "an open \" quote; use it",
            "ends with; ",
            "cfgstore: follow cannot be combined with limit",
            "nothing was released: change set 3 is open",
        ] {
            let expected = match marked.split_once('|') {
                Some((cause, next)) => (&cause[..cause.len() - 2], Some(next)),
                None => (marked, None),
            };
            assert_eq!(split_off_hint(&marked.replace('|', "")), expected);
        }
    }
}
