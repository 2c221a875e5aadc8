//! Works out from an environment's variables where Laravel keeps its data: in which database, and in which Redis under
//! which prefix. Two environments with the same location would disturb each other.
//!
//! The defaults here are those of Laravel's stock configuration. A list of variables is one string with spaces.

use std::collections::BTreeMap;

use cfgstore_client::environment::{Name, Stored, Text, resolve};
use cfgstore_client::environments::{Variables, needed_for};
use cfgstore_common::fnv1a;
use cfgstore_links::frameworks::laravel::{APP_NAME, TYPICAL_VARIABLES};

/// The variables that say where data is.
pub(super) const ADDRESS_VARIABLES: &str = "APP_NAME CACHE_PREFIX DATABASE_URL DB_CONNECTION DB_DATABASE DB_HOST DB_NAME \
    DB_PORT DB_SOCKET DB_URL HORIZON_PREFIX REDIS_CACHE_DB REDIS_DB REDIS_HOST REDIS_PORT REDIS_PREFIX REDIS_URL";
const QUEUE_DRIVERS: &str = "QUEUE_CONNECTION QUEUE_DRIVER";
const CACHE_DRIVERS: &str = "CACHE_STORE CACHE_DRIVER";
const OTHER_DRIVERS: &str = "SESSION_DRIVER BROADCAST_CONNECTION BROADCAST_DRIVER";
/// The variables with which Symfony and Bedrock name their database.
const OTHER_DATABASE_VARIABLES: [&str; 2] = ["DATABASE_URL", "DB_NAME"];
/// Nothing is decrypted, so a secret is replaced by this text and a hash of its ciphertext.
const SECRET_PLACEHOLDER: &str = "<secret>";
const LOCALHOST: &str = "localhost";

/// A kind of data that an application stores. All kinds but the database are in Redis.
#[derive(Clone, Copy, PartialEq)]
pub(crate) enum DataKind {
    /// Jobs, sessions and broadcasts.
    Redis,
    Cache,
    /// The records of Horizon, Laravel's manager of queues.
    Horizon,
    Database,
}

/// Where one kind of data is kept.
#[derive(PartialEq)]
pub(super) struct DataLocation {
    pub data: DataKind,
    address: Address,
    /// The prefix of the keys in Redis. It is empty for a database.
    prefix: String,
}

#[derive(PartialEq)]
struct Address {
    /// This may also be the path of a socket, or of SQLite's file.
    host: String,
    port: String,
    database: String,
}

/// The condition under which two locations are the same.
pub(crate) enum Overlap {
    Certain,
    /// The address is local, so the applications must also run on the same host.
    OnOneHost,
    /// The addresses differ only in encrypted parts, which may have the same plaintext.
    UnlessSecretsDiffer,
}

impl DataLocation {
    /// Returns the condition under which two locations are the same, or `None` if they differ.
    pub fn overlap(&self, other: &DataLocation) -> Option<Overlap> {
        if self.data != other.data || self.prefix != other.prefix {
            return None;
        }
        if self.address == other.address {
            let is_local = self.address.host == LOCALHOST || self.address.host.starts_with('/');
            return Some(if is_local {
                Overlap::OnOneHost
            } else {
                Overlap::Certain
            });
        }

        // The addresses differ, but two encrypted parts may still have the same plaintext. For Redis that is worth a
        // warning, which the user can silence by choosing another prefix. A database has no prefix, so its warning
        // could never be silenced, and is left out.
        if self.data == DataKind::Database {
            return None;
        }
        let may_be_equal = |own: &str, theirs: &str| {
            own == theirs || own.contains(SECRET_PLACEHOLDER) || theirs.contains(SECRET_PLACEHOLDER)
        };
        let may_match = may_be_equal(&self.address.host, &other.address.host)
            && may_be_equal(&self.address.port, &other.address.port)
            && may_be_equal(&self.address.database, &other.address.database);
        may_match.then_some(Overlap::UnlessSecretsDiffer)
    }
}

