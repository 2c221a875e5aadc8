//! The sentences of `cfgctl env explain`: why a program gets its variables or not, how to change that, and what could
//! not be found out.

use std::fmt::{self, Display, Formatter};

use cfgstore_links::ENV_RUN_EXPLANATION;

use crate::explain::{AnswerNote, OutcomeReason, Remedy};

/// The start of a note that PHP could not be asked for its settings.
const ASSUMPTION: &str = "the answer assumes that PHP loads the extension, and sets no environment itself";

impl Display for OutcomeReason {
    fn fmt(&self, out: &mut Formatter<'_>) -> fmt::Result {
        match self {
            OutcomeReason::Decided(text) | OutcomeReason::Unreadable(text) => out.write_str(text),
            OutcomeReason::EnvRun => out.write_str(ENV_RUN_EXPLANATION),
            OutcomeReason::NoExtension(obstacle) => obstacle.fmt(out),
            OutcomeReason::HasLinkedParent => {
                out.write_str("it is not PHP, and keeps what its linked parent has passed on")
            }
            OutcomeReason::NotPhp => out.write_str("links reach only PHP and its children"),
        }
    }
}

impl Display for Remedy {
    fn fmt(&self, out: &mut Formatter<'_>) -> fmt::Result {
        match self {
            Remedy::Decided(text) => out.write_str(text),
            Remedy::Set {
                environment,
                name,
                is_secret,
                is_override,
            } => {
                let command = if *is_override {
                    "sudo cfgctl env override"
                } else {
                    "cfgctl env set"
                };
                let name = name.as_deref().unwrap_or("NAME");
                let value = if *is_secret { "" } else { "=VALUE" };
                write!(out, "run `{command} {environment} {name}{value}`")
            }
            Remedy::RemoveFromShell(name) => write!(out, "remove {name} from the shell"),
            Remedy::StartWithEnvRun { environment } => write!(
                out,
                "if it starts PHP, explain that command; otherwise start it with `cfgctl env run {} --`",
                environment.as_deref().unwrap_or("ENVIRONMENT")
            ),
        }
    }
}

impl Display for AnswerNote {
    fn fmt(&self, out: &mut Formatter<'_>) -> fmt::Result {
        match self {
            AnswerNote::Stored(note) => note.fmt(out),
            AnswerNote::ServerIgnoresLinks(obstacle) => obstacle.fmt(out),
            AnswerNote::ServerSets { server, what } => {
                write!(out, "{server} sets {what}; if it serves this site, name it with --pool")
            }
            AnswerNote::PhpQueryFailed(error) => write!(out, "{ASSUMPTION}: {error}"),
            AnswerNote::PhpNotRun(php) => write!(out, "{ASSUMPTION}: {} was not run", php.display()),
            AnswerNote::OptionsLeftOut(options) => write!(
                out,
                "the answer leaves out PHP's {}, because root loads nothing that another user can change; ask again as the site's user",
                options.join(", ")
            ),
            AnswerNote::LinksFileInaccessible(file) => write!(
                out,
                "this user cannot reach {}, so its PHP sees no links; open that directory to all users",
                file.display()
            ),
            AnswerNote::NotAllCompared(error) => write!(out, "not all values can be compared: {error}"),
            AnswerNote::NoCopy => out.write_str(
                "this user cannot read this host's copy of the store, and neither can its PHP; ask again with sudo, and then run `sudo cfgctl doctor`",
            ),
            AnswerNote::MayChangeSite { environment } => write!(
                out,
                "it starts with {environment}, whichever site it names; it stops if it loads another site's settings, but may start that site's own copy of itself, which follows its own link"
            ),
            AnswerNote::SecretsAreEmpty => out.write_str("the secrets are empty for this command, which would write them to a file"),
            AnswerNote::UnreadableFile(file) => {
                write!(out, "this user cannot read {}, so its lines count as missing here", file.display())
            }
            AnswerNote::UsesConfigCache(cache) => write!(
                out,
                "Laravel has its configuration from {}, so a change needs `php artisan config:cache`",
                cache.display()
            ),
            AnswerNote::CachedRequestReadsNoFile => {
                out.write_str("a cached request reads no dotenv file, so only config/ sees the names that are not stored")
            }
            AnswerNote::LeftOut(names) => {
                write!(out, "PHP leaves out {}; see cfgstore.env_allow and `cfgctl env allow`", names.join(", "))
            }
            AnswerNote::Application(sentence) => out.write_str(sentence),
        }
    }
}
