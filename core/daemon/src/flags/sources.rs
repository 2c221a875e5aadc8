//! Collects the server's flags from the command line, the environment and files, with the same precedence as etcd.
//!
//! With `--config-file`, that file is the only source. Otherwise `ETCD_…` variables supply the flags that the command
//! line omits, and a variable that contradicts it is an error. Unlike etcd, we accept one that repeats its value. Each
//! source is turned into `--name=value` arguments, so that clap checks them all alike.
//!
//! A client that finds no server starts one itself (*autostart*). The user cannot give that server a command line, so
//! it also reads the *autostart file* in its data directory, which has the lowest precedence. An *agent* is a server
//! without a store, which forwards to the members of a cluster.

use std::any::TypeId;
use std::collections::BTreeSet;
use std::ffi::OsString;
use std::fs::File;
use std::io::Read;
use std::os::unix::fs::{MetadataExt, OpenOptionsExt};
use std::path::{Path, PathBuf};

use cfgstore_client::Secret;
use cfgstore_client::autostart::STARTED_BY_CLIENT;
use cfgstore_documents::{Value, parse_yaml_as_text};
use cfgstore_server_base::config::ETCD_API_VERSION;
use clap::error::ErrorKind;
use clap::{Arg, ArgMatches, CommandFactory, FromArgMatches};

use super::wording::{self, ConfigFileError};
use super::{Flags, etcd_only};

/// Prefix of environment variables: `ETCD_DATA_DIR` sets `--data-dir`.
pub(super) const ENVIRONMENT_PREFIX: &str = "ETCD_";

/// The flags with which an agent connects to its members. The environment does not set them, because scripts use
/// variables such as `ETCD_ENDPOINTS` for clients.
const AGENT_ONLY_FLAGS: [&str; 8] = [
    "endpoints",
    "cacert",
    "cert",
    "key",
    "server-name",
    "insecure-skip-tls-verify",
    "user",
    "password-file",
];
pub(super) const CONFIG_FILE_FLAG: &str = "config-file";
/// The only flag that its variable sets beside a configuration file. Such a file may be one of etcd, or be shared with
/// the last release, and neither knows the flag.
const ANONYMOUS_FLAG: &str = "allow-anonymous";
/// The file with the flags of a server that a client starts.
const AUTOSTART_FILE: &str = cfgstore_os::data_dir::FLAGS;
/// The flags that [`AUTOSTART_FILE`] must not set. With other values, the client would not find its server.
const CLIENT_CHOSEN_FLAGS: [&str; 3] = ["data-dir", "endpoints", "socket"];
/// etcd's section for its v3 discovery.
const DISCOVERY_SECTION: &str = "discovery-config";
/// Configuration files are small, so a larger file was probably given by mistake.
const MAX_CONFIG_FILE_BYTES: u64 = 1 << 20;

impl Flags {
    /// Parses the flags of this process. The output of `--help` and `--version` is also returned as an error.
    pub fn from_process(version: &str) -> Result<Flags, clap::Error> {
        Flags::read_with_image_defaults(
            &Vec::from_iter(std::env::args_os()),
            &Vec::from_iter(std::env::vars_os()),
        )
        .map_err(|error| {
            if error.kind() != ErrorKind::DisplayVersion {
                return error;
            }
            // Show the version again, with the `etcd Version` line that existing scripts search for. clap needs a
            // static string, hence the leak.
            let version: &str = format!("{version}\netcd Version: {ETCD_API_VERSION}").leak();
            let shown = flag_parser()
                .version(version)
                .try_get_matches_from(["cfgstored", "--version"]);
            shown.err().unwrap_or(error)
        })
    }

