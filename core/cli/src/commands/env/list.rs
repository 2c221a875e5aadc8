//! `cfgctl env list`: prints the names of all environments, or the variables of some as a table.
//!
//! An environment is a named set of variables, such as `shop/prod`. The name `shop` selects both `shop/prod` and
//! `shop/staging`, and gives each a column, so that they can be compared.

use std::collections::{BTreeMap, BTreeSet};

use cfgstore_client::environment::{Name, Text};
use cfgstore_client::environments::undeclared;
use cfgstore_client::{Client, Error, ErrorKind};
use serde::Serialize;
use serde_json::json;

use super::reading::{EncryptedVariables, suggest_host_copy};
use crate::failure::Failure;
use crate::output::Output;
use crate::stderr;

/// Longer values are cut where they would push another column off the screen.
const MAX_CELL_CHARS: usize = 40;

/// A variable as the table and the JSON show it.
#[derive(Serialize)]
struct ListedVariable {
    secret: bool,
    empty: bool,
    /// `None` for a secret that is not revealed.
    value: Option<String>,
    /// The variables to which its value refers.
    uses: Vec<String>,
}

/// The variables of one environment.
struct EnvironmentColumn {
    environment: String,
    variables: BTreeMap<String, ListedVariable>,
}

pub async fn print_environments(client: &Client, output: &mut Output) -> Result<(), Failure> {
    let environments = client.environments().await?;
    if environments.is_empty() && !output.is_json() {
        stderr::hint(
            "there is no environment that you may use; `cfgctl env setup` or `cfgctl env create` makes one",
        );
    }
    for environment in environments {
        let json = json!({
            "environment": environment.name, "allowed": environment.allowed, "may_reveal": environment.may_reveal,
        });
        output.print(environment.name, json)?;
    }
    Ok(())
}

/// Prints the variables of the environment `name`, or of all environments below it. `reveals` asks for the secrets in
/// plaintext, and `from_host_copy` reads this host's copy instead of the store.
pub async fn print_variables(
    client: &Client,
    name: &Name,
    reveals: bool,
    from_host_copy: bool,
    output: &mut Output,
) -> Result<(), Failure> {
    let environments = if from_host_copy {
        vec![name.clone()]
    } else {
        let declared = client.environments().await.map_err(suggest_host_copy)?;
        declared
            .iter()
            .filter_map(|environment| environment.name.parse().ok())
            .collect()
    };

    let mut columns = Vec::new();
    for environment in &environments {
        if environment.prefix().starts_with(&name.prefix()) {
            let newest_revision = 0;
            let variables =
                EncryptedVariables::read(client, environment, newest_revision, from_host_copy).await?;
            columns.push(EnvironmentColumn {
                environment: environment.to_string(),
                variables: describe_variables(&variables, reveals).await?,
            });
        }
    }
    if columns.is_empty() {
        let message = undeclared(name, environments.iter().map(Name::as_str));
        return Err(Error::new(ErrorKind::NotFound, message).into());
    }

    if output.is_json() {
        for column in &columns {
            output.json(&json!({ "environment": column.environment, "variables": column.variables }))?;
        }
        return Ok(());
    }
    let truncates_values = columns.len() > 1 && !reveals;
    Ok(output.table("", table_rows(&columns, truncates_values))?)
}

/// Returns the table's header, and a row for each name that any of the environments has.
fn table_rows(columns: &[EnvironmentColumn], truncates_values: bool) -> Vec<Vec<String>> {
    let mut header = vec!["NAME".to_owned()];
    header.extend(columns.iter().map(|column| column.environment.clone()));

    let mut rows = vec![header];
    for name in BTreeSet::from_iter(columns.iter().flat_map(|column| column.variables.keys())) {
        let mut row = vec![name.clone()];
        row.extend(
            columns
                .iter()
                .map(|column| format_cell(column.variables.get(name), truncates_values)),
        );
        rows.push(row);
    }
    rows
}

fn format_cell(variable: Option<&ListedVariable>, truncates_values: bool) -> String {
    let Some(variable) = variable else {
        return "<missing>".to_owned();
    };
    match variable.value.as_deref() {
        None if variable.empty => "<empty secret>".to_owned(),
        None if variable.uses.is_empty() => "<secret>".to_owned(),
        None => format!("<secret, uses {}>", variable.uses.join(" ")),
        Some(text) if truncates_values && text.chars().count() > MAX_CELL_CHARS => {
            format!("{text:.MAX_CELL_CHARS$}…")
        }
        Some(text) => text.to_owned(),
    }
}

/// Prepares the variables for printing. Secrets are decrypted only with `reveals`.
async fn describe_variables(
    variables: &EncryptedVariables<'_>,
    reveals: bool,
) -> Result<BTreeMap<String, ListedVariable>, Error> {
    let mut shown = variables.stored.clone();
    shown.retain(|_, stored| reveals || !stored.is_secret());
    let texts = variables.reveal(shown).await?;

    // References such as `${DB_HOST}` are shown unresolved.
    let as_written = |text: &Text| text.as_literal().map_or_else(|| text.template(), str::to_owned);
    let mut described = BTreeMap::new();
    for (name, stored) in &variables.stored {
        let variable = ListedVariable {
            secret: stored.is_secret(),
            empty: stored.is_empty(),
            value: texts.get(name).map(as_written),
            uses: stored.uses().into_iter().map(str::to_owned).collect(),
        };
        described.insert(name.clone(), variable);
    }
    Ok(described)
}
