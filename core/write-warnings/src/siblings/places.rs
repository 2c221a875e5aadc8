//! Where Laravel's stock configuration keeps an environment's data.

use std::collections::BTreeMap;

use cfgstore_client::environment::{Name, Stored, Text, resolve};
use cfgstore_client::environments::{Variables, needed_for};
use cfgstore_common::fnv1a;
use cfgstore_links::frameworks::laravel::{APP_NAME, TYPICAL_VARIABLES};

/// The variables that say where data is.
pub(super) const ADDRESSES: &str = "APP_NAME CACHE_PREFIX DATABASE_URL DB_CONNECTION DB_DATABASE DB_HOST DB_PORT \
    DB_SOCKET DB_URL HORIZON_PREFIX REDIS_CACHE_DB REDIS_DB REDIS_HOST REDIS_PORT REDIS_PREFIX REDIS_URL";
const QUEUE_DRIVERS: &str = "QUEUE_CONNECTION QUEUE_DRIVER";
const CACHE_DRIVERS: &str = "CACHE_STORE CACHE_DRIVER";
const OTHER_DRIVERS: &str = "SESSION_DRIVER BROADCAST_CONNECTION BROADCAST_DRIVER";
/// Stands for a secret, followed by a hash of its ciphertext.
const SECRET: &str = "<secret>";
const LOCALHOST: &str = "localhost";

#[derive(Clone, Copy, PartialEq)]
pub(super) enum Data {
    /// Jobs, sessions and broadcasts.
    Redis,
    Cache,
    Horizon,
    Database,
}

#[derive(PartialEq)]
pub(super) struct Place {
    pub data: Data,
    /// The host or socket, the port, and the database.
    address: [String; 3],
    prefix: String,
}

impl Place {
    /// Returns the condition under which two places are the same, as the start of a sentence.
    pub fn overlap(&self, other: &Place) -> Option<&'static str> {
        if self.data != other.data || self.prefix != other.prefix {
            return None;
        }
        if self.address == other.address {
            let is_local = self.address[0] == LOCALHOST || self.address[0].starts_with('/');
            return Some(if is_local { "if they run on one host, " } else { "" });
        }
        // Another prefix ends this warning. Nothing would end one about two secret databases.
        let mut parts = self.address.iter().zip(&other.address);
        let may_match = parts.all(|(own, its)| own == its || own.contains(SECRET) || its.contains(SECRET));
        (may_match && self.data != Data::Database).then_some("unless their secrets name different servers, ")
    }
}

/// Keeps the named variables, and those to which they refer.
pub(super) fn needed(names: &str, variables: &Variables) -> Variables {
    names
        .split(' ')
        .flat_map(|it| needed_for(it, variables))
        .collect()
}

/// Returns nothing for another framework.
pub(super) fn places(environment: &Name, variables: &Variables) -> Vec<Place> {
    let Some(values) = Values::of(environment, variables) else {
        return Vec::new();
    };
    let mut places = Vec::new();
    let prefix = values.prefix("REDIS_PREFIX", "_database_");
    if values.uses_redis(QUEUE_DRIVERS) || values.uses_redis(OTHER_DRIVERS) {
        places.push(values.redis(Data::Redis, prefix.clone()));
    }
    if values.uses_redis(CACHE_DRIVERS) {
        places.push(values.redis(Data::Cache, prefix + &values.prefix("CACHE_PREFIX", "_cache_")));
    }
    // Horizon's prefix replaces that of the connection.
    if values.uses_redis(QUEUE_DRIVERS) {
        places.push(values.redis(Data::Horizon, values.prefix("HORIZON_PREFIX", "_horizon:")));
    }
    places.extend(values.database());
    places
}

struct Values(BTreeMap<String, String>);

impl Values {
    fn of(environment: &Name, variables: &Variables) -> Option<Values> {
        if !TYPICAL_VARIABLES.iter().any(|it| variables.contains_key(*it)) {
            return None;
        }
        let text = |stored: Stored| match stored {
            Stored::Plain(text) => text,
            _ if stored.is_empty() => Text::default(),
            Stored::Secret { sealed, .. } => Text::literal(format!("{SECRET}{}", fnv1a(sealed.as_bytes()))),
        };
        let names = [ADDRESSES, QUEUE_DRIVERS, CACHE_DRIVERS, OTHER_DRIVERS].join(" ");
        let wanted = needed(&names, variables).into_iter();
        let texts = wanted.map(|(name, it)| (name, text(it))).collect();
        resolve(environment, &texts).ok().map(Values)
    }