    /// Parses a command line (starting with the program name) and an environment.
    pub(super) fn read(
        arguments: Vec<OsString>,
        environment: Vec<(OsString, OsString)>,
    ) -> Result<Flags, clap::Error> {
        let arguments: Vec<_> = arguments.into_iter().map(normalize_flag).collect();
        let command_line_flags = flag_names_in(&arguments);
        let arguments = append_environment_flags(arguments, &environment);
        let matches = flag_parser().try_get_matches_from(&arguments)?;

        let config_file = matches
            .get_one::<String>("config_file")
            .filter(|path| !path.is_empty());
        let is_autostart =
            config_file.is_none() && environment.iter().any(|(name, _)| name == STARTED_BY_CLIENT);
        let autostart_file = if is_autostart {
            find_autostart_file(&matches)
        } else {
            None
        };

        // A configuration file replaces the command line and the environment, so they cannot conflict then. The
        // autostart file only adds to them.
        if config_file.is_none() {
            check_conflicts(&environment, &command_line_flags, &matches)?;
        }
        let mut overridden = Vec::new();
        let matches = if let Some(path) = config_file {
            let file_matches = parse_config_file(Path::new(path), arguments.first(), &environment)?;
            overridden = differing_flags(&command_line_flags, [&matches, &file_matches]);
            file_matches
        } else if let Some(path) = &autostart_file {
            parse_with_autostart_file(path, arguments).map_err(|reason| {
                clap::Error::raw(
                    ErrorKind::ValueValidation,
                    format!("{}: {reason}\n", path.display()),
                )
            })?
        } else {
            matches
        };

        // Record the settings that have no effect, so that the server can warn of them.
        let mut flags = Flags::from_arg_matches(&matches)?;
        flags.autostart_file = autostart_file;
        flags.overridden = overridden;
        flags.ignored_variables = find_misspelt_variable(&environment);
        let unused = etcd_only::check(&matches)
            .map_err(|error| flag_parser().error(ErrorKind::ValueValidation, error.to_string()))?;
        flags.without_effect = unused.iter().map(|name| format!("--{name}")).collect();
        Ok(flags)
    }
}

/// Returns the parser of all flags, including those that only etcd implements. The last use of a repeated flag wins.
fn flag_parser() -> clap::Command {
    etcd_only::add_to(Flags::command().args_override_self(true))
}

/// Normalizes a flag to two dashes and its current name: `-experimental-foo` becomes `--foo`. etcd, like other Go
/// programs, also accepts a single dash.
fn normalize_flag(argument: OsString) -> OsString {
    let Some(text) = argument.to_str() else {
        return argument;
    };
    let name = text.strip_prefix("--").or_else(|| text.strip_prefix('-'));
    match name {
        // Leave one-letter flags and negative numbers unchanged.
        Some(name) if name.len() > 1 && !name.starts_with(|first: char| first.is_ascii_digit()) => {
            format!("--{}", strip_experimental_prefix(name)).into()
        }
        _ => argument,
    }
}

/// Returns the name of a flag in the latest etcd. Older versions prefix many flags with `experimental-`.
fn strip_experimental_prefix(name: &str) -> &str {
    name.strip_prefix("experimental-").unwrap_or(name)
}

/// Returns the names and visible aliases, without dashes, of the flags that `is_wanted` selects.
fn long_flag_names(is_wanted: fn(&Arg) -> bool) -> BTreeSet<String> {
    let command = flag_parser();
    let names = command
        .get_arguments()
        .filter(|argument| is_wanted(argument))
        .flat_map(|argument| argument.get_long_and_visible_aliases().unwrap_or_default());
    names.map(str::to_owned).collect()
}

/// Returns the names of the flags on a command line, without their dashes.
pub(super) fn flag_names_in(arguments: &[OsString]) -> BTreeSet<String> {
    arguments
        .iter()
        .filter_map(|argument| argument.to_str()?.strip_prefix("--"))
        .map(|flag| flag.split_once('=').map_or(flag, |(name, _)| name).to_owned())
        .collect()
}

