//! The nodes of a compiled schema, which refer to each other by index.

use std::collections::{HashMap, HashSet};

use serde_json::Number;

use crate::number::Decimal;
use crate::regex::Regex;

/// The index of a node.
pub(crate) type NodeId = usize;
/// The index of a schema resource, which is the root or a subschema with an `$id`.
pub(crate) type ResourceId = usize;

/// One subschema.
pub(crate) struct Node {
    /// The location in the schema, as a JSON Pointer.
    pub pointer: Box<str>,
    pub resource: ResourceId,
    /// The constraints. The `unevaluated*` keywords come last because they depend on the others.
    pub keywords: Vec<Keyword>,
    /// Whether there is an `unevaluated*` keyword.
    pub has_unevaluated: bool,
}

/// One keyword, or a group of keywords that are evaluated together.
pub(crate) enum Keyword {
    /// The schema `false`.
    Never,
    Type {
        types: Types,
        /// Whether `1.0` is not an integer, as in draft-04.
        by_notation: bool,
    },
    Enum(OneOf),
    Const(OneOf),
    MultipleOf(Decimal, Number),
    Maximum(Number),
    ExclusiveMaximum(Number),
    Minimum(Number),
    ExclusiveMinimum(Number),
    MaxLength(u64),
    MinLength(u64),
    Pattern(Regex),
    MaxItems(u64),
    MinItems(u64),
    UniqueItems,
    MaxProperties(u64),
    MinProperties(u64),
    Required(Vec<String>),
    /// The name of the keyword, and its lists.
    DependentRequired(&'static str, Vec<(String, Vec<String>)>),
    AllOf(Vec<NodeId>),
    AnyOf(Vec<NodeId>),
    OneOf(Vec<NodeId>),
    Not(NodeId),
    If {
        condition: NodeId,
        then: Option<NodeId>,
        otherwise: Option<NodeId>,
    },
    DependentSchemas(Vec<(String, NodeId)>),
    Ref(NodeId),
    DynamicRef {
        /// The target if no resource in the dynamic scope has the anchor.
        fallback: NodeId,
        anchor: String,
    },
    /// `properties`, `patternProperties` and `additionalProperties`.
    Members {
        named: HashMap<String, NodeId>,
        matching: Vec<(Regex, NodeId)>,
        others: Option<NodeId>,
    },
    PropertyNames(NodeId),
    /// `prefixItems` and `items`, or `items` and `additionalItems`.
    Items {
        prefix: Vec<NodeId>,
        rest: Option<NodeId>,
    },
    Contains {
        node: NodeId,
        min: u64,
        max: Option<u64>,
        /// Whether `unevaluatedItems` skips the matching items.
        evaluates: bool,
    },
    UnevaluatedItems(NodeId),
    UnevaluatedProperties(NodeId),
}

/// The values that `enum` or `const` allows.
pub(crate) struct OneOf {
    /// Canonical texts (`json::canonical`).
    pub allowed: HashSet<String>,
    /// The allowed values, formatted for messages.
    pub description: String,
}

/// A set of JSON's types.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Types(u8);

impl Types {
    pub const NAMES: [&str; 7] = [
        "null", "boolean", "integer", "number", "string", "array", "object",
    ];

    /// Returns the set containing only the type `name`.
    pub fn named(name: &str) -> Option<Types> {
        let at = Types::NAMES.iter().position(|known| *known == name)?;
        Some(Types(1 << at))
    }

    pub fn with(self, other: Types) -> Types {
        Types(self.0 | other.0)
    }

    pub fn intersects(self, other: Types) -> bool {
        self.0 & other.0 != 0
    }

    pub fn names(self) -> impl Iterator<Item = &'static str> {
        (0..Types::NAMES.len())
            .filter(move |at| self.0 >> at & 1 == 1)
            .map(|at| Types::NAMES[at])
    }
}

impl Keyword {
    /// Returns the subschemas that this keyword applies to the same value. They must not form a cycle.
    /// `dynamic` returns the possible targets of a dynamic anchor.
    pub fn in_place(&self, dynamic: &dyn Fn(&str) -> Vec<NodeId>) -> Vec<NodeId> {
        match self {
            Keyword::AllOf(nodes) | Keyword::AnyOf(nodes) | Keyword::OneOf(nodes) => nodes.clone(),
            Keyword::Not(node) | Keyword::Ref(node) => vec![*node],
            Keyword::If {
                condition,
                then,
                otherwise,
            } => [Some(*condition), *then, *otherwise]
                .into_iter()
                .flatten()
                .collect(),
            Keyword::DependentSchemas(nodes) => nodes.iter().map(|(_, node)| *node).collect(),
            Keyword::DynamicRef { fallback, anchor } => {
                let mut nodes = dynamic(anchor);
                nodes.push(*fallback);
                nodes.sort_unstable();
                nodes.dedup();
                nodes
            }
            _ => Vec::new(),
        }
    }
}