    fn get(&self, name: &str) -> Option<&str> {
        let value = self.0.get(name)?.as_str();
        (!matches!(value, "" | "null" | "(null)")).then_some(value)
    }

    fn uses_redis(&self, drivers: &str) -> bool {
        drivers.split(' ').any(|it| self.get(it) == Some("redis"))
    }

    /// The defaults have underscores or hyphens, depending on the version of Laravel.
    fn prefix(&self, name: &str, suffix: &str) -> String {
        if self.0.contains_key(name) {
            return self.get(name).unwrap_or_default().replace('-', "_");
        }
        let application = self.get(APP_NAME).unwrap_or("laravel");
        let mut words = application.to_lowercase().replace(['-', '_'], " ");
        words.retain(|it| it.is_alphanumeric() || it.is_whitespace());
        Vec::from_iter(words.split_whitespace()).join("_") + suffix
    }

    fn redis(&self, data: Data, prefix: String) -> Place {
        let database = match data {
            Data::Cache => self.get("REDIS_CACHE_DB").unwrap_or("1"),
            _ => self.get("REDIS_DB").unwrap_or("0"),
        };
        let host = self.get("REDIS_HOST").unwrap_or(LOCALHOST);
        let port = self.get("REDIS_PORT").unwrap_or("6379");
        let address = address(self.get("REDIS_URL"), [host, port, database]);
        Place {
            data,
            address,
            prefix,
        }
    }

    fn database(&self) -> Option<Place> {
        let url = self.get("DB_URL").or(self.get("DATABASE_URL"));
        let (host, name) = (
            self.get("DB_SOCKET").or(self.get("DB_HOST")),
            self.get("DB_DATABASE"),
        );
        let driver = url
            .and_then(|it| it.split(':').next())
            .or(self.get("DB_CONNECTION"));
        // Without any setting, Laravel uses a file in the application's directory.
        driver.or(host).or(name)?;
        let port = self.get("DB_PORT").unwrap_or(match driver {
            Some("pgsql" | "postgres" | "postgresql") => "5432",
            Some("sqlsrv") => "1433",
            _ => "3306",
        });
        let mut address = address(url, [host.unwrap_or(LOCALHOST), port, name.unwrap_or("laravel")]);
        if driver == Some("sqlite") {
            let [_, _, file] = address;
            address = [
                file.starts_with('/').then_some(file)?,
                String::new(),
                String::new(),
            ];
        }
        Some(Place {
            data: Data::Database,
            address,
            prefix: String::new(),
        })
    }
}

/// Each part of a URL outranks the separate setting.
fn address(url: Option<&str>, settings: [&str; 3]) -> [String; 3] {
    let of_url = url.map(parts_of_url).unwrap_or_default();
    let [host, port, database] = [0, 1, 2].map(|at| match of_url[at] {
        "" => settings[at],
        part => part,
    });
    let host = match host {
        "127.0.0.1" | "::1" | "[::1]" => LOCALHOST,
        _ => host,
    };
    [host.to_lowercase(), port.to_owned(), database.to_owned()]
}

fn parts_of_url(url: &str) -> [&str; 3] {
    // A secret may set every part.
    let Some((_, rest)) = url.split_once("://") else {
        return [url; 3];
    };
    let (rest, query) = rest.split_once('?').unwrap_or((rest, ""));
    let (server, path) = rest.split_once('/').unwrap_or((rest, ""));
    let server = server.rsplit_once('@').map_or(server, |it| it.1);
    let with_port = server.rsplit_once(':').filter(|_| !server.ends_with(']'));
    let (host, port) = with_port.unwrap_or((server, ""));
    let database = query.split('&').find_map(|it| it.strip_prefix("database="));
    [host, port, database.unwrap_or(path)]
}
