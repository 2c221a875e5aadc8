//! Finds the parts of a valid rule that probably do not do what their author expects. Readers never run this.

use std::collections::BTreeSet;

use serde_json::Value as Json;

use crate::context::{Budget, TARGETING_KEY};
use crate::flag::Flag;
use crate::rule::Rule;
use crate::value::{Value, quoted};

const COMPARISONS: [&str; 11] = [
    "==",
    "!=",
    "===",
    "!==",
    "<",
    "<=",
    ">",
    ">=",
    "starts_with",
    "ends_with",
    "sem_ver",
];

impl Flag {
    /// Returns whether the rule has a percentage split.
    pub fn has_split(&self) -> bool {
        self.parts().any(|part| matches!(part, Rule::Fractional(_)))
    }

    /// Returns warnings about the rule, and about the types of the attributes in `context`, which may be null.
    pub fn warnings(&self, context: &Json) -> BTreeSet<String> {
        let (mut warnings, mut budget) = (BTreeSet::new(), Budget::new());
        for part in self.parts() {
            match part {
                Rule::Fractional(arguments) => warnings.extend(of_split(arguments)),
                Rule::Call(operator, arguments)
                    if operator.name == "in" || COMPARISONS.contains(&operator.name) =>
                {
                    for (index, argument) in arguments.iter().enumerate() {
                        let Some(path) = attribute_of(argument) else {
                            continue;
                        };
                        let wants_list = (operator.name, index) == ("in", 1);
                        let problem = match budget.attribute(&context, path) {
                            _ if matches!(arguments.last(), Some(Rule::Constant(Value::Null))) => continue,
                            Ok(Value::List(_)) if !wants_list => {
                                "is a list, but the rule compares it as one value; test its items with `contains` or `not contains`"
                            }
                            Ok(Value::Object) => {
                                "is a map, but the rule tests a value or a list; pass that instead"
                            }
                            _ => continue,
                        };
                        warnings.insert(format!("the attribute {} {problem}", quoted(path)));
                    }
                }
                _ => {}
            }
        }
        warnings
    }

    fn parts(&self) -> impl Iterator<Item = &Rule> {
        let mut pending = Vec::from_iter(&self.rule);
        std::iter::from_fn(move || {
            let part = pending.pop()?;
            match part {
                Rule::Constant(_) => {}
                Rule::Fractional(arguments) => pending.push(arguments),
                Rule::List(inner)
                | Rule::Var(_, inner)
                | Rule::Missing(_, inner)
                | Rule::If(inner)
                | Rule::Until(_, inner)
                | Rule::Call(_, inner) => pending.extend(inner),
            }
            Some(part)
        })
    }
}

fn attribute_of(rule: &Rule) -> Option<&str> {
    match rule {
        Rule::Var(path, _) => Some(path),
        Rule::Call(operator, inner)
            if matches!((operator.name, inner.len()), ("cat", 1) | ("merge", 1 | 2)) =>
        {
            attribute_of(&inner[0])
        }
        _ => None,
    }
}

/// The hash depends on the type, as in flagd, and changing that would move users.
fn of_split(arguments: &Rule) -> Option<String> {
    let Rule::List(arguments) = arguments else {
        return None;
    };
    let Rule::Var(path, _) = arguments.first()? else {
        return None;
    };
    let name = quoted(path);
    (&**path != TARGETING_KEY && !path.starts_with("$flagd.")).then(|| {
        format!(
            "the split by {name} puts 7 and \"7\" in different buckets; if programs pass both types, split by \
            {{\"cat\": [{{\"var\": {name}}}]}}, which gives numbers the buckets of strings"
        )
    })
}