/// Returns the flags among `names` whose values differ between two sources.
fn differing_flags(names: &BTreeSet<String>, sources: [&ArgMatches; 2]) -> Vec<String> {
    let differs = |flag: &Arg| {
        let name = flag
            .get_long()
            .filter(|name| *name != CONFIG_FILE_FLAG && names.contains(*name))?;
        let [one, other] = sources.map(|source| source.get_raw(flag.get_id().as_str()).map(Vec::from_iter));
        (one != other).then(|| format!("--{name}"))
    };
    flag_parser().get_arguments().filter_map(differs).collect()
}

/// Converts a variable such as `ETCD_DATA_DIR` to a flag's name and value. It returns `None` for an empty value,
/// another prefix or an [`AGENT_ONLY_FLAGS`] flag.
///
/// The flag need not exist, because other programs use the prefix too, as in `ETCD_UNSUPPORTED_ARCH` and the variables
/// of linked containers.
pub(super) fn variable_to_flag((variable, value): &(OsString, OsString)) -> Option<(String, &str)> {
    let name = variable
        .to_str()?
        .strip_prefix(ENVIRONMENT_PREFIX)?
        .to_ascii_lowercase()
        .replace('_', "-");
    let name = strip_experimental_prefix(&name);
    let value = value.to_str()?;
    if AGENT_ONLY_FLAGS.contains(&name) || value.is_empty() {
        return None;
    }
    Some((name.to_owned(), value))
}

/// Fails if the command line gives the flag of a variable another value.
fn check_conflicts(
    environment: &[(OsString, OsString)],
    command_line_flags: &BTreeSet<String>,
    matches: &ArgMatches,
) -> Result<(), clap::Error> {
    let conflict_of = |entry @ (variable, _): &(OsString, OsString)| {
        let (name, value) = variable_to_flag(entry).filter(|(name, _)| command_line_flags.contains(name))?;
        let command = flag_parser();
        let flag = command
            .get_arguments()
            .find(|flag| flag.get_long() == Some(&name))?;
        let command_line_values = matches.get_raw(flag.get_id().as_str())?;
        let command_line_value =
            Vec::from_iter(command_line_values.map(|part| part.to_string_lossy())).join(",");
        if is_same_value(&command_line_value, value) {
            return None;
        }
        Some((variable.to_string_lossy().into_owned(), name))
    };
    let conflicts = Vec::from_iter(environment.iter().filter_map(conflict_of));
    if conflicts.is_empty() {
        return Ok(());
    }
    Err(clap::Error::raw(
        ErrorKind::ArgumentConflict,
        wording::conflicting_variables(&conflicts),
    ))
}

/// Returns whether two texts are one value, such as `true` and `1` for a switch, or a path with and without its final
/// slash.
fn is_same_value(one: &str, other: &str) -> bool {
    let plain = |text: &str| match text {
        "1" | "t" | "T" | "True" | "TRUE" => "true".to_owned(),
        "0" | "f" | "F" | "False" | "FALSE" => "false".to_owned(),
        _ => text.trim_end_matches('/').to_owned(),
    };
    plain(one) == plain(other)
}

/// Finds the first variable that almost names a flag. Other unknown ones may be for other programs.
fn find_misspelt_variable(environment: &[(OsString, OsString)]) -> Option<(String, String)> {
    let known = long_flag_names(|flag| {
        flag.get_long()
            .is_some_and(|name| !AGENT_ONLY_FLAGS.contains(&name))
    });
    environment.iter().find_map(|entry @ (variable, _)| {
        let (name, _) = variable_to_flag(entry).filter(|(name, _)| !known.contains(name))?;
        let closest = cfgstore_common::closest_spelling(&name, known.iter().map(String::as_str))?;
        Some(wording::misspelt_variable(variable, closest))
    })
}

