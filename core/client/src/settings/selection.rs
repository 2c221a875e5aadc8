//! Decides which store a program uses, and as whom.
//!
//! A program may name a store itself. Otherwise the host's settings file, `/etc/cfgstore/client.conf`, chooses one for
//! all programs. This file also parses that file's `name = value` lines.
//!
//! In a container, `cfgctl entrypoint` writes such a file for all processes. An *agent* is a local `cfgstored` that
//! follows the *members* of a cluster, and serves reads from shared memory.

mod wording;

use std::io::{self, Read};
use std::path::{Path, PathBuf};

use cfgstore_common::text;

use self::wording::SettingsError;
use crate::error::{Error, ErrorKind, Result};
use crate::message::Message;
use crate::settings::address::Address;
use crate::settings::requirement::RequireEndpoints;
use crate::settings::security::SecuritySettings;
use crate::settings::{cfgctl_variables, container, environment, host, trust};

const DEFAULT_FILE: &str = "/etc/cfgstore/client.conf";
const FILE_VARIABLE: &str = "CFGSTORE_CONFIG";
const MAX_FILE_BYTES: u64 = 64 << 10;

/// The store that a client uses, and its identity there.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Selection {
    /// The address, in the syntax of [`Address::parse`].
    pub endpoints: String,
    /// The data directory. If `None`, the default applies.
    pub data_dir: Option<PathBuf>,
    /// The settings for TLS and the login.
    pub security: SecuritySettings,
    /// Whether `endpoints` may stay empty. The environment can also decide that.
    pub require_endpoints: RequireEndpoints,
}

impl Selection {
    /// Reads the host's settings file: `$CFGSTORE_CONFIG`, or else `/etc/cfgstore/client.conf` if that exists.
    /// The file of a container's entrypoint takes the place of both.
    /// Members are returned as an `agent:` address, so that reads come from shared memory in every language.
    ///
    /// # Errors
    /// Fails if the file is unreadable or invalid, because the default would be another store.
    pub fn of_host() -> Result<Selection> {
        if let Some(file) = container::own_variable(FILE_VARIABLE) {
            return read_settings_file(file.as_ref());
        }

        if let Some(file) = container::file(container::SETTINGS) {
            if let Err(trust::UntrustedPath { owner, .. }) = trust::check(&file) {
                return Err(Error::new(
                    ErrorKind::Denied,
                    cause!("this container's entrypoint runs as user {owner}, whom other users cannot trust")
                        .hint("run this program as that user, or start the entrypoint before the container changes its user"),
                ));
            }
            return read_settings_file(&file);
        }

        // If /etc/cfgstore is closed to this user, the file counts as absent. Such a folder may exist only to hold the
        // private keys of a member.
        if Path::new(DEFAULT_FILE).symlink_metadata().is_err() {
            return Ok(Selection::default());
        }
        read_settings_file(Path::new(DEFAULT_FILE))
    }

    /// Completes a program's own settings with those of the host, unless the program has chosen a store by its
    /// endpoints or a data directory. The host's credentials therefore never reach another store.
    pub fn completed(self, of_host: impl FnOnce() -> Result<Selection>) -> Result<Selection> {
        if !self.endpoints.trim().is_empty() {
            return Ok(self);
        }
        // A data directory counts as the program's choice of a store, unless it is the one that the container's
        // entrypoint was given, which all processes of the container inherit.
        let data_dir = self.data_dir.clone().or_else(host::data_dir_from_env);
        if data_dir.is_some_and(|dir| !container::is_applied(container::VOLUME, &dir)) {
            return Ok(self);
        }

        let host = of_host()?;
        // The program's own credentials usually win. But `docker exec` passes on the container's variables, and the
        // login in them is meant for the container's agent, which already uses it. That login is ignored here.
        let is_agent_login = host.endpoints.contains(container::PREFIX)
            && environment::variable("CFGSTORE_ENDPOINTS").is_some();
        Ok(Selection {
            security: if is_agent_login {
                host.security
            } else {
                self.security.or(host.security)
            },
            require_endpoints: self.require_endpoints,
            ..host
        })
    }

