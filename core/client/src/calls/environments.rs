//! The calls for environments. An environment, such as `shop/prod`, holds an application's variables, each in a key
//! below one folder. The server encrypts and decrypts its secrets.
//!
//! The names and keys of environments are absolute, so the client's prefix and keyring do not apply.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use cfgstore_common::redacted::is_placeholder;
use cfgstore_common::{closest_spelling, prefix_range_end};
use cfgstore_environment::{Declaration, Name, Stored, Text, check_name};
use cfgstore_proto::cfgstore::v1 as pb;
use cfgstore_proto::cfgstore::v1::environments_client::EnvironmentsClient;
use cfgstore_proto::cfgstore::v1::history_client::HistoryClient;
use cfgstore_proto::etcdserverpb::RangeRequest;

use crate::client::Client;
use crate::data::comment::Comment;
use crate::error::{Error, ErrorKind, Result};
use crate::message::Message;
use crate::transport::call::{Call, send};

pub use pb::recovery::Elsewhere;
pub use pb::variable_result::Kind as ResultKind;
pub use pb::variable_write::Secrecy;
pub use pb::{
    DeclareEnvironmentRequest, Environment, LeftOutVariable, Recovery, VariableResult, VariableWrite,
    WriteVariablesRequest, WriteVariablesResponse,
};

/// An environment's variables by name.
pub type Variables = BTreeMap<String, Stored>;

/// Returns the message that an environment does not exist, and suggests one of the others.
pub fn undeclared<'a>(environment: &Name, others: impl IntoIterator<Item = &'a str>) -> Message {
    let hint = match closest_spelling(environment.as_str(), others) {
        Some(other) if other != environment.as_str() => format!("did you mean {other}?"),
        _ => "`cfgctl env import` creates one, and `cfgctl env list` shows the others".to_owned(),
    };
    cause!("the environment {environment} does not exist").hint(hint)
}

/// Returns the variable `name`, and all variables to which its value refers, directly or through others.
pub fn needed_for(name: &str, variables: &Variables) -> Variables {
    let mut needed = Variables::new();
    let mut pending = BTreeSet::from([name]);
    while let Some(name) = pending.pop_first() {
        if let Some(value) = variables.get(name)
            && !needed.contains_key(name)
        {
            needed.insert(name.to_owned(), value.clone());
            pending.extend(value.uses());
        }
    }
    needed
}

impl Client {
    /// Lists the environments in which the caller may read or write a variable.
    pub async fn environments(&self) -> Result<Vec<Environment>> {
        self.list_environments(pb::ListEnvironmentsRequest::default())
            .await
    }

    /// Like [`Client::environments`], and says of each whether it would survive the loss of a machine.
    pub async fn environments_with_recovery(&self) -> Result<Vec<Environment>> {
        self.list_environments(pb::ListEnvironmentsRequest { with_recovery: true })
            .await
    }

    async fn list_environments(&self, request: pb::ListEnvironmentsRequest) -> Result<Vec<Environment>> {
        let call = Call::read("listing the environments", b"");
        let response = send!(self, call, EnvironmentsClient, list, request).await?;
        Ok(response.environments)
    }

    /// Returns an environment, or fails with [`NotFound`](ErrorKind::NotFound).
    pub async fn environment(&self, environment: &Name) -> Result<Environment> {
        let all = self.environments().await?;
        if let Some(found) = all.iter().find(|known| known.name == environment.as_str()) {
            return Ok(found.clone());
        }
        let others = all.iter().map(|known| known.name.as_str());
        Err(Error::new(ErrorKind::NotFound, undeclared(environment, others)))
    }

    /// Creates an environment unless it exists, and changes the reserved names that it allows. Returns the revision.
    pub async fn declare_environment(&self, request: DeclareEnvironmentRequest) -> Result<i64> {
        let call = Call::write("declaring the environment", b"");
        let response = send!(self, call, EnvironmentsClient, declare, request).await?;
        Ok(response.header.unwrap_or_default().revision)
    }

    /// Deletes an environment with its variables. Returns the revision.
    pub async fn delete_environment(&self, environment: &Name) -> Result<i64> {
        let request = pb::DeleteEnvironmentRequest {
            environment: environment.to_string(),
        };
        let call = Call::write("deleting the environment", b"");
        let response = send!(self, call, EnvironmentsClient, delete, request).await?;
        Ok(response.header.unwrap_or_default().revision)
    }

    /// Sets and deletes variables in one revision, or proposes that. The server encrypts the secrets.
    pub async fn write_variables(
        &self,
        request: WriteVariablesRequest,
        comment: &str,
    ) -> Result<WriteVariablesResponse> {
        let call = Call::new("writing variables", b"", !request.dry_run);
        let comment = Comment::new(comment)?;
        let response = send!(self, call, EnvironmentsClient, write, request, comment).await?;
        self.record_cluster_id(response.header.as_ref());
        Ok(response)
    }

