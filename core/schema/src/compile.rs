//! Compiles a JSON schema into a graph of nodes.

use std::collections::{HashMap, VecDeque};

use serde_json::Value;

use crate::draft::Draft;
use crate::error::SchemaError;
use crate::index::Index;
use crate::json::escape_token;
use crate::node::{Keyword, Node, NodeId, ResourceId};
use crate::regex::{MAX_REGEX_KIB, Regex, RegexError};
use crate::schema::{MAX_CHAIN, MAX_UNROLLED};
use crate::{keywords, warnings};

/// A compiled schema. Node 0 is the root.
pub(crate) struct Compiled {
    pub nodes: Vec<Node>,
    /// The targets of dynamic references, by resource and anchor.
    pub dynamic: HashMap<(ResourceId, String), NodeId>,
    pub warnings: warnings::Warnings,
}

/// Compiles the schema `root`.
pub(crate) fn compile(root: &Value) -> Result<Compiled, SchemaError> {
    let index = Index::new(root)?;
    let mut compiler = Compiler {
        index,
        ids: HashMap::new(),
        pending: VecDeque::new(),
        regex_kib_left: MAX_REGEX_KIB,
    };
    compiler.node_at(String::new(), root);
    let mut dynamic = HashMap::new();
    let mut nodes = Vec::new();
    // A reference to a meta-schema adds a dynamic anchor, which needs another round. Anchors come first, as in
    // earlier versions, because the order decides whether the regular expressions fit their limit.
    loop {
        let anchors: Vec<_> = compiler
            .index
            .dynamic_anchors()
            .map(|(resource, name, pointer)| (resource, name.to_owned(), pointer.to_owned()))
            .collect();
        for (resource, name, pointer) in anchors {
            if let Some(value) = compiler.index.value_at(&pointer) {
                dynamic.insert((resource, name), compiler.node_at(pointer, value));
            }
        }
        if compiler.pending.is_empty() {
            break;
        }
        // Subschemas are queued in the order of their ids, so each node's index equals its id.
        while let Some((pointer, value)) = compiler.pending.pop_front() {
            nodes.push(keywords::compile(&mut compiler, pointer, value)?);
        }
    }
    let compiled = Compiled {
        warnings: warnings::find_warnings(&compiler.index, &nodes),
        nodes,
        dynamic,
    };
    check_cost(&compiled)?;
    Ok(compiled)
}

/// The state shared while compiling keywords.
pub(crate) struct Compiler<'s> {
    pub index: Index<'s>,
    ids: HashMap<String, NodeId>,
    pending: VecDeque<(String, &'s Value)>,
    regex_kib_left: u64,
}

impl<'s> Compiler<'s> {
    /// Returns the node id of the subschema at `pointer`, and queues it for compilation if it is new.
    pub fn node_at(&mut self, pointer: String, value: &'s Value) -> NodeId {
        let next = self.ids.len();
        if let Some(id) = self.ids.get(&pointer) {
            return *id;
        }
        self.ids.insert(pointer.clone(), next);
        self.pending.push_back((pointer, value));
        next
    }

    /// Returns the node ids for the list of subschemas at `pointer`, which must not be empty.
    pub fn nodes_in_list(&mut self, pointer: &str, value: &'s Value) -> Result<Vec<NodeId>, SchemaError> {
        let list = value.as_array().filter(|list| !list.is_empty());
        let list = list.ok_or_else(|| SchemaError::Keyword {
            at: pointer.to_owned(),
            expected: "a list of at least one schema",
        })?;
        let nodes = list.iter().enumerate();
        Ok(nodes
            .map(|(at, value)| self.node_at(format!("{pointer}/{at}"), value))
            .collect())
    }

    /// Returns the names and node ids for the object of subschemas at `pointer`.
    pub fn nodes_in_map(
        &mut self,
        pointer: &str,
        value: &'s Value,
    ) -> Result<Vec<(&'s str, NodeId)>, SchemaError> {
        let map = value.as_object().ok_or_else(|| SchemaError::Keyword {
            at: pointer.to_owned(),
            expected: "an object whose members are schemas",
        })?;
        Ok(map
            .iter()
            .map(|(name, value)| {
                let pointer = format!("{pointer}/{}", escape_token(name));
                (name.as_str(), self.node_at(pointer, value))
            })
            .collect())
    }