/// Appends the flags from the environment that the command line does not set.
fn append_environment_flags(
    mut arguments: Vec<OsString>,
    environment: &[(OsString, OsString)],
) -> Vec<OsString> {
    let given = flag_names_in(&arguments);
    let known = long_flag_names(|_| true);
    let flags = environment
        .iter()
        .filter_map(variable_to_flag)
        .filter(|(name, _)| known.contains(name) && !given.contains(name));
    let mut found = Vec::from_iter(flags.map(|(name, value)| format!("--{name}={value}")));
    found.sort();
    arguments.extend(found.into_iter().map(OsString::from));
    arguments
}

/// Parses a configuration file in etcd's format, ignoring the command line.
fn parse_config_file(
    path: &Path,
    program: Option<&OsString>,
    environment: &[(OsString, OsString)],
) -> Result<ArgMatches, clap::Error> {
    let file_error = |reason: String| {
        let text = format!("--{CONFIG_FILE_FLAG} {}: {reason}", path.display());
        flag_parser().error(ErrorKind::ValueValidation, text)
    };
    let file = File::open(path).map_err(|error| file_error(error.to_string()))?;
    let variables = environment.iter().filter_map(variable_to_flag);
    let mut flags = Vec::from_iter(
        variables
            .filter(|(name, _)| name == ANONYMOUS_FLAG)
            .map(|(name, value)| format!("--{name}={value}")),
    );
    flags.extend(read_flags(file).map_err(file_error)?);
    let program = program.cloned().unwrap_or_default();
    let arguments = std::iter::once(program).chain(flags.into_iter().map(OsString::from));
    flag_parser()
        .try_get_matches_from(arguments)
        // clap's message about a flag also applies to the corresponding line in the file.
        .map_err(|error| file_error(error.to_string().trim_start_matches("error: ").to_owned()))
}

/// Looks for [`AUTOSTART_FILE`] in the data directory. For an agent it also looks in the parent directory, because the
/// name of an agent's own directory changes with its members.
fn find_autostart_file(matches: &ArgMatches) -> Option<PathBuf> {
    // Only an agent has `--endpoints`. `ancestors` starts with the directory itself, so two levels include its parent.
    let levels = if matches.contains_id("endpoints") { 2 } else { 1 };
    let directories = matches.get_one::<PathBuf>("data_dir")?.ancestors().take(levels);
    directories
        .map(|dir| dir.join(AUTOSTART_FILE))
        .find(|file| file.symlink_metadata().is_ok())
}

/// Parses the flags of the file followed by the command line, which therefore wins.
fn parse_with_autostart_file(path: &Path, mut arguments: Vec<OsString>) -> Result<ArgMatches, String> {
    // The file must be trustworthy, because a flag can run a command, and a group may share the directory.
    let user = cfgstore_os::effective_user_id();
    let untrusted_error = || ConfigFileError::Untrusted { user }.to_string();
    // `O_NOFOLLOW` refuses a link with `ELOOP`, and `O_NONBLOCK` keeps a named pipe from blocking the start.
    let opened = File::options()
        .read(true)
        .custom_flags(libc::O_NOFOLLOW | libc::O_NONBLOCK)
        .open(path);
    let file = opened.map_err(|error| match error.raw_os_error() {
        Some(libc::ELOOP) => untrusted_error(),
        _ => error.to_string(),
    })?;
    let metadata = file.metadata().map_err(|error| error.to_string())?;
    let has_trusted_owner = [0, user].contains(&metadata.uid());
    let others_may_write = metadata.mode() & 0o022 != 0;
    if !metadata.is_file() || !has_trusted_owner || others_may_write {
        return Err(untrusted_error());
    }

    let flags = read_flags(file)?;
    let is_set = |name: &&str| flags.iter().any(|flag| flag.starts_with(&format!("--{name}=")));
    if let Some(name) = CLIENT_CHOSEN_FLAGS.into_iter().find(is_set) {
        return Err(ConfigFileError::SetsClientFlag { name }.to_string());
    }

    // Insert the file's flags right after the program's name.
    arguments.splice(1..1, flags.into_iter().map(OsString::from));
    // Keep only the first line of clap's error. The client shows the user just the end of the server's log, where
    // clap's usage text would hide the cause.
    flag_parser().try_get_matches_from(arguments).map_err(|error| {
        let text = error.to_string();
        text.lines()
            .next()
            .unwrap_or_default()
            .trim_start_matches("error: ")
            .to_owned()
    })
}

