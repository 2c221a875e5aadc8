//! Compares all keys of a source and a target, and merges the differences into the target's values.
//!
//! This prepares a promotion, for example from `/shop/staging/` to `/shop/prod/`. The keys of both sides are
//! paired by their names below the prefixes. Each pair gets rows, one for each difference. A row may be skipped, for
//! example because it is secret, or excluded so that the target keeps its own value. The others make up the new value.
//!
//! A selector is a name from `--only`, from `--except`, or from a list: a stored value that names the excluded
//! settings. A variable is a key in a folder that is declared to hold an application's environment variables.

use std::collections::BTreeMap;

use bytes::Bytes;
use cfgstore_flags::{FlagState, fold_flag, is_folded_flag, unfold_flag};
use cfgstore_paths::json;
use cfgstore_seal::is_envelope;

use crate::Budget;
use crate::error::{Error, printable_key};
use crate::names::{self, Selector, SelectorOrigin};
use crate::rows::{self, DifferenceRow, KeyScope, MemberPath, SkipReason};
use crate::sides::{KeyWithValue, Side};
use crate::undo::{flag_state, keep_flag_disabled};
use crate::wording;

/// A merge takes at most this many paths of a key, because each costs a pass over its document.
pub(crate) const MAX_PATHS_PER_KEY: usize = 2_000;

/// The two sides of a comparison, and its options.
pub struct ComparisonRequest<'a> {
    /// The environment with the new values.
    pub source: &'a Side,
    /// The environment that would get them.
    pub target: &'a Side,
    /// The [`parent_folder_keys`](crate::parent_folder_keys) that the user may read, each with its entry if it exists.
    pub outer: &'a [(Bytes, Option<KeyWithValue>)],
    /// The keys, folders and paths to compare, without the prefix. An empty list selects everything.
    pub only: &'a [String],
    /// Names that count as if they were in the target's list of what is not promoted.
    pub except: &'a [String],
    /// The keys of the target's flags that are known never to have been on. Any other flag that is off stays off.
    pub unlaunched_flags: &'a [Bytes],
    /// Whether secrets are decrypted and compared, instead of skipped.
    pub secrets: bool,
    /// Bounds the work. Its error ends the comparison.
    pub budget: Budget<'a>,
}

/// The result of a comparison.
#[derive(Default)]
pub struct Comparison {
    /// The keys of both sides, in ascending order.
    pub keys: Vec<ComparedKey>,
    /// The keys that hold a list or could get one, and the revisions that they must still have at the proposal.
    pub lists: Vec<(Bytes, i64)>,
    /// Likely mistakes that do not stop a promotion.
    pub warnings: Vec<String>,
}

/// A key that at least one side has.
pub struct ComparedKey {
    /// The name in the target.
    pub key: Bytes,
    /// Whether it is a secret. Then neither its values nor its paths may be shown.
    pub is_secret: bool,
    /// The differences. A caller may remove or skip some, but must keep their order.
    pub rows: Vec<DifferenceRow>,
    /// The revision of the target's key, or 0 if there is none.
    pub revision: i64,
    /// Whether `--except` or a list names the whole key.
    is_excluded: bool,
    /// Whether the value gets encrypted when it is written to the target, by the keyring or, for a variable, by the
    /// server.
    target_encrypts: bool,
    /// Whether `before` and `after` are flags whose rules have been put in place, so that a result must be folded.
    is_unfolded: bool,
    /// The target's value, decrypted if secrets are compared.
    before: Option<Bytes>,
    /// The source's value, likewise.
    after: Option<Bytes>,
}

/// The entries of both sides for one name. At least one of them exists.
#[derive(Clone, Copy, Default)]
struct EntryPair<'a> {
    in_target: Option<&'a KeyWithValue>,
    in_source: Option<&'a KeyWithValue>,
}

/// A selector that applies to a key, with the path that it names in the key's document.
type SelectorMatch<'a> = (&'a mut Selector, MemberPath);

