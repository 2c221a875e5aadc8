//! The messages and remedies of `doctor/probe.rs`.

use std::path::Path;

use crate::commands::doctor::report::Report;
use cfgstore_site::wording::RUN_AS_ROOT_HINT;
use cfgstore_vocabulary::Topic;

/// A finding about the settings of the program called `name`.
pub enum ProbeFinding<'a> {
    IgnoresHostEndpoints {
        name: &'a str,
    },
    NeedsRoot {
        name: &'a str,
    },
    RefusedOnPurpose {
        name: &'a str,
    },
    PasswordHidden {
        name: &'a str,
    },
    DataDirInPrivateTmp {
        name: &'a str,
        dir: &'a Path,
        data_dir: &'a Path,
    },
}

impl ProbeFinding<'_> {
    pub fn add_to(self, report: &mut Report) {
        match self {
            ProbeFinding::IgnoresHostEndpoints { name } => {
                let message = format!(
                    "{name} has its own data directory, so it ignores the endpoints in the settings file"
                );
                let remedy = "remove that setting, or set CFGSTORE_REQUIRE_ENDPOINTS=0 if a private store is \
                    intended";
                report.add(Topic::Store.warning("ignores_host_endpoints", message, remedy));
            }
            ProbeFinding::NeedsRoot { name } => {
                let message =
                    format!("only root or its own user can examine the files and the server of {name}");
                report.add(Topic::Rights.unexamined("needs_root", message, RUN_AS_ROOT_HINT));
            }
            ProbeFinding::RefusedOnPurpose { name } => {
                report.add(Topic::Rights.ok(
                    "refused_on_purpose",
                    format!("{name} has no access to the store, and no link names its user"),
                ));
            }
            ProbeFinding::PasswordHidden { name } => {
                let message = format!("php.ini hides the password of {name}, so its login cannot be tried");
                report.add(Topic::Cluster.unexamined(
                    "password_hidden",
                    message,
                    "use cfgstore.password_file",
                ));
            }
            ProbeFinding::DataDirInPrivateTmp { name, dir, data_dir } => {
                report.add(Topic::Service.problem(
                    "private_tmp",
                    format!(
                        "{} has its own {} because of PrivateTmp, so no other program sees its {}, and a \
                         restart deletes it",
                        name,
                        dir.display(),
                        data_dir.display()
                    ),
                    "use a data directory elsewhere, such as /var/lib/cfgstore",
                ));
            }
        }
    }
}
