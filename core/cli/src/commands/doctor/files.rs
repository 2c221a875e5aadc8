//! The part of `cfgctl doctor` that checks a program's keyring, password file and certificates. It runs as that program's
//! user, so it sees whether the program can read them.
//!
//! A keyring holds the keys with which clients encrypt ("seal") values, and decrypt them.

use std::ffi::OsStr;
use std::fs::File;
use std::io::ErrorKind;
use std::path::Path;
use std::time::SystemTime;

use cfgstore_client::seal::{Source, is_managed, key_id_of};
use cfgstore_client::{Client, Options, Password, TlsOptions};
use cfgstore_mirror::Reader;
use cfgstore_os::effective_user_id;
use cfgstore_tls::Connector;
use cfgstore_vocabulary::remedies::RENEW;

use super::report::Report;
use super::wording::files::{FileFinding, ReadRemedy};
use cfgstore_site::access::{Account, can_only_root_redirect};
use cfgstore_site::php::StoreProgram;
use cfgstore_vocabulary::{Level, Topic};

const DEFAULT_KEYRING_FILE: &str = "/etc/cfgstore/keys.json";

/// Reports whether the program can load the keyring that `setting` names. Only a file is tried.
pub fn examine_keyring(program: &str, setting: Option<&OsStr>, report: &mut Report) {
    let Some(setting) = setting.filter(|setting| !setting.is_empty()) else {
        return;
    };
    let loaded = match Source::parse(setting) {
        Ok(Source::File(file)) => {
            if !check_readable(program, "keyring", &file, report) {
                return;
            }
            Source::File(file).load()
        }
        Ok(_) => {
            return FileFinding::KeyringNotInFile { program }.add_to(report);
        }
        Err(error) => Err(error),
    };
    match loaded {
        Ok(_) => report.add(Topic::Rights.ok("keyring_usable", format!("{program} can use its keyring"))),
        Err(error) => report.add(Topic::Rights.problem(
            "keyring_unusable",
            format!("{program}: {error}"),
            "correct the keyring",
        )),
    }
}

/// Warns of sealed values that a program can read but not decrypt. `setting` names the program's keyring.
///
/// The result means nothing to the caller. It only lets `?` skip the check if something cannot be read.
pub async fn examine_sealed_values(
    program: &StoreProgram,
    setting: Option<&OsStr>,
    options: &Options,
    report: &mut Report,
) -> Option<()> {
    let keyring = match setting.filter(|setting| !setting.is_empty()).map(Source::parse) {
        Some(Ok(Source::File(file))) if file.is_file() => Some(Source::File(file).load().ok()?),
        // No keyring is set, so the check goes on without one. There is one exception, which the next arm skips: a
        // program other than PHP has no `settings`, and gets its keyring as an argument in its code. If the host has
        // the usual keyring file, such a program probably uses it.
        None if !program.settings.is_empty() || !Path::new(DEFAULT_KEYRING_FILE).exists() => None,
        // The program's keyring is unknown to doctor.
        _ => return None,
    };

    // Search the mirror, which is this host's copy of the keys in shared memory. etcd has none.
    let client = Client::new(Options {
        autostart: false,
        ..options.clone()
    });
    let agent = client.ok()?.agent_status().await.ok()??;
    let mirror = Reader::open(&agent.mirror_dir).ok()?.snapshot().ok()?;

    // Two kinds of values are no reason for a warning: those at store keys that the keyring does not cover, which
    // belong to other applications, and those that the server itself has encrypted (`is_managed`).
    let cannot_decrypt = |key, id| {
        keyring
            .as_ref()
            .is_none_or(|keyring| keyring.covers(key) && !keyring.has(id))
    };
    let mut entries = mirror
        .iter()
        .map_while(Result::ok)
        .filter(|entry| !is_managed(entry.value));
    let example =
        entries.find(|entry| key_id_of(entry.value).is_some_and(|id| cannot_decrypt(entry.key, id)))?;

    let name = &program.name;
    let key = String::from_utf8_lossy(example.key);
    FileFinding::CannotDecrypt {
        name,
        key: &key,
        keyring_file: DEFAULT_KEYRING_FILE,
    }
    .add_to(report);
    Some(())
}

/// Returns whether the files for TLS and the login are usable.
pub fn examine_credentials(program: &str, options: &Options, report: &mut Report) -> bool {
    let password_file = options
        .credentials
        .as_ref()
        .and_then(|login| match &login.password {
            Password::File(file) => Some(file),
            Password::Text(_) => None,
        });
    let tls = &options.tls;
    let files = [
        ("password file", password_file),
        ("certificate authority", tls.ca_file.as_ref()),
        ("certificate", tls.cert_file.as_ref()),
        ("private key", tls.key_file.as_ref()),
    ];

    let mut are_readable = true;
    for (purpose, file) in files {
        if let Some(file) = file {
            are_readable &= check_readable(program, purpose, file, report);
        }
    }
    if !are_readable {
        return false;
    }

    let has_certificates = tls.ca_file.is_some() || tls.cert_file.is_some();
    !has_certificates || examine_certificates(tls, report)
}

/// Returns whether this process can read a file, and reports why not. `purpose` says what the file is for.
fn check_readable(program: &str, purpose: &str, file: &Path, report: &mut Report) -> bool {
    let opened = match file.metadata() {
        // Reading a pipe would block, or take its content away.
        Ok(metadata) if !metadata.is_file() && !metadata.is_dir() => {
            FileFinding::NotRegularFile {
                program,
                purpose,
                file,
            }
            .add_to(report);
            return false;
        }
        _ => File::open(file),
    };
    let Err(error) = opened else { return true };

    let remedy = match error.kind() {
        // Suggest no command if a user other than root controls the path. That user could replace the file with a
        // symbolic link, and root's `chgrp` and `chmod` would follow it.
        ErrorKind::PermissionDenied if !can_only_root_redirect(file) => ReadRemedy::AllowReading,
        ErrorKind::PermissionDenied => ReadRemedy::ChangeGroup {
            gid: Account::with_id(effective_user_id()).gid,
            file,
        },
        _ => ReadRemedy::CreateFile,
    };
    FileFinding::Unreadable {
        program,
        purpose,
        file,
        error,
        remedy,
    }
    .add_to(report);
    false
}

/// Reports when the certificates expire. Returns `false` if they cannot be loaded.
fn examine_certificates(tls: &TlsOptions, report: &mut Report) -> bool {
    let expiries = match Connector::new(tls) {
        Ok(connector) => connector.expiries(),
        Err(error) => {
            report.add(Topic::Certificate.problem("certificate_unusable", error.to_string(), RENEW));
            return false;
        }
    };

    let now = SystemTime::now();
    for (file, expiry) in [
        (&tls.cert_file, expiries.identity),
        (&tls.ca_file, expiries.authority),
    ] {
        let (Some(file), Some(expiry)) = (file, expiry) else {
            continue;
        };
        let level = if expiry.not_after < now {
            Level::Problem
        } else {
            Level::Warning
        };
        match expiry.warning(&file.display().to_string(), now) {
            Some(warning) => {
                report.add(Topic::Certificate.finding(level, "certificate_expiry", warning, RENEW))
            }
            None => report.add(Topic::Certificate.ok(
                "certificate_valid",
                format!("{} does not expire soon", file.display()),
            )),
        }
    }
    true
}
