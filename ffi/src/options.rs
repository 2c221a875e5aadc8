//! Options for opening a store.

use std::ffi::{OsStr, c_char};
use std::mem::offset_of;
use std::os::unix::ffi::OsStrExt;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use cfgstore_client::paths::MAX_LAYERS;
use cfgstore_client::seal::Source;
use cfgstore_client::{LiveKeyring, MAX_KEY_BYTES, Options, Result, Secret, SecuritySettings, Selection};
use cfgstore_local::ReadOptions;
use cfgstore_local::releases::ReleaseMode;

use crate::boundary::{array, bytes, invalid, text};

/// Whether to start cfgstored if the address is the embedded store or an agent, and it is not running.
#[repr(C)]
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum cfgstore_autostart_t {
    /// As CFGSTORE_AUTOSTART_ON.
    CFGSTORE_AUTOSTART_DEFAULT = 0,
    /// Start it. Only one instance starts even if processes race, and it keeps running after they exit.
    CFGSTORE_AUTOSTART_ON = 1,
    /// Fail with CFGSTORE_UNAVAILABLE.
    CFGSTORE_AUTOSTART_OFF = 2,
}

/// Whether reads see the new values of running canary releases. See docs/changes/canaries.md.
#[repr(C)]
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum cfgstore_release_t {
    /// Never.
    CFGSTORE_RELEASE_OFF = 0,
    /// Each request is randomly assigned to the canary or baseline, and counted. Other reads see the old values.
    CFGSTORE_RELEASE_REQUEST = 1,
    /// While the step includes this host. The program must read again, because only a watch of a value reports a rollback.
    CFGSTORE_RELEASE_HOST = 2,
    /// Always, as a preview. Nothing is counted.
    CFGSTORE_RELEASE_CANARY = 3,
}