impl Comparison {
    /// Compares the two sides.
    pub fn new(request: &ComparisonRequest) -> Result<Comparison, Error> {
        let ComparisonRequest { source, target, .. } = *request;
        let is_lease_or_list = |entry: &KeyWithValue| entry.is_leased || source.is_promotion_list(entry);
        if source.entries.iter().all(is_lease_or_list) {
            return Err(Error::Invalid(format!(
                "the source {:?} has no permanent keys; check the prefix",
                printable_key(&source.prefix)
            )));
        }
        let mut comparison = Comparison::default();
        let mut selectors = names::collect_selectors(request, &mut comparison)?;

        let mut pairs = BTreeMap::<_, EntryPair>::new();
        for entry in &target.entries {
            pairs.entry(target.name(entry)).or_default().in_target = Some(entry);
        }
        for entry in &source.entries {
            pairs.entry(source.name(entry)).or_default().in_source = Some(entry);
        }

        for (name, pair) in pairs {
            // The lists of what is not promoted are never promoted themselves.
            let is_list = pair
                .in_target
                .is_some_and(|entry| target.is_promotion_list(entry))
                || pair
                    .in_source
                    .is_some_and(|entry| source.is_promotion_list(entry));
            if is_list {
                continue;
            }
            (request.budget)(size_of::<ComparedKey>() + target.prefix.len())?;
            let key = [&target.prefix, name].concat().into();
            comparison
                .keys
                .push(ComparedKey::compare(request, key, pair, &mut selectors)?);
        }

        names::report_unmatched_selectors(&selectors, &target.prefix, &mut comparison.warnings)?;
        if target.entries.is_empty() {
            comparison.warnings.push(format!(
                "the target {:?} has no keys",
                printable_key(&target.prefix)
            ));
        }
        Ok(comparison)
    }

    /// Returns the keys with a difference that is not skipped.
    pub fn changed(&self) -> impl Iterator<Item = &ComparedKey> {
        self.keys
            .iter()
            .filter(|key| key.promoted_rows().next().is_some())
    }
}

impl ComparedKey {
    /// Compares the two entries of one key, and records in the `selectors` which of them have matched.
    fn compare(
        request: &ComparisonRequest,
        key: Bytes,
        pair: EntryPair,
        selectors: &mut [Selector],
    ) -> Result<ComparedKey, Error> {
        let EntryPair { in_target, in_source } = pair;
        let (mut scope, matches) = compute_scope(request, &key, in_target.is_some(), selectors)?;
        let is_excluded = scope.excludes_whole_key();
        let is_selected = !scope.only.is_empty();
        let is_named_exactly = matches
            .iter()
            .any(|(selector, _)| selector.origin == SelectorOrigin::Only && selector.text == key);

        // Decide whether the key as a whole stays out.
        let target_seals = request.target.encrypts_key(&key);
        let is_secret = pair.entries().any(|entry| is_envelope(&entry.value)) || target_seals;
        let is_variable = request.target.variable(&key).is_some();
        let is_source_variable = |entry: &KeyWithValue| request.source.variable(&entry.key).is_some();
        let skipped = if !is_variable && in_source.is_some_and(is_source_variable) {
            // The target has no folder of variables to take this one.
            Some(SkipReason::UNDECLARED)
        } else if is_variable && in_source.is_none() {
            // A promotion deletes no variable.
            Some(SkipReason::OWN_VARIABLE)
        } else if pair.entries().any(|entry| entry.is_leased) {
            // A key with a lease is temporary, and so is no setting.
            Some(SkipReason::LEASED)
        } else if is_secret && scope.excludes_whole_key() {
            // The target keeps this secret, so there is no need to decrypt it.
            Some(SkipReason::KEPT)
        } else if is_secret && !request.secrets {
            // The user has not asked for secrets.
            Some(SkipReason::SEALED)
        } else {
            None
        };

        // A secret is decrypted only if it may be promoted.
        let mut before = in_target.map(|entry| entry.value.clone());
        let mut after = in_source.map(|entry| entry.value.clone());
        let must_decrypt = is_secret && skipped.is_none() && is_selected;
        if must_decrypt {
            before = in_target.map(|entry| request.target.open(entry)).transpose()?;
            after = in_source.map(|entry| request.source.open(entry)).transpose()?;
        }
        // Somebody may have killed the target's flag. It stays off, unless the user names it or its state.
        let may_turn_on = is_named_exactly || (after.is_some() && request.unlaunched_flags.contains(&key));
        let kept_switch =
            reviving_path(&key, &before, &after).filter(|path| !may_turn_on && !scope.decides(path));
        scope.excluded.extend(kept_switch.clone());

        // A flag's state and its rule can move separately, but the stored form of a flag that is off mixes them.
        let is_folded = |value: &Bytes| rows::is_flag(&key, value) && is_folded_flag(value);
        let is_unfolded = scope.divides_key() && before.iter().chain(&after).any(is_folded);
        if is_unfolded {
            for value in before.iter_mut().chain(&mut after) {
                *value = unfold_flag(value).into_owned().into();
            }
        }
        let stays_encrypted = is_secret && !must_decrypt;
        let (old, new) = (before.as_deref(), after.as_deref());
        record_matches(matches, old, new, stays_encrypted, request.budget)?;

        let rows = if before == after || !is_selected {
            Vec::new()
        } else if let Some(reason) = skipped {
            vec![DifferenceRow::for_skipped_key(reason)]
        } else if is_variable {
            let mut row = DifferenceRow::new(&[], before.clone(), after.clone(), scope.excludes_whole_key());
            // Most variables differ on purpose, such as the database's name. So the target keeps its own by default.
            if row.skipped.is_none() && in_target.is_some() && !is_named_exactly {
                row.skipped = Some(SkipReason::VARIABLE);
            }
            vec![row]
        } else {
            let mut rows = scope.rows(before.as_ref(), after.as_ref())?;
            for row in &mut rows {
                if row.skipped == Some(SkipReason::KEPT) && kept_switch.as_ref() == Some(&row.path) {
                    row.skipped = Some(SkipReason::FLAG_OFF);
                }
            }
            show_states_in_rule(&mut rows, flag_state(&key, &before), flag_state(&key, &after));
            rows
        };

        Ok(ComparedKey {
            revision: in_target.map_or(0, |entry| entry.revision),
            key,
            is_secret,
            is_excluded,
            rows,
            target_encrypts: target_seals || is_variable,
            is_unfolded,
            before,
            after,
        })
    }

