//! Reads and writes the files with which a host or a person proves that it belongs to a cluster.
//!
//! Such an identity is one folder: `cluster/` in a host's data directory, or the context of a person's login.
//!
//! | file | content |
//! |---|---|
//! | `node.json` | The [`Node`]. It is written last. |
//! | `node.key` | The private key. It never changes, so a renewal replaces only one file. |
//! | `node.crt`, `ca.crt` | The certificate, and the CAs of the members. |
//! | `keychain.json`, `clients.crt` | On a member: the [`Keychain`], and all of its CAs. |
//!
//! A *member* is a server that replicates the store. An *application host* only runs an agent, which follows the
//! members. A restore from a backup makes a new cluster, which begins with one member.

use std::collections::BTreeMap;
use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use cfgstore_client::seal::master::MasterKeys;
use cfgstore_client::{Error, ErrorKind, Message, Result, TlsOptions, cause};
use cfgstore_os::data_dir::{CLUSTER, LAST_MEMBERS, NODE, SET_ASIDE};
use cfgstore_tls::{KeyFiles, PrivateKey};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use crate::{Address, HOST_USER_PREFIX, Keychain, Kind, MissingMachine, Token, internal, pb};

/// A host's role in its cluster, or a login.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Node {
    /// The role.
    pub kind: Kind,
    /// The name of the host, or of a login's user.
    pub name: String,
    /// A member's own address.
    pub address: Option<Address>,
    /// The members as of the last contact.
    pub members: Vec<Address>,
    /// The expiry of a login in Unix seconds, or 0 if it does not expire.
    pub ends: u64,
    /// Whether the cluster may forget this host or login when it is gone.
    pub is_ephemeral: bool,
    /// Set from `cluster create` or a restore until this member has registered itself.
    pub is_founding: bool,
    /// When this member started its cluster or restored it, in Unix seconds. It is 0 on the others.
    #[serde(default)]
    pub founded: u64,
    /// On a member that was restored: the members before that.
    #[serde(default)]
    pub former_members: Vec<Address>,
    /// Until a restored member has registered itself: the machines that the store before the restore knew.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub machines_before_restore: BTreeMap<String, MissingMachine>,
    /// Until a restored member has registered itself: the members that will join it by themselves.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub returning_members: Option<ReturningMembers>,
    /// Whether this member has stopped because a restored cluster has replaced its own. Its data may be the only copy
    /// of the writes since the backup.
    #[serde(default)]
    pub is_superseded: bool,
    /// Whether the host got its store by joining.
    pub has_joined: bool,
    /// The cluster's id as of the last contact. A restore changes it.
    pub cluster_id: u64,
    /// The id of the join token from the server's environment variables, once that token must not be used again: the
    /// host has joined with it, or `cfgctl join` has overruled it. It is empty before that.
    #[serde(default)]
    pub environment_token: String,
}

/// The members of a cluster that have agreed to follow its restore.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct ReturningMembers {
    /// See [`Keychain::token_after_restore`].
    pub nonce: u64,
    /// Their names.
    pub names: Vec<String>,
}

impl Node {
    /// Returns the user as which a host's programs act.
    pub fn host_user(&self) -> String {
        format!("{HOST_USER_PREFIX}{}", self.name)
    }

    /// Returns `host:port` of each member.
    pub fn endpoints(&self) -> Vec<String> {
        self.members.iter().map(Address::endpoint).collect()
    }

    /// Like [`Node::endpoints`], but a member's own comes last.
    pub fn endpoints_with_own_last(&self) -> Vec<String> {
        let mut endpoints = self.endpoints();
        endpoints.sort_by_key(|endpoint| self.address.iter().any(|own| own.endpoint() == *endpoint));
        endpoints
    }

    /// Returns the members as a value for `--endpoints`.
    pub fn urls(&self) -> String {
        let urls = self
            .members
            .iter()
            .map(|member| format!("https://{}", member.endpoint()));
        Vec::from_iter(urls).join(",")
    }
}

/// The directory with the files of one identity. Only its owner can read it.
#[derive(Clone, Debug)]
pub struct IdentityFolder(pub PathBuf);

impl IdentityFolder {
    /// Returns the folder in a data directory, which exists only on a host that has joined.
    pub fn of_host(data_dir: &Path) -> IdentityFolder {
        IdentityFolder(data_dir.join(CLUSTER))
    }

    /// Returns whether the identity is complete.
    pub fn has_node(&self) -> bool {
        self.0.join(NODE).exists()
    }

    /// Reads `node.json`. If a host's record lists no members, they come from its agent's own list.
    pub fn node(&self) -> Result<Node> {
        let mut node: Node = self.read_json(NODE)?;
        if node.kind == Kind::Host && node.members.is_empty() {
            node.members = self.members_known_to_agent();
        }
        Ok(node)
    }

