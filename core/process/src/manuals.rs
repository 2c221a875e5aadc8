//! Manual pages and shell completion, generated from a program's own description of its arguments.

use std::io;
use std::path::Path;
use std::process::ExitCode;

use clap::Command;
use clap_complete::Generator;
use clap_complete::shells::{Bash, Fish, Zsh};

const FLAG: &str = "--write-manuals";

/// If the program's arguments are `--write-manuals DIR`, writes its manual pages and completion scripts below that
/// directory, which is laid out like `/usr/share`, and returns the exit code.
pub fn write_manuals_if_asked(command: impl FnOnce() -> Command) -> Option<ExitCode> {
    let arguments: Vec<_> = std::env::args_os().skip(1).collect();
    let share = match &arguments[..] {
        [flag, share] if flag == FLAG => Path::new(share),
        _ => return None,
    };
    Some(match write(command(), share) {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("{FLAG}: cannot write below {}: {error}", share.display());
            ExitCode::FAILURE
        }
    })
}

fn write(command: Command, share: &Path) -> io::Result<()> {
    let create = |folder: &str| std::fs::create_dir_all(share.join(folder)).map(|()| share.join(folder));
    // The header of a page has room for one short line.
    let described = command.clone().version(env!("CARGO_PKG_VERSION"));
    clap_mangen::generate_to(described, create("man/man1")?)?;

    let name = command.get_name().to_owned();
    let mut command = command.bin_name(&name);
    command.build();
    let shells: [(&dyn Generator, &str, String); 3] = [
        (&Bash, "bash-completion/completions", name.clone()),
        (&Zsh, "zsh/site-functions", format!("_{name}")),
        (&Fish, "fish/vendor_completions.d", format!("{name}.fish")),
    ];
    for (shell, folder, file) in shells {
        let mut script = Vec::new();
        shell.generate(&command, &mut script);
        std::fs::write(create(folder)?.join(file), script)?;
    }
    Ok(())
}
