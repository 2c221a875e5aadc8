//! `cfgctl cluster init` writes the certificates and the settings files for a cluster that is set up by hand.
//!
//! Such a cluster starts closed: it refuses clients until `cfgctl auth init`. The command can be repeated, and keeps the files
//! that exist.

use std::io;
use std::net::IpAddr;
use std::path::{Path, PathBuf};

use cfgstore_client::cause;
use cfgstore_common::text;
use cfgstore_tls::{KeyFiles, Subject};
use serde_json::json;

use super::{AuthorityDirectory, LOOPBACK};
use crate::arguments::ClusterInit;
use crate::failure::Failure;
use crate::output::Output;

const CLIENT_PORT: u16 = 2379;
const PEER_PORT: u16 = 2380;
const ROOT: &str = "root";
const ROOT_YEARS: u32 = 2;
/// The lifetimes of the members' certificates. They expire a month apart, so that a missed renewal at first takes down
/// only one member.
const MEMBER_DAYS: [u32; 5] = [365, 335, 305, 275, 245];

/// Runs the command. It checks everything before it writes the first file, and replaces none. With --join, the files
/// are for members that are added to a running cluster.
pub fn init(arguments: &ClusterInit, output: &mut Output) -> Result<(), Failure> {
    let dir = &arguments.dir;
    let members = members(&arguments.members)?;
    let [mut for_clients, mut for_peers] = AuthorityDirectory::open_both(dir)?;
    if arguments.join && for_peers.is_new {
        return Err(Failure::invalid(cause!(
            "{} has no authority of a cluster: with --join, --dir must name that of the first members",
            dir.display()
        )));
    }
    let bootstrap = if arguments.join {
        "# Append the settings that `cfgctl member add` prints.\nETCD_INITIAL_CLUSTER_STATE=existing"
            .to_owned()
    } else {
        first_start(dir, &members)?
    };

    // Issue the certificates and prepare the settings, all in memory.
    let member_dir = shell_path(&arguments.member_dir)?;
    let mut files = Vec::new();
    for (member, days) in members.iter().zip(MEMBER_DAYS.into_iter().cycle()) {
        let loopback = LOOPBACK
            .into_iter()
            .filter(|host| !member.hosts.iter().any(|own| own == host));
        let hosts: Vec<&str> = member.hosts.iter().map(String::as_str).chain(loopback).collect();
        // A common name in a certificate from the clients' authority would be taken for a user's name. So a member gets
        // one only in its peer certificate.
        for (directory, common_name) in [(&mut for_clients, ""), (&mut for_peers, member.name)] {
            let subject = Subject::member(common_name, &hosts).valid_for_days(days);
            issue_once(directory, member.name, &subject, &member.hosts)?;
        }
        files.push((
            format!("{}.env", member.name),
            member.settings(&member_dir, &bootstrap),
        ));
    }
    if !arguments.join {
        let root = Subject::client(ROOT).valid_for_years(ROOT_YEARS);
        issue_once(&mut for_clients, ROOT, &root, &[])?;
        files.push((
            "cfgctl.sh".to_owned(),
            client_settings(&members, &shell_path(dir)?),
        ));
    }

    let is_renewal = false;
    for_clients.write(is_renewal, output)?;
    for_peers.write(is_renewal, output)?;
    for (name, content) in files {
        write_once(&dir.join(name), &content, output)?;
    }
    output.warn(if arguments.join {
        "next: append the settings from `cfgctl member add` to NAME.env, and start the member with that file"
    } else {
        "next: start each member with its NAME.env, and run `cfgctl auth init` on the host of one"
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
fn members(arguments: &[String]) -> Result<Vec<Member<'_>>, Failure> {
    let parsed = arguments.iter().map(|argument| Member::parse(argument));
    let mut members = parsed.collect::<Result<Vec<_>, _>>()?;
    members.sort_by_key(|member| member.name);
    for (index, member) in members.iter().enumerate() {
        let is_like = |other: &&Member| other.name == member.name || other.hosts[0] == member.hosts[0];
        if let Some(other) = members[..index].iter().find(is_like) {
            return Err(Failure::invalid(format!(
                "the members {} and {} have the same name or address: give each its own, such as 127.0.0.1 and \
                 127.0.0.2 on one machine",
                other.name, member.name
            )));
        }
    }
    Ok(members)
}

/// Returns whether `word` means the same in a file name, a URL, a shell and a unit's settings.
fn is_plain(word: &str) -> bool {
    word.starts_with(|first: char| first.is_ascii_alphanumeric())
        && word
            .chars()
            .all(|next| next.is_ascii_alphanumeric() || "._-".contains(next))
}

impl<'a> Member<'a> {
    fn parse(argument: &'a str) -> Result<Member<'a>, Failure> {
        let invalid = |reason: &str| Failure::invalid(format!("--member {argument:?} {reason}"));
        let (name, hosts) = argument
            .split_once('=')
            .ok_or_else(|| invalid("has no address: use NAME=ADDRESS, as in a=10.0.0.1"))?;
        if !is_plain(name) || ["ca", ROOT].contains(&name) {
            return Err(invalid(
                "needs a name of letters, digits, dots, hyphens and underscores, other than ca and root",
            ));
        }
        let host = |host: &str| match host.trim_matches(['[', ']']).parse::<IpAddr>() {
            Ok(ip) if !ip.is_unspecified() => Ok(ip.to_string()),
            Err(_) if is_plain(host) => Ok(host.to_ascii_lowercase()),
            _ => Err(invalid(
                "needs an IP address or a host name that others can reach, without a scheme or a port",
            )),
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
fn client_settings(members: &[Member], dir: &str) -> String {
    let urls: Vec<_> = members.iter().map(|member| member.url(CLIENT_PORT)).collect();
    format!(
        "# Load this file into a shell, and cfgctl uses the cluster as its user root.
export CFGSTORE_ENDPOINTS={}
export CFGSTORE_CACERT={dir}/ca.crt CFGSTORE_CERT={dir}/{ROOT}.crt CFGSTORE_KEY={dir}/{ROOT}.key
",
        urls.join(",")
    )
}

/// Returns the absolute path, quoted if necessary, in a form that both a shell and systemd understand.
fn shell_path(path: &Path) -> Result<String, Failure> {
    let absolute: PathBuf = std::path::absolute(path)?.components().collect();
    match absolute.to_str() {
        Some(text) if text.split('/').skip(1).all(is_plain) => Ok(text.to_owned()),
        Some(text) if !text.contains(|next: char| next == '\'' || next.is_control()) => {
            Ok(format!("'{text}'"))
        }
        _ => Err(Failure::invalid(format!(
            "the settings cannot name {absolute:?}: choose a path in UTF-8 without quotes and control characters"
        ))),
    }
}

/// Returns the settings with which the members create their cluster. They must agree with those of an earlier
/// run, or the members would not find each other.
fn first_start(dir: &Path, members: &[Member]) -> Result<String, Failure> {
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
            return Err(Failure::invalid(
                cause!("{} lists other first members", path.display()).hint_after(
                    ": ",
                    "give the same ones, add --join for a later one, or \
                 choose another --dir for a new cluster",
                ),
            ));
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
fn issue_once(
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

    let named = files
        .hosts()
        .map_err(|error| Failure::invalid(cause!("{error}")))?;
    let problem = match hosts.iter().find(|host| !named.contains(host)) {
        _ if directory.is_new => "lacks its authority: restore ca.crt and ca.key".to_owned(),
        Some(host) => format!("is not valid for {host}: remove the files of {name}, also in peer/"),
        None => return Ok(()),
    };
    Err(Failure::invalid(format!(
        "{} {problem}, or choose another --dir",
        files.cert_file.display()
    )))
}

/// Writes a file, unless it exists. Its owner may have edited it.
fn write_once(path: &Path, content: &str, output: &mut Output) -> Result<(), Failure> {
    let failed = |error: io::Error| Failure::internal(cause!("cannot write {}: {error}", path.display()));
    let is_new = !path.try_exists().map_err(failed)?;
    if is_new {
        cfgstore_os::write_files([(path, content.as_bytes(), 0o644)]).map_err(|(_, error)| failed(error))?;
    }
    let verb = if is_new { "wrote" } else { "kept" };
    let file = path.to_string_lossy();
    output.print(
        format!("{verb} {file}"),
        json!({ "settings_file": file, "written": is_new }),
    )
}
