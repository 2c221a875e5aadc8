//! Reads the source and the target, each at one revision.

use std::sync::Arc;

use bytes::Bytes;
use cfgstore_client::{Client, Error, KeyValue, LiveKeyring, Range, RangeResult};
use cfgstore_common::namespace::is_reserved;

use crate::arguments::{Connection, Environments};
use crate::clients::{connect, live_keyring, options_for};
use crate::failure::Failure;
use crate::prefixes::{PROMOTION_LIST_MEMBER, closed, ends_in_separator};
use crate::security;

type Keyring = Option<Arc<LiveKeyring>>;

pub struct Sides {
    pub source: Side,
    pub target: Side,
}

pub struct Side {
    /// It has no keyring, so that a sealed value is still known as one when it has been read.
    pub client: Client,
    pub keyring: Keyring,
    pub prefix: String,
    pub found: RangeResult,
}

pub fn mentions_list(value: &[u8]) -> bool {
    String::from_utf8_lossy(value).contains(PROMOTION_LIST_MEMBER)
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
        let client = connect(connection)?;
        let security = security::of_source(&arguments.source_security)?;
        let source_client = match &arguments.from_endpoints {
            Some(address) => Client::new(options_for(connection, address, security, false)?)?,
            None if security == Default::default() => client.clone(),
            None => {
                let message = "the options for the source's login and TLS need --from-endpoints";
                return Err(Failure::invalid(message.to_owned()));
            }
        };
        let source = Side::read("source", source_client, source_keyring, &arguments.source).await?;
        let target = Side::read("target", client, keyring, &arguments.target).await?;
        let (from, to) = (&source.prefix, &target.prefix);
        // Clusters with the same names and addresses of members have the same id, and usually the same prefixes.
        let is_one_store = arguments.from_endpoints.is_none()
            || from != to && source.found.cluster_id == target.found.cluster_id;
        if is_one_store && (from.starts_with(to) || to.starts_with(from)) {
            return Err(Failure::invalid(format!(
                "the prefixes {from:?} and {to:?} overlap; name two prefixes beside each other, or another cluster \
                 with --from-endpoints"
            )));
        }
        let is_promotable = |kv: &KeyValue| kv.lease == 0 && !source.is_list(kv);
        if !source.found.kvs.iter().any(is_promotable) {
            return Err(Failure::invalid(format!(
                "the source {from:?} has no permanent keys; check the prefix"
            )));
        }
        Ok(Sides { source, target })
    }
}

impl Side {
    async fn read(role: &str, client: Client, keyring: Keyring, prefix: &str) -> Result<Side, Failure> {
        let prefix = closed(prefix);
        if is_reserved(prefix.as_bytes()) {
            return Err(Failure::invalid(format!(
                "the keys below {prefix:?} are cfgstore's own; name the prefix of an application"
            )));
        }
        let found = client.range(&Range::prefix(&prefix)).await;
        let why = format!("cannot read all of the {role} {prefix:?}");
        let found = found.map_err(|error| Failure::from(error).explained(&why))?;
        Ok(Side {
            client,
            keyring,
            prefix,
            found,
        })
    }

    pub fn name<'a>(&self, kv: &'a KeyValue) -> &'a [u8] {
        &kv.key[self.prefix.len()..]
    }

    /// The keys of the prefix and its folders count whatever they hold, because a list in them may be damaged.
    pub fn is_list(&self, kv: &KeyValue) -> bool {
        matches!(self.name(kv), [] | [.., b'/']) || ends_in_separator(&kv.key) && mentions_list(&kv.value)
    }

    /// Returns the plaintext, or without a keyring the value as it is stored.
    pub fn open(&self, kv: &KeyValue) -> Result<Bytes, Error> {
        let opened = self.keyring.as_ref().map(|it| it.open(&kv.key, &kv.value));
        let opened = opened.transpose()?.flatten();
        Ok(opened.map_or(kv.value.clone(), Bytes::from))
    }

    /// Returns whether the keyring's patterns cover a key.
    pub fn seals(&self, key: &[u8]) -> bool {
        let keyring = self.keyring.as_ref().and_then(|it| it.for_reading());
        keyring.is_some_and(|keyring| keyring.covers(key))
    }
}
