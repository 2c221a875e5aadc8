//! `cfgctl env list`.

use std::collections::{BTreeMap, BTreeSet};

use cfgstore_client::environment::{Name, Text};
use cfgstore_client::environments::undeclared;
use cfgstore_client::{Client, Error, ErrorKind};
use serde::Serialize;
use serde_json::json;

use super::reading::{Reading, name_the_option};
use crate::failure::Failure;
use crate::output::Output;
use crate::stderr;

/// Longer values are cut where they would push another column off the screen.
const MAX_CELL_CHARS: usize = 40;

#[derive(Serialize)]
struct Variable {
    secret: bool,
    empty: bool,
    value: Option<String>,
    uses: Vec<String>,
}

pub async fn environments(client: &Client, output: &mut Output) -> Result<(), Failure> {
    let all = client.environments().await?;
    if all.is_empty() && !output.is_json() {
        stderr::hint("there is no environment that you may use; `cfgctl env import` creates one");
    }
    all.into_iter().try_for_each(|it| {
        output.print(
            it.name.clone(),
            json!({ "environment": it.name, "allowed": it.allowed, "may_reveal": it.may_reveal }),
        )
    })
}

pub async fn variables(
    client: &Client,
    name: &Name,
    reveals: bool,
    of_host: bool,
    output: &mut Output,
) -> Result<(), Failure> {
    let all = if of_host {
        vec![name.clone()]
    } else {
        let declared = client.environments().await.map_err(name_the_option)?;
        declared.iter().filter_map(|it| it.name.parse().ok()).collect()
    };
    let mut columns = Vec::new();
    for environment in all.iter().filter(|it| it.prefix().starts_with(&name.prefix())) {
        columns.push((
            environment.to_string(),
            column(&Reading::new(client, environment, 0, of_host).await?, reveals).await?,
        ));
    }
    if columns.is_empty() {
        return Err(Error::new(
            ErrorKind::NotFound,
            undeclared(name, all.iter().map(Name::as_str)),
        )
        .into());
    } else if output.is_json() {
        return Ok(columns
            .iter()
            .try_for_each(|(name, it)| output.json(&json!({ "environment": name, "variables": it })))?);
    }
    let cuts = columns.len() > 1 && !reveals;
    let cell = |variable: Option<&Variable>| match variable.map(|it| (it.value.as_deref(), &it.uses[..])) {
        None => "<missing>".to_owned(),
        Some((None, _)) if variable.is_some_and(|it| it.empty) => "<empty secret>".to_owned(),
        Some((None, [])) => "<secret>".to_owned(),
        Some((None, uses)) => format!("<secret, uses {}>", uses.join(" ")),
        Some((Some(text), _)) if cuts && text.chars().count() > MAX_CELL_CHARS => {
            format!("{text:.MAX_CELL_CHARS$}…")
        }
        Some((Some(text), _)) => text.to_owned(),
    };
    let mut rows = vec![Vec::from_iter(
        ["NAME".to_owned()]
            .into_iter()
            .chain(columns.iter().map(|it| it.0.clone())),
    )];
    for name in BTreeSet::from_iter(columns.iter().flat_map(|it| it.1.keys())) {
        rows.push(
            [name.clone()]
                .into_iter()
                .chain(columns.iter().map(|it| cell(it.1.get(name))))
                .collect(),
        );
    }
    Ok(output.table("", rows)?)
}

async fn column(reading: &Reading<'_>, reveals: bool) -> Result<BTreeMap<String, Variable>, Error> {
    let stored = &reading.stored;
    let shown = stored
        .clone()
        .into_iter()
        .filter(|it| reveals || !it.1.is_secret());
    let texts = reading.reveal(shown.collect()).await?;
    let written = |text: &Text| text.as_literal().map_or_else(|| text.template(), str::to_owned);
    Ok(BTreeMap::from_iter(stored.iter().map(|(name, it)| {
        let uses = it.uses().into_iter().map(str::to_owned).collect();
        (
            name.clone(),
            Variable {
                secret: it.is_secret(),
                empty: it.is_empty(),
                value: texts.get(name).map(written),
                uses,
            },
        )
    })))
}
