//! `cfgctl tls init` creates certificate authorities and certificates for a cluster that is set up by hand.
//!
//! There are two authorities: one for the connections of clients, and one in `peer/` for those between members, which
//! are the cluster's servers. A member gets a certificate from each.

pub mod cluster;
mod wording;

use std::collections::BTreeSet;
use std::io;
use std::path::{Path, PathBuf};

use cfgstore_client::cause;
use cfgstore_site::access::{OutputFolder, owner_of};
use cfgstore_site::application::check_export_folder;
use cfgstore_tls::{Authority, IssueError, Issued, KeyFiles, Subject};
use serde_json::json;

use self::wording::CertificateError;
use crate::arguments::TlsInit;
use crate::failure::Failure;
use crate::output::Output;
use crate::print::owner::owner_change_warning;

/// The subdirectory of the authority for connections between members.
const PEER_SUBDIR: &str = "peer";
const LOOPBACK_HOSTS: [&str; 3] = ["localhost", "127.0.0.1", "::1"];

/// Runs the command. It issues all certificates before it writes the first file, so that an invalid argument changes
/// nothing.
pub fn init(arguments: &TlsInit, output: &mut Output) -> Result<(), Failure> {
    let [mut client_ca, mut peer_ca] = AuthorityDirectory::open_both(&arguments.dir)?;
    // Without any name, the command sets up a single member for this machine.
    let default = (arguments.members.is_empty() && arguments.clients.is_empty()).then_some("localhost");
    if default.is_some() && arguments.renew {
        output.warn(wording::RENEWS_ONLY_LOCALHOST);
    }
    for member in arguments.members.iter().map(String::as_str).chain(default) {
        // The argument is `NAME` or `NAME=HOST,…`.
        let (name, given) = member
            .split_once('=')
            .map_or((member, None), |(name, hosts)| (name, Some(hosts)));
        // A common name in a certificate from the clients' authority would be taken for a user's name. So a member gets
        // one only in its peer certificate.
        for (directory, common_name) in [(&mut client_ca, ""), (&mut peer_ca, name)] {
            let hosts = certificate_hosts(name, given, &directory.path, arguments)?;
            let hosts: Vec<&str> = hosts.iter().map(String::as_str).collect();
            directory.issue(name, Subject::member(common_name, &hosts), arguments)?;
        }
    }

    for user in &arguments.clients {
        if KeyFiles::named(&arguments.dir, user)
            .hosts()
            .is_ok_and(|hosts| !hosts.is_empty())
        {
            return Err(CertificateError::NameBelongsToMember { user }.into());
        }
        client_ca.issue(user, Subject::client(user), arguments)?;
    }

    client_ca.write(arguments.renew, output)?;
    peer_ca.write(arguments.renew, output)
}

/// Returns the hosts for a member's certificate in `directory`: the given ones, or else those of the certificate
/// that it replaces, or else the member's name.
fn certificate_hosts(
    name: &str,
    given: Option<&str>,
    directory: &Path,
    arguments: &TlsInit,
) -> Result<BTreeSet<String>, Failure> {
    // If one of a member's two certificates is lost, the other still has its hosts.
    let candidates = [directory, &arguments.dir, &arguments.dir.join(PEER_SUBDIR)]
        .map(|folder| KeyFiles::named(folder, name));
    let previous = candidates
        .iter()
        .find(|files| arguments.renew && files.cert_file.exists());
    let hosts = match (given, previous.map(KeyFiles::hosts)) {
        // Only the certificate of a user has no hosts.
        (_, Some(Ok(hosts))) if hosts.is_empty() => {
            return Err(CertificateError::NameBelongsToUser { name }.into());
        }
        (Some(given), _) => given.split(',').map(str::to_owned).collect(),
        (None, Some(hosts)) => hosts.map_err(|error| CertificateError::UnreadableHosts {
            name,
            error: error.to_string(),
        })?,
        (None, None) => name.split(',').map(str::to_owned).collect(),
    };
    Ok(hosts
        .into_iter()
        .chain(LOOPBACK_HOSTS.map(str::to_owned))
        .collect())
}

/// The directory of one authority, and the certificates that are to be added to it.
struct AuthorityDirectory {
    path: PathBuf,
    authority: Authority,
    /// Whether the authority has just been generated, and is not on disk yet.
    is_new: bool,
    /// The owner of the file from which the authority's key was read.
    key_owner: Option<u32>,
    issued: Vec<(KeyFiles, Issued)>,
}

