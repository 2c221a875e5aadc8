//! Turns keys into environment variables, for `cfgctl exec` and the PHP extension.
//!
//! Each leaf of a document becomes one variable: `host` in the key `database` gives `DATABASE_HOST`. The members of the
//! key `env` keep their names. Keys come in numbered layers, such as a specific prefix and then a general one. If
//! several give the same name, the first layer wins. A variable that cannot or must not be set is reported as a
//! [`Problem`].

pub mod php;
mod problem;

use std::collections::BTreeMap;

use cfgstore_common::printable;
use cfgstore_documents::Value;
use cfgstore_environment::{MAX_VARIABLE_BYTES, check_name};
use cfgstore_seal::is_envelope;

use crate::error::{Error, ErrorKind, Result};
use problem::VariableError;
pub use problem::{Problem, Reason};

/// The key in which `cfgctl apply` stores a file `.env`. Its members have the names of variables already.
pub const DOTENV_KEY: &[u8] = b"env";

/// The variable that gives PHP the keyring of `cfgctl exec --pass-keyring`. PHP ignores `CFGSTORE_KEYRING`, which
/// shells export for `cfgctl` alone.
pub const EXEC_KEYRING: &str = "CFGSTORE_EXEC_KEYRING";

/// Linux accepts no larger environment, whatever the size of the stack. This also bounds the work for long names with
/// many leaves.
const MAX_ENVIRONMENT_BYTES: usize = 6 << 20;

/// The variables by which the loader, a shell, an interpreter or a common tool finds code to run, or decides
/// whom to trust. A `*` stands for any ending.
#[rustfmt::skip]
const CODE_LOADING_VARIABLES: &[&str] = &[
    "LD_*", "GCONV_PATH", "GLIBC_TUNABLES", "LOCPATH", "NLSPATH", "HOSTALIASES", "PATH", "HOME", "SHELL",
    "XDG_CONFIG_*", "XDG_DATA_*", "ENV", "BASH_ENV", "BASH_FUNC_*", "BASH_LOADABLES_PATH", "BASHOPTS", "SHELLOPTS",
    "CDPATH", "FPATH", "IFS", "PROMPT_COMMAND", "PS0", "PS1", "PS2", "PS4", "ZDOTDIR", "EDITOR", "VISUAL", "PAGER",
    "MANPAGER", "BROWSER", "LESSOPEN", "LESSCLOSE", "VIMINIT", "SSH_ASKPASS", "SUDO_ASKPASS", "PHPRC",
    "PHP_INI_SCAN_DIR", "PHP_BINARY", "PHP_PATH", "COMPOSER", "COMPOSER_HOME", "XDEBUG_CONFIG", "XDEBUG_MODE",
    "APP_RUNTIME", "APP_RUNTIME_OPTIONS", "APP_BASE_PATH", "APP_CONFIG_CACHE", "APP_EVENTS_CACHE",
    "APP_PACKAGES_CACHE", "APP_ROUTES_CACHE", "APP_SERVICES_CACHE", "PYTHONPATH", "PYTHONHOME", "PYTHONSTARTUP",
    "PYTHONINSPECT", "PYTHONWARNINGS", "PYTHONBREAKPOINT", "PYTHONUSERBASE", "PYTHONEXECUTABLE", "PYTHONPLATLIBDIR",
    "PYTHONPYCACHEPREFIX", "PIP_*", "GUNICORN_CMD_ARGS", "NODE_OPTIONS", "NODE_PATH", "NODE_REPL_EXTERNAL_MODULE",
    "NPM_CONFIG_*", "YARN_*", "BUN_OPTIONS", "PERL5*", "PERLLIB", "RUBYOPT", "RUBYLIB", "GEM_HOME", "GEM_PATH",
    "BUNDLE_GEMFILE", "LUA_INIT*", "LUA_PATH*", "LUA_CPATH*", "CLASSPATH", "JAVA_HOME", "JAVA_OPTS",
    "JAVA_TOOL_OPTIONS", "_JAVA_OPTIONS", "JDK_JAVA_OPTIONS", "MAVEN_OPTS", "GRADLE_OPTS", "DOTNET_STARTUP_HOOKS",
    "CORECLR_*", "ERL_FLAGS", "ERL_AFLAGS", "ERL_ZFLAGS", "GOFLAGS", "RUSTC_WRAPPER", "MAKEFLAGS", "MAKEFILES",
    "GIT_SSH*", "GIT_CONFIG*", "GIT_ASKPASS", "GIT_DIR", "GIT_EDITOR", "GIT_EXEC_PATH", "GIT_EXTERNAL_DIFF",
    "GIT_PAGER", "GIT_PROXY_COMMAND", "GIT_SEQUENCE_EDITOR", "GIT_TEMPLATE_DIR", "TAR_OPTIONS", "RSYNC_RSH",
    "OPENSSL_CONF", "OPENSSL_ENGINES", "OPENSSL_MODULES", "CFGSTORE_*",
];

