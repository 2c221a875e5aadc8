//! Gathers the master keys that open a backup and its secrets.

use std::path::Path;

use cfgstore_client::seal::master::MasterKeys;
use cfgstore_client::{Result, cause};
use cfgstore_os::data_dir::SET_ASIDE;

use crate::restore::invalid_argument;

/// The master keys that a command has.
#[derive(Clone, Default)]
pub struct Keys {
    /// Those in the file of `--recovery-key`.
    pub recovery_key: Option<MasterKeys>,
    /// Those of this machine.
    pub local: MasterKeys,
}

impl Keys {
    /// Reads the recovery key, if its file is named.
    pub fn read(recovery_key: Option<&Path>) -> Result<Keys> {
        Ok(Keys {
            recovery_key: recovery_key.map(read_recovery_key).transpose()?,
            local: MasterKeys::default(),
        })
    }

    /// Loads this machine's keys, including those of its earlier stores in the folder `set-aside`.
    pub fn load_local(&mut self, data_dir: &Path) {
        self.local = MasterKeys::load(data_dir);
        if let Ok(earlier_stores) = data_dir.join(SET_ASIDE).read_dir() {
            for store in earlier_stores.flatten() {
                self.local.extend(MasterKeys::load(&store.path()));
            }
        }
    }

    /// Returns the keys of both origins.
    pub fn all(&self) -> MasterKeys {
        let mut all = self.local.clone();
        all.extend(self.recovery_key.clone().unwrap_or_default());
        all
    }
}

/// Reads the file of `--recovery-key`.
pub fn read_recovery_key(file: &Path) -> Result<MasterKeys> {
    MasterKeys::read(file).map_err(|error| {
        let hint = match error.kind() {
            std::io::ErrorKind::PermissionDenied => cfgstore_os::Machine::detect().make_readable_hint(),
            _ => "name the file that `cfgctl env recovery-key` wrote".to_owned(),
        };
        // Somebody may have passed the key itself instead of its file, and the message must not repeat that.
        let is_key = MasterKeys::parse(file.as_os_str().as_encoded_bytes()).is_ok();
        let shown = if is_key { "this text".as_ref() } else { file };
        invalid_argument(cause!("cannot use {} as the recovery key: {error}", shown.display()).hint(hint))
    })
}
