//! Why lines stay in a site's files.

use std::fmt::{self, Display, Formatter};

use super::list;
use super::php::without_extension;
use crate::clean::{CleanFinding, Kept, Spared};

/// Continues "because".
impl Display for Kept {
    fn fmt(&self, out: &mut Formatter<'_>) -> fmt::Result {
        out.write_str(match self {
            Kept::DatabaseDriver => {
                "a PHP without the extension would otherwise migrate Laravel's default SQLite file, and report success"
            }
            Kept::AppEnv => "a program without the link must know where it runs",
            Kept::Referred => "a remaining line refers to them",
            Kept::ForBuild => "the front end's build reads them",
            Kept::Unstored => "the store does not give them",
            Kept::UnknownValue => "the store never had these values; it outranks them, so store or delete them yourself",
        })
    }
}

/// Continues "because".
impl Display for Spared {
    fn fmt(&self, out: &mut Formatter<'_>) -> fmt::Result {
        match self {
            Spared::Unreadable(error) => error.fmt(out),
            Spared::Committed => out.write_str("it comes with the application's code"),
            Spared::Tracked => out.write_str("git tracks it"),
            Spared::MayBeTracked => out.write_str("`git ls-files` cannot tell whether git tracks it"),
            Spared::NotOwn => out.write_str(
                "it may belong to another site or program; if it does not, delete its lines yourself",
            ),
        }
    }
}

impl Display for CleanFinding {
    fn fmt(&self, out: &mut Formatter<'_>) -> fmt::Result {
        match self {
            CleanFinding::Leftover { file, names } => {
                write!(
                    out,
                    "{} stays as it is, and holds the present {}",
                    file.display(),
                    list(names)
                )
            }
            CleanFinding::Process(finding) => write!(out, "{}; {}", finding.message, finding.next_step),
            CleanFinding::WithoutExtension { directory, obstacle } => {
                CleanFinding::Process(without_extension(directory, obstacle)).fmt(out)
            }
            CleanFinding::Link(finding) => finding.fmt(out),
            CleanFinding::EnvFile {
                file,
                is_read_by_compose,
            } => {
                write!(
                    out,
                    "Compose gives {} to containers, which the link does not reach; replace that env_file as in docs/compose.md",
                    file.display()
                )?;
                if *is_read_by_compose {
                    out.write_str(". If Compose does not run here, repeat `env setup` with --reader and your framework's reader")?;
                }
                Ok(())
            }
            CleanFinding::Job {
                job,
                file,
                environment,
            } => write!(
                out,
                "{} reads {} itself; start a program other than PHP with `cfgctl env run {environment} -- COMMAND`",
                job.display(),
                file.display()
            ),
        }
    }
}
