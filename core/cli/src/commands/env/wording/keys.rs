//! The messages of `env/keys.rs`.

use std::fmt;
use std::path::Path;

use cfgstore_client::Error;
use cfgstore_client::environment::Name;

/// What a command for the encryption keys tells the user. `file` has the recovery key.
pub enum KeyMessage<'a> {
    EnvironmentKeyRotated {
        environment: &'a Name,
    },
    RecoveryKeySaved {
        file: &'a Path,
    },
    RotationUnfinished {
        file: &'a Path,
    },
    NoBackup {
        error: &'a Error,
    },
    MasterKeyRotated {
        file: &'a Path,
        backup: Option<&'a str>,
        locked: &'a [String],
    },
}

impl fmt::Display for KeyMessage<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            KeyMessage::EnvironmentKeyRotated { environment } => write!(
                f,
                "{environment} has a new encryption key. Each secret keeps its old one until you \
                 change it."
            ),
            KeyMessage::RecoveryKeySaved { file } => write!(
                f,
                "Saved the recovery key in {}. Move it off this machine, and keep it apart from the \
                 backups.\nNew backups are sealed, and open only with this key. Earlier ones stay as they are.",
                file.display()
            ),
            KeyMessage::RotationUnfinished { file } => write!(
                f,
                "keep {}, whose key may be in use already, and repeat this command to finish the \
                 rotation",
                file.display()
            ),
            KeyMessage::NoBackup { error } => write!(
                f,
                "warning: no backup has the new key yet, so run `cfgctl backup create`: {error}"
            ),
            KeyMessage::MasterKeyRotated { file, backup, locked } => write!(
                f,
                "The store has a new master key, and every environment a new encryption key.\n\
         {} is the recovery key, also for earlier backups. Keep it off this machine, and apart from the backups.\n\
         The old key still opens each secret until you give that a new value.{}{}",
                file.display(),
                backup.map_or(String::new(), |backup| format!("\nTook the backup {backup}")),
                still_locked_lines(locked)
            ),
        }
    }
}

/// Returns the next step after `--recovery-key-lost`.
pub fn recovery_key_advice(has_new_master_key: bool) -> &'static str {
    if has_new_master_key {
        return "\nSave the new recovery key with `cfgctl env recovery-key FILE`. A store that seals its backups takes none until then.";
    }
    "\nThe members have the recovery key, so it has not changed. `cfgctl env recovery-key FILE` saves it again.\n\
     If somebody may have found it, replace it with `cfgctl env rotate --master FILE`."
}

pub fn still_locked_lines(locked: &[String]) -> String {
    String::from_iter(locked.iter().map(|name| format!("\nStill locked: {name}")))
}
