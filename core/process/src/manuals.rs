//! Manual pages and shell completion, generated from a program's own description of its arguments.

use std::io;
use std::path::Path;
use std::process::ExitCode;

use clap::{Command, ValueEnum};
use clap_complete::Generator;
use clap_complete::shells::{Bash, Fish, Zsh};

const WRITE_MANUALS_FLAG: &str = "--write-manuals";

/// A shell for which completion is installed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
#[allow(missing_docs, reason = "a comment would become a help text")]
pub enum Shell {
    Bash,
    Zsh,
    Fish,
}

/// Returns a program's own completion script.
type CompletionScriptFn = fn(Shell) -> &'static str;

/// If the program's arguments are `--write-manuals DIR`, writes its manual pages and completion scripts below that
/// directory, which is laid out like `/usr/share`, and returns the exit code. Without `custom_script`, the scripts are
/// generated and complete only commands and options.
pub fn write_manuals_if_asked(
    command: impl FnOnce() -> Command,
    custom_script: Option<CompletionScriptFn>,
) -> Option<ExitCode> {
    let arguments: Vec<_> = std::env::args_os().skip(1).collect();
    let share = match &arguments[..] {
        [flag, share] if flag == WRITE_MANUALS_FLAG => Path::new(share),
        _ => return None,
    };
    Some(match write_manuals(command(), custom_script, share) {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!(
                "{WRITE_MANUALS_FLAG}: cannot write below {}: {error}",
                share.display()
            );
            ExitCode::FAILURE
        }
    })
}

/// Writes the manual pages and the completion scripts below `share`.
fn write_manuals(
    command: Command,
    custom_script: Option<CompletionScriptFn>,
    share: &Path,
) -> io::Result<()> {
    let create = |folder: &str| std::fs::create_dir_all(share.join(folder)).map(|()| share.join(folder));
    // The header of a page has room for one short line.
    let with_version = command.clone().version(env!("CARGO_PKG_VERSION"));
    clap_mangen::generate_to(with_version, create("man/man1")?)?;

    let name = command.get_name().to_owned();
    let mut command = command.bin_name(&name);
    command.build();
    let shells: [(Shell, &dyn Generator, &str, String); 3] = [
        (Shell::Bash, &Bash, "bash-completion/completions", name.clone()),
        (Shell::Zsh, &Zsh, "zsh/site-functions", format!("_{name}")),
        (
            Shell::Fish,
            &Fish,
            "fish/vendor_completions.d",
            format!("{name}.fish"),
        ),
    ];
    for (shell, generator, folder, file) in shells {
        let mut script = Vec::new();
        match custom_script {
            Some(custom) => script.extend(custom(shell).bytes()),
            None => generator.generate(&command, &mut script),
        }
        std::fs::write(create(folder)?.join(file), script)?;
    }
    Ok(())
}
