//! Plans a write of variables: which of them change, and which are encrypted.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use bytes::Bytes;
use cfgstore_client::cause;
use cfgstore_client::environment::{MAX_VARIABLES, Name, Problem, Stored, Text, check_name};
use cfgstore_client::seal::{Keyring, is_managed, managed_id};
use cfgstore_common::listed;
use cfgstore_proto::ErrorCode;
use cfgstore_proto::cfgstore::v1 as pb;
use cfgstore_store::{Caller, Command, Intent, KeyRange, Record, State, Txn, prefix_range_end};
use cfgstore_write_warnings::is_secret_variable;
use pb::variable_result::Kind;
use pb::variable_write::Secrecy;
use tonic::{Code, Status};

use super::import::{self, Base, Line, Verdict};
use super::{contention, declaration, other_keys};
use crate::context::variables::{Writer, allowed_names, refusal};
use crate::context::{Context, PUT_COST_BYTES};
use crate::features::change_sets::forecast::Forecast;
use crate::features::change_sets::proposal::{Draft, check_description};
use crate::features::change_sets::{self, records};
use crate::secrets::Lacking;
use crate::{auth, errors};

#[derive(Default)]
pub struct Plan {
    pub results: Vec<pb::VariableResult>,
    /// The reserved names that must be allowed first.
    pub to_allow: Vec<String>,
    writes: BTreeMap<Bytes, Option<Bytes>>,
    /// The revision of each key on which the plan rests.
    revisions: Vec<(Bytes, i64)>,
    base: Option<Base>,
    conflicts: Vec<String>,
    /// Read on first use, because that decodes the environment's change sets.
    proposed_secrets: Option<BTreeSet<Bytes>>,
}

/// Returns the keys that a change set encrypts. Whoever corrects a proposal does not expect to choose that again.
fn proposed_secrets(state: &State, environment: &Name) -> BTreeSet<Bytes> {
    let prefix = environment.prefix();
    records::newest_first(state)
        .filter(|it| it.prefix.starts_with(prefix.as_bytes()))
        .flat_map(|it| records::differences(state, it.id).unwrap_or_default())
        .filter(|it| it.proposed.as_deref().is_some_and(is_managed))
        .map(|it| it.key)
        .collect()
}

fn revision_of(state: &State, key: &[u8]) -> i64 {
    state.get(key).map_or(0, Record::mod_revision)
}

