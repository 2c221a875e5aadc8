//! Reads the source and the target, each at one revision.

use std::sync::Arc;

use bytes::Bytes;
use cfgstore_client::{Client, ErrorKind, KeyValue, LiveKeyring, Range};
use cfgstore_promotion::{Entry, check_prefixes, outer_keys};

use crate::arguments::{Connection, Environments};
use crate::clients::{connect_as_stored, live_keyring, options_for};
use crate::failure::Failure;
use crate::prefixes::closed;
use crate::security;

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
        if arguments.secrets && keyring.is_none() {
            return Err(Failure::invalid("--secrets needs a --keyring".to_owned()));
        }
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
        let source = Side::read("source", source_client, source_keyring, from.clone()).await?;
        let target = Side::read("target", client, keyring, to.clone()).await?;
        // Clusters with the same names and addresses of members have the same id, and usually the same prefixes.
        let is_one_store =
            arguments.from_endpoints.is_none() || from != to && source.cluster_id == target.cluster_id;
        check_prefixes(from.as_bytes(), to.as_bytes(), is_one_store)?;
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
            },
            client,
            keyring,
            prefix,
        })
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