    /// Returns whether the sides differ in something that is not excluded, even if a promotion would skip it. A secret
    /// that was not decrypted counts, because it is not known to be equal.
    pub fn differs(&self) -> bool {
        !self.is_excluded && self.rows.iter().any(|row| row.skipped != Some(SkipReason::KEPT))
    }

    fn promoted_rows(&self) -> impl Iterator<Item = &DifferenceRow> {
        self.rows.iter().filter(|row| row.skipped.is_none())
    }

    /// Returns the new value in plaintext, or `None` to delete the key. It takes the rows that are not skipped.
    pub fn merged(&self, budget: Budget) -> Result<Option<Vec<u8>>, Error> {
        // The row of a feature flag's rule stands for several fields.
        let rows = Vec::from_iter(self.promoted_rows().flat_map(|row| match &row.parts[..] {
            [] => std::slice::from_ref(row),
            parts => parts,
        }));
        if rows.len() > MAX_PATHS_PER_KEY {
            return Err(wording::too_many_paths(&self.key));
        }

        let root_depth = 0;
        let merged = rows::apply_rows(
            self.before.as_deref(),
            self.after.as_deref(),
            &rows,
            root_depth,
            budget,
        )?;
        // A decrypted secret must not end up in the target as plaintext.
        if merged.is_some() && self.is_secret && !self.target_encrypts {
            return Err(Error::Plaintext(printable_key(&self.key)));
        }
        match merged {
            Some(flag) if self.is_unfolded => fold_flag(&flag).map(Some).map_err(|_| {
                Error::Invalid(format!(
                    "nothing is proposed: the flag {} would be too large",
                    printable_key(&self.key)
                ))
            }),
            other => Ok(other),
        }
    }
}

impl<'a> EntryPair<'a> {
    fn entries(self) -> impl Iterator<Item = &'a KeyWithValue> {
        self.in_target.into_iter().chain(self.in_source)
    }
}

