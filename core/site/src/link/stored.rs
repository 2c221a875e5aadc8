//! Reads an environment from this host's copy of the store, exactly as a linked PHP would. The checks of links use this
//! to see the same values, and to meet the same errors.

use cfgstore_client::blocking::Mode;
use cfgstore_client::environment::Name;
use cfgstore_client::{Address, Error, ErrorCode, ErrorKind, Options, Result, cause};
use cfgstore_link_values::disk::FallbackReason;
use cfgstore_local::Source;
use cfgstore_local::environment::{EnvironmentCopy, ResolvedEnvironment, Variables};

use super::finding::ValueNote;
use crate::host_server::with_host_copy;

/// Reads an environment as PHP does. It fails without the environment's encryption key even if there are no secrets
/// yet, because the first secret will need that key.
pub fn read_environment(options: Options, name: &Name) -> Result<ResolvedEnvironment> {
    read_with_notes(options, name).map(|(variables, _notes)| variables)
}

/// Like [`read_environment`], with the results of [`value_notes`].
pub(super) fn read_with_notes(
    mut options: Options,
    name: &Name,
) -> Result<(ResolvedEnvironment, Vec<ValueNote>)> {
    // PHP never talks to the cluster's members directly, but through a local agent that keeps the copy.
    if let Address::Members(members) = options.address {
        options.address = Address::Agent(members);
    }
    // A blocking client cannot run on the thread of a runtime.
    let read = move || read_source(&mut Source::with_options(options, Mode::NoThread)?, name);
    std::thread::scope(|scope| scope.spawn(read).join().expect("reading does not panic"))
}

fn read_source(source: &mut Source, name: &Name) -> Result<(ResolvedEnvironment, Vec<ValueNote>)> {
    // The basis is the copy from which the variables are read: the live one, or one that was saved on disk.
    let basis = source.choose_copy(name)?;

    let variables = match source.variables_in(&basis, name) {
        Err(error) if error.kind == ErrorKind::Denied => return Err(not_granted_error(name)),
        // A missing encryption key has two causes. Either the cluster's servers cannot unlock it, or this host has not
        // been granted the environment.
        Ok(variables) if variables.keyring.is_none() => {
            return Err(locked_secrets_error(source, name)?.unwrap_or_else(|| not_granted_error(name)));
        }
        variables => variables?.overridden_by(&source.overrides(name)?)?,
    };
    let notes = value_notes(name, &basis, &variables);
    // No variable of this process replaces a stored one.
    Ok((variables.resolve(|_, _| None)?, notes))
}

/// Asks the store whether the secrets of this environment are locked, and returns its warning as an error if so.
/// Returns `Ok(None)` if they are not, or if the store does not answer.
fn locked_secrets_error(source: &mut Source, name: &Name) -> Result<Option<Error>> {
    let client = source.client(source.options().call_timeout)?;
    let Ok(status) = client.run(async |client| client.status().await) else {
        return Ok(None);
    };

    let mut warnings = status.warnings.into_iter();
    let warning = warnings.find(|warning| {
        warning.code == Some(ErrorCode::SecretsLocked) && warning.details.contains(&name.to_string())
    });
    Ok(warning.map(|warning| Error::new(ErrorKind::Sealed, warning.message)))
}

fn not_granted_error(name: &Name) -> Error {
    let hint = format!(
        "an administrator runs `cfgctl env grant {name} --host NAME`, with --role for an access rule, or names a site's user with `cfgctl env link ENV DIR --unix-user USER`"
    );
    Error::new(ErrorKind::Denied, cause!("{name} is not granted here").hint(hint))
}

/// Returns each way in which a program's values may differ from the store's.
pub(crate) fn value_notes(name: &Name, basis: &EnvironmentCopy, variables: &Variables) -> Vec<ValueNote> {
    let environment = name.to_string();
    let mut notes = Vec::new();
    if let EnvironmentCopy::Saved(saved) = basis {
        let environment = environment.clone();
        // `stands_in` says what the store lacks, if that is the reason for using the saved copy.
        notes.push(match saved.stands_in {
            Some(FallbackReason::MasterKey) => ValueNote::SavedWhileLocked { environment },
            Some(FallbackReason::Environment) => ValueNote::FromEarlierStore { environment },
            None => ValueNote::Saved {
                environment,
                revision: saved.revision,
            },
        });
    }
    if !variables.overridden.is_empty() {
        let names = variables.overridden.clone();
        notes.push(ValueNote::Overridden { environment, names });
    }
    notes
}

/// Returns a note if this host has its own values for variables of an environment. These overrides may be left from an
/// earlier environment of the same name.
pub fn find_host_overrides(options: &Options, name: &Name) -> Option<ValueNote> {
    let read = |source: &mut Source| {
        if source.overrides(name).ok()?.is_empty() {
            return None;
        }
        let names = source
            .environment(name)
            .map(|(variables, _basis)| variables.overridden);
        Some(ValueNote::Overridden {
            environment: name.to_string(),
            names: names.unwrap_or_default(),
        })
    };
    with_host_copy(options.clone(), read)?
}
