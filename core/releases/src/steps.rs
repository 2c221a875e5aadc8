//! The steps of a release, as people write them: `10%`, `users:10%`, `label:ring=0` and `hosts:10%`.
//!
//! A release tries new values, its candidates, on more and more requests. Each step says who gets them.

use std::fmt;
use std::str::FromStr;

use cfgstore_common::printable;
use serde::{Deserialize, Serialize};
use thiserror::Error;

/// Maximum number of steps in one release.
pub const MAX_STEPS: usize = 16;
/// The steps of a plan that names none.
pub const DEFAULT_STEPS: [&str; 4] = ["1%", "10%", "50%", "100%"];
const MAX_LABEL_BYTES: usize = 63;

/// A part of a whole, in millionths.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Share(pub u32);

impl Share {
    /// Nothing.
    pub const NONE: Share = Share(0);
    /// The whole.
    pub const ALL: Share = Share(1_000_000);

    /// Returns a number from 0 to 1.
    pub fn fraction(self) -> f64 {
        f64::from(self.0) / f64::from(Share::ALL.0)
    }

    /// Returns whether a uniformly random number falls into the share.
    pub fn contains(self, random: u64) -> bool {
        // This scales `random` from 0..2^64 to 0..1,000,000.
        (u128::from(random) * u128::from(Share::ALL.0)) >> 64 < u128::from(self.0)
    }

    /// Reads a percentage above 0 with at most four decimals, such as `0.5%`.
    pub fn parse(text: &str) -> Option<Share> {
        let number = text.strip_suffix('%')?.trim_end();
        let (whole, decimals) = number.split_once('.').unwrap_or((number, ""));
        // With exactly four decimals, the digits of a percentage are its millionths: `0.5%` becomes `05000`.
        let digits = format!("{whole}{decimals:0<4}");
        let is_plain = decimals.len() <= 4 && digits.bytes().all(|byte| byte.is_ascii_digit());
        if !is_plain {
            return None;
        }
        let share = Share(digits.parse().ok()?);
        (Share::NONE < share && share <= Share::ALL).then_some(share)
    }
}

impl fmt::Display for Share {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}%", f64::from(self.0) / 1e4)
    }
}

/// Who gets the candidates in one step.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Target {
    /// A share of the requests of every host.
    Requests(Share),
    /// All requests of the hosts with this label, which is `NAME=VALUE`.
    Label(String),
    /// All requests of a share of the hosts.
    Hosts(Share),
    /// All requests of a share of the users.
    Users(Share),
}

impl Target {
    /// Returns the probability that a request or user gets the candidates, if chance alone splits them into two groups.
    /// Only then can the groups be compared. It is `None` for a step that chooses hosts, and for 100%, which leaves no
    /// second group.
    pub fn random_share(&self) -> Option<Share> {
        match self {
            Target::Requests(share) | Target::Users(share) if *share < Share::ALL => Some(*share),
            _ => None,
        }
    }

    /// Returns the share of requests, hosts or users, or `None` for a label.
    pub fn share(&self) -> Option<Share> {
        match self {
            Target::Requests(share) | Target::Hosts(share) | Target::Users(share) => Some(*share),
            Target::Label(_) => None,
        }
    }

    /// Returns whether each user stays in one group, with or without the candidates, for all their requests.
    pub fn is_sticky(&self) -> bool {
        matches!(self, Target::Users(_))
    }
}

impl fmt::Display for Target {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Target::Requests(share) => write!(f, "{share}"),
            Target::Label(label) => write!(f, "label:{label}"),
            Target::Hosts(share) => write!(f, "hosts:{share}"),
            Target::Users(share) => write!(f, "users:{share}"),
        }
    }
}

impl FromStr for Target {
    type Err = StepError;

    fn from_str(text: &str) -> Result<Target, StepError> {
        let share = |share| Share::parse(share).ok_or_else(|| StepError::Syntax(excerpt(text)));
        match text.trim().split_once(':') {
            Some(("label", label)) => parse_label(label).map(Target::Label),
            Some(("hosts", hosts)) => share(hosts).map(Target::Hosts),
            Some(("users", users)) => share(users).map(Target::Users),
            _ => share(text.trim()).map(Target::Requests),
        }
    }
}

/// The reason why steps or a label are refused.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum StepError {
    /// A step cannot be read.
    #[error("\"{0}\" is not a step; {hint}", hint = self.hint())]
    Syntax(String),
    /// A label cannot be read.
    #[error("\"{0}\" is not a label; {hint}", hint = self.hint())]
    Label(String),
    /// There are no steps, or too many.
    #[error("a release has 1 to {MAX_STEPS} steps")]
    Count,
    /// The second step reaches no more than the first.
    #[error(
        "the step {1} cannot follow {0}; each percentage must be larger than the earlier ones, and nothing follows 100%"
    )]
    Order(Target, Target),
}