/// Settings for cfgstore_open(), which copies the strings. Initialize the struct with CFGSTORE_OPTIONS_INIT.
/// A field that is zero selects its default.
#[repr(C)]
#[derive(Clone, Copy)]
pub struct cfgstore_options_t {
    /// sizeof(cfgstore_options_t).
    pub size: usize,
    /// The address of the store, in UTF-8:
    /// - empty (the default): the embedded store of this host. Its socket is in the data directory, and it is
    ///   started if it is not running. Without a data directory, /etc/cfgstore/client.conf (or
    ///   $CFGSTORE_CONFIG) may name another store;
    /// - "unix:///run/cfgstore/cfgstore.sock": the agent or member behind that socket;
    /// - "http://a:2379,http://b:2379": members of a cfgstore or etcd cluster. The scheme and port 2379 are
    ///   optional. Every read is a request. A failed request is retried on another member if that is safe.
    ///   This process renews its own locks, so if it is killed, they stay held until their time to live
    ///   expires;
    /// - "https://a:2379,https://b:2379": the same, with TLS;
    /// - "agent:http://a:2379,http://b:2379": the same members, through one agent for all processes of this
    ///   host. The agent is a cfgstored with its own directory inside the data directory, and is started if
    ///   it is not running. It publishes the mirror, renews locks, and releases a lock as soon as its process
    ///   exits;
    /// - "embedded:/dir": a member that runs on its own threads inside this process. The directory must be an
    ///   absolute path and is created if necessary. All stores that a process opens on one directory share
    ///   the member, which stops when the last store, watch and lock is closed. Other processes can reach it
    ///   at "unix:///dir/cfgstore.sock". It aborts the process if it cannot write its log, because the state
    ///   on disk is then unknown. To delete such a store, delete the directory and the target of its "mirror"
    ///   link.
    pub address: *const c_char,
    /// Its length in bytes.
    pub address_length: usize,
    /// A prefix that is added to every key and removed in results, such as "/shop/prod/". Like a layer, it must not end in
    /// a letter or digit. Default: empty.
    pub prefix: *const c_char,
    /// Its length in bytes.
    pub prefix_length: usize,
    /// Data directory of the embedded store, and of agents that this program starts. Default: $CFGSTORE_DATA_DIR; else
    /// /var/lib/cfgstore if it exists or the user is root; else $XDG_DATA_HOME/cfgstore; else $HOME/.local/share/cfgstore.
    pub data_dir: *const c_char,
    /// Its length in bytes.
    pub data_dir_length: usize,
    /// The cfgstored binary to start. Default: $CFGSTORE_CFGSTORED; else the one beside this library or this
    /// program, or in the directory above it, or in bin there; else the one in $PATH.
    pub cfgstored: *const c_char,
    /// Its length in bytes.
    pub cfgstored_length: usize,
    /// The name of this program in the server's logs and history, in UTF-8. The server does not verify it. It
    /// is limited to 128 bytes of visible ASCII, and other characters are replaced. Default: empty.
    pub client_name: *const c_char,
    /// Its length in bytes.
    pub client_name_length: usize,
    /// Timeout for a whole call, including connecting and retries. Default: 5000.
    pub call_timeout_ms: i64,
    /// Timeout for one attempt to connect to one address. Default: 1000.
    pub connect_timeout_ms: i64,
    /// Timeout for the start of cfgstored. call_timeout_ms applies too. Default: 10000.
    pub start_timeout_ms: i64,
    /// A cfgstore_autostart_t.
    pub autostart: i32,
    /// Zero.
    pub reserved: i32,
    /// The keyring, which seals values that match its patterns before they leave this process, and opens
    /// sealed values. It is a file path, "env:NAME" for an environment variable, or "command:PROGRAM
    /// ARGUMENT…" for a program that prints it and is run without a shell. A file must not be accessible to
    /// other users. The keyring is read on first use and again after it changes. While it cannot be read,
    /// writes fail with CFGSTORE_SEALED, and so do reads until it has been read once. Default: no keyring, so
    /// only cfgstore_get_bytes() reads a sealed value, as it is stored.
    pub keyring: *const c_char,
    /// Its length in bytes.
    pub keyring_length: usize,
    /// Path of a seed for an agent that this program starts. The agent serves it until a member responds.
    /// Default: $CFGSTORE_SEED, if it is set.
    pub seed: *const c_char,
    /// Its length in bytes.
    pub seed_length: usize,
    /// Reads fail with CFGSTORE_UNAVAILABLE once the mirror has not been known to be current for this long. The
    /// agent confirms it every second, so use at least 3000. Default: no limit.
    pub max_staleness_ms: i64,
    /// 1 sends every read to the server, which makes it linearizable. Default: 0, which reads from the mirror.
    /// If `size` ends before this field, every read goes to the server.
    pub linearizable: i64,
    /// The user to log in as. Default: $CFGSTORE_USER.
    pub user: *const c_char,
    /// Its length in bytes.
    pub user_length: usize,
    /// The user's password. Default: $CFGSTORE_PASSWORD.
    pub password: *const c_char,
    /// Its length in bytes.
    pub password_length: usize,
    /// A file whose first line is the password. Each login reads it again. Default: $CFGSTORE_PASSWORD_FILE.
    pub password_file: *const c_char,
    /// Its length in bytes.
    pub password_file_length: usize,
    /// A PEM file with the authorities that sign the members' certificates, in place of the system's.
    /// Default: $CFGSTORE_CACERT.
    pub ca_file: *const c_char,
    /// Its length in bytes.
    pub ca_file_length: usize,
    /// A PEM file with the client certificate. Default: $CFGSTORE_CERT.
    pub cert_file: *const c_char,
    /// Its length in bytes.
    pub cert_file_length: usize,
    /// A PEM file with the private key of the client certificate. Default: $CFGSTORE_KEY.
    pub key_file: *const c_char,
    /// Its length in bytes.
    pub key_file_length: usize,
    /// The name that the members' certificates must have, in place of their hosts. Default:
    /// $CFGSTORE_SERVER_NAME.
    pub server_name: *const c_char,
    /// Its length in bytes.
    pub server_name_length: usize,
    /// 1 to 8 prefixes in place of `prefix`, none of which begins with another. A read takes the first that has
    /// the key, and a watch covers all. Everything else uses the first. See docs/code/values.md#layers. Default: none.
    pub layers: *const cfgstore_text_t,
    /// Their number.
    pub layer_count: usize,
    /// 1 applies a document to those of later layers as a JSON merge patch (RFC 7396). Default: 0, which hides
    /// them.
    pub merge: i64,
    /// A cfgstore_release_t. Every value except the default needs reads from the mirror.
    pub release: i64,
}

