//! Indexes the ids and anchors of a schema, and resolves references.

use std::collections::{BTreeMap, HashMap, HashSet};

use serde_json::{Map, Value};

use crate::draft::Draft;
use crate::error::SchemaError;
use crate::json::escape_token;
use crate::node::ResourceId;
use crate::vocabulary::KeywordSpec;
use crate::{meta, uri};

/// The dynamic anchor that stands for `"$recursiveAnchor": true`. No fragment can name it.
const RECURSIVE_ANCHOR: &str = "/recursive";

/// What a subschema inherits from those around it.
#[derive(Clone, Copy)]
pub(crate) struct Scope {
    pub resource: ResourceId,
    pub draft: Draft,
}

const ROOT_SCOPE: Scope = Scope {
    resource: 0,
    draft: Draft::V2020,
};

/// The resources and anchors of one schema, and of the meta-schemas that it refers to. A pointer into a
/// meta-schema starts with its URI and `#`.
pub(crate) struct Index<'s> {
    root: &'s Value,
    /// Resource ids by URI. The root has id 0.
    resources: HashMap<String, ResourceId>,
    uris: Vec<String>,
    pointers: Vec<String>,
    /// Anchors by resource and name.
    anchors: HashMap<(ResourceId, String), Anchor>,
    /// URIs that several subschemas claim. Generators wrote such schemas for the drafts before 2019-09, so
    /// only a reference to one of them is an error.
    ambiguous: HashSet<String>,
    /// The scope of each subschema, by pointer.
    locations: BTreeMap<String, Scope>,
}

struct Anchor {
    pointer: String,
    dynamic: bool,
    /// Whether several ids have this fragment.
    ambiguous: bool,
}

/// A resolved reference.
pub(crate) struct Target<'s> {
    pub pointer: String,
    pub value: &'s Value,
    /// The name of the dynamic anchor, if the reference used one.
    pub dynamic: Option<String>,
}