impl StepError {
    /// Returns the advice with which the message ends, or nothing.
    pub fn hint(&self) -> String {
        let hint: &str = match self {
            Self::Syntax(_) => {
                "use a percentage from 0.0001% to 100%, users:PERCENT, label:NAME=VALUE or hosts:PERCENT"
            }
            Self::Label(_) => &format!(
                "use NAME=VALUE, each of 1 to {MAX_LABEL_BYTES} letters, digits, dots, hyphens and \
                 underscores"
            ),
            _ => "",
        };
        hint.to_owned()
    }
}

/// Returns the beginning of a text, in a form that is safe to quote in an error.
fn excerpt(text: &str) -> String {
    printable(&String::from_iter(text.chars().take(80))).into_owned()
}

/// Checks a label of a host, which is `NAME=VALUE`.
pub fn parse_label(text: &str) -> Result<String, StepError> {
    let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || b"._-".contains(&byte);
    let is_word = |word: &str| (1..=MAX_LABEL_BYTES).contains(&word.len()) && word.bytes().all(is_allowed);
    match text.split_once('=') {
        Some((name, value)) if is_word(name) && is_word(value) => Ok(text.to_owned()),
        _ => Err(StepError::Label(excerpt(text))),
    }
}

/// Reads the steps of a release, and checks their order.
pub fn parse_steps(texts: &[impl AsRef<str>]) -> Result<Vec<Target>, StepError> {
    if !(1..=MAX_STEPS).contains(&texts.len()) {
        return Err(StepError::Count);
    }
    let mut steps = Vec::<Target>::new();
    for text in texts {
        let step: Target = text.as_ref().parse()?;
        // Among steps of one kind, the share must grow. Besides, nothing follows 100%, and no label is repeated.
        let forbids_step = |earlier: &&Target| match (earlier, &step) {
            (Target::Requests(before), Target::Requests(after))
            | (Target::Users(before), Target::Users(after))
            | (Target::Hosts(before), Target::Hosts(after)) => before >= after,
            _ => earlier.share() == Some(Share::ALL) || **earlier == step,
        };
        if let Some(earlier) = steps.iter().find(forbids_step) {
            return Err(StepError::Order(earlier.clone(), step));
        }
        steps.push(step);
    }
    Ok(steps)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(steps: &str) -> String {
        match parse_steps(&Vec::from_iter(steps.split(','))) {
            Ok(steps) => Vec::from_iter(steps.iter().map(Target::to_string)).join(","),
            Err(error) => error.to_string(),
        }
    }

    #[test]
    fn steps_read_back() {
        let usual = "label:ring=0,hosts:10%,users:1%,users:5%,0.0001%,0.1%,12.5%,label:ring=1,100%";
        assert_eq!(read(usual), usual);
        assert_eq!(read(" 1 %, .5%"), read("1%,0.5%"));
        assert_eq!(read("010.50%"), "10.5%");
    }

    #[test]
    fn wrong_steps_are_refused_with_their_reason() {
        for step in [
            "",
            "10",
            "%",
            ".%",
            "0%",
            "101%",
            "-1%",
            "+1%",
            "1e1%",
            "0.00001%",
            "99999999999%",
            "host:1%",
        ] {
            assert!(read(step).contains("is not a step"), "{step}");
        }
        for step in ["label:ring", "label:=0", "label:a=b=c", "label:a=\x1b"] {
            assert!(
                read(step).contains("is not a label") && !read(step).contains('\x1b'),
                "{step}"
            );
        }
        for steps in [
            "10%,1%",
            "1%,1%",
            "users:5%,users:1%",
            "hosts:9%,1%,hosts:5%",
            "100%,label:a=b",
            "hosts:100%,5%",
            "label:a=b,label:a=b",
        ] {
            assert!(read(steps).contains("cannot follow"), "{steps}");
        }
        assert!(read(&["1%"; 17].join(",")).contains("1 to 16 steps"));
    }

    #[test]
    fn a_share_contains_its_part_of_all_numbers() {
        assert!(!Share::NONE.contains(0) && Share::ALL.contains(u64::MAX));
        let tenth = Share(100_000);
        assert!(tenth.contains(u64::MAX / 10) && !tenth.contains(u64::MAX / 10 + 1));
    }
}