impl AuthorityDirectory {
    /// Opens the authority for clients, and that for the connections between members.
    fn open_both(path: &Path) -> Result<[AuthorityDirectory; 2], Failure> {
        Ok([
            AuthorityDirectory::open(path.to_owned(), "cfgstore development CA")?,
            AuthorityDirectory::open(path.join(PEER_SUBDIR), "cfgstore development peer CA")?,
        ])
    }

    fn open(path: PathBuf, name: &str) -> Result<AuthorityDirectory, Failure> {
        check_export_folder(&path).map_err(|error| cannot_write((&path, error)))?;
        let is_new = first_existing_file(&Authority::files(&path)).is_none();
        let key_owner = owner_of(&Authority::files(&path).key_file);
        let authority = if is_new {
            Authority::new(name)?
        } else {
            Authority::read(&path)?
        };
        Ok(AuthorityDirectory {
            key_owner,
            path,
            authority,
            is_new,
            issued: Vec::new(),
        })
    }

    /// Issues a certificate in memory, for [`Self::write`] to save. Fails if its files exist, unless --renew is given.
    fn issue(&mut self, name: &str, subject: Subject, arguments: &TlsInit) -> Result<(), Failure> {
        let files = KeyFiles::named(&self.path, name);
        if name.is_empty() || name.contains('/') || files == Authority::files(&self.path) {
            return Err(CertificateError::InvalidName { name }.into());
        }
        if self.issued.iter().any(|(other, _)| *other == files) {
            return Err(CertificateError::DuplicateName { name }.into());
        }
        if let Some(path) = first_existing_file(&files)
            && !arguments.renew
        {
            return Err(CertificateError::AlreadyExists { path }.into());
        }

        let subject = match arguments.days {
            Some(days) => subject.valid_for_days(days),
            None => subject.valid_for_years(arguments.years),
        };
        let issued = self.authority.issue(&subject)?;
        self.issued.push((files, issued));
        Ok(())
    }

    /// Saves a new authority and the issued certificates. With `is_renewal`, it warns of each that replaces none.
    fn write(&self, is_renewal: bool, output: &mut Output) -> Result<(), Failure> {
        let folder = OutputFolder::create(&self.path, 0o700)
            .map_err(|error| Failure::internal(cause!("cannot create {}: {error}", self.path.display())))?;
        // Whoever owns the authority's key can issue certificates anyway.
        let folder = folder.trusting(self.key_owner);

        // Renewing a certificate that does not exist suggests a mistyped name or directory. It is only a warning,
        // because scripts may use --renew for their first run too.
        let is_first = |(files, _): &&(KeyFiles, Issued)| is_renewal && first_existing_file(files).is_none();
        for (files, _) in self.issued.iter().filter(is_first) {
            output.warn(&wording::nothing_to_renew(&files.cert_file, self.is_new));
        }

        if self.is_new {
            write_key_files(
                &folder,
                &Authority::files(&self.path),
                self.authority.own(),
                output,
            )?;
        }
        for (files, issued) in &self.issued {
            write_key_files(&folder, files, issued, output)?;
        }
        Ok(())
    }
}

/// Returns the certificate's file, or else the key's, if either exists.
fn first_existing_file(files: &KeyFiles) -> Option<&Path> {
    [files.cert_file.as_path(), &files.key_file]
        .into_iter()
        .find(|path| path.exists())
}

fn cannot_write((path, error): (&Path, io::Error)) -> Failure {
    Failure::internal(cause!("cannot write {}: {error}", path.display()))
}

/// Writes a certificate and its key, and names their files.
fn write_key_files(
    folder: &OutputFolder,
    files: &KeyFiles,
    issued: &Issued,
    output: &mut Output,
) -> Result<(), Failure> {
    let warning = owner_change_warning(folder, &files.key_file);
    let contents = [
        (files.key_file.as_path(), issued.key_pem.as_str(), 0o600),
        (files.cert_file.as_path(), issued.certificate_pem.as_str(), 0o644),
    ];
    folder.write(&contents).map_err(cannot_write)?;
    if let Some(warning) = warning {
        output.warn(&warning);
    }

    let cert = files.cert_file.to_string_lossy();
    let key = files.key_file.to_string_lossy();
    output.print(
        format!("wrote {cert} and {key}"),
        json!({ "cert_file": cert, "key_file": key }),
    )
}

impl From<IssueError> for Failure {
    fn from(error: IssueError) -> Failure {
        match error {
            IssueError::Settings(error) => Failure::invalid(cause!("{error}")),
            error => Failure::internal(cause!("{error}")),
        }
    }
}
