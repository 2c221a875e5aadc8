//! Describes a program that uses a store, such as a pool of php-fpm: its user, its variables, and the settings that
//! choose the store. The description is sent to a *probe*, which is a process that tries the store as that program
//! would.

use std::collections::BTreeMap;
use std::path::PathBuf;

use cfgstore_client::{Address, Options, RequireEndpoints, Secret, SecuritySettings, Selection};
use serde::{Deserialize, Serialize};

use crate::access::{Account, current_client_variables};

/// The text that `php -i` shows in place of a password.
pub const HIDDEN_PASSWORD: &str = "*";

/// A program that uses a store.
#[derive(Clone, Default, Serialize, Deserialize)]
pub struct StoreProgram {
    pub name: String,
    /// PHP's settings, without the prefix `cfgstore.`.
    pub settings: BTreeMap<String, Setting>,
    /// Its environment variables. `None` means that the program is cfgctl itself, which is examined in a thread instead
    /// of a separate process.
    pub environment: Option<BTreeMap<String, String>>,
    /// The name of its pool in php-fpm.
    pub pool: Option<String>,
    /// The process of that pool's master.
    #[serde(default)]
    pub master: Option<u32>,
    /// `None` for the user of the command.
    pub account: Option<Account>,
    /// Whether it is a pool whose master runs as root. That master reads the host's settings file for it.
    pub has_root_master: bool,
    /// The directories in which it sees other files than the rest of the host.
    pub private_dirs: Vec<PathBuf>,
    /// Whether the store is expected to refuse it, because the host admits only the users of its sites, and this is
    /// none of them. A refusal is then no fault.
    #[serde(default)]
    pub needs_no_access: bool,
}

/// One of PHP's settings.
#[derive(Clone, Serialize, Deserialize)]
pub struct Setting {
    pub value: String,
    /// Where it is set.
    pub source: String,
}

impl StoreProgram {
    pub fn cfgctl() -> StoreProgram {
        StoreProgram {
            name: "cfgctl".to_owned(),
            ..StoreProgram::default()
        }
    }

    /// Returns a program that the user of the command starts.
    pub fn with_current_environment(name: &str) -> StoreProgram {
        StoreProgram {
            name: name.to_owned(),
            environment: Some(current_client_variables()),
            ..StoreProgram::default()
        }
    }

    pub fn uid(&self) -> Option<u32> {
        self.account.as_ref().map(|account| account.uid)
    }

    /// Returns whether a user other than root has chosen its variables.
    pub fn has_untrusted_variables(&self) -> bool {
        self.pool.is_some() && !self.has_root_master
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

    /// Returns the options of its client, as the extension and the Python module derive them. `host_selection` is the
    /// store that the host's settings select, which applies unless the program selects its own.
    pub fn client_options(
        &self,
        host_selection: cfgstore_client::Result<Selection>,
    ) -> cfgstore_client::Result<Options> {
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
        let program_selection = Selection {
            endpoints: text("endpoints").unwrap_or_default(),
            data_dir: path("data_dir"),
            security: security.or(SecuritySettings::from_environment()),
            require_endpoints: text("require_endpoints")
                .map_or_else(Default::default, |text| RequireEndpoints::parse(text.as_bytes())),
        };

        let selected = program_selection.or_else(|| host_selection)?;
        let (tls, credentials) = selected.security.resolve()?;
        let is_off =
            |value: String| ["", "0", "off", "no", "false"].contains(&value.to_ascii_lowercase().as_str());
        Ok(Options {
            // An application reaches the cluster's members through a local agent.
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
}