impl<'s> Index<'s> {
    /// Indexes the schema `root`.
    pub fn new(root: &'s Value) -> Result<Index<'s>, SchemaError> {
        let mut index = Index {
            root,
            resources: HashMap::from([(String::new(), 0)]),
            uris: vec![String::new()],
            pointers: vec![String::new()],
            anchors: HashMap::new(),
            ambiguous: HashSet::new(),
            locations: BTreeMap::new(),
        };
        index.walk(root, String::new(), ROOT_SCOPE)?;
        Ok(index)
    }

    fn walk(&mut self, schema: &'s Value, pointer: String, mut scope: Scope) -> Result<(), SchemaError> {
        if let Some(keywords) = schema.as_object() {
            if let Some(dialect) = keywords.get("$schema") {
                scope.draft = self.draft(dialect, &pointer)?;
            }
            scope.resource = self.add_id(keywords, &pointer, scope)?;
            self.add_anchors(keywords, &pointer, scope)?;
            for (keyword, value) in keywords {
                let Some(term) = KeywordSpec::of(keyword, scope.draft) else {
                    continue;
                };
                for (below, value) in term.subschemas(value) {
                    self.walk(
                        value,
                        format!("{pointer}/{}{below}", escape_token(keyword)),
                        scope,
                    )?;
                }
            }
        }
        self.locations.insert(pointer, scope);
        Ok(())
    }

    fn draft(&mut self, dialect: &Value, pointer: &str) -> Result<Draft, SchemaError> {
        let uri = dialect.as_str().unwrap_or_default();
        Draft::of_uri(uri).ok_or_else(|| SchemaError::Dialect {
            at: format!("{pointer}/$schema"),
        })
    }

    /// Indexes the id of a subschema, and returns the resource that the subschema is in.
    fn add_id(
        &mut self,
        keywords: &Map<String, Value>,
        pointer: &str,
        scope: Scope,
    ) -> Result<ResourceId, SchemaError> {
        const WITHOUT_FRAGMENT: &str = "a URI reference without a fragment";
        let Some(id) = keywords.get(scope.draft.id_keyword()) else {
            return Ok(scope.resource);
        };
        let at = || format!("{pointer}/{}", scope.draft.id_keyword());
        let is_lenient = scope.draft < Draft::V2019;
        let id = text(
            id,
            at,
            if is_lenient {
                "a URI reference"
            } else {
                WITHOUT_FRAGMENT
            },
        )?;
        let (id, fragment) = uri::split_fragment(id);
        let fragment = fragment.filter(|fragment| !fragment.is_empty());
        if fragment.is_some() && !is_lenient {
            return Err(SchemaError::Keyword {
                at: at(),
                expected: WITHOUT_FRAGMENT,
            });
        }
        // A document keeps its id beside `$ref`, because its definitions are known by that URI.
        if scope.draft.ref_stands_alone()
            && keywords.contains_key("$ref")
            && !keywords.contains_key("$schema")
        {
            return Ok(scope.resource);
        }
        let uri = uri::resolve(&self.uris[scope.resource], id);
        let mut resource = scope.resource;
        if pointer.is_empty() {
            // The root is already resource 0, so only its URI is added.
            self.uris[0].clone_from(&uri);
            self.resources.insert(uri, 0);
        } else if !is_lenient || uri != self.uris[resource] {
            resource = self.uris.len();
            if self.resources.insert(uri.clone(), resource).is_some() {
                if !is_lenient {
                    return Err(SchemaError::Name { at: at(), name: uri });
                }
                self.ambiguous.insert(uri.clone());
            }
            self.uris.push(uri);
            self.pointers.push(pointer.to_owned());
        }
        if let Some(name) = fragment
            && !self.add_anchor(resource, name, pointer, false)
        {
            self.anchors
                .entry((resource, name.to_owned()))
                .and_modify(|anchor| anchor.ambiguous = true);
        }
        Ok(resource)
    }

    fn add_anchors(
        &mut self,
        keywords: &Map<String, Value>,
        pointer: &str,
        scope: Scope,
    ) -> Result<(), SchemaError> {
        let get = |keyword| KeywordSpec::of(keyword, scope.draft).and(keywords.get(keyword));
        for (keyword, dynamic) in [("$anchor", false), ("$dynamicAnchor", true)] {
            let Some(name) = get(keyword) else { continue };
            let at = || format!("{pointer}/{keyword}");
            let name = text(name, at, "a name")?;
            if !self.add_anchor(scope.resource, name, pointer, dynamic) {
                return Err(SchemaError::Name {
                    at: at(),
                    name: name.to_owned(),
                });
            }
        }
        if get("$recursiveAnchor") == Some(&Value::Bool(true)) && self.pointers[scope.resource] == pointer {
            self.add_anchor(scope.resource, RECURSIVE_ANCHOR, pointer, true);
        }
        Ok(())
    }

    /// Returns `false` if another subschema has the name.
    fn add_anchor(&mut self, resource: ResourceId, name: &str, pointer: &str, dynamic: bool) -> bool {
        let new = || Anchor {
            pointer: pointer.to_owned(),
            dynamic,
            ambiguous: false,
        };
        let anchor = self
            .anchors
            .entry((resource, name.to_owned()))
            .or_insert_with(new);
        anchor.dynamic |= dynamic;
        anchor.pointer == pointer
    }

    /// Returns the scope of the part of the schema at `pointer`.
    pub fn scope_at(&self, pointer: &str) -> Scope {
        let mut location = pointer;
        loop {
            if let Some(scope) = self.locations.get(location) {
                return *scope;
            }
            // This pointer is not a known subschema, so try its parent.
            match location.rfind('/') {
                Some(end) => location = &location[..end],
                None => return ROOT_SCOPE,
            }
        }
    }

    /// Resolves the `reference` at `at`, relative to `resource`.
    pub fn target(
        &mut self,
        at: &str,
        resource: ResourceId,
        reference: &str,
    ) -> Result<Target<'s>, SchemaError> {
        let missing = || SchemaError::Reference {
            at: at.to_owned(),
            reference: reference.to_owned(),
        };
        let ambiguous = || SchemaError::Ambiguous {
            at: at.to_owned(),
            reference: reference.to_owned(),
        };
        let absolute = uri::resolve(&self.uris[resource], reference);
        let (uri, fragment) = uri::split_fragment(&absolute);
        let resource = match self.resources.get(uri) {
            _ if reference.starts_with('#') => resource,
            _ if self.ambiguous.contains(uri) => return Err(ambiguous()),
            Some(resource) => *resource,
            None => self.meta_schema(
                Draft::of_uri(uri)
                    .filter(|_| !uri.contains("hyper-"))
                    .ok_or_else(missing)?,
            )?,
        };
        let fragment = uri::percent_decode(fragment.unwrap_or("")).ok_or_else(missing)?;
        let mut dynamic = None;
        let pointer = if fragment.is_empty() || fragment.starts_with('/') {
            format!("{}{fragment}", self.pointers[resource])
        } else {
            let anchor = self
                .anchors
                .get(&(resource, fragment.clone()))
                .ok_or_else(missing)?;
            if anchor.ambiguous {
                return Err(ambiguous());
            }
            dynamic = anchor.dynamic.then_some(fragment);
            anchor.pointer.clone()
        };
        let value = self.value_at(&pointer).ok_or_else(missing)?;
        Ok(Target {
            pointer,
            value,
            dynamic,
        })
    }

    /// Returns the resource of a draft's meta-schema, and indexes it on first use.
    fn meta_schema(&mut self, draft: Draft) -> Result<ResourceId, SchemaError> {
        if let Some(resource) = self.resources.get(draft.uri()) {
            return Ok(*resource);
        }
        let resource = self.uris.len();
        self.walk(
            meta::schema(draft),
            format!("{}#", draft.uri()),
            Scope { draft, ..ROOT_SCOPE },
        )?;
        Ok(resource)
    }

    /// Returns the dynamic anchor that a `$recursiveRef` in `resource` follows, if there is one.
    pub fn recursive_anchor(&self, resource: ResourceId) -> Option<String> {
        let key = (resource, RECURSIVE_ANCHOR.to_owned());
        self.anchors.contains_key(&key).then_some(key.1)
    }

    /// Returns the resource, name and pointer of each dynamic anchor.
    pub fn dynamic_anchors(&self) -> impl Iterator<Item = (ResourceId, &str, &str)> {
        self.anchors
            .iter()
            .filter(|(_, anchor)| anchor.dynamic)
            .map(|((resource, name), anchor)| (*resource, name.as_str(), anchor.pointer.as_str()))
    }

    /// Returns the part of the schema at `pointer`.
    pub fn value_at(&self, pointer: &str) -> Option<&'s Value> {
        if pointer.is_empty() || pointer.starts_with('/') {
            return self.root.pointer(pointer);
        }
        let (uri, pointer) = pointer.split_once('#')?;
        meta::schema(Draft::of_uri(uri)?).pointer(pointer)
    }
}

/// Returns `value` as a string, or a keyword error.
fn text<'v>(
    value: &'v Value,
    at: impl Fn() -> String,
    expected: &'static str,
) -> Result<&'v str, SchemaError> {
    value
        .as_str()
        .ok_or_else(|| SchemaError::Keyword { at: at(), expected })
}