    /// Returns the warnings about the variables of an open change set (a proposal under review), including its secrets.
    /// No warning quotes a value.
    pub async fn examine_variables(&self, change_set: i64) -> Result<Vec<String>> {
        let call = Call::read("examining the proposed variables", b"");
        let request = pb::ExamineRequest { change_set };
        let examined = send!(self, call, EnvironmentsClient, examine, request).await?;
        Ok(Vec::from_iter(
            examined.warnings.into_iter().map(|warning| warning.text),
        ))
    }

    /// Reads an environment's variables as they were stored at a revision, or now for 0. Redacted ones, whose values
    /// have been erased from the history, are left out.
    pub async fn variables(&self, environment: &Name, revision: i64) -> Result<Variables> {
        let folder = environment.folder();
        let entries = self.read_folder(&folder, revision).await?;

        // The key of the folder itself holds the environment's declaration, and sorts before all variables.
        let is_declared = entries
            .first()
            .is_some_and(|(key, value)| *key == folder && Declaration::is_entry(key, value));
        if !is_declared {
            // If the environment does not exist now either, this fails with an error that suggests a similar name.
            self.environment(environment).await?;
            return Err(Error::new(
                ErrorKind::NotFound,
                cause!("{environment} did not exist at revision {revision}"),
            ));
        }

        let mut variables = Variables::new();
        for (key, value) in &entries[1..] {
            let name = check_name(&key[folder.len()..])?;
            let stored = Stored::parse(value).map_err(|problem| problem.of(name))?;
            variables.insert(name.to_owned(), stored);
        }
        Ok(variables)
    }

    /// Reads the keys and values in a folder at a revision, or now for 0. Redacted values are left out.
    async fn read_folder(&self, folder: &str, revision: i64) -> Result<Vec<(Bytes, Bytes)>> {
        let key = Bytes::from(folder.to_owned());
        let range_end = prefix_range_end(folder.as_bytes());
        if revision == 0 {
            let request = RangeRequest {
                key,
                range_end,
                ..Default::default()
            };
            let found = self.range_as_is(request).await?;
            return Ok(found.kvs.into_iter().map(|kv| (kv.key, kv.value)).collect());
        }

        let call = Call::read("reading variables", b"");
        let request = pb::AtRequest {
            key,
            range_end,
            revision,
        };
        let found = send!(self, call, HistoryClient, at, request).await?;
        let kept = found.keys.into_iter().filter(|past| !is_placeholder(&past.value));
        Ok(kept.map(|past| (past.key, past.value)).collect())
    }

    /// Returns the texts of variables. The server decrypts the secrets among them, which needs a permission and is audited.
    pub async fn reveal(&self, environment: &Name, variables: Variables) -> Result<BTreeMap<String, Text>> {
        let mut texts = BTreeMap::new();
        let mut secrets = Vec::new();
        for (name, value) in variables {
            match value {
                Stored::Plain(text) => drop(texts.insert(name, text)),
                secret => secrets.push(pb::SealedVariable {
                    name,
                    stored: secret.encode().into(),
                }),
            }
        }

        // All secrets together may exceed the size limit of a request. So from 1 MiB on, they are sent four at a time.
        let total_bytes: usize = secrets.iter().map(|secret| secret.stored.len()).sum();
        let secrets_per_call = if total_bytes < 1 << 20 { usize::MAX } else { 4 };
        for part in secrets.chunks(secrets_per_call) {
            let request = pb::RevealRequest {
                environment: environment.to_string(),
                variables: part.to_vec(),
                exported_revision: 0,
            };
            let call = Call::read("revealing secrets", b"");
            let revealed = send!(self, call, EnvironmentsClient, reveal, request).await?;
            for (secret, template) in part.iter().zip(revealed.templates) {
                let text = Text::parse(&template).map_err(|problem| problem.of(&secret.name))?;
                texts.insert(secret.name.clone(), text);
            }
        }
        Ok(texts)
    }

    /// Tells the store that the environment, as of this revision, was exported to a file. It is sent as a request to
    /// reveal no variables. This needs the permission to reveal.
    pub async fn note_exported_copy(&self, environment: &Name, revision: i64) -> Result<()> {
        let request = pb::RevealRequest {
            environment: environment.to_string(),
            variables: Vec::new(),
            exported_revision: revision,
        };
        let call = Call::read("noting an exported copy", b"");
        send!(self, call, EnvironmentsClient, reveal, request).await?;
        Ok(())
    }
}