    /// Like [`Selection::completed`], and also fails if endpoints are required and there are none, or if the program would
    /// fall back to the private store while `cfgctl` uses another.
    pub fn or_else(self, of_host: impl FnOnce() -> Result<Selection>) -> Result<Selection> {
        let selected = self.completed(of_host)?;
        selected
            .require_endpoints
            .check(&selected.endpoints, selected.data_dir.as_deref())?;
        cfgctl_variables::check(&selected.endpoints, selected.data_dir.as_deref())?;
        Ok(selected)
    }

    /// Applies one line of the settings file. An empty value leaves the setting unset.
    fn set(&mut self, name: &str, value: &str) -> std::result::Result<(), Message> {
        let text = (!value.is_empty()).then(|| value.to_owned());
        let path = || match text.clone().map(PathBuf::from) {
            Some(path) if path.is_relative() => Err(SettingsError::RelativePath { name }),
            path => Ok(path),
        };
        match name {
            "endpoints" => {
                self.endpoints = match Address::parse(value).map_err(|error| error.message)? {
                    Address::Members(_) => format!("agent:{value}"),
                    _ => value.to_owned(),
                };
            }
            "data_dir" => self.data_dir = path()?,
            "user" => self.security.user = text,
            "password_file" => self.security.password_file = path()?,
            "ca_file" => self.security.ca_file = path()?,
            "cert_file" => self.security.cert_file = path()?,
            "key_file" => self.security.key_file = path()?,
            "server_name" => self.security.server_name = text,
            "password" => {
                return Err(SettingsError::InlinePassword.into());
            }
            _ => return Err(SettingsError::UnknownSetting { name }.into()),
        }
        Ok(())
    }
}

fn read_settings_file(file: &Path) -> Result<Selection> {
    let mut bytes = Vec::new();
    // A named pipe must not block the program.
    cfgstore_os::open_nonblocking(file)
        .and_then(|opened| opened.take(MAX_FILE_BYTES + 1).read_to_end(&mut bytes))
        .map_err(|error| {
            let (kind, advice) = match error.kind() {
                io::ErrorKind::PermissionDenied => (ErrorKind::Denied, "give it mode 644"),
                _ => (ErrorKind::InvalidArgument, "correct the path, or create the file"),
            };
            let message = cause!("cannot read the settings file {}: {error}", file.display()).hint(advice);
            Error::new(kind, message)
        })?;
    parse(&bytes).map_err(|reason| Error::invalid(cause!("settings file {}", file.display()).because(reason)))
}

fn parse(bytes: &[u8]) -> std::result::Result<Selection, Message> {
    if bytes.len() as u64 > MAX_FILE_BYTES {
        return Err(SettingsError::FileTooLarge {
            limit: MAX_FILE_BYTES,
        }
        .into());
    }
    // A comment may be in any encoding. `parse_line` refuses the replaced characters elsewhere.
    let text = text::decode_lossy(bytes).map_err(|error| Message::ending_in(&error, error.cause.hint()))?;

    let mut selection = Selection::default();
    let mut seen: Vec<(&str, usize)> = Vec::new();
    for (line, number) in text.lines().zip(1..) {
        let with_line_number = |reason: Message| cause!("line {number}").because(reason);
        let Some((name, value)) = parse_line(line).map_err(|reason| with_line_number(reason.into()))? else {
            continue;
        };
        if let Some((_, first)) = seen.iter().find(|(known, _)| *known == name) {
            return Err(with_line_number(
                SettingsError::RepeatedSetting {
                    name,
                    first_line: *first,
                }
                .into(),
            ));
        }
        selection.set(name, value).map_err(with_line_number)?;
        seen.push((name, number));
    }
    Ok(selection)
}

/// Returns the name and the value in a line, or `None` for a comment.
fn parse_line(line: &str) -> std::result::Result<Option<(&str, &str)>, SettingsError<'static>> {
    let is_comment = |text: &str| text.is_empty() || text.starts_with(['#', ';']);
    if is_comment(line.trim()) {
        return Ok(None);
    }
    let (name, rest) = line.split_once('=').ok_or(SettingsError::NotAnAssignment)?;
    let rest = rest.trim();
    let value = match rest.chars().next() {
        Some(quote @ ('"' | '\'')) => match rest[1..].split_once(quote) {
            Some((value, after)) if is_comment(after.trim()) => value,
            Some(_) => return Err(SettingsError::TextAfterQuote),
            None => return Err(SettingsError::UnclosedQuote),
        },
        _ => {
            // Without quotes, `#` or `;` begins a comment only at the start or after white space.
            let starts_comment = |&at: &usize| at == 0 || rest[..at].ends_with(char::is_whitespace);
            let comment = rest
                .match_indices(['#', ';'])
                .map(|(at, _)| at)
                .find(starts_comment);
            rest[..comment.unwrap_or(rest.len())].trim_end()
        }
    };
    if value.contains(|c: char| c.is_control() || c == char::REPLACEMENT_CHARACTER) {
        return Err(SettingsError::InvalidCharacter);
    }
    Ok(Some((name.trim(), value)))
}

