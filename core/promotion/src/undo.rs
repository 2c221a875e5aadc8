//! Takes a published change back, and keeps the edits that came after it.
//!
//! That is the reverse change, merged field by field. A feature flag needs more care, because a merge treats its whole
//! rule (the fields that decide who gets the flag) as one field. If the rule has the simple [`Form`] of named users,
//! conditions and a percentage ("share"), those three are undone separately.

use std::collections::HashSet;

use bytes::Bytes;
use cfgstore_flags::{Condition, FlagState, Form};

use crate::replay::{MergeResult, ValueChange, apply_change, parse_unsealed};
use crate::rows::is_flag;

/// Undoes a change in `current`, field by field. A later edit wins a conflict. Unlike in [`apply_change`], an edit of a
/// flag's named users does not conflict with a change of its percentage.
pub fn undo_change(key: &[u8], [before, after]: ValueChange<'_>, current: &Option<Bytes>) -> MergeResult {
    let undone = replay_reversed(key, [before, after], current);
    if undone.conflicts.is_empty() {
        return undone;
    }
    undo_flag(key, [before, after, current]).unwrap_or(undone)
}

/// Merges the reverse of a change into `current`, which wins any conflict.
fn replay_reversed(key: &[u8], [before, after]: ValueChange<'_>, current: &Option<Bytes>) -> MergeResult {
    let overwrites = false;
    apply_change(key, [after, before], current, overwrites)
}

/// The users that a flag reaches besides its named ones.
#[derive(Clone, Copy, PartialEq)]
struct Audience<'a> {
    conditions: &'a [Condition],
    /// The percentage of those who meet the conditions.
    share: f64,
}

impl Audience<'_> {
    fn of(form: &Form) -> Audience<'_> {
        Audience {
            conditions: &form.conditions,
            share: effective_percentage(form),
        }
    }
}

/// Undoes the change of a flag whose rule has been edited since. The `sides` are the values before the change, after
/// it, and now. Returns `None` unless all are flags with a simple form.
fn undo_flag(key: &[u8], sides: [&Option<Bytes>; 3]) -> Option<MergeResult> {
    let read_form = |value: &Option<Bytes>| Form::read(value.as_ref().filter(|value| is_flag(key, value))?);
    let [Some(before), Some(after), Some(current)] = sides.map(read_form) else {
        return None;
    };

    // Choose the audience after the undo. `original` is the one before the change, `changed` the one that the change
    // has set, and `edited` the present one.
    // - If nobody has edited it, the original audience returns.
    // - If only the conditions are edited, they stay, with the lower of the present and the original percentage. The
    //   higher one could reach users whom neither author chose.
    // - If the percentage is edited, the present audience stays as a whole.
    let [original, changed, edited] = [&before, &after, &current].map(Audience::of);
    let wanted = if edited == changed {
        original
    } else if edited.share == changed.share {
        Audience {
            conditions: edited.conditions,
            share: edited.share.min(original.share),
        }
    } else {
        edited
    };

    let mut form = Form {
        users: users_after_undo(&before, &after, &current),
        conditions: wanted.conditions.to_vec(),
        share: before.share,
    };
    // A rule may leave its percentage out, and so imply 0 or 100 (see `effective_percentage`). Keep the spelling
    // from before the change, unless that would give another percentage than the wanted one, or an empty rule.
    if effective_percentage(&form) != wanted.share || form == Form::default() {
        form.share = Some(wanted.share);
    }
    // If the audience ends up as it is now, the rule keeps its present spelling.
    if form.users == current.users && wanted == edited {
        form = current.clone();
    }

    // Write the new rule into all three values. The ordinary merge then sees no change of the rule, and undoes only the
    // other fields.
    let with_new_rule = |value: &Option<Bytes>| Some(Bytes::from(form.write(value.as_ref()?).ok()?));
    let [before, after, current] = sides.map(with_new_rule);
    if before.is_none() || after.is_none() || current.is_none() {
        return None;
    }
    let mut undone = replay_reversed(key, [&before, &after], &current);

    // It is a conflict if the change has set something that does not return to its original value.
    let conditions_stay =
        changed.conditions != original.conditions && wanted.conditions != original.conditions;
    let share_stays = changed.share != original.share && wanted.share != original.share;
    if conditions_stay || share_stays {
        undone.conflicts.push("targeting".to_owned());
    }
    Some(undone)
}