/// A string in a list. Initialize it as {CFGSTORE_TEXT("literal")}.
#[repr(C)]
#[derive(Clone, Copy)]
pub struct cfgstore_text_t {
    /// The bytes.
    pub text: *const c_char,
    /// Their number.
    pub length: usize,
}

/// Size of the struct in its first version. It never changes, because compiled programs pass it.
///
/// A new field goes at the end, leaves no padding, and keeps the behaviour of older programs if it is zero.
pub(crate) const FIRST_SIZE: usize = 120;

/// Longest path, name or address.
const MAX_TEXT_BYTES: usize = 16 * 1024;

/// The C options, validated and converted.
pub(crate) struct ParsedOptions {
    pub address: String,
    pub options: Options,
    pub reads: ReadOptions,
}

impl ParsedOptions {
    pub fn of(given: Option<&cfgstore_options_t>) -> Result<ParsedOptions> {
        let mut own = given.map(selection).transpose()?.unwrap_or_default();
        own.security = own.security.or(SecuritySettings::from_environment());
        let selected = own.or_else(Selection::of_host)?;
        let address = selected.endpoints;
        let mut options = Options {
            data_dir: selected.data_dir,
            ..Options::default()
        };
        (options.tls, options.credentials) = selected.security.resolve()?;
        let Some(given) = given else {
            return Ok(ParsedOptions {
                address,
                options,
                reads: ReadOptions::default(),
            });
        };
        options.prefix = bytes(
            given.prefix.cast(),
            given.prefix_length,
            MAX_KEY_BYTES,
            "options->prefix",
        )?
        .to_vec();
        options.cfgstored = path(given.cfgstored, given.cfgstored_length, "options->cfgstored")?;
        let name = text(
            given.client_name,
            given.client_name_length,
            MAX_TEXT_BYTES,
            "options->client_name",
        )?;
        options.client_name = name.to_owned();
        options.seed = path(given.seed, given.seed_length, "options->seed")?;
        options.keyring = keyring(given)?;
        set_duration(
            &mut options.call_timeout,
            given.call_timeout_ms,
            "options->call_timeout_ms",
        )?;
        set_duration(
            &mut options.connect_timeout,
            given.connect_timeout_ms,
            "options->connect_timeout_ms",
        )?;
        set_duration(
            &mut options.start_timeout,
            given.start_timeout_ms,
            "options->start_timeout_ms",
        )?;
        options.autostart = match given.autostart {
            0 | 1 => true,
            2 => false,
            other => {
                return Err(invalid(format!(
                    "options->autostart is {other}, which is not a cfgstore_autostart_t"
                )));
            }
        };
        if given.reserved != 0 {
            return Err(invalid(format!(
                "options->reserved is {}, it must be 0",
                given.reserved
            )));
        }
        let mut reads = read_options(given)?;
        reads.set_layers(
            layers(given)?,
            flag(given.merge, "options->merge")?,
            &mut options.prefix,
        )?;
        Ok(ParsedOptions {
            address,
            options,
            reads,
        })
    }
}

fn selection(given: &cfgstore_options_t) -> Result<Selection> {
    let address = text(
        given.address,
        given.address_length,
        MAX_TEXT_BYTES,
        "options->address",
    )?;
    Ok(Selection {
        endpoints: address.to_owned(),
        data_dir: path(given.data_dir, given.data_dir_length, "options->data_dir")?,
        security: security(given)?,
        ..Selection::default()
    })
}

