//! Takes a published change back, and keeps the edits that came after it.

use std::collections::HashSet;

use bytes::Bytes;
use cfgstore_flags::{Form, switch};
use cfgstore_paths::json;

use crate::replay::{Change, Replayed, document, replay};
use crate::rows::is_flag;

/// Undoes a change in `current`, field by field. Unlike in [`replay`], a flag's users count apart from its percentage.
pub fn undo(key: &[u8], [before, after]: Change<'_>, current: &Option<Bytes>) -> Replayed {
    let undone = replay(key, [after, before], current, false);
    if undone.conflicts.is_empty() {
        return undone;
    }
    undo_flag(key, [before, after, current]).unwrap_or(undone)
}

fn undo_flag(key: &[u8], sides: [&Option<Bytes>; 3]) -> Option<Replayed> {
    let [before, after, current] = sides.map(|it| Form::read(it.as_ref().filter(|it| is_flag(key, it))?));
    let (before, after, current) = (before?, after?, current?);
    let [had, got, has] = [&before, &after, &current].map(|it| HashSet::<&String>::from_iter(&it.users));
    let stayed = current
        .users
        .iter()
        .filter(|it| had.contains(it) || !got.contains(it));
    let returned = before
        .users
        .iter()
        .filter(|it| !got.contains(it) && !has.contains(it));
    let [usual, temporary, edited] = [&before, &after, &current].map(|it| (&it.conditions, share(it)));
    // One author's conditions with the other's higher percentage would reach users whom neither chose.
    let (conditions, wanted) = match () {
        () if edited == temporary => usual,
        () if edited.1 == temporary.1 => (edited.0, edited.1.min(usual.1)),
        () => edited,
    };
    let mut form = Form {
        users: stayed.chain(returned).cloned().collect(),
        conditions: conditions.clone(),
        share: before.share,
    };
    if share(&form) != wanted || form == Form::default() {
        form.share = Some(wanted);
    }
    if form.users == current.users && (conditions, wanted) == edited {
        form = current.clone();
    }
    let [before, after, current] = sides.map(|it| Some(Some(form.write(it.as_ref()?).ok()?.into())));
    let mut undone = replay(key, [&after?, &before?], &current?, false);
    if ![temporary.0, conditions].contains(&usual.0) || ![temporary.1, wanted].contains(&usual.1) {
        undone.conflicts.push("targeting".to_owned());
    }
    Some(undone)
}

/// Returns the percentage of those who meet the conditions, also where the form only implies it.
fn share(form: &Form) -> f64 {
    let has_only_users = form.conditions.is_empty() && !form.users.is_empty();
    form.share.unwrap_or(if has_only_users { 0.0 } else { 100.0 })
}

/// Returns whether a value is a flag that is turned off.
pub fn is_off(key: &[u8], value: &Option<Bytes>) -> bool {
    value
        .as_ref()
        .is_some_and(|it| is_flag(key, it) && json::find(it, b"state") == Some(b"\"DISABLED\""))
}

/// Returns `next`, but turned off if `current` is a flag that is off.
pub fn keep_off(key: &[u8], current: &Option<Bytes>, next: Option<Bytes>) -> Option<Bytes> {
    if !is_off(key, current) || is_off(key, &next) {
        return next;
    }
    let switched = next
        .filter(|it| is_flag(key, it))
        .and_then(|it| switch(&it, false).ok());
    switched.map(Bytes::from).or_else(|| current.clone())
}

/// Returns whether two values are equal apart from their formatting.
pub fn is_same(one: &Option<Bytes>, other: &Option<Bytes>) -> bool {
    one == other || document(one).is_some_and(|it| Some(it) == document(other))
}

#[cfg(test)]
mod tests {
    use cfgstore_flags::Conditions;

    use super::*;

    fn flag(words: &str) -> Option<Bytes> {
        let mut form = Form::default();
        for word in words.split_whitespace() {
            match word.parse() {
                Ok(share) => form.share = Some(share),
                _ if word.contains('=') => {
                    form.conditions = word.replace('=', " = ").parse::<Conditions>().unwrap().all
                }
                _ => form.users.push(word.to_owned()),
            }
        }
        Some(form.write(Form::NEW).unwrap().into())
    }

    #[test]
    fn a_flag_gets_its_audience_back_and_never_a_wider_mixture() {
        for (texts, has_conflict) in [
            (["staff", "staff 100", "staff tester 100", "staff tester"], false),
            (["staff", "staff 100", "100", "0"], false),
            (["", "10", "tester 10", "tester 100"], false),
            (["a b", "b c", "b c d", "b d a"], false),
            (["10", "a 10", "a 20", "20"], false),
            (["10", "100", "x=1 100", "x=1 10"], false),
            (["a", "a 100", "a x=1 100", "a x=1 0"], false),
            (["10", "100", "50", "50"], true),
            (["10", "x=1 100", "x=1 50", "x=1 50"], true),
            (["x=1 100", "x=1 10", "10", "10"], true),
        ] {
            let [before, after, current, expected] = texts.map(flag);
            let undone = undo(b"/flags/f", [&before, &after], &current);
            assert_eq!(undone.value, expected, "{texts:?}");
            assert_eq!(!undone.conflicts.is_empty(), has_conflict, "{texts:?}");
        }
    }
}
