//! The two sides of `cfgctl compare` and `cfgctl promote`: the keys below the source's prefix and below the target's,
//! each read at one revision. They may be in different clusters, with different keyrings.
//!
//! There are two kinds of secrets. The client seals (encrypts) ordinary keys with its keyring. The variables of an
//! environment, which is a folder with a key for each environment variable, are "managed": only the server can encrypt
//! and decrypt those.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use cfgstore_client::environment::{Name, Stored, check_name};
use cfgstore_client::environments::{ResultKind, Secrecy, VariableWrite, WriteVariablesRequest};
use cfgstore_client::seal::is_managed;
use cfgstore_client::{Client, Error, ErrorKind, KeyValue, LiveKeyring, Range};
use cfgstore_promotion::{Comparison, KeyWithValue, check_prefixes, parent_folder_keys};

use crate::arguments::{Connection, Environments};
use crate::clients::{client_options_for, connect_as_stored, load_keyring};
use crate::failure::Failure;
use crate::prefixes::with_trailing_slash;
use crate::security;
use crate::steps::sealed;

type Keyring = Option<Arc<LiveKeyring>>;

pub struct Sides {
    pub source: Side,
    pub target: Side,
}

pub struct Side {
    /// This client decrypts nothing, so that a sealed value is still known as one when it has been read.
    pub client: Client,
    pub keyring: Keyring,
    pub prefix: String,
    pub revision: i64,
    cluster_id: u64,
    pub content: cfgstore_promotion::Side,
}

fn to_entry(kv: KeyValue) -> KeyWithValue {
    KeyWithValue {
        key: kv.key,
        value: kv.value,
        revision: kv.mod_revision,
        is_leased: kv.lease != 0,
    }
}

impl Sides {
    /// Connects to both sides, and reads their keys. With --secrets, it also has the server decrypt the managed ones.
    pub async fn read(connection: &Connection, arguments: &Environments) -> Result<Sides, Failure> {
        let keyring = load_keyring(connection)?;
        let source_keyring = match &arguments.from_keyring {
            None => keyring.clone(),
            Some(own) => load_keyring(&Connection {
                keyring: Some(own.clone()),
                ..connection.clone()
            })?,
        };

        let client = connect_as_stored(connection)?;
        let security = security::of_source(&arguments.source_security)?;
        let source_client = match &arguments.from_endpoints {
            Some(address) => {
                let autostart = false;
                Client::new(client_options_for(connection, address, security, autostart)?)?
            }
            None if security == Default::default() => client.clone(),
            None => {
                let message = "the options for the source's login and TLS need --from-endpoints";
                return Err(Failure::invalid(message.to_owned()));
            }
        };

        // The prefixes are checked before the reads, and again once it is known whether both are in one store.
        let [from, to] = [&arguments.source, &arguments.target].map(|prefix| with_trailing_slash(prefix));
        let is_known_as_one_store = false;
        check_prefixes(from.as_bytes(), to.as_bytes(), is_known_as_one_store)?;
        let mut source = Side::read("source", source_client, source_keyring, from.clone()).await?;
        let mut target = Side::read("target", client, keyring, to.clone()).await?;
        // Without --from-endpoints, there is only one store. With it, the cluster ids are compared. But two separate
        // clusters have the same id if their members have the same names and addresses. So if the prefixes are equal
        // too, two clusters are assumed, because nobody would compare a prefix with itself.
        let is_one_store =
            arguments.from_endpoints.is_none() || (from != to && source.cluster_id == target.cluster_id);
        check_prefixes(from.as_bytes(), to.as_bytes(), is_one_store)?;

        // The server decrypts the secrets of environments. Any others need a keyring.
        if arguments.secrets {
            let has_managed_secrets =
                |side: &Side| side.content.entries.iter().any(|entry| is_managed(&entry.value));
            if target.keyring.is_none() && !has_managed_secrets(&source) && !has_managed_secrets(&target) {
                return Err(Failure::invalid("--secrets needs a --keyring".to_owned()));
            }
            for Side { client, content, .. } in [&mut source, &mut target] {
                let values = content.entries.iter().map(|entry| (&entry.key, &entry.value));
                content.revealed = sealed::reveal_managed_secrets(client, values).await?;
            }
        }
        Ok(Sides { source, target })
    }
}