fn security(given: &cfgstore_options_t) -> Result<SecuritySettings> {
    let string = |pointer, length, name| {
        text(pointer, length, MAX_TEXT_BYTES, name).map(|text| (!text.is_empty()).then(|| text.to_owned()))
    };
    Ok(SecuritySettings {
        user: string(given.user, given.user_length, "options->user")?,
        password: string(given.password, given.password_length, "options->password")?.map(Secret::new),
        password_file: path(
            given.password_file,
            given.password_file_length,
            "options->password_file",
        )?,
        ca_file: path(given.ca_file, given.ca_file_length, "options->ca_file")?,
        cert_file: path(given.cert_file, given.cert_file_length, "options->cert_file")?,
        key_file: path(given.key_file, given.key_file_length, "options->key_file")?,
        server_name: string(
            given.server_name,
            given.server_name_length,
            "options->server_name",
        )?,
    })
}

fn read_options(given: &cfgstore_options_t) -> Result<ReadOptions> {
    let mut limit = Duration::ZERO;
    set_duration(&mut limit, given.max_staleness_ms, "options->max_staleness_ms")?;
    // A program whose header lacks the field relies on linearizable reads, which also report leases.
    let is_older = given.size <= offset_of!(cfgstore_options_t, linearizable);
    Ok(ReadOptions {
        linearizable: flag(given.linearizable, "options->linearizable")? || is_older,
        max_staleness: (!limit.is_zero()).then_some(limit),
        layers: None,
        keeps_wrappers: false,
        release: match given.release {
            0 => ReleaseMode::Off,
            1 => ReleaseMode::Request,
            2 => ReleaseMode::Host,
            3 => ReleaseMode::Canary,
            other => {
                return Err(invalid(format!(
                    "options->release is {other}, which is not a cfgstore_release_t"
                )));
            }
        },
    })
}

fn flag(value: i64, name: &str) -> Result<bool> {
    match value {
        0 | 1 => Ok(value == 1),
        other => Err(invalid(format!("{name} is {other}; it must be 0 or 1"))),
    }
}

fn layers(given: &cfgstore_options_t) -> Result<Option<Vec<Vec<u8>>>> {
    if given.layer_count == 0 {
        return Ok(None);
    }
    let layers = array(given.layers, given.layer_count, MAX_LAYERS, "options->layers")?.iter();
    layers
        .map(|layer| Ok(bytes(layer.text.cast(), layer.length, MAX_KEY_BYTES, "a layer")?.to_vec()))
        .collect::<Result<_>>()
        .map(Some)
}

fn path(pointer: *const c_char, length: usize, name: &str) -> Result<Option<PathBuf>> {
    let bytes = bytes(pointer.cast(), length, MAX_TEXT_BYTES, name)?;
    if bytes.contains(&0) {
        return Err(invalid(format!("{name} contains a NUL byte")));
    }
    Ok((!bytes.is_empty()).then(|| OsStr::from_bytes(bytes).into()))
}

fn keyring(given: &cfgstore_options_t) -> Result<Option<Arc<LiveKeyring>>> {
    let Some(location) = path(given.keyring, given.keyring_length, "options->keyring")? else {
        return Ok(None);
    };
    let source = Source::parse(location.as_os_str()).map_err(|error| invalid(error.to_string()))?;
    Ok(Some(Arc::new(LiveKeyring::new(source))))
}

fn set_duration(duration: &mut Duration, millis: i64, name: &str) -> Result<()> {
    if millis != 0 {
        *duration = milliseconds(millis)
            .ok_or_else(|| invalid(format!("{name} is {millis}; it must not be negative")))?;
    }
    Ok(())
}

/// `None` if it is negative.
pub(crate) fn milliseconds(millis: i64) -> Option<Duration> {
    u64::try_from(millis).ok().map(Duration::from_millis)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_earlier_version_ends_where_a_field_begins() {
        let ends = [
            offset_of!(cfgstore_options_t, keyring),
            offset_of!(cfgstore_options_t, seed),
            offset_of!(cfgstore_options_t, user),
            offset_of!(cfgstore_options_t, layers),
            offset_of!(cfgstore_options_t, release),
        ];
        assert_eq!(ends, [FIRST_SIZE, 136, 168, 280, 304]);
    }
}
