//! Says in words who gets a feature flag, which is called its audience, and warns when an edit changes that
//! unexpectedly.
//!
//! An audience is described from the flag's [`Form`]: its listed users, its conditions, and its share, which is a
//! percentage of those who meet the conditions. A flag with a custom rule has no form.

use serde_json::Value as Json;

use crate::condition::Condition;
use crate::flag::{parse_definition, targeting_rule};
use crate::form::Form;
use crate::switch::{FlagState, unfold_flag};

/// Completes the sentence "The flag is …" for a valid flag, such as `on for 10% of all users`.
pub fn describe_flag(definition: &[u8]) -> String {
    let (is_on, audience) = state_and_audience(definition);
    prefix_with_state(is_on, &audience)
}

/// Adds to an audience whether the flag is on.
pub(crate) fn prefix_with_state(is_on: bool, audience: &str) -> String {
    if is_on {
        format!("on {audience}")
    } else {
        format!("off (when on, {audience})")
    }
}

/// Returns whether a valid flag is on, and for whom, such as `for 10% of all users`.
pub fn state_and_audience(definition: &[u8]) -> (bool, String) {
    let members = parse_definition(&unfold_flag(definition)).unwrap_or_default();
    let field = |name: &str| members.get(name).unwrap_or(&Json::Null);
    let audience = match (Form::read(definition), targeting_rule(&members)) {
        (Some(form), _) => format!("for {}", form.describe_audience()),
        (None, Some(_)) => "by a rule of its own".to_owned(),
        (None, None) => format!("with the variant {}", field("defaultVariant")),
    };
    (FlagState::of(definition) == Some(FlagState::On), audience)
}

/// Returns a warning with both audiences, if an edit affects users whom it does not mention.
pub fn audience_warning(before: &[u8], after: &[u8]) -> Option<String> {
    let effect = AudienceSideEffect::of_edit(before, after)?;
    Some(format!(
        "{}. Before: {}. After: {}.",
        effect.message(),
        describe_flag(before),
        describe_flag(after)
    ))
}

/// The effect of an edit on users whom it does not mention.
#[derive(Clone, Copy)]
enum AudienceSideEffect {
    /// The last condition is removed, and those who met it lose the flag.
    TakenFromThoseWhoMetCondition,
    /// The last condition is removed, and those who did not meet it get the flag.
    OpenedBeyondCondition,
    /// Only the listed users keep the flag.
    TakenFromUnlistedUsers,
    /// Nothing is left that restricts the flag.
    OpenedToEverybody,
}

impl AudienceSideEffect {
    /// Compares two definitions. Returns `None` if the edit has no such effect, or if either definition has a custom
    /// rule, which cannot be judged.
    fn of_edit(before: &[u8], after: &[u8]) -> Option<AudienceSideEffect> {
        let old = Form::read(before)?;
        let new = Form::read(after)?;
        // Only a flag that is left without conditions can surprise. For example, removing `country = DE` from a flag
        // without users or a share turns it on for everybody.
        if !new.conditions.is_empty() || old.describe_audience() == new.describe_audience() {
            return None;
        }

        let has_only_users = new.share.is_none() && !new.users.is_empty();
        if !old.conditions.is_empty() {
            let excludes_unlisted = has_only_users || new.share == Some(0.0);
            if !excludes_unlisted {
                return Some(AudienceSideEffect::OpenedBeyondCondition);
            }
            // With a share of 0%, those who met the condition had nothing to lose.
            if old.share == Some(0.0) {
                return None;
            }
            return Some(AudienceSideEffect::TakenFromThoseWhoMetCondition);
        }

        // Neither form has conditions. Without a share, a flag is for everybody only if it lists no users.
        let included_unlisted = old.share.map_or(old.users.is_empty(), |share| share > 0.0);
        if has_only_users && included_unlisted {
            let (was_on, _) = state_and_audience(before);
            if was_on {
                return Some(AudienceSideEffect::TakenFromUnlistedUsers);
            }
        }
        (new == Form::default()).then_some(AudienceSideEffect::OpenedToEverybody)
    }

    fn message(self) -> &'static str {
        match self {
            AudienceSideEffect::TakenFromThoseWhoMetCondition => {
                "removing the last condition takes the flag from those who met it"
            }
            AudienceSideEffect::OpenedBeyondCondition => {
                "removing the last condition opens the flag to those who did not meet it"
            }
            AudienceSideEffect::TakenFromUnlistedUsers => {
                "listing users without a percentage takes the flag from everybody else"
            }
            AudienceSideEffect::OpenedToEverybody => {
                "a flag without users, conditions or a percentage is for everybody"
            }
        }
    }
}

impl Form {
    /// Names those who get the variant `on`, such as `3 listed users, and for 10% of all users`.
    pub(crate) fn describe_audience(&self) -> String {
        if self.is_for_everybody() {
            return "everybody".to_owned();
        }
        let conditions = Vec::from_iter(self.conditions.iter().map(Condition::to_string)).join(" and ");
        // `others` describes who gets the flag besides the listed users. `None` means nobody.
        let others = match (self.share, conditions.is_empty()) {
            (None | Some(0.0), true) => None,
            (Some(share), true) => Some(format!("{share}% of all users")),
            (None | Some(100.0), false) => Some(format!("all with {conditions}")),
            (Some(share), false) => Some(format!("{share}% of those with {conditions}")),
        };

        let users = match &self.users[..] {
            [] => None,
            [user] => Some(format!("the user {user}")),
            users => Some(format!("{} listed users", users.len())),
        };

        match (users, others) {
            (Some(users), Some(others)) => format!("{users}, and for {others}"),
            (users, others) => users.or(others).unwrap_or_else(|| "nobody".to_owned()),
        }
    }

    /// Returns whether everybody gets the flag, so that its listed users do not matter.
    pub(crate) fn is_for_everybody(&self) -> bool {
        let has_everybody = self.share.map_or(self.users.is_empty(), |share| share == 100.0);
        has_everybody && self.conditions.is_empty()
    }
}
