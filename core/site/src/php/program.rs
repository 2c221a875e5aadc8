//! A program that uses a store, and the settings that choose it.

use std::collections::BTreeMap;
use std::env;
use std::path::PathBuf;

use cfgstore_client::{Address, Options, RequireEndpoints, Secret, SecuritySettings, Selection};
use serde::{Deserialize, Serialize};

use super::external::own_variables;
use crate::arguments::Connection;
use crate::sys::host::Account;

/// What PHP shows in place of a password.
pub const HIDDEN_PASSWORD: &str = "*";

/// A program that uses a store.
#[derive(Clone, Default, Serialize, Deserialize)]
pub struct Program {
    pub name: String,
    /// PHP's settings, without the prefix `cfgstore.`.
    pub settings: BTreeMap<String, Setting>,
    /// `None` for cfgctl, whose probe is a thread of the command.
    pub environment: Option<BTreeMap<String, String>>,
    /// The name of its pool in php-fpm.
    pub pool: Option<String>,
    /// `None` for the user of the command.
    pub account: Option<Account>,
    /// Whether root reads the host's settings file for it.
    pub has_root_master: bool,
    /// The directories in which it sees other files than the rest of the host.
    pub private_dirs: Vec<PathBuf>,
    #[serde(default)]
    pub trials: Vec<Trial>,
    /// Whether the store may well refuse it, because the host gives access only to the users of its sites.
    #[serde(default)]
    pub needs_no_access: bool,
}

#[derive(Clone, Serialize, Deserialize)]
pub struct Setting {
    pub value: String,
    /// Where it is set.
    pub source: String,
}

/// Asks a probe to try a link instead of examining the store.
#[derive(Clone, Serialize, Deserialize)]
pub struct Trial {
    pub line: String,
    pub file: String,
    pub is_new: bool,
}

impl Program {
    pub fn cfgctl() -> Program {
        Program {
            name: "cfgctl".to_owned(),
            ..Program::default()
        }
    }

    /// Returns a program that the user of the command starts.
    pub fn in_this_shell(name: &str) -> Program {
        Program {
            name: name.to_owned(),
            environment: Some(own_variables()),
            ..Program::default()
        }
    }

    pub fn uid(&self) -> Option<u32> {
        self.account.as_ref().map(|it| it.uid)
    }

    pub fn is_cfgctl(&self) -> bool {
        self.environment.is_none()
    }

    /// Returns a setting of PHP, unless it is empty.
    pub fn setting(&self, name: &str) -> Option<&str> {
        self.settings
            .get(name)
            .map(|setting| setting.value.as_str())
            .filter(|value| !value.is_empty())
    }

    /// Returns the options of its client, as the extension and the Python module derive them.
    pub fn options(&self, of_host: cfgstore_client::Result<Selection>) -> cfgstore_client::Result<Options> {
        let text = |name| self.settings.get(name).map(|setting| setting.value.clone());
        let path = |name| self.setting(name).map(PathBuf::from);
        let security = SecuritySettings {
            user: text("user"),
            password: self.setting("password").map(Secret::new),
            password_file: path("password_file"),
            ca_file: path("ca_file"),
            cert_file: path("cert_file"),
            key_file: path("key_file"),
            server_name: text("server_name"),
        };
        let own = Selection {
            endpoints: text("endpoints").unwrap_or_default(),
            data_dir: path("data_dir"),
            security: security.or(SecuritySettings::from_environment()),
            require_endpoints: text("require_endpoints")
                .map_or_else(Default::default, |text| RequireEndpoints::parse(text.as_bytes())),
        };
        let selected = own.or_else(|| of_host)?;
        let (tls, credentials) = selected.security.resolve()?;
        let is_off =
            |value: String| ["", "0", "off", "no", "false"].contains(&value.to_ascii_lowercase().as_str());
        Ok(Options {
            address: match Address::parse_with(&selected.endpoints, &tls)? {
                Address::Members(members) => Address::Agent(members),
                address => address,
            },
            tls,
            credentials,
            data_dir: selected.data_dir,
            mirror_dir: path("mirror_dir"),
            cfgstored: path("cfgstored"),
            autostart: !text("autostart").is_some_and(is_off),
            require_endpoints: selected.require_endpoints,
            client_name: "cfgctl".to_owned(),
            ..Options::default()
        })
    }

    /// Names the setting that has chosen its store.
    pub fn reason(&self, connection: &Connection, options: &Options) -> String {
        let variable = |name| env::var(name).ok().filter(|value| !value.is_empty());
        let of_php = ["endpoints", "data_dir"]
            .into_iter()
            .find(|name| self.setting(name).is_some());
        if let Some(name) = of_php {
            self.settings[name].source.clone()
        } else if self.is_cfgctl() && !connection.endpoints.trim().is_empty() {
            let is_variable = variable("CFGSTORE_ENDPOINTS").as_ref() == Some(&connection.endpoints);
            if is_variable {
                "$CFGSTORE_ENDPOINTS"
            } else {
                "--endpoints"
            }
            .to_owned()
        } else if connection.data_dir.is_some() {
            "--data-dir".to_owned()
        } else if options
            .address
            .urls()
            .concat()
            .contains(cfgstore_client::container::PREFIX)
        {
            "the container's entrypoint".to_owned()
        } else if variable("CFGSTORE_DATA_DIR").is_some() {
            "$CFGSTORE_DATA_DIR".to_owned()
        } else if options.data_dir.is_some() || options.address != Address::Embedded {
            variable("CFGSTORE_CONFIG").unwrap_or_else(|| "/etc/cfgstore/client.conf".to_owned())
        } else {
            "default".to_owned()
        }
    }
}
