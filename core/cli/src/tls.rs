//! `cfgctl tls init`: certificate authorities and certificates for a cluster.

use std::collections::BTreeSet;
use std::fs::DirBuilder;
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};

use cfgstore_tls::{Authority, IssueError, Issued, KeyFiles, Subject};
use serde_json::json;

use crate::arguments::TlsInit;
use crate::failure::Failure;
use crate::output::Output;

const LOOPBACK: [&str; 3] = ["localhost", "127.0.0.1", "::1"];

/// Issues all certificates before it writes the first file, so that an invalid argument changes nothing.
pub fn init(arguments: &TlsInit, output: &mut Output) -> Result<(), Failure> {
    let mut for_clients = Directory::open(arguments.dir.clone(), "cfgstore development CA", arguments)?;
    let mut for_peers = Directory::open(
        arguments.dir.join("peer"),
        "cfgstore development peer CA",
        arguments,
    )?;
    let default = (arguments.members.is_empty() && arguments.clients.is_empty()).then_some("localhost");
    for member in arguments.members.iter().map(String::as_str).chain(default) {
        let (name, hosts) = member.split_once('=').unwrap_or((member, member));
        let hosts = Vec::from_iter(hosts.split(',').chain(LOOPBACK).collect::<BTreeSet<_>>());
        // Without a common name, a member's certificate cannot be mistaken for that of a user.
        for_clients.issue(name, Subject::member("", &hosts))?;
        for_peers.issue(name, Subject::member(name, &hosts))?;
    }
    for user in &arguments.clients {
        for_clients.issue(user, Subject::client(user))?;
    }
    for_clients.write(output)?;
    for_peers.write(output)
}

/// The directory of one authority, and the certificates that are to be added to it.
struct Directory<'a> {
    path: PathBuf,
    arguments: &'a TlsInit,
    authority: Authority,
    is_new: bool,
    issued: Vec<(KeyFiles, Issued)>,
}

impl<'a> Directory<'a> {
    fn open(path: PathBuf, name: &str, arguments: &'a TlsInit) -> Result<Directory<'a>, Failure> {
        let is_new = existing(&Authority::files(&path)).is_none();
        let authority = if is_new {
            Authority::new(name)
        } else {
            Authority::read(&path)
        }?;
        Ok(Directory {
            path,
            arguments,
            authority,
            is_new,
            issued: Vec::new(),
        })
    }

    fn issue(&mut self, name: &str, subject: Subject) -> Result<(), Failure> {
        let files = KeyFiles::named(&self.path, name);
        if name.is_empty() || name.contains('/') || files == Authority::files(&self.path) {
            return Err(Failure::invalid(format!(
                "{name:?} cannot name the files of a certificate: choose another name"
            )));
        }
        if self.issued.iter().any(|(other, _)| *other == files) {
            return Err(Failure::invalid(format!("the name {name:?} is given twice")));
        }
        if let Some(path) = existing(&files).filter(|_| !self.arguments.renew) {
            return Err(Failure::invalid(format!(
                "{} already exists: add --renew to replace it",
                path.display()
            )));
        }
        let issued = self
            .authority
            .issue(&subject.valid_for_years(self.arguments.years))?;
        self.issued.push((files, issued));
        Ok(())
    }

    fn write(&self, output: &mut Output) -> Result<(), Failure> {
        DirBuilder::new()
            .recursive(true)
            .mode(0o700)
            .create(&self.path)
            .map_err(|error| Failure::new(&format!("cannot create {}: {error}", self.path.display())))?;
        if self.is_new {
            self.authority.write(&self.path)?;
            report(&Authority::files(&self.path), output)?;
        }
        for (files, issued) in &self.issued {
            issued.write_to(files)?;
            report(files, output)?;
        }
        Ok(())
    }
}

fn existing(files: &KeyFiles) -> Option<&Path> {
    [files.cert_file.as_path(), &files.key_file]
        .into_iter()
        .find(|path| path.exists())
}

fn report(files: &KeyFiles, output: &mut Output) -> Result<(), Failure> {
    let (cert, key) = (
        files.cert_file.to_string_lossy(),
        files.key_file.to_string_lossy(),
    );
    output.print(
        format!("wrote {cert} and {key}"),
        json!({ "cert_file": cert, "key_file": key }),
    )
}

impl From<IssueError> for Failure {
    fn from(error: IssueError) -> Failure {
        match error {
            IssueError::Settings(error) => Failure::invalid(error.to_string()),
            error => Failure::new(&error.to_string()),
        }
    }
}