/// Reads a configuration file, and returns its entries as flags.
fn read_flags(file: File) -> Result<Vec<String>, String> {
    // A pipe or a device does not tell its size, so the read itself is bounded.
    let mut bytes = Vec::new();
    file.take(MAX_CONFIG_FILE_BYTES + 1)
        .read_to_end(&mut bytes)
        .map_err(|error| error.to_string())?;
    if bytes.len() as u64 > MAX_CONFIG_FILE_BYTES {
        let limit = MAX_CONFIG_FILE_BYTES;
        return Err(ConfigFileError::TooLong { limit }.to_string());
    }
    parse_yaml_flags(&bytes)
}

/// Converts the entries of a file to flags, skipping entries without a value.
fn parse_yaml_flags(bytes: &[u8]) -> Result<Vec<String>, String> {
    let map = match parse_yaml_as_text(bytes).map_err(|error| error.to_string())? {
        Value::Null => return Ok(Vec::new()),
        Value::Object(map) => map,
        _ => return Err(ConfigFileError::NotMap.to_string()),
    };
    let mut entries = Vec::new();
    for (name, value) in map {
        match value {
            Value::Object(section) => flatten_section(&name, section, &mut entries)?,
            value => entries.push((name, value)),
        }
    }

    let text_flags = long_flag_names(takes_text);
    let mut flags = Vec::new();
    for (name, value) in &entries {
        let name = strip_experimental_prefix(name);
        flags.extend(entry_to_flags(name, value, text_flags.contains(name))?);
    }
    Ok(flags)
}

/// Adds the entries in one of etcd's sections under the names of their flags.
fn flatten_section(
    name: &str,
    section: Vec<(String, Value)>,
    entries: &mut Vec<(String, Value)>,
) -> Result<(), String> {
    for (key, value) in section {
        match value {
            // The discovery section has subsections for the client, TLS and the user.
            Value::Object(inner) if name == DISCOVERY_SECTION => flatten_section(name, inner, entries)?,
            value => {
                let name = section_key_to_flag(name, &key)
                    .ok_or_else(|| ConfigFileError::UnknownSection { name }.to_string())?;
                entries.push((name, value));
            }
        }
    }
    Ok(())
}

/// Returns the flag for a key in one of etcd's sections, or `None` for an unknown section. For example, `cert-file`
/// under `peer-transport-security` is the flag `peer-cert-file`.
fn section_key_to_flag(section: &str, key: &str) -> Option<String> {
    let is_allow_list = key.starts_with("allowed-");
    Some(match section {
        "client-transport-security" if is_allow_list => format!("client-cert-{key}"),
        "client-transport-security" => key.to_owned(),
        "peer-transport-security" if is_allow_list => format!("peer-cert-{key}"),
        "peer-transport-security" => format!("peer-{key}"),
        "socket-options" => format!("socket-{key}"),
        DISCOVERY_SECTION if key == "username" => "discovery-user".to_owned(),
        DISCOVERY_SECTION => format!("discovery-{key}"),
        _ => return None,
    })
}

/// Flags that take a duration. In a file, etcd reads a number there as nanoseconds.
const DURATION_FLAGS: [&str; 5] = [
    "discovery-dial-timeout",
    "discovery-request-timeout",
    "grpc-keepalive-interval",
    "grpc-keepalive-timeout",
    "watch-progress-notify-interval",
];

/// Flags that are given once for each value. Others take a list as one value, separated by commas.
const REPEATABLE_FLAGS: [&str; 4] = ["on-change", "local-access", "other-datacenter", "oidc-role"];

