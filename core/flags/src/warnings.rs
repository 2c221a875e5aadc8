//! Finds the parts of a flag's valid rule that probably do not do what their author expects.
//!
//! The warnings are for people who write or try a flag. Applications that read it never run this code.

use std::collections::BTreeSet;

use serde_json::Value as Json;

use crate::context::{AttributeReader, TARGETING_KEY};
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
        self.all_subrules()
            .any(|part| matches!(part, Rule::Fractional(_)))
    }

    /// Returns warnings about the rule, and about the types of the attributes in `context`, which may be null.
    pub fn warnings(&self, context: &Json) -> BTreeSet<String> {
        let mut warnings = BTreeSet::new();
        let mut reader = AttributeReader::new(self.max_attribute_depth);
        for part in self.all_subrules() {
            match part {
                Rule::Fractional(arguments) => warnings.extend(split_warning(arguments)),
                Rule::Call(operator, arguments)
                    if operator.name == "in" || COMPARISONS.contains(&operator.name) =>
                {
                    warnings.extend(type_warnings(operator.name, arguments, context, &mut reader));
                }
                _ => {}
            }
        }
        warnings
    }

    /// Returns the rule and all its parts, at any depth.
    fn all_subrules(&self) -> impl Iterator<Item = &Rule> {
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
                | Rule::ShortCircuit(_, inner)
                | Rule::Call(_, inner) => pending.extend(inner),
            }
            Some(part)
        })
    }
}

/// Warns of each attribute in a comparison that is a list or a map where the operator cannot use one.
fn type_warnings(
    operator: &str,
    arguments: &[Rule],
    context: &Json,
    reader: &mut AttributeReader,
) -> Vec<String> {
    // A comparison with null only asks whether the attribute is present, which suits every type.
    let tests_presence = matches!(arguments.last(), Some(Rule::Constant(Value::Null)));

    let mut warnings = Vec::new();
    for (index, argument) in arguments.iter().enumerate() {
        let Some(path) = attribute_of(argument) else {
            continue;
        };
        let value = reader.attribute(&context, path);
        if tests_presence {
            continue;
        }

        let wants_list = operator == "in" && index == 1;
        let problem = match value {
            Ok(Value::List(_)) if !wants_list => {
                "is a list, but the rule compares it as one value; test its items with `contains` or `not contains`"
            }
            Ok(Value::Object) => "is a map, but the rule tests a value or a list; pass that instead",
            _ => continue,
        };
        warnings.push(format!("the attribute {} {problem}", quoted(path)));
    }
    warnings
}

/// Returns the path of the attribute that an argument reads, also inside the `cat` or `merge` that a condition adds.
/// For example, `id in 1,2` is stored with `{"cat": [{"var": "id"}]}`.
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

/// Warns if a percentage split hashes an attribute that may be a number or a text. The hash depends on the type, as
/// in flagd, and changing that would move users between variants.
fn split_warning(arguments: &Rule) -> Option<String> {
    let Rule::List(arguments) = arguments else {
        return None;
    };
    let Rule::Var(path, _) = arguments.first()? else {
        return None;
    };
    if &**path == TARGETING_KEY || path.starts_with("$flagd.") {
        return None;
    }

    let name = quoted(path);
    Some(format!(
        "the split by {name} puts 7 and \"7\" in different buckets; if programs pass both types, split by \
        {{\"cat\": [{{\"var\": {name}}}]}}, which gives numbers the buckets of strings"
    ))
}