/// The value of one variable, and where it comes from.
#[derive(Clone)]
pub struct Variable {
    /// The value. In a checked result, it contains no zero byte.
    pub value: Vec<u8>,
    /// The key, and the path in its document, in printable form.
    pub origin: String,
    rank: Rank,
}

/// Decides between several values for one name. The lowest rank wins. An earlier layer comes first. Within a layer, a
/// member of `env` comes before a derived name: `APP_NAME` in `env` beats `name` in the key `app`, which in Laravel
/// only repeats that variable.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Rank {
    layer: usize,
    /// Whether the name was built from a key and a path, and is not that of a member of `env`.
    is_derived: bool,
}

/// Collects the variables of several keys.
#[derive(Default)]
pub struct Variables {
    /// The candidates for each name.
    by_name: BTreeMap<String, Vec<Variable>>,
    /// The members of `env` that have a dot, such as `database.host`. Each is set under that name, and as
    /// `database_host`.
    dotted_members: Vec<(String, Variable)>,
    problems: Vec<Problem>,
    /// The size of all candidates so far, which counts towards [`MAX_ENVIRONMENT_BYTES`].
    size_bytes: usize,
}

impl Variables {
    /// Adds the leaves of `key`, whose part after the prefix is `name`.
    pub fn add(&mut self, layer: usize, key: &[u8], name: &[u8], value: &[u8]) -> Result<()> {
        let mut key = printable(&String::from_utf8_lossy(key)).into_owned();
        let is_derived = name != DOTENV_KEY;
        let rank = Rank { layer, is_derived };
        let Ok(text) = str::from_utf8(name) else {
            self.problems
                .push(Problem::of_document(format!("the name of {key} is not UTF-8")));
            return Ok(());
        };

        match Value::of_stored(value) {
            Ok(Value::Object(members)) if name == DOTENV_KEY => {
                for (name, member) in &members {
                    self.add_dotenv_member(rank, &key, name, member)?;
                }
                Ok(())
            }
            Ok(document) => self.add_leaves(rank, &mut key, &mut to_variable_name(text), &document),
            // Binary data is one variable.
            Err(_) if str::from_utf8(value).is_err() => {
                self.insert(rank, &key, &to_variable_name(text), value.into())
            }
            Err(error) => {
                let message = format!("{key} is not a valid document: {error}");
                self.problems.push(Problem::of_document(message));
                Ok(())
            }
        }
    }

    /// Adds a member of the key `env`. Its name keeps its case.
    fn add_dotenv_member(&mut self, rank: Rank, key: &str, name: &str, member: &Value) -> Result<()> {
        let mut origin = format!("{key}.{}", printable(name));
        self.add_leaves(rank, &mut origin, &mut with_underscores(name), member)?;

        // A member such as `database.host` has just been added as `database_host`, and is also kept under its name with
        // the dot. The origin differs if the member was not one leaf, but had nested values.
        if name.contains('.')
            && check_name(name.as_bytes()).is_ok()
            && let Some(candidates) = self.by_name.get(&with_underscores(name))
            && let Some(added) = candidates.last()
            && added.origin == origin
        {
            self.dotted_members.push((name.to_owned(), added.clone()));
        }
        Ok(())
    }

    /// Adds a variable for each leaf of a value. `origin` and `name` grow by one part for each level, and are restored
    /// afterwards.
    fn add_leaves(
        &mut self,
        rank: Rank,
        origin: &mut String,
        name: &mut String,
        value: &Value,
    ) -> Result<()> {
        let children: Vec<(String, &Value)> = match value {
            _ if value.is_sealed() && is_envelope(value.to_json().as_bytes()) => {
                let message = format!("{origin} is sealed, but only a whole key can be decrypted");
                self.problems.push(Problem::new(name, Reason::Sealed, message));
                return self.charge_size(origin, name.len());
            }
            Value::Object(members) if !members.is_empty() => members
                .iter()
                .map(|(name, member)| (name.clone(), member))
                .collect(),
            Value::Array(items) if !items.is_empty() => {
                (0..).map(|index: usize| index.to_string()).zip(items).collect()
            }
            Value::String(text) => return self.insert(rank, origin, name, text.clone().into()),
            Value::Null => return self.insert(rank, origin, name, Vec::new()),
            _ => return self.insert(rank, origin, name, value.to_json().into()),
        };

        let origin_length = origin.len();
        let name_length = name.len();
        for (part, child) in children {
            origin.extend([".", &printable(&part)]);
            name.extend([if name.is_empty() { "" } else { "_" }, &to_variable_name(&part)]);
            self.add_leaves(rank, origin, name, child)?;
            origin.truncate(origin_length);
            name.truncate(name_length);
        }
        Ok(())
    }

