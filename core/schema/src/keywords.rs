//! Checks and compiles the keywords of one subschema.

use std::collections::HashMap;

use serde_json::{Map, Number, Value};

use crate::compile::{Compiler, dynamic_ref};
use crate::draft::Draft;
use crate::error::SchemaError;
use crate::index::Scope;
use crate::json::{canonical, escape_token};
use crate::message::clip;
use crate::node::{Keyword, Node, NodeId, OneOf, Types};
use crate::number::{self, Decimal};
use crate::vocabulary::{KeywordSpec, is_hidden_by_ref};

/// Compiles the subschema at `pointer`.
pub(crate) fn compile<'s>(
    compiler: &mut Compiler<'s>,
    pointer: String,
    value: &'s Value,
) -> Result<Node, SchemaError> {
    let Scope { resource, draft } = compiler.index.scope_at(&pointer);
    let mut keywords = Vec::new();
    match value {
        Value::Bool(true) => {}
        Value::Bool(false) => keywords.push(Keyword::Never),
        Value::Object(object) => {
            let subschema = Subschema {
                object,
                pointer: &pointer,
                draft,
            };
            for name in object.keys() {
                keywords.extend(subschema.assertion(compiler, name)?);
            }
            subschema.references(compiler, resource, &mut keywords)?;
            subschema.applicators(compiler, &mut keywords)?;
        }
        _ => {
            return Err(SchemaError::Keyword {
                at: pointer,
                expected: "a schema: an object, true or false",
            });
        }
    }
    let has_unevaluated = keywords.iter().any(|keyword| {
        matches!(
            keyword,
            Keyword::UnevaluatedItems(_) | Keyword::UnevaluatedProperties(_)
        )
    });
    Ok(Node {
        pointer: pointer.into(),
        resource,
        keywords,
        has_unevaluated,
    })
}

struct Subschema<'s, 'p> {
    object: &'s Map<String, Value>,
    pointer: &'p str,
    draft: Draft,
}

