//! Turns the comments above variables into their descriptions.

use std::collections::BTreeMap;

use cfgstore_client::descriptions::{Description, MAX_DESCRIPTION_BYTES};
use cfgstore_client::environment::Name;
use cfgstore_client::environments::{ResultKind, VariableResult};

use crate::DotenvFiles;

/// The comments of an import's files. There are none unless its choices ask for descriptions.
pub struct Comments(BTreeMap<String, String>);

impl Comments {
    /// Collects the comments of the files. It leaves out each one that is too long, and adds a warning about it.
    pub fn of(files: &DotenvFiles<'_>, warnings: &mut Vec<String>) -> Comments {
        let comments = files.comments.clone().into_iter();
        let (fitting, too_long): (BTreeMap<_, _>, BTreeMap<_, _>) =
            comments.partition(|(_, text)| text.len() <= MAX_DESCRIPTION_BYTES);
        if !too_long.is_empty() {
            warnings.push(format!(
                "a description has at most {MAX_DESCRIPTION_BYTES} bytes, so these variables get none: {}; shorten their comments",
                Vec::from_iter(too_long.into_keys()).join(", ")
            ));
        }
        Comments(fitting)
    }

    /// Returns the description of a variable, unless the import has left the variable out.
    pub fn text(&self, variable: &VariableResult) -> Option<&String> {
        if variable.kind() == ResultKind::KeptOut {
            return None;
        }
        self.0.get(&variable.name)
    }

    /// Returns the descriptions to store once the variables are written or proposed.
    pub fn descriptions(&self, environment: &Name, variables: &[VariableResult]) -> Vec<Description> {
        let describe = |variable: &VariableResult| {
            Some(Description {
                key: environment.key(&variable.name).into(),
                text: self.text(variable)?.clone(),
                is_imported: true,
                ..Description::default()
            })
        };
        variables.iter().filter_map(describe).collect()
    }
}