    fn insert(&mut self, rank: Rank, origin: &str, name: &str, value: Vec<u8>) -> Result<()> {
        // The origin is kept too, and may be the longer of the two.
        self.charge_size(
            origin,
            name.len().max(origin.len()) + value.len().min(MAX_VARIABLE_BYTES),
        )?;
        let origin = origin.to_owned();
        self.by_name
            .entry(name.to_owned())
            .or_default()
            .push(Variable { value, origin, rank });
        Ok(())
    }

    /// Counts a variable towards the limit. It takes two more bytes, for its `=` and its final zero.
    fn charge_size(&mut self, origin: &str, bytes: usize) -> Result<()> {
        self.size_bytes += bytes + 2;
        if self.size_bytes > MAX_ENVIRONMENT_BYTES {
            return Err(Error::new(
                ErrorKind::InvalidArgument,
                cause!(
                    "at {origin:.200}, the variables exceed the kernel's limit of {MAX_ENVIRONMENT_BYTES} \
                     bytes"
                )
                .hint("use a longer prefix"),
            ));
        }
        Ok(())
    }

    /// Returns each name with the value of its first layer, or an error that lists the problems. `refusal` returns why
    /// a name is not accepted, as a clause that follows the name.
    pub fn checked(self, refusal: impl Fn(&str) -> Option<String>) -> Result<BTreeMap<String, Variable>> {
        let ResolvedVariables { usable, problems } =
            self.resolve(|name| Some((Reason::Reserved, refusal(name)?)));
        Problem::fail_if_any(&problems)?;
        Ok(usable)
    }

    /// Picks one value for each name, and checks it. `refusal` says why a name is not accepted.
    fn resolve(self, refusal: impl Fn(&str) -> Option<(Reason, String)>) -> ResolvedVariables {
        let mut usable = BTreeMap::new();
        let mut problems = self.problems;
        for (name, mut candidates) in self.by_name {
            // At the same rank, the member with exactly this name wins. If `env` has both `DB_HOST` and `DB.HOST`, the
            // variable `DB_HOST` gets the value of the first.
            let exact_ending = format!(".{name}");
            candidates.sort_by_key(|variable| (variable.rank, !variable.origin.ends_with(&exact_ending)));
            let variable = candidates.remove(0);

            let mut is_usable = true;
            for error in check_variable(&name, &variable, candidates.first(), &refusal) {
                let problem = error.into_problem(&name, &variable.origin);
                // A duplicate is reported, but the winning value stays usable. Any other problem excludes the variable.
                is_usable &= problem.reason == Reason::Duplicate;
                problems.push(problem);
            }
            if is_usable {
                usable.insert(name, variable);
            }
        }

        // A name with a dot is set only if its form with underscores is. It is not checked again, so it cannot make a
        // request fail.
        for (name, variable) in self.dotted_members {
            let underscored = usable.get(&with_underscores(&name));
            if underscored.is_some_and(|underscored| underscored.origin == variable.origin) {
                usable.insert(name, variable);
            }
        }
        ResolvedVariables { usable, problems }
    }
}

/// The result of [`Variables::resolve`].
struct ResolvedVariables {
    usable: BTreeMap<String, Variable>,
    /// The problems of the other variables, and of whole documents.
    problems: Vec<Problem>,
}

/// Checks the value that was picked for a name. `runner_up` is the next best candidate.
fn check_variable<'a>(
    name: &str,
    variable: &Variable,
    runner_up: Option<&'a Variable>,
    refusal: impl Fn(&str) -> Option<(Reason, String)>,
) -> Vec<VariableError<'a>> {
    let mut errors = Vec::new();
    if let Some(other) = runner_up
        && other.rank == variable.rank
    {
        errors.push(VariableError::Duplicate {
            other_origin: &other.origin,
        });
    }
    if variable.value.contains(&0) {
        errors.push(VariableError::ZeroByte);
    }
    // The two bytes are the `=` and the final zero.
    if name.len() + variable.value.len() + 2 > MAX_VARIABLE_BYTES {
        errors.push(VariableError::TooLong {
            value_bytes: variable.value.len(),
        });
    }
    if name.is_empty() {
        errors.push(VariableError::EmptyName);
    } else if let Some((reason, clause)) = refusal(name) {
        errors.push(VariableError::RefusedName { reason, clause });
    }
    errors
}

fn with_underscores(name: &str) -> String {
    name.replace(|character: char| !character.is_alphanumeric(), "_")
}

fn to_variable_name(name: &str) -> String {
    with_underscores(name).to_uppercase()
}

/// Returns whether a variable can make a program run other code.
///
/// Case is ignored, because some tools, such as npm, ignore it too.
pub fn runs_code(name: &str) -> bool {
    matches(&name.to_uppercase(), CODE_LOADING_VARIABLES.iter().copied())
}

/// Returns whether a name equals a pattern, or begins like one that ends in `*`.
pub fn matches<'a>(name: &str, mut patterns: impl Iterator<Item = &'a str>) -> bool {
    patterns.any(|pattern| match pattern.strip_suffix('*') {
        Some(start) => name.starts_with(start),
        None => name == pattern,
    })
}
