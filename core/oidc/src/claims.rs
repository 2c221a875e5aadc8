//! Reads a person's name and groups from the claims of an OpenID Connect provider.
//!
//! Claims are JSON fields about the person. They come from two sources: the ID token, and the provider's UserInfo
//! endpoint. The groups decide the person's roles, so they are never taken from a claim that people can edit.

use openidconnect::AdditionalClaims;
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value, json};

/// A person whom the provider has identified.
#[derive(Debug)]
pub struct Identity {
    /// The provider's permanent id of the person, in printable ASCII.
    pub subject: String,
    /// The full name, or else the login name or the e-mail address. It can be any text that the person has chosen.
    pub name: String,
    /// The groups, or `None` if the provider has not sent their claim.
    pub groups: Option<Vec<String>>,
}

/// The claims besides the standard ones. The standard claims are the profile, which people can edit.
#[derive(Clone, Debug, Deserialize, Serialize)]
pub(crate) struct OtherClaims {
    #[serde(flatten)]
    by_name: Map<String, Value>,
}

impl AdditionalClaims for OtherClaims {}

/// The name and the groups according to one source. The claims of two sources are never mixed, because `email_verified`
/// applies only to the address beside it.
#[derive(Default)]
pub(crate) struct Claims {
    pub name: Option<String>,
    /// `None` if the source lacks their claim, which is not the same as an empty list.
    pub groups: Option<Vec<String>>,
    /// Whether the provider has left the groups out because there are too many, which is called an *overage*.
    pub has_overage: bool,
}

impl Claims {
    /// Reads the name and the groups from one source. `all` has every claim, `other` has only the non-standard ones,
    /// and `groups_claim` is the name or path of the claim that the operator has chosen for the groups.
    pub fn read(all: &impl Serialize, other: &OtherClaims, groups_claim: &str) -> Claims {
        let all = json!(all);
        let names = ["name", "preferred_username", "email"].map(|claim| all[claim].as_str());
        let name = names.into_iter().flatten().find(|name| !name.trim().is_empty());

        // Of the standard claims, only the subject and a verified address can serve as a group. An address that the
        // provider calls unverified gives no group.
        let groups = match (groups_claim, all["email_verified"].as_bool()) {
            ("sub", _) | ("email", Some(true)) => strings_of_claim(&all[groups_claim]),
            ("email", Some(false)) => Some(Vec::new()),
            _ => find_groups(&other.by_name, groups_claim),
        };

        // A provider signals an overage in one of two ways: `_claim_names` says that the groups must be fetched from
        // elsewhere, or the claim `hasgroups` stands in for `groups`.
        let refers_to_groups = !all["_claim_names"][groups_claim].is_null();
        let mentions_groups = groups_claim == "groups" && !all["hasgroups"].is_null();
        Claims {
            name: name.map(str::to_owned),
            groups,
            has_overage: refers_to_groups || mentions_groups,
        }
    }
}

/// Returns the groups at a path with dots, such as `realm_access.roles`, or `None` if there is no such claim.
///
/// A final `*` selects the names of an object's members: `roles.*` finds `admin` in `{"roles": {"admin": {}}}`. A
/// claim's name may contain dots itself, as `https://example.com/groups` does, so the longest name is tried first.
fn find_groups(claims: &Map<String, Value>, path: &str) -> Option<Vec<String>> {
    if let Some(claim) = claims.get(path) {
        return strings_of_claim(claim);
    }
    path.rmatch_indices('.').find_map(|(dot, _)| {
        let inner = claims.get(&path[..dot])?.as_object()?;
        match &path[dot + 1..] {
            "*" => Some(inner.keys().cloned().collect()),
            rest => find_groups(inner, rest),
        }
    })
}

/// Returns the strings in a claim, or `None` if the claim is missing.
fn strings_of_claim(claim: &Value) -> Option<Vec<String>> {
    let items = match claim {
        Value::Null => return None,
        Value::Array(items) => items.as_slice(),
        // Some providers send a single group without a list.
        single => std::slice::from_ref(single),
    };
    let strings = items.iter().filter_map(Value::as_str);
    Some(strings.map(str::to_owned).collect())
}