impl Plan {
    pub fn new(
        mut writer: Writer<'_>,
        source: Option<Writer<'_>>,
        request: &pb::WriteVariablesRequest,
    ) -> Result<Plan, Status> {
        let Writer {
            state, environment, ..
        } = writer;
        check_request(&writer, request)?;
        if !state.has_environment(environment) {
            check_creation(&writer, request)?;
            // This plan is only a trial, so any key will do.
            writer.keyring = Keyring::generate(&managed_id(0), Vec::new())
                .map(Arc::new)
                .map_err(Status::internal);
            writer.lacking = Lacking::Nothing;
        }
        let (mut plan, mut keys) = (Plan::default(), vec![declaration::record_key(environment)]);
        if request.import {
            plan.base = Some(Base::read(&writer, request)?);
        } else if let Some(source) = source {
            let folder = source.environment.folder().into_bytes();
            let is_root = auth::check(state, writer.caller, |access| {
                access.check_read(KeyRange::new(&folder, &prefix_range_end(&folder)))?;
                Ok(access.is_root())
            })?;
            if !state.has_environment(source.environment) {
                return Err(declaration::not_found(state, writer.caller, source.environment));
            }
            plan.base = Some(Base::of_copy(&writer, &source, request)?);
            let allowed = allowed_names(state, environment);
            plan.to_allow = allowed_names(state, source.environment);
            plan.to_allow.retain(|name| {
                is_root && !allowed.contains(name) && request.variables.iter().any(|it| it.name == *name)
            });
            writer.to_allow.clone_from(&plan.to_allow);
        }
        keys.extend(plan.base.is_some().then(|| import::record_key(environment)));
        for variable in &request.variables {
            let key = Bytes::from(environment.key(&variable.name));
            let may_read = auth::check(state, writer.caller, |it| Ok(it.may_read(KeyRange::Single(&key))))?;
            if let Some(base) = variable.base_revision {
                auth::check(state, writer.caller, |it| it.check_read(KeyRange::Single(&key)))?;
                if base != revision_of(state, &key) {
                    let message = cause!("{} has changed in {environment} meanwhile", variable.name)
                        .hint("look at its present value, and try again");
                    let refusal = errors::refusal(Code::FailedPrecondition, message);
                    return Err(ErrorCode::KeyChanged.attach(refusal));
                }
            }
            let result = plan.decide(&writer, variable, may_read, request)?;
            if matches!(result.kind(), Kind::Added | Kind::Changed | Kind::Deleted) {
                plan.writes
                    .insert(key.clone(), (!variable.delete).then(|| result.stored.clone()));
            }
            keys.extend(may_read.then_some(key));
            plan.results.push(result);
        }
        other_keys::check(&writer, request)?;
        for pb::KeyWrite { key, value } in &request.other_keys {
            if state.get(key).map(Record::value) != value.as_deref() {
                plan.writes.insert(key.clone(), value.clone());
            }
            keys.push(key.clone());
        }
        keys.extend(request.bases.iter().map(|it| it.key.clone()));
        plan.revisions = keys
            .iter()
            .map(|key| (key.clone(), revision_of(state, key)))
            .collect();
        plan.check(&writer, request).map(|()| plan)
    }

    fn decide(
        &mut self,
        writer: &Writer<'_>,
        variable: &pb::VariableWrite,
        may_read: bool,
        request: &pb::WriteVariablesRequest,
    ) -> Result<pb::VariableResult, Status> {
        let (name, old) = (&variable.name, writer.stored(&variable.name));
        let was_secret = old.as_ref().is_some_and(Stored::is_secret);
        let result = |kind: Kind| pb::VariableResult {
            name: name.clone(),
            kind: kind.into(),
            secret: was_secret,
            stored: Bytes::new(),
        };
        let Some(template) = &variable.template else {
            return Ok(result(if old.is_some() {
                Kind::Deleted
            } else {
                Kind::Unchanged
            }));
        };
        let mut text = Text::parse(template).map_err(|it| refusal(it.of(name)))?;
        let has_value = old.as_ref().is_some_and(|it| !it.is_empty());
        let secret = match variable.secrecy() {
            // A choice of plaintext covers one value, because the real password may follow a dummy.
            Secrecy::Automatic if matches!(&old, Some(Stored::Plain(it)) if *it == text) => false,
            Secrecy::Automatic => {
                was_secret
                    || is_secret_variable(name, &text)
                    || writer.awaits_value(name)
                        && (writer.is_known_secret(name)
                            || !request.proposal.is_empty()
                                && self
                                    .proposed_secrets
                                    .get_or_insert_with(|| proposed_secrets(writer.state, writer.environment))
                                    .contains(writer.environment.key(name).as_bytes()))
            }
            chosen => chosen == Secrecy::Secret,
        };
        // The result of a comparison would let its caller test guesses.
        let is_hidden = was_secret || self.base.as_ref().is_some_and(|it| it.had_secret(name));
        let may_compare = may_read && (!is_hidden || writer.may_reveal);
        let live = old
            .clone()
            .filter(|_| may_compare)
            .and_then(|it| writer.open(name, it).ok());
        let is_same = live.as_ref() == Some(&text) && secret == was_secret;
        if let Some(base) = self.base.as_mut().filter(|_| request.import) {
            if !may_compare {
                return Ok(result(
                    match base.outranks(name, variable.precedence, old.is_some()) {
                        true => Kind::KeptValue,
                        false => Kind::KeptSecret,
                    },
                ));
            }
            let line = Line {
                template: text.template(),
                precedence: variable.precedence,
                is_secret: secret,
            };
            match base.judge(
                name,
                &line,
                live.as_ref().map(Text::template).as_deref(),
                request.overwrite,
            ) {
                Verdict::Take
                    if secret
                        && has_value
                        && variable.secrecy() == Secrecy::Automatic
                        && !writer.may_reveal =>
                {
                    let message = cause!("nothing is imported, because {name} looks like a secret, and your later imports could not change it once it is encrypted")
                        .hint(format!("add --plain {name} or --secret {name}"));
                    return Err(errors::refusal(Code::InvalidArgument, message));
                }
                Verdict::Take => base.take(name, line, !is_same),
                Verdict::Coincides => {}
                Verdict::Keep(kind) => match live {
                    Some(kept) if variable.secrecy() == Secrecy::Secret && !was_secret => text = kept,
                    _ => return Ok(result(kind)),
                },
                Verdict::Conflict => self.conflicts.push(name.clone()),
            }
        }
        if is_same {
            return Ok(result(Kind::Unchanged));
        }
        let stored = match secret {
            true => Stored::seal(
                writer.environment.key(name).as_bytes(),
                text,
                &*writer.sealing_keys()?,
            )
            .map_err(|it| Status::internal(it.to_string()))?,
            false => Stored::Plain(text),
        };
        Ok(pb::VariableResult {
            secret,
            stored: stored.encode().into(),
            ..result(if old.is_some() { Kind::Changed } else { Kind::Added })
        })
    }

