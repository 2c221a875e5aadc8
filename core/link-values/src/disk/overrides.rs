//! *Overrides*: values that outrank the store on one host, so that an administrator can change a variable during an
//! outage.
//!
//! An *environment* is an application's set of variables. Its overrides are one file: a JSON object of names and
//! values, encrypted as a whole with the keys of the environment's secrets. *Sealed* means encrypted.
//!
//! The encryption takes the place of file permissions, which a server would have to keep in step with the store. A user
//! who loses access to the environment's keys can no longer read the overrides either.

use std::collections::BTreeMap;
use std::fs::File;
use std::io;
use std::os::unix::fs::{MetadataExt, fchown};
use std::path::PathBuf;

use cfgstore_client::autostart::as_owner_of;
use cfgstore_client::environment::{Name, Stored};
use cfgstore_client::host::HostPaths;
use cfgstore_client::seal::Keyring;
use cfgstore_client::{Error, ErrorKind, Result, cause};
use cfgstore_os::data_dir::OVERRIDES;
use rustix::fs::{FlockOperation, flock};

use super::file;

/// The variables by their names.
pub type Overrides = BTreeMap<String, Stored>;

/// The encrypted content of an environment's file. `None` means that it has no file, and so no overrides.
#[derive(Clone, Default, PartialEq, Eq)]
pub struct SealedOverrides(Option<Vec<u8>>);

fn overrides_path(paths: &HostPaths, environment: &Name) -> PathBuf {
    paths
        .data_dir()
        .join(OVERRIDES)
        .join(file::to_file_name(environment))
}

/// Returns the associated data of the encryption. With it, a file cannot be decrypted as that of another environment or
/// format.
fn associated_data(environment: &Name) -> Vec<u8> {
    format!("cfgstore overrides 1 {environment}").into()
}

fn read_error(environment: &Name, reason: &str) -> Error {
    let message = cause!("cannot read this host's overrides of {environment}: {reason}");
    Error::new(
        ErrorKind::Sealed,
        message.hint(format!(
            "`sudo cfgctl env override {environment} --remove --force` removes them"
        )),
    )
}

fn decrypt(environment: &Name, sealed: &[u8], keyring: &Keyring) -> Option<Overrides> {
    let json = keyring.open(&associated_data(environment), sealed).ok()?;
    let stored_forms: BTreeMap<String, String> = serde_json::from_slice(&json).ok()?;
    stored_forms
        .into_iter()
        .map(|(name, text)| Some((name, Stored::parse(text.as_bytes()).ok()?)))
        .collect()
}

impl SealedOverrides {
    /// Lists the environments that have overrides, for root and the server's user.
    pub fn environments(paths: &HostPaths) -> Vec<Name> {
        file::list_environments(&paths.data_dir().join(OVERRIDES))
    }

    /// Reads the file.
    pub fn read(paths: &HostPaths, environment: &Name) -> Result<SealedOverrides> {
        file::read_trusted(&overrides_path(paths, environment))
            .map(SealedOverrides)
            .map_err(|error| read_error(environment, &error.to_string()))
    }

    /// Returns whether the environment has no overrides.
    pub fn is_empty(&self) -> bool {
        self.0.is_none()
    }

    /// Returns a hash of the file, or 0 if there is none.
    pub fn digest(&self) -> u64 {
        self.0.as_deref().map_or(0, cfgstore_common::fnv1a)
    }

    /// Decrypts the overrides. If this fails, a program must not go on with the store's values alone, because those
    /// could select another database.
    pub fn open(&self, environment: &Name, keyring: Option<&Keyring>) -> Result<Overrides> {
        let Some(sealed) = &self.0 else {
            return Ok(Overrides::new());
        };
        let keyring =
            keyring.ok_or_else(|| read_error(environment, "this process lacks the environment's keys"))?;

        decrypt(environment, sealed, keyring).ok_or_else(|| {
            read_error(
                environment,
                "their file is damaged, or is from before the environment was replaced",
            )
        })
    }

    /// Encrypts some overrides.
    pub fn seal(environment: &Name, overrides: Overrides, keyring: &Keyring) -> Result<SealedOverrides> {
        if overrides.is_empty() {
            return Ok(SealedOverrides::default());
        }
        let texts = overrides
            .into_iter()
            .map(|(name, stored)| (name, String::from_utf8_lossy(&stored.encode()).into_owned()));
        let json = serde_json::to_vec(&BTreeMap::from_iter(texts)).expect("strings are JSON");
        Ok(SealedOverrides(Some(
            keyring.seal(&associated_data(environment), &json)?,
        )))
    }

    /// Encrypts the file again if some of the `old` keys are gone, as after a restore or a move into a cluster.
    pub fn reencrypt_for_new_keys(
        paths: &HostPaths,
        environment: &Name,
        old: &Keyring,
        new: &Keyring,
    ) -> io::Result<()> {
        let open = |keyring| SealedOverrides::read(paths, environment)?.open(environment, Some(keyring));
        let has_all_old_keys = old.ids().all(|id| new.has(id));
        if has_all_old_keys {
            return Ok(());
        }
        // A file that the old keys cannot open cannot be converted, and stays as it is.
        if open(old).unwrap_or_default().is_empty() {
            return Ok(());
        }

        // The file is read again under the lock. A secret in it is encrypted twice, on its own and with the whole file,
        // and both layers need the new key.
        let _lock = SealedOverrides::lock(paths)?;
        let reseal = || {
            let mut overrides = open(old)?;
            for (name, stored) in overrides.iter_mut().filter(|(_, stored)| stored.is_secret()) {
                let key = environment.key(name).into_bytes();
                let text = stored
                    .clone()
                    .open(&key, Some(old))
                    .map_err(|problem| problem.of(name))?;
                *stored = Stored::seal(&key, text, new)?;
            }
            SealedOverrides::seal(environment, overrides, new)
        };
        reseal().map_err(io::Error::other)?.write(paths, environment)
    }

    /// Takes the exclusive lock for changing overrides, which lasts until the result is dropped. Only root and the
    /// server's user can take it.
    pub fn lock(paths: &HostPaths) -> io::Result<File> {
        let path = paths.data_dir().join(OVERRIDES);
        // The owner of the server's lock file is the server's user.
        let server_user = paths.lock().metadata()?.uid();
        file::create_folder(&path, 0o711)?;
        let folder = file::open_folder(&path)?;
        // The server's user owns the folder, because the server lists it for the status.
        fchown(&folder, Some(server_user), None)?;
        flock(&folder, FlockOperation::LockExclusive)?;
        Ok(folder)
    }

    /// Replaces or removes the file, under the [lock](SealedOverrides::lock). It acts as the owner of the data
    /// directory, even if the caller is root.
    pub fn write(&self, paths: &HostPaths, environment: &Name) -> io::Result<()> {
        let path = overrides_path(paths, environment);
        as_owner_of(paths.data_dir(), || match &self.0 {
            Some(sealed) => cfgstore_os::replace_public_file(&path, sealed),
            None => file::remove_durably(&path),
        })
    }
}