#[cfg(test)]
mod tests {
    use super::*;

    const CLEAN: &str = "# a cluster\nendpoints = a:1,b:1\nuser = shop\npassword_file = /etc/a b#1\n";

    fn of_cluster() -> Result<Selection> {
        Ok(parse(CLEAN.as_bytes()).unwrap())
    }

    #[test]
    fn a_file_reads_the_same_however_it_was_saved() {
        let clean = of_cluster().unwrap();
        assert_eq!(clean.endpoints, "agent:a:1,b:1");
        assert_eq!(clean.security.user.as_deref(), Some("shop"));
        assert_eq!(clean.security.password_file, Some("/etc/a b#1".into()));
        let quoted = "endpoints='a:1,b:1' ; two\n\n\tuser\t=\tshop # us\ndata_dir = # none\npassword_file=\"/etc/a b#1\"";
        for saved in [
            CLEAN.replace('\n', "\r\n").into_bytes(),
            CLEAN.replace('\n', "\r").into_bytes(),
            format!("\u{feff}{CLEAN}").into_bytes(),
            [b"; caf\xe9\n", CLEAN.as_bytes()].concat(),
            format!("\u{feff}{CLEAN}")
                .encode_utf16()
                .flat_map(u16::to_le_bytes)
                .collect(),
            quoted.into(),
        ] {
            assert_eq!(parse(&saved).as_ref(), Ok(&clean), "{saved:?}");
        }
    }

    #[test]
    fn the_template_selects_nothing_and_its_examples_are_valid() {
        let template = include_str!("../../../../deploy/client.conf");
        assert_eq!(parse(template.as_bytes()), Ok(Selection::default()));
        let examples = template
            .lines()
            .filter(|line| !line.starts_with("# ") && line.contains('='));
        let examples: Vec<&str> = examples.map(|line| &line[1..]).collect();
        assert_eq!(examples.len(), 8);
        parse(examples.join("\n").as_bytes()).unwrap();
    }

    #[test]
    fn a_bad_file_is_refused_with_the_line_and_the_cause() {
        for (bytes, expected) in [
            (&b"\r\nendpoint = a"[..], "line 2: \"endpoint\" is not a setting"),
            (b"hunter2", "line 1: expected `name = value`"),
            (b"password = hunter2", "name a password_file"),
            (b"endpoints = http://u:hunter2@a", "cannot contain a user"),
            (b"endpoints = embedded:/dir", "line 1: address"),
            (b"user = a\nuser = b", "line 2: user is also set in line 1"),
            (b"data_dir = store", "absolute path"),
            (b"user = \"a", "closing quote is missing"),
            (b"user = \"a\"b", "text follows"),
            (b"data_dir = /caf\xe9", "not UTF-8"),
            (b"user = a\n\0", "line 2: a zero byte"),
            (&[b'#'; MAX_FILE_BYTES as usize + 1], "larger than"),
        ] {
            let reason = parse(bytes).unwrap_err().to_string();
            assert!(
                reason.contains(expected) && !reason.contains("hunter2"),
                "{reason}"
            );
        }
    }

    #[test]
    fn a_program_that_chooses_a_store_takes_nothing_from_the_host() {
        let by_address = Selection {
            endpoints: "c:1".to_owned(),
            ..Selection::default()
        };
        let by_directory = Selection {
            data_dir: Some("/d".into()),
            ..Selection::default()
        };
        for own in [by_address, by_directory] {
            assert_eq!(own.clone().or_else(of_cluster).unwrap(), own);
        }
    }

    #[test]
    fn a_program_keeps_its_own_user_at_the_store_of_the_host() {
        let mut own = Selection::default();
        own.security.user = Some("blog".to_owned());
        let selected = own.clone().or_else(of_cluster).unwrap();
        assert_eq!(selected.endpoints, "agent:a:1,b:1");
        assert_eq!(selected.security, own.security);
    }
}