/// Returns whether a flag takes text, so that `007` or `True` in a file must keep its spelling. Times, and the hidden
/// flags that only etcd implements, do not count, although clap parses them as strings.
fn takes_text(argument: &Arg) -> bool {
    let texts = [
        TypeId::of::<String>(),
        TypeId::of::<PathBuf>(),
        TypeId::of::<Secret>(),
    ];
    let value_names = argument.get_value_names().unwrap_or_default();
    let is_parsed_as_text = texts
        .iter()
        .any(|text| argument.get_value_parser().type_id() == *text);
    let is_time = value_names
        .iter()
        .any(|name| name == "TIME" || name == "RETENTION");
    is_parsed_as_text && !argument.is_hide_set() && !is_time
}

/// Converts YAML's spellings of an integer or a boolean to that of the command line: `0x10` becomes `16`, and `True`
/// becomes `true`. `name` is the flag.
fn normalize_scalar(name: &str, text: &str) -> String {
    let integer = match text.split_at_checked(2) {
        Some(("0x", digits)) => i64::from_str_radix(digits, 16),
        Some(("0o", digits)) => i64::from_str_radix(digits, 8),
        _ => text.parse(),
    };
    match integer {
        Ok(number) if DURATION_FLAGS.contains(&name) => format!("{number}ns"),
        Ok(number) => number.to_string(),
        Err(_) if matches!(text, "True" | "TRUE" | "False" | "FALSE") => text.to_ascii_lowercase(),
        Err(_) => text.to_owned(),
    }
}