/// Returns the named variables, and those to which they refer.
pub(super) fn needed_variables(names: &str, variables: &Variables) -> Variables {
    names
        .split(' ')
        .flat_map(|name| needed_for(name, variables))
        .collect()
}

/// Returns the locations that an environment uses. Of another framework than Laravel, only the database is known.
pub(super) fn data_locations(environment: &Name, variables: &Variables) -> Vec<DataLocation> {
    let Some(settings) = LaravelSettings::of(environment, variables) else {
        return Vec::new();
    };

    let mut locations = Vec::new();
    let prefix = settings.prefix("REDIS_PREFIX", "_database_");
    if settings.uses_redis(QUEUE_DRIVERS) || settings.uses_redis(OTHER_DRIVERS) {
        locations.push(settings.redis(DataKind::Redis, prefix.clone()));
    }
    if settings.uses_redis(CACHE_DRIVERS) {
        let cache_prefix = prefix + &settings.prefix("CACHE_PREFIX", "_cache_");
        locations.push(settings.redis(DataKind::Cache, cache_prefix));
    }
    if settings.uses_redis(QUEUE_DRIVERS) {
        // Horizon's prefix replaces that of the connection.
        let horizon_prefix = settings.prefix("HORIZON_PREFIX", "_horizon:");
        locations.push(settings.redis(DataKind::Horizon, horizon_prefix));
    }
    locations.extend(settings.database());
    locations
}

/// The variables that name addresses and drivers, with their references resolved.
struct LaravelSettings(BTreeMap<String, String>);

impl LaravelSettings {
    /// Returns `None` if the variables are of no known framework, or if their references cannot be resolved.
    fn of(environment: &Name, variables: &Variables) -> Option<LaravelSettings> {
        let mut known = TYPICAL_VARIABLES.iter().chain(&OTHER_DATABASE_VARIABLES);
        if !known.any(|name| variables.contains_key(*name)) {
            return None;
        }

        let text_of = |stored: Stored| match stored {
            Stored::Plain(text) => text,
            _ if stored.is_empty() => Text::default(),
            Stored::Secret { sealed, .. } => {
                Text::literal(format!("{SECRET_PLACEHOLDER}{}", fnv1a(sealed.as_bytes())))
            }
        };
        let names = [ADDRESS_VARIABLES, QUEUE_DRIVERS, CACHE_DRIVERS, OTHER_DRIVERS].join(" ");
        let needed = needed_variables(&names, variables).into_iter();
        let texts = needed.map(|(name, stored)| (name, text_of(stored))).collect();
        resolve(environment, &texts).ok().map(LaravelSettings)
    }

    /// Returns a setting, unless it is empty or one of Laravel's spellings of null.
    fn get(&self, name: &str) -> Option<&str> {
        match self.0.get(name)?.as_str() {
            "" | "null" | "(null)" => None,
            value => Some(value),
        }
    }

    fn uses_redis(&self, drivers: &str) -> bool {
        drivers.split(' ').any(|driver| self.get(driver) == Some("redis"))
    }

    /// Returns the prefix in the variable `name`. Its default is the application's name with a `suffix`.
    /// Hyphens count as underscores, because the defaults have either, depending on the version of Laravel.
    fn prefix(&self, name: &str, suffix: &str) -> String {
        // A variable that is set but empty or null means no prefix, and not the default.
        if self.0.contains_key(name) {
            return self.get(name).unwrap_or_default().replace('-', "_");
        }
        let application = self.get(APP_NAME).unwrap_or("laravel");
        let mut words = application.to_lowercase().replace(['-', '_'], " ");
        words.retain(|character| character.is_alphanumeric() || character.is_whitespace());
        Vec::from_iter(words.split_whitespace()).join("_") + suffix
    }

