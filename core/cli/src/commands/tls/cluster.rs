//! `cfgctl cluster init` writes the certificates and the settings files for a cluster that is set up by hand.
//!
//! Such a cluster starts closed: it refuses clients until `cfgctl auth init`. The command can be repeated, and keeps
//! the files that exist.

use std::io;
use std::net::IpAddr;
use std::path::{Path, PathBuf};

use cfgstore_client::cause;
use cfgstore_common::text;
use cfgstore_site::access::OutputFolder;
use cfgstore_tls::{KeyFiles, Subject};
use serde_json::json;

use super::wording::{self, ClusterInitError, MemberError};
use super::{AuthorityDirectory, LOOPBACK_HOSTS};
use crate::arguments::ClusterInit;
use crate::failure::Failure;
use crate::output::Output;

const CLIENT_PORT: u16 = 2379;
const PEER_PORT: u16 = 2380;
const ROOT_USER: &str = "root";
const ROOT_CERT_YEARS: u32 = 2;
/// The lifetimes of the members' certificates. They expire a month apart, so that a missed renewal at first takes down
/// only one member.
const MEMBER_CERT_DAYS: [u32; 5] = [365, 335, 305, 275, 245];

/// Runs the command. It checks everything before it writes the first file, and replaces none. With --join, the files
/// are for members that are added to a running cluster.
pub fn init(arguments: &ClusterInit, output: &mut Output) -> Result<(), Failure> {
    let dir = &arguments.dir;
    let members = parse_members(&arguments.members)?;
    let [mut client_ca, mut peer_ca] = AuthorityDirectory::open_both(dir)?;
    if arguments.join && peer_ca.is_new {
        return Err(ClusterInitError::JoinWithoutAuthority { dir }.into());
    }
    let bootstrap = if arguments.join {
        "# Append the settings that `cfgctl member add` prints.\nETCD_INITIAL_CLUSTER_STATE=existing"
            .to_owned()
    } else {
        bootstrap_settings(dir, &members)?
    };

    // Issue the certificates and prepare the settings, all in memory.
    let member_dir = quote_absolute_path(&arguments.member_dir)?;
    let mut files = Vec::new();
    for (member, days) in members.iter().zip(MEMBER_CERT_DAYS.into_iter().cycle()) {
        let loopback = LOOPBACK_HOSTS
            .into_iter()
            .filter(|host| !member.hosts.iter().any(|own| own == host));
        let hosts: Vec<&str> = member.hosts.iter().map(String::as_str).chain(loopback).collect();
        // A common name in a certificate from the clients' authority would be taken for a user's name. So a member gets
        // one only in its peer certificate.
        for (directory, common_name) in [(&mut client_ca, ""), (&mut peer_ca, member.name)] {
            let subject = Subject::member(common_name, &hosts).valid_for_days(days);
            issue_if_missing(directory, member.name, &subject, &member.hosts)?;
        }
        files.push((
            format!("{}.env", member.name),
            member.settings(&member_dir, &bootstrap),
        ));
    }
    if !arguments.join {
        let root = Subject::client(ROOT_USER).valid_for_years(ROOT_CERT_YEARS);
        issue_if_missing(&mut client_ca, ROOT_USER, &root, &[])?;
        files.push((
            "cfgctl.sh".to_owned(),
            client_script(&members, &quote_absolute_path(dir)?),
        ));
    }

    let is_renewal = false;
    client_ca.write(is_renewal, output)?;
    peer_ca.write(is_renewal, output)?;
    for (name, content) in files {
        write_if_missing(&dir.join(name), &content, output)?;
    }
    output.warn(if arguments.join {
        wording::NEXT_STEP_FOR_ADDED_MEMBERS
    } else {
        wording::NEXT_STEP_FOR_NEW_CLUSTER
    });
    Ok(())
}

/// One server of the cluster, from `--member NAME=HOST,…`.
struct Member<'a> {
    name: &'a str,
    /// Its IP addresses and host names, spelled as a certificate reports them. The first one is the member's address.
    hosts: Vec<String>,
}

/// Returns the members in the order of their names, so that the order of the arguments does not matter.
fn parse_members(arguments: &[String]) -> Result<Vec<Member<'_>>, Failure> {
    let parsed = arguments.iter().map(|argument| Member::parse(argument));
    let mut members = parsed.collect::<Result<Vec<_>, _>>()?;
    members.sort_by_key(|member| member.name);
    for (index, member) in members.iter().enumerate() {
        let collides = |other: &&Member| other.name == member.name || other.hosts[0] == member.hosts[0];
        if let Some(other) = members[..index].iter().find(collides) {
            return Err(ClusterInitError::DuplicateMember {
                first: other.name,
                second: member.name,
            }
            .into());
        }
    }
    Ok(members)
}