/// Returns the path whose promotion would let callers get more than a flag that is off gives them. That is its state,
/// or the whole key if a side has no such field. Without the flag, callers get their default, which may be true.
fn reviving_path(key: &[u8], in_target: &Option<Bytes>, in_source: &Option<Bytes>) -> Option<MemberPath> {
    if keep_flag_disabled(key, in_target, in_source.clone()) == *in_source {
        return None;
    }
    let has_state = |flag: &Option<Bytes>| {
        flag.as_ref()
            .is_some_and(|flag| rows::is_flag(key, flag) && json::find(flag, b"state").is_some())
    };
    if has_state(in_target) && has_state(in_source) {
        return Some(vec!["state".to_owned()]);
    }
    Some(MemberPath::new())
}

/// Adds the flag's states before and after the promotion to the row of its rule. A rule alone reads as a flag that is on.
fn show_states_in_rule(
    rows: &mut [DifferenceRow],
    in_target: Option<FlagState>,
    in_source: Option<FlagState>,
) {
    let (Some(before), Some(in_source)) = (in_target, in_source) else {
        return;
    };
    let moves_state = rows
        .iter()
        .any(|row| row.path == ["state"] && row.skipped.is_none());
    let after = if moves_state { in_source } else { before };
    let Some(rule) = rows.iter_mut().find(|row| !row.parts.is_empty()) else {
        return;
    };
    if before == FlagState::On && after == FlagState::On {
        return;
    }
    for (side, state) in [(&mut rule.before, before), (&mut rule.after, after)] {
        if let Some(with_state) = side.as_ref().and_then(|rule| state.apply(rule).ok()) {
            *side = Some(with_state.into());
        }
    }
}

/// Works out which paths of a key are selected, and which belong to the target. Also returns the selectors that apply.
fn compute_scope<'k, 's>(
    request: &ComparisonRequest<'k>,
    key: &'k [u8],
    is_in_target: bool,
    selectors: &'s mut [Selector],
) -> Result<(KeyScope<'k>, Vec<SelectorMatch<'s>>), Error> {
    let mut scope = KeyScope {
        key,
        budget: request.budget,
        only: Vec::new(),
        excluded: Vec::new(),
    };
    // Without `--only`, everything is selected. The empty path stands for the whole key.
    if request.only.is_empty() {
        scope.only.push(MemberPath::new());
    }

    let mut matches = Vec::new();
    for selector in selectors {
        let Some(path) = rows::path_selected_by(&selector.text, key) else {
            continue;
        };
        (request.budget)(rows::path_size_bytes(&path))?;
        if selector.origin == SelectorOrigin::Only {
            scope.only.push(path.clone());
        } else if !is_in_target && selector.is_path_in_target {
            // The target keeps the path `port` of its document `/db`, say, and the source has a key `/db.port`. That
            // key would shadow the excluded path, so all of it stays out. The keys are compared in ascending order, so
            // `/db` has already set `is_path_in_target`.
            scope.excluded.push(MemberPath::new());
        } else {
            scope.excluded.push(path.clone());
        }
        matches.push((selector, path));
    }
    Ok((scope, matches))
}

/// Records in each selector whether its path exists in a key's values, so that misspelt names can be reported. In a
/// secret that was not decrypted (`stays_encrypted`), every path counts as found.
fn record_matches(
    matches: Vec<SelectorMatch<'_>>,
    before: Option<&[u8]>,
    after: Option<&[u8]>,
    stays_encrypted: bool,
    budget: Budget,
) -> Result<(), Error> {
    if matches.is_empty() {
        return Ok(());
    }
    let old = before.and_then(rows::parse_json);
    let new = after.and_then(rows::parse_json);
    let has_opaque_value = (before.is_some() && old.is_none()) || (after.is_some() && new.is_none());

    for (selector, path) in matches {
        // This step needs no memory, but the budget may also limit the time.
        budget(0)?;
        let is_in_old = rows::value_at(old.as_ref(), &path).is_some();
        let is_in_new = rows::value_at(new.as_ref(), &path).is_some();
        // A value that is no document stays behind as a whole if any path in it is excluded.
        let keeps_opaque_value = selector.origin != SelectorOrigin::Only && has_opaque_value;
        selector.is_found |=
            path.is_empty() || stays_encrypted || is_in_old || is_in_new || keeps_opaque_value;
        selector.is_path_in_target |=
            !path.is_empty() && (is_in_old || (stays_encrypted && before.is_some()));
    }
    Ok(())
}