    /// Returns the Redis server and database number in which this kind of data is kept.
    fn redis(&self, data: DataKind, prefix: String) -> DataLocation {
        let separate = AddressParts {
            host: self.get("REDIS_HOST").unwrap_or(LOCALHOST),
            port: self.get("REDIS_PORT").unwrap_or("6379"),
            database: match data {
                DataKind::Cache => self.get("REDIS_CACHE_DB").unwrap_or("1"),
                _ => self.get("REDIS_DB").unwrap_or("0"),
            },
        };
        DataLocation {
            data,
            address: resolve_address(self.get("REDIS_URL"), separate),
            prefix,
        }
    }

    /// Returns the SQL database, or `None` if it is a file that belongs to this application alone.
    fn database(&self) -> Option<DataLocation> {
        let url = self.get("DB_URL").or(self.get("DATABASE_URL"));
        let host = self.get("DB_SOCKET").or(self.get("DB_HOST"));
        let name = self.get("DB_DATABASE").or(self.get("DB_NAME"));
        let scheme = url.and_then(|url| url.split(':').next());
        let driver = scheme.or(self.get("DB_CONNECTION"));
        // Without any setting, Laravel uses a file in the application's directory.
        if driver.is_none() && host.is_none() && name.is_none() {
            return None;
        }

        let default_port = match driver {
            Some("pgsql" | "postgres" | "postgresql") => "5432",
            Some("sqlsrv") => "1433",
            _ => "3306",
        };
        let separate = AddressParts {
            host: host.unwrap_or(LOCALHOST),
            port: self.get("DB_PORT").unwrap_or(default_port),
            database: name.unwrap_or("laravel"),
        };
        let mut address = resolve_address(url, separate);

        // SQLite's database is a file. Only an absolute path leads two applications to the same one.
        if driver == Some("sqlite") {
            let file = address.database;
            if !file.starts_with('/') {
                return None;
            }
            address = Address {
                host: file,
                port: String::new(),
                database: String::new(),
            };
        }
        Some(DataLocation {
            data: DataKind::Database,
            address,
            prefix: String::new(),
        })
    }
}

/// An address as a URL or the separate settings spell it. A missing part is empty.
#[derive(Default)]
struct AddressParts<'a> {
    host: &'a str,
    port: &'a str,
    database: &'a str,
}

/// Combines a URL with the separate settings. Each part that the URL has outranks the setting.
fn resolve_address<'a>(url: Option<&'a str>, separate: AddressParts<'a>) -> Address {
    let from_url = url.map(parse_url).unwrap_or_default();
    let choose = |from_url: &'a str, setting: &'a str| if from_url.is_empty() { setting } else { from_url };

    let host = match choose(from_url.host, separate.host) {
        "127.0.0.1" | "::1" | "[::1]" => LOCALHOST,
        host => host,
    };
    Address {
        host: host.to_lowercase(),
        port: choose(from_url.port, separate.port).to_owned(),
        database: choose(from_url.database, separate.database).to_owned(),
    }
}

fn parse_url(url: &str) -> AddressParts<'_> {
    // A text without a scheme may be the placeholder of an encrypted URL (see `SECRET_PLACEHOLDER`). That URL could set
    // any part, so the placeholder goes into all three.
    let Some((_scheme, rest)) = url.split_once("://") else {
        return AddressParts {
            host: url,
            port: url,
            database: url,
        };
    };
    let (rest, query) = rest.split_once('?').unwrap_or((rest, ""));
    let (authority, path) = rest.split_once('/').unwrap_or((rest, ""));
    let server = authority
        .rsplit_once('@')
        .map_or(authority, |(_login, server)| server);

    // The colons within the brackets of an IPv6 address do not begin a port.
    let (host, port) = if server.ends_with(']') {
        (server, "")
    } else {
        server.rsplit_once(':').unwrap_or((server, ""))
    };
    let database = query
        .split('&')
        .find_map(|parameter| parameter.strip_prefix("database="));
    AddressParts {
        host,
        port,
        database: database.unwrap_or(path),
    }
}
