//! The errors and warnings of the `Environments` service, with their messages.
//!
//! An *environment*, such as `shop/prod`, is one application's set of variables. A *reserved* name is one that controls
//! how programs run. A *change set* is a write that is proposed for review.

use cfgstore_client::cause;
use cfgstore_client::environment::Name;
use cfgstore_common::join_abbreviated;
use cfgstore_proto::ErrorCode;
use cfgstore_server_base::errors;
use cfgstore_vocabulary::release_0_6::IMPORT_CONFLICT_HINT;
use cfgstore_vocabulary::{codes, error_detail};
use tonic::{Code, Status};

const RETRY_HINT: &str = "look at its present value, and try again";

/// Why an environment cannot be created, or cannot change the reserved names that it allows.
pub enum DeclarationError<'a> {
    /// Ordinary keys already exist in the folder that would hold the variables.
    FolderHasKeys {
        environment: &'a Name,
    },
    /// The scheduled start or end of this change set will write in that folder.
    WriteIsPending {
        environment: &'a Name,
        id: i64,
    },
    TooManyEnvironments {
        limit: usize,
    },
    /// A variable still has a name that is no longer to be allowed.
    NameInUse {
        name: &'a str,
    },
    TooManyAllowedNames {
        limit: usize,
    },
}

impl From<DeclarationError<'_>> for Status {
    fn from(refusal: DeclarationError<'_>) -> Status {
        let message = match refusal {
            DeclarationError::FolderHasKeys { environment } => {
                let folder = environment.folder();
                cause!("{environment} cannot become an environment, because keys exist below {folder}")
                    .hint("move them, or choose another name")
            }
            DeclarationError::WriteIsPending { environment, id } => {
                let folder = environment.folder();
                cause!("{environment} cannot become an environment, because change set {id} is scheduled to write below {folder}")
                    .hint("end or withdraw that change set first, or choose another name")
            }
            DeclarationError::TooManyEnvironments { limit } => {
                cause!("a store has at most {limit} environments").hint("remove one with `cfgctl env delete`")
            }
            DeclarationError::NameInUse { name } => {
                cause!("{name} is in use").hint("first run `cfgctl env unset`")
            }
            DeclarationError::TooManyAllowedNames { limit } => {
                cause!("an environment allows at most {limit} reserved names")
                    .hint("remove one with `cfgctl env allow --remove`")
            }
        };
        errors::refusal(Code::InvalidArgument, message)
    }
}

/// Why a write of variables changes nothing.
pub enum WriteError<'a> {
    NoVariables,
    /// The request names a variable twice, or has both or neither of a value and a deletion.
    AmbiguousVariable {
        name: &'a str,
    },
    CreationNeedsRoot {
        environment: &'a Name,
    },
    /// The variable is no longer as the caller saw it.
    VariableChanged {
        environment: &'a Name,
        name: &'a str,
    },
    /// An import would encrypt a plain variable, for a caller who may not see secrets.
    WouldBecomeSecret {
        name: &'a str,
    },
    /// Both the files and the store have changed these variables since the last import.
    ImportConflicts {
        environment: &'a Name,
        names: &'a [String],
    },
    /// The variable `name` refers to `target`, which an earlier import has kept out of the store on purpose.
    RefersToLeftOut {
        name: &'a str,
        target: &'a str,
    },
    TooManyOtherKeys {
        limit: usize,
    },
    /// A key that is to change together with the variables may not.
    OtherKey {
        environment: &'a Name,
        key: &'a [u8],
        fault: OtherKeyError,
    },
    /// A key on which the caller bases the write is no longer as the caller saw it.
    BaseChanged {
        key: &'a [u8],
    },
}

/// Why a key may not change together with the variables.
pub enum OtherKeyError {
    /// The key lies outside the environment's prefix, is one of cfgstore's own, or belongs to a nested environment.
    OutsideEnvironment,
    /// The request writes the key twice.
    Repeated,
    /// The key and its value would declare an environment.
    Declaration,
    /// The key is attached to a lease.
    Leased,
}

