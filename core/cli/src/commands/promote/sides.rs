//! Reads the source and the target, each at one revision.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use cfgstore_client::environment::{Stored, check_name};
use cfgstore_client::environments::{ResultKind, Secrecy, VariableWrite, WriteVariablesRequest};
use cfgstore_client::seal::is_managed;
use cfgstore_client::{Client, Error, ErrorKind, KeyValue, LiveKeyring, Range};
use cfgstore_promotion::{Entry, Plan, check_prefixes, outer_keys};

use crate::arguments::{Connection, Environments};
use crate::clients::{connect_as_stored, live_keyring, options_for};
use crate::failure::Failure;
use crate::prefixes::closed;
use crate::security;
use crate::steps::sealed;

type Keyring = Option<Arc<LiveKeyring>>;

pub struct Sides {
    pub source: Side,
    pub target: Side,
}

pub struct Side {
    /// It decrypts nothing, so that a sealed value is still known as one when it has been read.
    pub client: Client,
    pub keyring: Keyring,
    pub prefix: String,
    pub revision: i64,
    cluster_id: u64,
    pub content: cfgstore_promotion::Side,
}

fn entry(kv: KeyValue) -> Entry {
    Entry {
        key: kv.key,
        value: kv.value,
        revision: kv.mod_revision,
        is_leased: kv.lease != 0,
    }
}

impl Sides {
    pub async fn read(connection: &Connection, arguments: &Environments) -> Result<Sides, Failure> {
        let keyring = live_keyring(connection)?;
        let source_keyring = match &arguments.from_keyring {
            None => keyring.clone(),
            Some(own) => live_keyring(&Connection {
                keyring: Some(own.clone()),
                ..connection.clone()
            })?,
        };
        let client = connect_as_stored(connection)?;
        let security = security::of_source(&arguments.source_security)?;
        let source_client = match &arguments.from_endpoints {
            Some(address) => Client::new(options_for(connection, address, security, false)?)?,
            None if security == Default::default() => client.clone(),
            None => {
                let message = "the options for the source's login and TLS need --from-endpoints";
                return Err(Failure::invalid(message.to_owned()));
            }
        };
        let [from, to] = [&arguments.source, &arguments.target].map(|prefix| closed(prefix));
        check_prefixes(from.as_bytes(), to.as_bytes(), false)?;
        let mut source = Side::read("source", source_client, source_keyring, from.clone()).await?;
        let mut target = Side::read("target", client, keyring, to.clone()).await?;
        // Clusters with the same names and addresses of members have the same id, and usually the same prefixes.
        let is_one_store =
            arguments.from_endpoints.is_none() || from != to && source.cluster_id == target.cluster_id;
        check_prefixes(from.as_bytes(), to.as_bytes(), is_one_store)?;
        if arguments.secrets {
            let has_secrets = |side: &Side| side.content.entries.iter().any(|it| is_managed(&it.value));
            if target.keyring.is_none() && !has_secrets(&source) && !has_secrets(&target) {
                return Err(Failure::invalid("--secrets needs a --keyring".to_owned()));
            }
            for Side { client, content, .. } in [&mut source, &mut target] {
                content.revealed =
                    sealed::reveal(client, content.entries.iter().map(|it| (&it.key, &it.value))).await?;
            }
        }
        Ok(Sides { source, target })
    }
}

impl Side {
    async fn read(role: &str, client: Client, keyring: Keyring, prefix: String) -> Result<Side, Failure> {
        let found = client.range(&Range::prefix(&prefix)).await;
        let why = format!("cannot read all of the {role} {prefix:?}");
        let found = found.map_err(|error| Failure::from(error).explained(&why))?;
        Ok(Side {
            revision: found.revision,
            cluster_id: found.cluster_id,
            content: cfgstore_promotion::Side {
                prefix: prefix.clone().into(),
                entries: found.kvs.into_iter().map(entry).collect(),
                keyring: keyring.as_ref().and_then(|it| it.for_reading()),
                revealed: Default::default(),
            },
            client,
            keyring,
            prefix,
        })
    }

    /// Has the server encrypt the secrets among the variables. It gets all of them, because they may refer to each other.
    pub async fn encrypt(
        &self,
        writes: &mut BTreeMap<Bytes, Option<Vec<u8>>>,
        plan: &Plan,
    ) -> Result<(), Error> {
        let mut all = BTreeMap::<_, Vec<_>>::new();
        for key in plan.changed() {
            if let Some(((environment, name), value)) =
                self.content.variable(&key.key).zip(writes[&key.key].as_ref())
            {
                let name = check_name(name)?;
                let text = Stored::parse(value)
                    .and_then(|it| it.open(&key.key, None))
                    .map_err(|it| it.of(name))?;
                all.entry(environment).or_default().push(VariableWrite {
                    name: name.to_owned(),
                    template: Some(text.template()),
                    secrecy: if key.is_secret {
                        Secrecy::Secret
                    } else {
                        Secrecy::Automatic
                    }
                    .into(),
                    ..Default::default()
                });
            }
        }
        for (environment, variables) in all {
            let request = WriteVariablesRequest {
                environment: environment.to_string(),
                variables,
                dry_run: true,
                ..Default::default()
            };
            for result in self.client.write_variables(request, "").await?.results {
                let key = Bytes::from(environment.key(&result.name));
                if result.secret && plan.changed().any(|it| it.key == key && !it.is_secret) {
                    let name = &result.name;
                    crate::stderr::hint(&format!(
                        "{name} will be encrypted in {environment}; if it is no secret, use `cfgctl env set --plain` instead"
                    ));
                }
                match result.kind() {
                    ResultKind::Unchanged => writes.remove(&key),
                    _ => writes.insert(key, Some(result.stored.into())),
                };
            }
        }
        Ok(())
    }

    pub async fn read_outer(&self) -> Result<Vec<(Bytes, Option<Entry>)>, Failure> {
        let mut outer = Vec::new();
        for key in outer_keys(self.prefix.as_bytes()) {
            match self.client.get(key).await {
                // A role for one environment may usually read nothing above it.
                Err(error) if error.kind == ErrorKind::Denied => {}
                found => outer.push((Bytes::copy_from_slice(key), found?.map(entry))),
            }
        }
        Ok(outer)
    }
}