    /// Resolves the reference at `pointer` in `resource`. Returns its node and its dynamic anchor, if any.
    pub fn target(
        &mut self,
        pointer: &str,
        resource: ResourceId,
        value: &Value,
    ) -> Result<(NodeId, Option<String>), SchemaError> {
        let reference = value.as_str().ok_or_else(|| SchemaError::Keyword {
            at: pointer.to_owned(),
            expected: "a URI reference",
        })?;
        let target = self.index.target(pointer, resource, reference)?;
        Ok((self.node_at(target.pointer, target.value), target.dynamic))
    }

    /// Compiles the regular expression at `pointer`.
    pub fn regex(&mut self, pointer: &str, source: &str, draft: Draft) -> Result<Regex, SchemaError> {
        let at = || pointer.to_owned();
        // In 2020-12, the plain reading comes first, because stored schemas depend on it.
        let plain = (draft == Draft::V2020).then(|| Regex::compile(source, self.regex_kib_left));
        let regex = match plain {
            None | Some(Err(RegexError::Fault(_))) => Regex::compile_extended(source, self.regex_kib_left),
            Some(plain) => plain,
        };
        let regex = regex.map_err(|error| match error {
            RegexError::TooLarge => SchemaError::RegexTooLarge { at: at() },
            RegexError::Fault(fault) => SchemaError::Regex { at: at(), fault },
        })?;
        self.regex_kib_left = self.regex_kib_left.saturating_sub(regex.kib);
        Ok(regex)
    }
}

/// Rejects cycles, exponential growth and long chains among subschemas that apply to the same value.
/// Recursion into a value's children is bounded by [`Steps`](crate::Steps) instead.
fn check_cost(compiled: &Compiled) -> Result<(), SchemaError> {
    let named = |anchor: &str| -> Vec<NodeId> {
        let named = compiled.dynamic.iter().filter(|((_, name), _)| name == anchor);
        named.map(|(_, node)| *node).collect()
    };
    let edges: Vec<Vec<NodeId>> = compiled
        .nodes
        .iter()
        .map(|node| {
            let keywords = node.keywords.iter();
            keywords.flat_map(|keyword| keyword.in_place(&named)).collect()
        })
        .collect();
    let at = |node: NodeId| compiled.nodes[node].pointer.to_string();

    let order = topological(&edges).map_err(|node| SchemaError::Endless { at: at(node) })?;
    let mut unrolled = vec![1_u64; edges.len()];
    let mut chain = vec![1_u64; edges.len()];
    for node in order.into_iter().rev() {
        for &applied in &edges[node] {
            unrolled[node] = unrolled[node].saturating_add(unrolled[applied]);
            chain[node] = chain[node].max(1 + chain[applied]);
        }
        if unrolled[node] > MAX_UNROLLED {
            return Err(SchemaError::TooComplex {
                at: at(node),
                count: unrolled[node],
            });
        }
        if chain[node] > MAX_CHAIN {
            return Err(SchemaError::LongChain {
                at: at(node),
                length: chain[node],
            });
        }
    }
    Ok(())
}

/// Sorts the nodes topologically, or fails with a node on a cycle.
fn topological(edges: &[Vec<NodeId>]) -> Result<Vec<NodeId>, NodeId> {
    let mut in_degree = vec![0_usize; edges.len()];
    for &to in edges.iter().flatten() {
        in_degree[to] += 1;
    }
    let mut order: Vec<NodeId> = (0..edges.len()).filter(|node| in_degree[*node] == 0).collect();
    let mut at = 0;
    while let Some(&node) = order.get(at) {
        at += 1;
        for &to in &edges[node] {
            in_degree[to] -= 1;
            if in_degree[to] == 0 {
                order.push(to);
            }
        }
    }
    match (0..edges.len()).find(|node| in_degree[*node] > 0) {
        None => Ok(order),
        Some(node) => Err(on_cycle(edges, &in_degree, node)),
    }
}

/// Finds a node on a cycle. Every unsorted node has an unsorted predecessor, so following predecessors once
/// per node must reach a cycle.
fn on_cycle(edges: &[Vec<NodeId>], in_degree: &[usize], mut node: NodeId) -> NodeId {
    let mut before = vec![None; edges.len()];
    for (from, to) in edges.iter().enumerate() {
        if in_degree[from] > 0 {
            for &to in to {
                before[to] = Some(from);
            }
        }
    }
    for _ in 0..edges.len() {
        node = before[node].unwrap_or(node);
    }
    node
}

/// Compiles a `$dynamicRef` or `$recursiveRef`, which acts as a plain `$ref` unless it names a dynamic anchor.
pub(crate) fn dynamic_ref((node, anchor): (NodeId, Option<String>)) -> Keyword {
    match anchor {
        Some(anchor) => Keyword::DynamicRef {
            fallback: node,
            anchor,
        },
        None => Keyword::Ref(node),
    }
}