    /// Returns the addresses in the agent's file, which has lines of URLs. A host needs no peer ports.
    fn members_known_to_agent(&self) -> Vec<Address> {
        let text = std::fs::read_to_string(self.0.with_file_name(LAST_MEMBERS)).unwrap_or_default();
        let parse = |url: &str| {
            let (host, port) = url.strip_prefix("https://")?.rsplit_once(':')?;
            Some(Address {
                host: host.trim_matches(['[', ']']).to_owned(),
                client_port: port.parse().ok()?,
                ..Address::default()
            })
        };

        // Without its newline, a line was cut off, and its last address may be wrong.
        let (complete_lines, _) = text.rsplit_once('\n').unwrap_or_default();
        let mut members = Vec::new();
        for address in complete_lines.split([',', '\n']).filter_map(parse) {
            if !members.contains(&address) {
                members.push(address);
            }
        }
        members
    }

    /// Writes `node.json`.
    pub fn save_node(&self, node: &Node) -> Result<()> {
        self.write(NODE, &serde_json::to_string_pretty(node).map_err(internal)?)
    }

    /// Reads `keychain.json`.
    pub fn keychain(&self) -> Result<Keychain> {
        self.read_json("keychain.json")
    }

    /// Saves a member's keychain, and renews its certificate if that is due. This needs no other member.
    pub fn save_keychain(&self, keychain: &Keychain, node: &Node) -> Result<()> {
        let json = serde_json::to_string_pretty(keychain).map_err(internal)?;
        let authorities = &keychain.authorities;
        self.write("keychain.json", &json)?;
        self.write("clients.crt", &String::from_iter(authorities.certificates()))?;
        self.write("ca.crt", &String::from_iter(authorities.trusted()))?;

        if keychain.needs_renewal(&self.certificate()) {
            let issued = keychain.issue(&node.host_user(), node.address.as_ref(), self.key()?.public())?;
            self.write("node.crt", &issued)?;
        }
        Ok(())
    }

    /// Founds a new or restored cluster, by creating the identity of its first member.
    pub fn create_founding_member(&self, name: &str, address: Address, keychain: &Keychain) -> Result<()> {
        crate::check_name(name)?;
        address.check()?;
        let node = Node {
            kind: Kind::Member,
            name: name.to_owned(),
            members: vec![address.clone()],
            address: Some(address),
            is_founding: true,
            ..Node::default()
        };
        self.create_key()?;
        self.save_keychain(keychain, &node)?;
        self.save_node(&node)
    }

    /// Copies a member's identity to the folder `to` as that of an application host, without the keychain.
    pub fn copy_as_agent(&self, node: Node, to: &IdentityFolder) -> Result<()> {
        to.create_key()?;
        for name in ["node.key", "node.crt", "ca.crt"] {
            to.write(name, &self.read(name)?)?;
        }
        to.save_node(&Node {
            kind: Kind::Host,
            address: None,
            ..node
        })
    }

    /// Saves the response to a join or a renewal, and returns `node` with the updates from that response.
    pub fn save_enrolled(&self, enrolled: pb::Enrolled, node: Node) -> Result<Node> {
        // A host that saved an empty list could never ask again.
        if enrolled.members.is_empty() {
            let message = cause!("the cluster is still starting, and has named no members").hint("try again");
            return Err(Error::new(ErrorKind::Unavailable, message));
        }

        let node = Node {
            name: enrolled.name,
            members: enrolled.members.into_iter().map(Address::from).collect(),
            ends: enrolled.ends,
            cluster_id: enrolled.cluster_id,
            has_joined: true,
            ..node
        };
        self.write("node.crt", &enrolled.certificate)?;
        self.write("ca.crt", &enrolled.trusted)?;

        // Only a member's response has the master keys, which protect the store's secrets, and the keychain. The master
        // keys belong in the data directory, which is the parent of this folder.
        if !enrolled.master_keys.is_empty() {
            let keys = MasterKeys::parse(enrolled.master_keys.as_bytes());
            let data_dir = self.0.with_file_name("");
            let saved = keys.and_then(|keys| keys.save(&data_dir));
            saved.map_err(|error| self.failed("save the master key beside", "", error))?;
        }
        if !enrolled.keychain.is_empty() {
            let keychain = serde_json::from_str(&enrolled.keychain).map_err(internal)?;
            self.save_keychain(&keychain, &node)?;
        }
        self.save_node(&node)?;
        Ok(node)
    }

    /// Creates the folder and its private key. An existing key is kept, so that the cluster can recognise the retry of
    /// an interrupted join.
    pub(crate) fn create_key(&self) -> Result<()> {
        cfgstore_os::create_dirs(&self.0, 0o700).map_err(|error| self.failed("create", "", error))?;
        if self.identity().key_file.exists() {
            return Ok(());
        }
        self.write("node.key", &PrivateKey::generate().map_err(internal)?.pem())
    }

    /// Reads `node.key`.
    pub fn key(&self) -> Result<PrivateKey> {
        PrivateKey::parse(&self.read("node.key")?)
            .map_err(|error| self.failed("read", "node.key", io::Error::other(error)))
    }

    /// Reads `node.crt`. It is empty if it cannot be read, and is then due for renewal.
    pub fn certificate(&self) -> String {
        self.read("node.crt").unwrap_or_default()
    }