/// Returns the current users without those whom the change has added, and with those whom it has removed.
fn users_after_undo(before: &Form, after: &Form, current: &Form) -> Vec<String> {
    let [in_before, in_after, in_current] =
        [before, after, current].map(|form| HashSet::<&String>::from_iter(&form.users));
    let staying = current
        .users
        .iter()
        .filter(|user| in_before.contains(user) || !in_after.contains(user));
    let returning = before
        .users
        .iter()
        .filter(|user| !in_after.contains(user) && !in_current.contains(user));
    staying.chain(returning).cloned().collect()
}

/// Returns the percentage of those who meet the conditions, also where the form only implies it.
fn effective_percentage(form: &Form) -> f64 {
    let has_only_users = form.conditions.is_empty() && !form.users.is_empty();
    form.share.unwrap_or(if has_only_users { 0.0 } else { 100.0 })
}

/// Returns the state of a flag, or `None` for any other value.
pub fn flag_state(key: &[u8], value: &Option<Bytes>) -> Option<FlagState> {
    FlagState::of(value.as_ref().filter(|value| is_flag(key, value))?)
}

/// Returns whether a value is a flag that is turned off, whether callers get false or their default.
pub fn is_disabled_flag(key: &[u8], value: &Option<Bytes>) -> bool {
    matches!(flag_state(key, value), Some(FlagState::Off | FlagState::Disabled))
}

/// Returns `next`, but turned off in the same way if `current` is a flag that is off.
pub fn keep_flag_disabled(key: &[u8], current: &Option<Bytes>, next: Option<Bytes>) -> Option<Bytes> {
    let Some(state @ (FlagState::Off | FlagState::Disabled)) = flag_state(key, current) else {
        return next;
    };
    if [Some(state), Some(FlagState::Off)].contains(&flag_state(key, &next)) {
        return next;
    }
    if let Some(next) = next
        && is_flag(key, &next)
        && let Ok(switched_off) = state.apply(&next)
    {
        return Some(switched_off.into());
    }
    // The next value cannot be turned off, so the flag stays as it is.
    current.clone()
}

/// Returns whether two values are equal apart from their formatting.
pub fn is_same_value(one: &Option<Bytes>, other: &Option<Bytes>) -> bool {
    one == other || parse_unsealed(one).is_some_and(|parsed| Some(parsed) == parse_unsealed(other))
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
    fn turning_a_flag_off_does_not_conflict_with_a_change_of_its_rule() {
        let with_state = |words, state: FlagState| Some(state.apply(&flag(words).unwrap()).unwrap().into());
        let [low, high] = ["10", "50"].map(|share| with_state(share, FlagState::On));
        let [low_off, high_off] = ["10", "50"].map(|share| with_state(share, FlagState::Off));
        let [low_disabled, high_disabled] = ["10", "50"].map(|share| with_state(share, FlagState::Disabled));
        for (change, current, expected) in [
            ([&low, &high], &high_off, &low_off),
            ([&low, &low_off], &high_off, &high),
            ([&low_disabled, &high_disabled], &high_off, &low_off),
        ] {
            let undone = undo_change(b"/flags/f", change, current);
            assert_eq!((&undone.value, undone.conflicts.len()), (expected, 0));
        }
        assert!(!crate::changes_overlap(
            b"/flags/f",
            [[&low, &high], [&low, &low_off]]
        ));
        assert_eq!(
            keep_flag_disabled(b"/flags/f", &low_off, high_disabled.clone()),
            high_off
        );
        assert_eq!(
            keep_flag_disabled(b"/flags/f", &low_disabled, high),
            high_disabled
        );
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
            let undone = undo_change(b"/flags/f", [&before, &after], &current);
            assert_eq!(undone.value, expected, "{texts:?}");
            assert_eq!(!undone.conflicts.is_empty(), has_conflict, "{texts:?}");
        }
    }
}
