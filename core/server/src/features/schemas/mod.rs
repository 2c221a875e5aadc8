//! `cfgstore.v1`'s Schemas service.

use std::sync::Arc;

use bytes::Bytes;
use cfgstore_client::{Message, cause};
use cfgstore_common::namespace::CANARY_PREFIX;
use cfgstore_host::grpc::{Reply, Request};
use cfgstore_proto::cfgstore::v1 as pb;
use cfgstore_schema::{MAX_VIOLATIONS, Pattern, Rule, Schema, Schemas, Steps};
use cfgstore_server_base::errors::invalid;
use cfgstore_server_base::workers::Cancellation;
use cfgstore_server_base::{errors, violations};
use cfgstore_store::{Access, Command, CommandError, KeyRange, Range, SchemaRule, SetSchema, State};
use tonic::{Code, Response, Status};

use super::fields;
use crate::auth;
use crate::context::validation::has_schema;
use crate::context::{Context, MAX_PROPOSAL_ATTEMPTS};

const _: () = assert!(cfgstore_client::MAX_SCHEMA_TEXT_BYTES == cfgstore_schema::MAX_TEXT_BYTES);

pub(crate) struct SchemaService(Arc<Context>);

pub(super) fn start(ctx: &Arc<Context>) -> SchemaService {
    SchemaService(ctx.clone())
}

impl SchemaService {
    /// Binds a schema to a pattern, unless existing values violate it. Returns the schema's warnings.
    async fn bind_schema(
        &self,
        caller: cfgstore_store::Caller,
        schema: pb::Schema,
        dry_run: bool,
    ) -> Result<Vec<String>, Status> {
        let (rule, mut warnings) = self.checked(schema).await?;
        let (key, range_end) = cfgstore_store::pattern_range(rule.pattern.as_str().as_bytes());
        let (state, keys) = (
            self.0.read_as_root(&caller).await?,
            KeyRange::new(&key, &range_end),
        );
        // A schema still checks a key that overrides the field, but a secret must not stay in plain text by mistake.
        match rule.sealed {
            true => fields::check_not_field_path(&state, keys)?,
            false => warnings.extend(fields::explain_field_path(&state, keys).map(|it| it.to_string())),
        }
        drop(state);
        let rule = Arc::new(rule);
        for _ in 0..MAX_PROPOSAL_ATTEMPTS {
            let state = self.0.read_as_root(&caller).await?;
            let checked_revision = state.revision();
            let validated = {
                let rule = rule.clone();
                self.0
                    .long_work
                    .run_cancellable(move |call| validate_existing(&state, &rule, call))
            };
            validated.await??;
            if dry_run {
                return Ok(warnings);
            }
            let set = Command::SetSchema(SetSchema {
                pattern: Bytes::copy_from_slice(rule.pattern.as_str().as_bytes()),
                schema: Some(SchemaRule {
                    schema: rule.schema.clone(),
                    sealed: rule.sealed,
                }),
                checked_revision,
                extended: false,
            });
            match self.0.try_propose(self.0.limits(), &caller, &set).await? {
                Err(CommandError::ValuesChanged) => {}
                applied => return applied.map(|_| warnings).map_err(errors::of_command),
            }
        }
        Err(errors::of_command(CommandError::ValuesChanged))
    }

    async fn checked(&self, schema: pb::Schema) -> Result<(Checked, Vec<String>), Status> {
        let pattern = pattern(&schema.pattern)?;
        let warnings = match (schema.sealed, schema.schema.is_empty()) {
            (true, true) => Vec::new(),
            (true, false) => {
                return Err(invalid(
                    cause!("servers cannot check sealed values against a schema")
                        .hint("give either a schema or \"sealed\""),
                ));
            }
            (false, true) => {
                return Err(invalid(
                    cause!("the schema is empty").hint("to allow every value, unbind the pattern"),
                ));
            }
            (false, false) => {
                let text = schema.schema.clone();
                let compiled = self.0.short_work.run(move || Schema::compile(&text)).await?;
                let compiled =
                    compiled.map_err(|error| invalid(Message::ending_in(&error, &error.hint())))?;
                if compiled.has_ineffective_keyword() {
                    return Err(ineffective_keywords_error(compiled.warnings()));
                }
                compiled.warnings().to_vec()
            }
        };
        let checked = Checked {
            pattern,
            schema: schema.schema,
            sealed: schema.sealed,
        };
        Ok((checked, warnings))
    }
}

/// The gRPC methods.
impl SchemaService {
    pub async fn bind(&self, request: Request<pb::BindSchemaRequest>) -> Reply<pb::BindSchemaResponse> {
        let caller = request.caller();
        let pb::BindSchemaRequest { schema, dry_run } = request.get_ref().clone();
        let schema = schema.ok_or_else(|| invalid("no schema is given"))?;
        let mode = if dry_run { "dry run for " } else { "" };
        request.describe(|_| format!("{mode}pattern {}", schema.pattern));
        let warnings = self.bind_schema(caller, schema, dry_run).await?;
        Ok(Response::new(pb::BindSchemaResponse { warnings }))
    }

    pub async fn unbind(&self, request: Request<pb::UnbindSchemaRequest>) -> Reply<pb::UnbindSchemaResponse> {
        let caller = request.caller();
        let pattern = pattern(&request.get_ref().pattern)?;
        request.describe(|_| format!("pattern {pattern}"));
        let unset = Command::SetSchema(SetSchema {
            pattern: Bytes::copy_from_slice(pattern.as_str().as_bytes()),
            schema: None,
            checked_revision: 0,
            extended: false,
        });
        self.0.propose(caller, unset).await?;
        Ok(Response::new(pb::UnbindSchemaResponse {}))
    }