    /// Returns whether a token names a CA that this identity trusts. A token from before a rotation of the CA does not.
    pub fn trusts(&self, token: &Token) -> bool {
        self.trusted_certificates()
            .iter()
            .any(|pem| token.names_authority(pem))
    }

    /// Returns the identities of this host's earlier stores, which are kept in the folder `set-aside`.
    pub fn set_aside_identities(data_dir: &Path) -> impl Iterator<Item = IdentityFolder> {
        let listing = data_dir.join(SET_ASIDE).read_dir();
        let stores = listing.into_iter().flatten().filter_map(io::Result::ok);
        stores.map(|store| IdentityFolder::of_host(&store.path()))
    }

    /// Returns whether release 0.3.0, which lacked [`Node::environment_token`], was the last to write the role.
    pub fn lacks_environment_token(&self) -> bool {
        self.read_json(NODE)
            .is_ok_and(|node: serde_json::Value| node.get("environment_token").is_none())
    }

    /// Returns the certificates in `ca.crt`.
    pub fn trusted_certificates(&self) -> Vec<String> {
        let text = self.read("ca.crt").unwrap_or_default();
        text.split_inclusive("-----END CERTIFICATE-----\n")
            .map(str::to_owned)
            .collect()
    }

    /// Returns the paths of the certificate and the key.
    pub fn identity(&self) -> KeyFiles {
        KeyFiles::named(&self.0, "node")
    }

    /// Returns the settings for connections to the members.
    pub fn tls(&self) -> TlsOptions {
        TlsOptions {
            ca_file: Some(self.0.join("ca.crt")),
            cert_file: Some(self.identity().cert_file),
            key_file: Some(self.identity().key_file),
            ..TlsOptions::default()
        }
    }

    /// Returns the CA file with which a member verifies its clients. The file may safely include replaced CAs, because
    /// a client's key must also be registered in the cluster.
    pub fn client_authorities(&self) -> PathBuf {
        self.0.join("clients.crt")
    }

    pub(crate) fn read(&self, name: &str) -> Result<String> {
        let read = cfgstore_os::open_nonblocking(&self.0.join(name)).and_then(|file| {
            // The server's user could put a symlink here. Root must not follow it to somebody else's file, because a
            // renewal sends the content of `node.crt` to the cluster.
            let file_owner = file.metadata()?.uid();
            let folder_owner = self.0.symlink_metadata()?.uid();
            if folder_owner != 0 && folder_owner != file_owner {
                return Err(io::Error::other(
                    cause!("it has another owner than its folder").hint("use chown"),
                ));
            }
            io::read_to_string(file)
        });
        read.map_err(|error| self.failed("read", name, error))
    }

    fn read_json<T: DeserializeOwned>(&self, name: &str) -> Result<T> {
        serde_json::from_str(&self.read(name)?).map_err(|error| self.failed("read", name, error.into()))
    }

    /// Replaces a file of the folder, unless it has this text already.
    pub(crate) fn write(&self, name: &str, text: &str) -> Result<()> {
        if self.read(name).is_ok_and(|present| present == text) {
            return Ok(());
        }
        cfgstore_os::write_files([(self.0.join(name).as_path(), text.as_bytes(), 0o600)])
            .map_err(|(_, error)| self.failed("write", name, error))
    }

    /// Returns the error for a file of the folder. An empty `name` stands for the folder itself.
    fn failed(&self, action: &str, name: &str, error: io::Error) -> Error {
        let message =
            cause!("cannot {action} {}", self.0.join(name).display()).because(Message::of_io(&error));
        Error::new(ErrorKind::Internal, message)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_first_format_of_returning_members_opens() {
        let stored = r#"{"kind":"member","name":"a","address":{"host":"10.0.0.1","client_port":2379,"peer_port":2380},
            "members":[],"ends":0,"is_ephemeral":false,"is_founding":true,"founded":0,"former_members":[],
            "returning_members":{"nonce":18446744073709551615,"names":["b","c"]},
            "is_superseded":false,"has_joined":false,"cluster_id":0,"environment_token":""}"#;
        let node: Node = serde_json::from_str(stored).unwrap();
        let returning = node.returning_members.unwrap();
        assert_eq!(returning.nonce, u64::MAX);
        assert_eq!(returning.names, ["b", "c"]);
    }

    #[test]
    fn a_renewal_that_names_no_members_keeps_the_known_ones() {
        let data_dir = tempfile::tempdir().unwrap();
        let folder = IdentityFolder::of_host(data_dir.path());
        folder.create_key().unwrap();
        let member = Address {
            host: "10.0.0.1".to_owned(),
            client_port: 2379,
            peer_port: 2380,
        };
        let node = Node {
            members: vec![member],
            ..Node::default()
        };
        folder.save_node(&node).unwrap();

        let error = folder.save_enrolled(pb::Enrolled::default(), node).unwrap_err();

        assert!(crate::enroll::is_transient(&error), "{error}");
        assert_eq!(folder.node().unwrap().urls(), "https://10.0.0.1:2379");
    }
}