impl Side {
    /// Reads the keys below a prefix. `role` is "source" or "target", for the error message.
    async fn read(role: &str, client: Client, keyring: Keyring, prefix: String) -> Result<Side, Failure> {
        let found = client.range(&Range::prefix(&prefix)).await;
        let why = format!("cannot read all of the {role} {prefix:?}");
        let found = found.map_err(|error| Failure::from(error).explained(&why))?;
        Ok(Side {
            revision: found.revision,
            cluster_id: found.cluster_id,
            content: cfgstore_promotion::Side {
                prefix: prefix.clone().into(),
                entries: found.kvs.into_iter().map(to_entry).collect(),
                keyring: keyring.as_ref().and_then(|keyring| keyring.for_reading()),
                revealed: Default::default(),
            },
            client,
            keyring,
            prefix,
        })
    }

    /// Replaces the variables among `writes` by their stored forms, in which the secrets are encrypted. Only the server
    /// can encrypt those, which it does in a dry run. It gets all variables, because they may refer to each other.
    pub async fn encrypt_variables(
        &self,
        writes: &mut BTreeMap<Bytes, Option<Vec<u8>>>,
        comparison: &Comparison,
    ) -> Result<(), Error> {
        for (environment, variables) in self.variables_by_environment(writes, comparison)? {
            let request = WriteVariablesRequest {
                environment: environment.to_string(),
                variables,
                dry_run: true,
                ..Default::default()
            };
            let no_comment = "";
            for result in self.client.write_variables(request, no_comment).await?.results {
                let key = Bytes::from(environment.key(&result.name));
                // The server encrypts a variable that looks like a secret, even if the source has it in plaintext.
                if result.secret
                    && comparison
                        .changed()
                        .any(|compared| compared.key == key && !compared.is_secret)
                {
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

    /// Returns the writes that set variables, in the form that the server's call for variables takes.
    fn variables_by_environment(
        &self,
        writes: &BTreeMap<Bytes, Option<Vec<u8>>>,
        comparison: &Comparison,
    ) -> Result<BTreeMap<Name, Vec<VariableWrite>>, Error> {
        let mut by_environment = BTreeMap::<_, Vec<_>>::new();
        for compared in comparison.changed() {
            let Some((environment, name)) = self.content.variable(&compared.key) else {
                continue;
            };
            let Some(value) = &writes[&compared.key] else {
                continue;
            };

            let name = check_name(name)?;
            // A secret has been decrypted already, so no keyring is passed.
            let text = Stored::parse(value)
                .and_then(|stored| stored.open(&compared.key, None))
                .map_err(|error| error.of(name))?;
            let secrecy = if compared.is_secret {
                Secrecy::Secret
            } else {
                Secrecy::Automatic
            };
            by_environment
                .entry(environment)
                .or_default()
                .push(VariableWrite {
                    name: name.to_owned(),
                    template: Some(text.template()),
                    secrecy: secrecy.into(),
                    ..Default::default()
                });
        }
        Ok(by_environment)
    }

    /// Reads the keys of the folders above this prefix, each of which may list settings that are never promoted. A
    /// missing key has `None`, and one that the user may not read is left out.
    pub async fn read_parent_folder_keys(&self) -> Result<Vec<(Bytes, Option<KeyWithValue>)>, Failure> {
        let mut parent_keys = Vec::new();
        for key in parent_folder_keys(self.prefix.as_bytes()) {
            match self.client.get(key).await {
                // A role for one environment may usually read nothing above it.
                Err(error) if error.kind == ErrorKind::Denied => {}
                found => parent_keys.push((Bytes::copy_from_slice(key), found?.map(to_entry))),
            }
        }
        Ok(parent_keys)
    }
}