    pub async fn list(&self, request: Request<pb::ListSchemasRequest>) -> Reply<pb::ListSchemasResponse> {
        self.0.linearizable().await?;
        let state = self.0.member.state();
        let list = move || {
            let caller = request.caller();
            let is_visible = auth::visible_ranges(&state, &caller)?;
            let visible = state.schemas().filter(|(pattern, _)| {
                let (key, range_end) = cfgstore_store::pattern_range(pattern);
                is_visible(KeyRange::new(&key, &range_end))
            });
            let schemas = visible.map(|(pattern, rule)| pb::Schema {
                pattern: String::from_utf8_lossy(pattern).into_owned(),
                schema: rule.schema.clone(),
                sealed: rule.sealed,
            });
            Ok(Response::new(pb::ListSchemasResponse {
                schemas: schemas.collect(),
            }))
        };
        self.0.short_work.run(list).await?
    }

    pub async fn check(&self, request: Request<pb::CheckValueRequest>) -> Reply<pb::CheckValueResponse> {
        let caller = request.caller();
        let pb::CheckValueRequest { key, value } = request.into_inner();
        if key.is_empty() {
            return Err(errors::empty_key());
        }
        let keys = KeyRange::Single(&key);
        let check = |access: &Access<'_>| access.check_read(keys).or(access.check_write(keys));
        let state = self.0.read(&caller, check).await?;
        let violations = self.0.validator.check(&state, key, value).await?;
        Ok(Response::new(pb::CheckValueResponse {
            violations: Some(violations),
        }))
    }
}

/// A binding whose pattern and schema are known to be valid.
struct Checked {
    pattern: Pattern,
    schema: Bytes,
    sealed: bool,
}

/// Fails with a list of violations if existing values under the pattern do not match the schema.
fn validate_existing(state: &State, checked: &Checked, call: &Cancellation) -> Result<(), Status> {
    let (key, range_end) = cfgstore_store::pattern_range(checked.pattern.as_str().as_bytes());
    let range = Range {
        key,
        range_end,
        ..Range::default()
    };
    let found = state.range(&range).map_err(errors::of_command)?;
    let rule = Rule {
        pattern: checked.pattern.as_str().as_bytes(),
        schema: &checked.schema,
        sealed: checked.sealed,
    };
    let schemas = Schemas::new(std::iter::once(rule), &Schemas::default());
    // A candidate was checked at the start of its release, and readers have it already.
    for candidate in state.candidates(KeyRange::new(&range.key, &range.range_end)) {
        let key = &candidate.key()[CANARY_PREFIX.len()..];
        if schemas.apply_to(key) {
            let frozen = state.check_not_frozen(KeyRange::Single(key));
            frozen.map_err(|error| errors::of_command(error.into()))?;
        }
    }
    let mut left = Steps::PER_BIND;
    let mut all = pb::Violations::default();
    let validated = found
        .records
        .iter()
        .filter(|record| has_schema(record.key(), record.value()));
    for record in validated {
        if call.is_cancelled() {
            return Err(Status::cancelled("the client has disconnected"));
        }
        let mut steps = Steps::new(Steps::PER_WRITE);
        let refusals = schemas.validate(record.key(), record.value(), &mut steps);
        let of_value = violations::violations_to_wire(record.key(), refusals);
        all.count += of_value.count;
        let capacity = MAX_VIOLATIONS - all.violations.len();
        all.violations
            .extend(of_value.violations.into_iter().take(capacity));
        left = left.saturating_sub(Steps::PER_WRITE - steps.left());
        if left == 0 {
            return Err(cause!(
                "cfgstore: the {} values under {} take too many steps to validate",
                found.records.len(),
                checked.pattern
            )
            .hint("bind a simpler schema, or bind to narrower patterns")
            .into_status(Code::ResourceExhausted));
        }
    }
    match all.count {
        0 => Ok(()),
        _ => Err(violations::violation_status(all)),
    }
}

/// Refuses a schema that would not check what its author expects. The error quotes only the first warnings, because it
/// must fit into an HTTP header.
fn ineffective_keywords_error(warnings: &[String]) -> Status {
    const MAX_QUOTED: usize = 3;
    let mut text = warnings[..warnings.len().min(MAX_QUOTED)].join(". Also ");
    if warnings.len() > MAX_QUOTED {
        text += ". There are more";
    }
    cause!("cfgstore: the schema is refused: {text}").into_status(Code::InvalidArgument)
}

fn pattern(text: &str) -> Result<Pattern, Status> {
    Pattern::parse(text).map_err(|error| invalid(Message::ending_in(&error, error.hint())))
}

#[cfg(test)]
mod tests {
    use cfgstore_store::{Put, Store};
    use tonic::Code;

    use super::*;

    #[test]
    fn validation_stops_when_the_call_is_cancelled() {
        let mut store = Store::new();
        let put = Command::Put(Put {
            key: "a".into(),
            value: "1".into(),
            ..Put::default()
        });
        store.apply(0, &cfgstore_store::Caller::default(), &put).unwrap();
        let checked = Checked {
            pattern: pattern("*").unwrap(),
            schema: r#"{"type": "string"}"#.into(),
            sealed: false,
        };
        let validated = validate_existing(&store.state(), &checked, &Cancellation::cancelled());
        assert_eq!(validated.unwrap_err().code(), Code::Cancelled);
    }
}