    fn check(&self, writer: &Writer<'_>, request: &pb::WriteVariablesRequest) -> Result<(), Status> {
        if !self.conflicts.is_empty() {
            let message = cause!(
                "nothing is imported, because the files and {} have both changed: {}",
                writer.environment,
                listed(self.conflicts.clone())
            )
            .hint("keep a stored value with --except NAME, or take the files' with --overwrite");
            return Err(ErrorCode::KeyChanged.attach(errors::refusal(Code::FailedPrecondition, message)));
        }
        self.check_left_out_targets()?;
        for key in self
            .writes
            .keys()
            .filter(|_| request.proposal.is_empty() && !request.dry_run)
        {
            writer
                .state
                .check_unprotected(KeyRange::Single(key))
                .map_err(|it| errors::of_command(it.into()))?;
        }
        let folder = writer.environment.folder();
        let writes = Vec::from_iter(
            self.writes
                .iter()
                .filter(|(key, _)| key.starts_with(folder.as_bytes()))
                .map(|(key, value)| (&key[..], value.as_deref())),
        );
        match writes.is_empty() {
            true => Ok(()),
            false => writer.check(&writes, Intent::Explicit),
        }
    }

    /// The usual advice for a missing target is to add it, but these were left out on purpose.
    fn check_left_out_targets(&self) -> Result<(), Status> {
        let left_out = self.results.iter().filter(|it| it.kind() == Kind::KeptOut);
        let left_out = BTreeSet::from_iter(left_out.map(|it| it.name.as_str()));
        for pb::VariableResult { name, stored, .. } in self.results.iter().filter(|_| !left_out.is_empty()) {
            if let Ok(stored) = Stored::parse(stored)
                && let Some(target) = stored.uses().into_iter().find(|it| left_out.contains(it))
            {
                let message = cause!("nothing is imported, because {name} refers to {target}, which an earlier import left out")
                    .hint(format!("leave its line to the application with --except {name}, and `cfgctl env unset` if it is stored"));
                return Err(errors::refusal(Code::InvalidArgument, message));
            }
        }
        Ok(())
    }

    pub fn changes_keys(&self) -> bool {
        !self.writes.is_empty()
    }

    pub fn is_empty(&self) -> bool {
        self.writes.is_empty() && !self.base.as_ref().is_some_and(Base::has_changed)
    }