/// Converts one entry of a file to flags. An empty value gives none, and a list may give several.
fn entry_to_flags(name: &str, value: &Value, takes_text: bool) -> Result<Vec<String>, String> {
    let scalar = |value: &Value| match value {
        Value::String(text) if takes_text => Ok(text.clone()),
        Value::String(text) => Ok(normalize_scalar(name, text)),
        Value::Null => Ok(String::new()),
        _ => Err(ConfigFileError::NestedValue { name }.to_string()),
    };
    let mut values = match value {
        Value::Array(list) => list.iter().map(scalar).collect::<Result<Vec<_>, _>>()?,
        other => vec![scalar(other)?],
    };
    if !REPEATABLE_FLAGS.contains(&name) {
        values = vec![values.join(",")];
    }
    if name == CONFIG_FILE_FLAG {
        return Err(ConfigFileError::NamesOtherFile.to_string());
    }
    let values = values.iter().filter(|value| !value.is_empty());
    Ok(values.map(|value| format!("--{name}={value}")).collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lines_become_flags() {
        let text = "
name: 'a'
data-dir:
snapshot-count: 10000
grpc-keepalive-interval: 7200000000000
experimental-max-learners: 2
strict-reconfig-check: false
log-outputs: [stderr]
cors:
client-transport-security:
  cert-file:
  client-cert-auth: false
peer-transport-security:
  key-file: /k
  allowed-cn: [a, b]
socket-options:
  reuse-port: false
discovery-config:
  token: t
  client:
    endpoints: ['http://a:1', 'http://b:1']
    dial-timeout: 2000000000
    secure: {insecure-transport: true}
    auth: {username: u}
";

        let expected = [
            "--name=a",
            "--snapshot-count=10000",
            "--grpc-keepalive-interval=7200000000000ns",
            "--max-learners=2",
            "--strict-reconfig-check=false",
            "--log-outputs=stderr",
            "--client-cert-auth=false",
            "--peer-key-file=/k",
            "--peer-cert-allowed-cn=a,b",
            "--socket-reuse-port=false",
            "--discovery-token=t",
            "--discovery-endpoints=http://a:1,http://b:1",
            "--discovery-dial-timeout=2000000000ns",
            "--discovery-insecure-transport=true",
            "--discovery-user=u",
        ];
        assert_eq!(parse_yaml_flags(text.as_bytes()).unwrap(), expected);
        assert_eq!(parse_yaml_flags(b"").unwrap(), [""; 0]);
    }

    #[test]
    fn a_scalar_keeps_its_text_where_the_flag_takes_text() {
        for (line, flag) in [
            ("name: 007", "--name=007"),
            ("name: True", "--name=True"),
            ("data-dir: 010", "--data-dir=010"),
            ("initial-cluster-token: 0x10", "--initial-cluster-token=0x10"),
            ("discovery-token: 1e5", "--discovery-token=1e5"),
            ("discovery-password: +1", "--discovery-password=+1"),
            ("cors: [01, 02]", "--cors=01,02"),
            ("snapshot-count: 0x10", "--snapshot-count=16"),
            ("max-txn-ops: 010", "--max-txn-ops=10"),
            ("auto-compaction-retention: 0o10", "--auto-compaction-retention=8"),
            ("grpc-keepalive-timeout: 0x10", "--grpc-keepalive-timeout=16ns"),
            ("pre-vote: True", "--pre-vote=true"),
            ("auto-tls: FALSE", "--auto-tls=false"),
        ] {
            assert_eq!(parse_yaml_flags(line.as_bytes()).unwrap(), [flag]);
        }
    }

    #[test]
    fn a_file_is_read_like_a_document() {
        let text = "\u{feff}client-transport-security: &tls\r\n  key-file:\t/k\r\npeer-transport-security:\r\n  <<: *tls\r\n";
        let utf16: Vec<u8> = text.encode_utf16().flat_map(u16::to_le_bytes).collect();
        for bytes in [text.as_bytes(), &utf16] {
            assert_eq!(
                parse_yaml_flags(bytes).unwrap(),
                ["--key-file=/k", "--peer-key-file=/k"]
            );
        }
    }

    #[test]
    fn endless_files_and_aliases_are_refused() {
        let error = parse_config_file(Path::new("/dev/zero"), None, &[])
            .unwrap_err()
            .to_string();
        assert!(error.contains("longer than the limit"), "{error}");
        let bomb = (1..60).fold("a0: &a0 [1]\n".to_owned(), |text, i| {
            text + &format!("a{i}: &a{i} [*a{0}, *a{0}]\n", i - 1)
        });
        assert!(
            parse_yaml_flags(bomb.as_bytes())
                .unwrap_err()
                .contains("expand to more than")
        );
    }

    #[test]
    fn names_are_those_of_the_newest_etcd() {
        for (given, expected) in [
            ("-name=x", "--name=x"),
            ("-experimental-max-learners", "--max-learners"),
            ("--experimental-max-learners=2", "--max-learners=2"),
            ("-h", "-h"),
            ("-100", "-100"),
            ("--", "--"),
            ("x", "x"),
        ] {
            assert_eq!(normalize_flag(given.into()), expected);
        }
    }

    #[test]
    fn other_files_are_refused() {
        for (text, reason) in [
            ("- a", "one YAML map"),
            ("a: {b: c}", "where a value is expected"),
            ("a: [[b]]", "neither a value"),
            ("a: 'b", "not YAML"),
            ("config-file: x", "another file"),
            ("{[a]: b}", "can't be a name"),
        ] {
            let error = parse_yaml_flags(text.as_bytes()).unwrap_err();
            assert!(error.contains(reason), "{text}: {error}");
        }
    }

    #[test]
    fn the_environment_adds_only_what_the_command_line_omits() {
        let arguments = ["cfgstored", "--name", "line"].map(OsString::from).to_vec();
        let environment = [
            ("ETCD_NAME", "env"),
            ("ETCD_DATA_DIR", "/e"),
            ("ETCD_ENDPOINTS", "x"),
            ("ETCD_CORS", ""),
            ("ETCD_EXPERIMENTAL_MAX_LEARNERS", "3"),
        ]
        .map(|(name, value)| (name.into(), value.into()));
        let all = append_environment_flags(arguments, &environment);
        assert_eq!(
            all,
            ["cfgstored", "--name", "line", "--data-dir=/e", "--max-learners=3"].map(OsString::from)
        );
    }
}