impl<'s> Subschema<'s, '_> {
    /// Returns the value of a keyword, unless the draft ignores it.
    fn get(&self, keyword: &str) -> Option<&'s Value> {
        let value = self.object.get(keyword)?;
        KeywordSpec::of(keyword, self.draft)?;
        (!is_hidden_by_ref(keyword, self.object, self.draft)).then_some(value)
    }

    fn at(&self, keyword: &str) -> String {
        format!("{}/{}", self.pointer, escape_token(keyword))
    }

    fn fault(&self, keyword: &str, expected: &'static str) -> SchemaError {
        SchemaError::Keyword {
            at: self.at(keyword),
            expected,
        }
    }

    /// Compiles `name` if it is an assertion keyword. Unknown keywords are ignored.
    fn assertion(&self, compiler: &mut Compiler<'s>, name: &str) -> Result<Option<Keyword>, SchemaError> {
        let Some(value) = self.get(name) else {
            return Ok(None);
        };
        let is_draft4 = self.draft == Draft::V4;
        let is_set = |flag| is_draft4 && self.get(flag) == Some(&Value::Bool(true));
        let keyword = match name {
            "type" => Keyword::Type {
                types: self.types(value)?,
                by_notation: is_draft4,
            },
            "enum" => Keyword::Enum(self.one_of(value)?),
            "const" => Keyword::Const(OneOf {
                allowed: [canonical(value)].into(),
                description: clip(&value.to_string()),
            }),
            "multipleOf" => {
                let number = self.number(name)?;
                let divisor = Decimal::of(&number);
                if divisor.is_zero() || number.as_f64().is_some_and(|value| value < 0.0) {
                    return Err(self.fault(name, "a number above zero"));
                }
                Keyword::MultipleOf(divisor, number)
            }
            "exclusiveMaximum" | "exclusiveMinimum" => match (value, is_draft4) {
                (Value::Bool(_), true) => return Ok(None),
                (_, true) => {
                    return Err(self.fault(
                        name,
                        "true or false in draft-04; a number needs a later draft in \"$schema\"",
                    ));
                }
                (Value::Bool(_), false) => {
                    return Err(self.fault(name, "a number; true and false need draft-04 in \"$schema\""));
                }
                _ if name == "exclusiveMaximum" => Keyword::ExclusiveMaximum(self.number(name)?),
                _ => Keyword::ExclusiveMinimum(self.number(name)?),
            },
            "maximum" if is_set("exclusiveMaximum") => Keyword::ExclusiveMaximum(self.number(name)?),
            "minimum" if is_set("exclusiveMinimum") => Keyword::ExclusiveMinimum(self.number(name)?),
            "maximum" => Keyword::Maximum(self.number(name)?),
            "minimum" => Keyword::Minimum(self.number(name)?),
            "maxLength" => Keyword::MaxLength(self.count(name)?),
            "minLength" => Keyword::MinLength(self.count(name)?),
            "maxItems" => Keyword::MaxItems(self.count(name)?),
            "minItems" => Keyword::MinItems(self.count(name)?),
            "maxProperties" => Keyword::MaxProperties(self.count(name)?),
            "minProperties" => Keyword::MinProperties(self.count(name)?),
            "pattern" => {
                let source = value.as_str();
                let source = source.ok_or_else(|| self.fault(name, "a regular expression"))?;
                Keyword::Pattern(compiler.regex(&self.at(name), source, self.draft)?)
            }
            "uniqueItems" => match value.as_bool() {
                Some(true) => Keyword::UniqueItems,
                Some(false) => return Ok(None),
                None => return Err(self.fault(name, "true or false")),
            },
            "required" if value.is_boolean() => {
                let expected = "a list of names, beside \"properties\"; true and false belong to draft-03";
                return Err(self.fault(name, expected));
            }
            "required" => Keyword::Required(self.names(name, value)?),
            "dependentRequired" => {
                let map = value.as_object();
                let map =
                    map.ok_or_else(|| self.fault(name, "an object whose members are lists of names"))?;
                let lists = map.iter().map(|(member, names)| {
                    let names = self.names(name, names)?;
                    Ok((member.clone(), names))
                });
                Keyword::DependentRequired("dependentRequired", lists.collect::<Result<_, SchemaError>>()?)
            }
            "minContains" | "maxContains" => {
                self.count(name)?;
                return Ok(None);
            }
            _ => return Ok(None),
        };
        Ok(Some(keyword))
    }

    fn references(
        &self,
        compiler: &mut Compiler<'s>,
        resource: usize,
        keywords: &mut Vec<Keyword>,
    ) -> Result<(), SchemaError> {
        if let Some(value) = self.get("$ref") {
            let (node, _) = compiler.target(&self.at("$ref"), resource, value)?;
            keywords.push(Keyword::Ref(node));
        }
        if let Some(value) = self.get("$dynamicRef") {
            let target = compiler.target(&self.at("$dynamicRef"), resource, value)?;
            keywords.push(dynamic_ref(target));
        }
        if let Some(value) = self.get("$recursiveRef") {
            if value != "#" {
                return Err(self.fault("$recursiveRef", "\"#\""));
            }
            let (node, _) = compiler.target(&self.at("$recursiveRef"), resource, value)?;
            keywords.push(dynamic_ref((node, compiler.index.recursive_anchor(resource))));
        }
        // Compile unused definitions too, so that their errors are reported early.
        for keyword in ["$defs", "definitions"] {
            if let Some(value) = self.get(keyword) {
                compiler.nodes_in_map(&self.at(keyword), value)?;
            }
        }
        Ok(())
    }

    fn applicators(
        &self,
        compiler: &mut Compiler<'s>,
        keywords: &mut Vec<Keyword>,
    ) -> Result<(), SchemaError> {
        type MakeKeyword = fn(Vec<NodeId>) -> Keyword;
        for (name, make) in [
            ("allOf", Keyword::AllOf as MakeKeyword),
            ("anyOf", Keyword::AnyOf),
            ("oneOf", Keyword::OneOf),
        ] {
            if let Some(value) = self.get(name) {
                keywords.push(make(compiler.nodes_in_list(&self.at(name), value)?));
            }
        }
        keywords.extend(self.one(compiler, "not").map(Keyword::Not));
        // Without "if", "then" and "else" are checked for errors but have no effect.
        let (condition, then, otherwise) = (
            self.one(compiler, "if"),
            self.one(compiler, "then"),
            self.one(compiler, "else"),
        );
        if let Some(condition) = condition {
            keywords.push(Keyword::If {
                condition,
                then,
                otherwise,
            });
        }
        let dependent = self.map(compiler, "dependentSchemas")?;
        if !dependent.is_empty() {
            keywords.push(Keyword::DependentSchemas(owned(dependent).collect()));
        }
        self.dependencies(compiler, keywords)?;
        self.members(compiler, keywords)?;
        keywords.extend(self.one(compiler, "propertyNames").map(Keyword::PropertyNames));
        self.items(compiler, keywords)?;
        keywords.extend(
            self.one(compiler, "unevaluatedItems")
                .map(Keyword::UnevaluatedItems),
        );
        let properties = self.one(compiler, "unevaluatedProperties");
        keywords.extend(properties.map(Keyword::UnevaluatedProperties));
        Ok(())
    }

    /// Compiles `dependencies`, which later drafts split into `dependentRequired` and `dependentSchemas`.
    fn dependencies(
        &self,
        compiler: &mut Compiler<'s>,
        keywords: &mut Vec<Keyword>,
    ) -> Result<(), SchemaError> {
        const NAME: &str = "dependencies";
        let Some(value) = self.get(NAME) else {
            return Ok(());
        };
        let expected = "an object whose members are schemas or lists of names";
        let (mut lists, mut schemas) = (Vec::new(), Vec::new());
        for (member, value) in value.as_object().ok_or_else(|| self.fault(NAME, expected))? {
            if value.is_array() {
                lists.push((member.clone(), self.names(NAME, value)?));
            } else {
                let at = format!("{}/{}", self.at(NAME), escape_token(member));
                schemas.push((member.clone(), compiler.node_at(at, value)));
            }
        }
        keywords.extend([
            Keyword::DependentRequired(NAME, lists),
            Keyword::DependentSchemas(schemas),
        ]);
        Ok(())
    }

    fn members(&self, compiler: &mut Compiler<'s>, keywords: &mut Vec<Keyword>) -> Result<(), SchemaError> {
        let named: HashMap<String, NodeId> = owned(self.map(compiler, "properties")?).collect();
        let mut matching = Vec::new();
        for (source, node) in self.map(compiler, "patternProperties")? {
            let at = format!("{}/{}", self.at("patternProperties"), escape_token(source));
            matching.push((compiler.regex(&at, source, self.draft)?, node));
        }
        let others = self.one(compiler, "additionalProperties");
        if !named.is_empty() || !matching.is_empty() || others.is_some() {
            keywords.push(Keyword::Members {
                named,
                matching,
                others,
            });
        }
        Ok(())
    }

    fn items(&self, compiler: &mut Compiler<'s>, keywords: &mut Vec<Keyword>) -> Result<(), SchemaError> {
        let (list, rest) = match self.get("items").is_some_and(Value::is_array) {
            false => ("prefixItems", "items"),
            true if self.draft < Draft::V2020 => ("items", "additionalItems"),
            true => {
                let expected = "a schema; a list needs \"prefixItems\", or an earlier draft in \"$schema\"";
                return Err(self.fault("items", expected));
            }
        };
        let prefix = match self.get(list) {
            // Generators write an empty list for an array of unknown items.
            Some(Value::Array(items)) if items.is_empty() && list == "items" => Vec::new(),
            Some(value) => compiler.nodes_in_list(&self.at(list), value)?,
            None => Vec::new(),
        };
        let rest = self.one(compiler, rest);
        if !prefix.is_empty() || rest.is_some() {
            keywords.push(Keyword::Items { prefix, rest });
        }
        if let Some(node) = self.one(compiler, "contains") {
            let bound = |name: &str| match self.get(name).is_some() {
                true => self.count(name).map(Some),
                false => Ok(None),
            };
            keywords.push(Keyword::Contains {
                node,
                min: bound("minContains")?.unwrap_or(1),
                max: bound("maxContains")?,
                evaluates: self.draft == Draft::V2020,
            });
        }
        Ok(())
    }

    /// Returns the node of a keyword that holds one subschema.
    fn one(&self, compiler: &mut Compiler<'s>, keyword: &str) -> Option<NodeId> {
        let value = self.get(keyword)?;
        Some(compiler.node_at(self.at(keyword), value))
    }

    /// Returns the nodes of a keyword that holds subschemas by name.
    fn map(&self, compiler: &mut Compiler<'s>, keyword: &str) -> Result<Vec<(&'s str, NodeId)>, SchemaError> {
        match self.get(keyword) {
            Some(value) => compiler.nodes_in_map(&self.at(keyword), value),
            None => Ok(Vec::new()),
        }
    }

    fn number(&self, keyword: &str) -> Result<Number, SchemaError> {
        match &self.object[keyword] {
            Value::Number(number) => Ok(number.clone()),
            _ => Err(self.fault(keyword, "a number")),
        }
    }

    fn count(&self, keyword: &str) -> Result<u64, SchemaError> {
        let number = self.number(keyword).ok();
        let count = number.and_then(|number| number::integer(&number));
        count
            .and_then(|count| u64::try_from(count).ok())
            .ok_or_else(|| self.fault(keyword, "a whole number of at least zero"))
    }

    fn types(&self, value: &Value) -> Result<Types, SchemaError> {
        const EXPECTED: &str = "\"null\", \"boolean\", \"integer\", \"number\", \"string\", \"array\" or \"object\", or a list of these";
        let named = |value: &Value| value.as_str().and_then(Types::named);
        let types = match value {
            Value::Array(list) if !list.is_empty() => {
                let each = list.iter().map(named);
                each.collect::<Option<Vec<Types>>>()
                    .map(|list| list.into_iter().fold(Types::default(), Types::with))
            }
            value => named(value),
        };
        types.ok_or_else(|| self.fault("type", EXPECTED))
    }

    fn one_of(&self, value: &Value) -> Result<OneOf, SchemaError> {
        let list = value.as_array();
        let list = list.ok_or_else(|| self.fault("enum", "a list of values"))?;
        let texts: Vec<String> = list.iter().map(Value::to_string).collect();
        Ok(OneOf {
            allowed: list.iter().map(canonical).collect(),
            description: clip(&texts.join(", ")),
        })
    }

    fn names(&self, keyword: &str, value: &Value) -> Result<Vec<String>, SchemaError> {
        let list = value.as_array().and_then(|list| {
            let names = list.iter().map(|name| name.as_str().map(str::to_owned));
            names.collect::<Option<Vec<String>>>()
        });
        list.ok_or_else(|| self.fault(keyword, "a list of names"))
    }
}

fn owned(nodes: Vec<(&str, NodeId)>) -> impl Iterator<Item = (String, NodeId)> {
    nodes.into_iter().map(|(name, node)| (name.to_owned(), node))
}