    /// An import stores each value once more, in its record.
    pub fn cost_bytes(&self) -> usize {
        let puts = self.results.len().max(self.writes.len());
        let value_bytes: usize = self.writes.values().flatten().map(Bytes::len).sum();
        puts * PUT_COST_BYTES + 2 * value_bytes
    }

    pub fn command(&self) -> Result<Command, Status> {
        let mut txn = self.transaction(None)?;
        txn.success.extend(
            self.writes
                .iter()
                .map(|(key, value)| records::write(key.clone(), value.clone())),
        );
        Ok(Command::ServerTxn(txn))
    }

    pub fn proposal(
        &self,
        ctx: &Context,
        state: &State,
        caller: &Caller,
        description: &str,
    ) -> Result<change_sets::Plan, Status> {
        if self
            .revisions
            .iter()
            .any(|(key, revision)| revision_of(state, key) != *revision)
        {
            return Err(contention());
        }
        let forecast = Forecast::of(state);
        let differences = self
            .writes
            .iter()
            .map(|(key, value)| forecast.difference(key, value.clone()));
        let mut draft = Draft::new(
            ctx,
            state,
            caller,
            description,
            differences.collect(),
            Intent::Explicit,
        )?;
        let own = self.transaction(Some(draft.set.id))?;
        draft.txn.compare.extend(own.compare);
        draft.txn.success.extend(own.success);
        Ok(draft.into_plan())
    }

    /// Returns the conditions of the plan, and the put of the import's record.
    fn transaction(&self, change_set: Option<i64>) -> Result<Txn, Status> {
        Ok(Txn {
            compare: self
                .revisions
                .iter()
                .map(|(key, revision)| records::unchanged(key.clone(), *revision))
                .collect(),
            success: self
                .base
                .iter()
                .map(|it| it.put(change_set))
                .collect::<Result<_, _>>()?,
            failure: Vec::new(),
        })
    }
}

fn check_request(writer: &Writer<'_>, request: &pb::WriteVariablesRequest) -> Result<(), Status> {
    let invalid = |message| Err(errors::refusal(Code::InvalidArgument, message));
    let (mut names, proposes) = (BTreeSet::new(), !request.proposal.is_empty());
    if proposes {
        check_description(&request.proposal)?;
    }
    for pb::VariableWrite {
        name,
        template,
        delete,
        ..
    } in &request.variables
    {
        let key = writer.environment.key(name);
        let key = KeyRange::Single(key.as_bytes());
        auth::check(writer.state, writer.caller, |access| access.check_write(key))?;
        if proposes || request.import {
            auth::check(writer.state, writer.caller, |access| access.check_read(key))?;
        }
        if !names.insert(name) || template.is_some() == *delete {
            return invalid(cause!("{name} needs exactly one value or deletion"));
        }
    }
    if request.left_out.len() > MAX_VARIABLES {
        return Err(refusal(Problem::Full.of(writer.environment.as_str())));
    }
    for pb::LeftOutVariable { name, .. } in &request.left_out {
        check_name(name.as_bytes()).map_err(refusal)?;
    }
    match names.is_empty() {
        true => invalid(cause!("there are no variables to write")),
        false => Ok(()),
    }
}

fn check_creation(writer: &Writer<'_>, request: &pb::WriteVariablesRequest) -> Result<(), Status> {
    let Writer {
        state,
        caller,
        environment,
        ..
    } = *writer;
    if !request.create {
        return Err(declaration::not_found(state, caller, environment));
    } else if !auth::check(state, caller, |access| Ok(access.is_root()))? {
        let message =
            cause!("the environment {environment} does not exist, and creating it needs the root role").hint(
                format!("have an administrator run `cfgctl env create {environment}`"),
            );
        return Err(errors::refusal(Code::PermissionDenied, message));
    }
    declaration::declare(state, environment, &Default::default()).map(drop)
}