/// Returns whether `word` means the same in a file name, a URL, a shell and a unit's settings.
fn is_safe_word(word: &str) -> bool {
    word.starts_with(|first: char| first.is_ascii_alphanumeric())
        && word
            .chars()
            .all(|next| next.is_ascii_alphanumeric() || "._-".contains(next))
}

impl<'a> Member<'a> {
    fn parse(argument: &'a str) -> Result<Member<'a>, Failure> {
        let invalid = |error| wording::invalid_member(argument, error);
        let (name, hosts) = argument
            .split_once('=')
            .ok_or_else(|| invalid(MemberError::MissingAddress))?;
        if !is_safe_word(name) || ["ca", ROOT_USER].contains(&name) {
            return Err(invalid(MemberError::InvalidName));
        }
        let host = |host: &str| match host.trim_matches(['[', ']']).parse::<IpAddr>() {
            Ok(ip) if !ip.is_unspecified() => Ok(ip.to_string()),
            Err(_) if is_safe_word(host) => Ok(host.to_ascii_lowercase()),
            _ => Err(invalid(MemberError::InvalidHost)),
        };
        let hosts = hosts.split(',').map(host).collect::<Result<_, _>>()?;
        Ok(Member { name, hosts })
    }

    fn url(&self, port: u16) -> String {
        match &self.hosts[0] {
            ipv6 if ipv6.contains(':') => format!("https://[{ipv6}]:{port}"),
            host => format!("https://{host}:{port}"),
        }
    }

    /// Returns the member's settings file. `dir` is where it will find its certificates, and `bootstrap` has the
    /// settings for its first start.
    fn settings(&self, dir: &str, bootstrap: &str) -> String {
        let name = self.name;
        let peer_url = self.url(PEER_PORT);
        let client_url = self.url(CLIENT_PORT);

        let anywhere = |port| format!("https://0.0.0.0:{port}");
        // Choose the URLs at which the member listens for other members, and for clients.
        let (peers, clients) = match self.hosts[0].parse::<IpAddr>() {
            Ok(ip) if ip.is_loopback() => (peer_url.clone(), client_url.clone()),
            Ok(_) => (
                peer_url.clone(),
                format!("{client_url},https://127.0.0.1:{CLIENT_PORT}"),
            ),
            // A member cannot listen at a name, whose address may change.
            Err(_) => (anywhere(PEER_PORT), anywhere(CLIENT_PORT)),
        };
        format!(
            "# Member settings, installed as /etc/cfgstore/member.env. `cfgstored --help` explains them.
ETCD_SECURE=true
ETCD_NAME={name}
ETCD_LISTEN_PEER_URLS={peers}
ETCD_INITIAL_ADVERTISE_PEER_URLS={peer_url}
ETCD_LISTEN_CLIENT_URLS={clients}
ETCD_ADVERTISE_CLIENT_URLS={client_url}
ETCD_AUTO_COMPACTION_MODE=periodic
ETCD_AUTO_COMPACTION_RETENTION=24h

ETCD_CERT_FILE={dir}/{name}.crt
ETCD_KEY_FILE={dir}/{name}.key
ETCD_PEER_CERT_FILE={dir}/peer/{name}.crt
ETCD_PEER_KEY_FILE={dir}/peer/{name}.key
ETCD_PEER_TRUSTED_CA_FILE={dir}/peer/ca.crt
# Every client needs a certificate, which names its user. Remove these two lines if clients have only passwords.
ETCD_TRUSTED_CA_FILE={dir}/ca.crt
ETCD_CLIENT_CERT_AUTH=true

{bootstrap}
"
        )
    }
}

/// Returns a shell script that points `cfgctl` at the cluster, with root's certificate in `dir`.
fn client_script(members: &[Member], dir: &str) -> String {
    let urls: Vec<_> = members.iter().map(|member| member.url(CLIENT_PORT)).collect();
    format!(
        "# Load this file into a shell, and cfgctl uses the cluster as its user root.
export CFGSTORE_ENDPOINTS={}
export CFGSTORE_CACERT={dir}/ca.crt CFGSTORE_CERT={dir}/{ROOT_USER}.crt CFGSTORE_KEY={dir}/{ROOT_USER}.key
",
        urls.join(",")
    )
}

/// Returns the absolute path, quoted if necessary, in a form that both a shell and systemd understand.
fn quote_absolute_path(path: &Path) -> Result<String, Failure> {
    let absolute: PathBuf = std::path::absolute(path)?.components().collect();
    match absolute.to_str() {
        Some(text) if text.split('/').skip(1).all(is_safe_word) => Ok(text.to_owned()),
        Some(text) if !text.contains(|next: char| next == '\'' || next.is_control()) => {
            Ok(format!("'{text}'"))
        }
        _ => Err(ClusterInitError::UnquotablePath { path: &absolute }.into()),
    }
}

/// Returns the settings with which the members create their cluster. They must agree with those of an earlier
/// run, or the members would not find each other.
fn bootstrap_settings(dir: &Path, members: &[Member]) -> Result<String, Failure> {
    let entry = |member: &Member| format!("{}={}", member.name, member.url(PEER_PORT));
    let list = members.iter().map(entry).collect::<Vec<_>>().join(",");
    let mut token = format!("cfgstore-{}", cfgstore_os::now_unix_ms());

    // The token is etcd's name for a string that tells this cluster from others, and is no secret. All first members
    // need the same one, so it is taken from the settings files of an earlier run, if there are any.
    let paths = dir
        .read_dir()
        .into_iter()
        .flatten()
        .flatten()
        .map(|entry| entry.path());
    for path in paths.filter(|path| path.extension().is_some_and(|extension| extension == "env")) {
        let unreadable =
            |reason: String| Failure::invalid(cause!("cannot read {}: {reason}", path.display()));
        let bytes = std::fs::read(&path).map_err(|error| unreadable(error.to_string()))?;
        let content = text::decode(&bytes).map_err(|error| unreadable(error.to_string()))?;
        let value = |name| content.lines().find_map(|line| line.strip_prefix(name));
        // A member that has joined later has no token.
        let Some(earlier) = value("ETCD_INITIAL_CLUSTER_TOKEN=") else {
            continue;
        };
        if value("ETCD_INITIAL_CLUSTER=") != Some(&list) {
            return Err(ClusterInitError::DifferentInitialMembers { path: &path }.into());
        }
        earlier.clone_into(&mut token);
    }
    Ok(format!(
        "# These are ignored once the data directory is initialised.
ETCD_INITIAL_CLUSTER={list}
ETCD_INITIAL_CLUSTER_STATE=new
ETCD_INITIAL_CLUSTER_TOKEN={token}"
    ))
}

/// Issues a certificate, unless it exists. An existing one must be valid for `hosts`, and still have its authority. A
/// key without a certificate is left from an interrupted run, and is replaced.
fn issue_if_missing(
    directory: &mut AuthorityDirectory,
    name: &str,
    subject: &Subject,
    hosts: &[String],
) -> Result<(), Failure> {
    let files = KeyFiles::named(&directory.path, name);
    if !files.cert_file.exists() {
        let issued = directory.authority.issue(subject)?;
        directory.issued.push((files, issued));
        return Ok(());
    }

    let certified_hosts = files
        .hosts()
        .map_err(|error| Failure::invalid(cause!("{error}")))?;
    let cert_file = &files.cert_file;
    if directory.is_new {
        return Err(ClusterInitError::MissingAuthority { cert_file }.into());
    }
    if let Some(host) = hosts.iter().find(|host| !certified_hosts.contains(host)) {
        return Err(ClusterInitError::HostNotInCertificate {
            cert_file,
            name,
            host,
        }
        .into());
    }
    Ok(())
}

/// Writes a file, unless it exists. Its owner may have edited it.
fn write_if_missing(path: &Path, content: &str, output: &mut Output) -> Result<(), Failure> {
    let failed = |error: io::Error| Failure::internal(cause!("cannot write {}: {error}", path.display()));
    let is_new = !path.try_exists().map_err(failed)?;
    if is_new {
        let folder = OutputFolder::of_file(path).map_err(failed)?;
        folder
            .write(&[(path, content, 0o644)])
            .map_err(|(_, error)| failed(error))?;
    }
    let verb = if is_new { "wrote" } else { "kept" };
    let file = path.to_string_lossy();
    output.print(
        format!("{verb} {file}"),
        json!({ "settings_file": file, "written": is_new }),
    )
}
