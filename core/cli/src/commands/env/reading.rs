//! Gives `get`, `list`, `export` and `run` an environment from the store or from this host's copy.

use std::collections::BTreeMap;

use cfgstore_client::environment::{Name, Text};
use cfgstore_client::environments::Variables;
use cfgstore_client::{Client, Error, Options, Result};
use cfgstore_common::listed;
use cfgstore_local::environment::{self as local, Basis};

use crate::failure::is_outage;
use crate::steps::{check, way_back};
use cfgstore_site::host_server::{no_copy, with_source};

pub struct Reading<'a> {
    pub stored: Variables,
    client: &'a Client,
    environment: &'a Name,
    on_host: Option<local::Variables>,
}

impl<'a> Reading<'a> {
    /// A `revision` of 0 is the newest.
    pub async fn new(
        client: &'a Client,
        environment: &'a Name,
        revision: i64,
        of_host: bool,
    ) -> Result<Reading<'a>> {
        let on_host = of_host
            .then(|| read_host(client.options(), environment))
            .transpose()?
            .map(|it| it.0);
        let stored = match &on_host {
            Some(variables) => {
                warn_of_overrides(variables);
                variables.stored.clone()
            }
            None => client
                .variables(environment, revision)
                .await
                .map_err(|it| if revision == 0 { name_the_option(it) } else { it })?,
        };
        if !of_host
            && revision == 0
            && has_overrides(client.options(), environment)
            && let Ok((variables, _)) = read_host(client.options(), environment)
        {
            let names = listed(variables.overridden);
            check::print(&[format!(
                "this host overrides the stored {names}; --host-copy shows what its sites have"
            )]);
        }
        Ok(Reading {
            stored,
            client,
            environment,
            on_host,
        })
    }

    /// Takes variables that bring their own keys.
    pub fn of(client: &'a Client, environment: &'a Name, variables: local::Variables) -> Reading<'a> {
        Reading {
            stored: variables.stored.clone(),
            client,
            environment,
            on_host: Some(variables),
        }
    }

    /// Decrypts some of the variables.
    pub async fn reveal(&self, wanted: Variables) -> Result<BTreeMap<String, Text>> {
        match &self.on_host {
            Some(variables) => wanted
                .into_iter()
                .map(|(name, it)| variables.open(&name, it).map(|text| (name, text)))
                .collect(),
            None => {
                let has_secrets = wanted.values().any(|stored| stored.is_secret());
                let revealing = self.client.reveal(self.environment, wanted);
                let revealed = if has_secrets {
                    way_back::watch(self.client, revealing).await
                } else {
                    revealing.await
                };
                revealed.map_err(name_the_option)
            }
        }
    }
}

pub fn name_the_option(error: Error) -> Error {
    match is_outage(&error) {
        true => error.with_hint(
            "on a host with a site, --host-copy reads its last values; `cfgctl doctor` looks for the cause",
        ),
        false => error,
    }
}

pub fn name_the_override(error: Error) -> Error {
    match is_outage(&error) {
        true => error.with_hint("`sudo cfgctl env override` changes one host without the store; `cfgctl doctor` looks for the cause"),
        false => error,
    }
}

pub fn read_host(options: &Options, environment: &Name) -> Result<(local::Variables, Basis)> {
    let found = with_source(options.clone(), |it| it.environment(environment));
    found
        .filter(|it| !it.as_ref().is_err_and(is_outage))
        .ok_or_else(|| no_copy(environment))?
}

pub fn has_overrides(options: &Options, environment: &Name) -> bool {
    with_source(options.clone(), |it| {
        !it.overrides(environment).is_ok_and(|it| it.is_empty())
    }) == Some(true)
}

pub fn warn_of_overrides(variables: &local::Variables) {
    if !variables.overridden.is_empty() {
        check::print(&[format!(
            "this host overrides {}",
            listed(variables.overridden.clone())
        )]);
    }
}
