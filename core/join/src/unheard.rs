//! The record of a machine that a restored cluster has not heard from yet.
//!
//! After a restore, a member or host that has not found the new cluster may still serve the values from before. The
//! cluster keeps a record of each such machine, until that returns or is given up.

use serde::{Deserialize, Serialize};

use crate::now;

/// A machine that may still serve old values. It is stored as `unheard/NAME`.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct MissingMachine {
    /// The environments that it could serve. `None` stands for any.
    pub environments: Option<Vec<String>>,
    /// When the cluster stops waiting for the machine, in Unix seconds.
    pub until: u64,
}

impl MissingMachine {
    /// Returns whether the machine may still serve an environment.
    pub fn may_serve(&self, environment: &str) -> bool {
        let has_environment = |names: &Vec<String>| names.iter().any(|name| name == environment);
        now() < self.until && self.environments.as_ref().is_none_or(has_environment)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_first_format_opens() {
        let may_serve = |json: &str| {
            let record: MissingMachine = serde_json::from_str(json).unwrap();
            ["shop/prod", "blog/prod"].map(|environment| record.may_serve(environment))
        };
        assert_eq!(
            may_serve(r#"{"environments":["shop/prod"],"until":9999999999}"#),
            [true, false]
        );
        assert_eq!(
            may_serve(r#"{"environments":null,"until":9999999999}"#),
            [true, true]
        );
        assert_eq!(may_serve(r#"{"environments":null,"until":1}"#), [false, false]);
    }
}