impl From<WriteError<'_>> for Status {
    fn from(refusal: WriteError<'_>) -> Status {
        let invalid = |message| errors::refusal(Code::InvalidArgument, message);
        let changed =
            |message| ErrorCode::KeyChanged.attach(errors::refusal(Code::FailedPrecondition, message));
        match refusal {
            WriteError::NoVariables => invalid(cause!("there are no variables to write")),
            WriteError::AmbiguousVariable { name } => {
                invalid(cause!("{name} needs exactly one value or deletion"))
            }
            WriteError::CreationNeedsRoot { environment } => {
                let hint = format!(
                    "have an administrator run `cfgctl env create {environment}` or `env import`, as with sudo on a member"
                );
                let message = cause!(
                    "the environment {environment} does not exist, and creating it needs the root role"
                );
                errors::refusal(Code::PermissionDenied, message.hint(hint))
            }
            WriteError::VariableChanged { environment, name } => {
                changed(cause!("{name} has changed in {environment} meanwhile").hint(RETRY_HINT))
            }
            WriteError::WouldBecomeSecret { name } => {
                let message = cause!(
                    "nothing is imported, because {name} looks like a secret, and your later imports could not change it once it is encrypted"
                );
                invalid(message.hint(format!("add --plain {name} or --secret {name}")))
            }
            WriteError::ImportConflicts { environment, names } => {
                let names = join_abbreviated(names.to_vec());
                let message = cause!(
                    "nothing is imported, because the files and {environment} have both changed: {names}"
                );
                error_detail::attach(
                    codes::IMPORT_CONFLICT,
                    changed(message.hint(IMPORT_CONFLICT_HINT)),
                )
            }
            WriteError::RefersToLeftOut { name, target } => {
                let message = cause!(
                    "nothing is imported, because {name} refers to {target}, which an earlier import left out"
                );
                invalid(message.hint(format!(
                    "leave its line to the application with --except {name}, and `cfgctl env unset` if it is stored"
                )))
            }
            WriteError::TooManyOtherKeys { limit } => invalid(cause!(
                "a write has at most {limit} other keys, and as many bases"
            )),
            WriteError::OtherKey {
                environment,
                key,
                fault,
            } => {
                let problem = match fault {
                    OtherKeyError::OutsideEnvironment => "does not belong to it",
                    OtherKeyError::Repeated => "would change twice",
                    OtherKeyError::Declaration => "would declare an environment",
                    OtherKeyError::Leased => "has a lease",
                };
                invalid(cause!(
                    "nothing is written in {environment}, because {} {problem}",
                    key.escape_ascii()
                ))
            }
            WriteError::BaseChanged { key } => {
                changed(cause!("{} has changed meanwhile", key.escape_ascii()).hint(RETRY_HINT))
            }
        }
    }
}

/// A warning for the reviewer of a change set, beside those about the content of single values.
pub enum ReviewWarning<'a> {
    /// The change set writes so many variables that those of this environment were skipped.
    TooLargeToCheck { environment: &'a Name },
    /// These hosts replace a written variable with a local value.
    Overridden {
        environment: &'a Name,
        hosts: Vec<String>,
    },
    /// This member cannot decrypt the proposed value.
    Undecryptable { name: &'a str },
    /// The change set adds a variable that an import of `.env` files has kept out of the store on purpose.
    LeftOutByImport { name: &'a str },
}

impl ReviewWarning<'_> {
    pub fn into_text(self) -> String {
        match self {
            ReviewWarning::TooLargeToCheck { environment } => format!(
                "this change set is too large to check the variables of {environment}; propose each environment by itself"
            ),
            ReviewWarning::Overridden { environment, hosts } => format!(
                "an override outranks this on {}; run `sudo cfgctl env override {environment} --remove` there",
                join_abbreviated(hosts)
            ),
            ReviewWarning::Undecryptable { name } => format!(
                "the new value of {name} cannot be decrypted, and so was not checked for mistakes; see `cfgctl status`"
            ),
            ReviewWarning::LeftOutByImport { name } => {
                format!("an import has left out {name}, so the application may get its value from elsewhere")
            }
        }
    }
}
