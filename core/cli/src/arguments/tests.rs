//! Tests of the command line as a whole: its help, its examples, its aliases and its durations.

use std::collections::BTreeSet;

use clap::error::ErrorKind;

use super::*;

fn parse<'a>(words: impl IntoIterator<Item = &'a str>) -> Result<Arguments, clap::Error> {
    clap::FromArgMatches::from_arg_matches(&command().try_get_matches_from(words)?)
}

/// Returns the parsed command in a form that can be compared.
fn meaning(line: &str) -> String {
    let parsed = parse(format!("cfgctl {line}").split(' '));
    format!("{:?}", parsed.unwrap_or_else(|error| panic!("{line}: {error}")))
}

fn help_of(line: &str) -> String {
    let error = parse(format!("cfgctl {line}").split(' ')).unwrap_err();
    assert_eq!(error.kind(), ErrorKind::DisplayHelp, "{line}: {error}");
    error.to_string()
}

fn descendants(command: &clap::Command) -> Vec<&clap::Command> {
    let below = command.get_subcommands().flat_map(descendants);
    [command].into_iter().chain(below).collect()
}

#[test]
fn the_command_line_is_consistent() {
    command().debug_assert();
}

#[test]
fn the_short_help_fits_on_a_screen() {
    let help = help_of("-h");
    assert!(help.split_whitespace().count() <= 450, "{help}");
    assert!(help.lines().count() <= 50, "{help}");
    assert!(help.lines().all(|line| line.chars().count() <= 80), "{help}");
}

#[test]
fn every_visible_command_is_in_exactly_one_group() {
    let mut program = command();
    program.build();
    let visible = program.get_subcommands().filter(|command| !command.is_hide_set());
    let visible = BTreeSet::from_iter(visible.map(clap::Command::get_name));
    let mut grouped = Vec::from_iter(help::GROUPS.iter().flat_map(|(_, names)| names.split(' ')));

    let short = help_of("-h");
    let long = help_of("--help");
    assert_eq!(help_of("help"), long);
    let short = BTreeSet::from_iter(short.split([' ', ',', '\n']));
    assert!(visible.iter().all(|name| short.contains(name)));
    let (_, list) = long.split_once("\nCommands:\n").unwrap();
    let lines = list.lines().take_while(|line| !line.is_empty());
    assert_eq!(lines.clone().find(|line| line.chars().count() > 80), None);
    let listed = lines.filter_map(|line| line.strip_prefix("  ")?.split(' ').next());
    assert_eq!(Vec::from_iter(listed), grouped);

    grouped.sort_unstable();
    assert_eq!(grouped, Vec::from_iter(visible));
}

#[test]
fn the_short_help_begins_with_everyday_commands_that_have_examples() {
    let help = help_of("-h");
    assert_eq!(
        help.lines().find(|line| line.ends_with(':')),
        Some("Everyday commands:")
    );

    let rows = help::EVERYDAY.iter().chain(help::WAYS_TO_UNDO);
    for name in rows.flat_map(|(names, _)| names.split(", ")) {
        let help = help_of(&format!("{name} -h"));
        let (_, examples) = help.split_once("\nExamples:\n").expect(name);
        assert!(examples.contains(&format!("cfgctl {name}")), "{help}");
    }
}

#[test]
fn scripts_find_every_command_of_env_in_exactly_one_group() {
    let mut program = command();
    program.build();
    let commands = program.find_subcommand("env").unwrap().get_subcommands();
    let mut names = Vec::from_iter(commands.map(clap::Command::get_name));
    names.sort_unstable();

    for help in ["env -h", "env --help"].map(help_of) {
        let (_, list) = help.split_once("\nCommands:\n").unwrap();
        let lines = list.lines().take_while(|line| !line.is_empty());
        let mut listed = Vec::from_iter(lines.filter_map(|line| line.strip_prefix("  ")?.split(' ').next()));
        listed.sort_unstable();
        assert_eq!(listed, names);
    }
}

#[test]
fn global_options_have_their_own_heading() {
    for line in ["release start -h", "release start --help"] {
        let help = help_of(line);
        let (own, global) = help.split_once("\nGlobal options:\n").unwrap();
        assert!(
            own.contains("--steps <") && !own.contains("--timeout <"),
            "{help}"
        );
        assert!(
            global.contains("--timeout <") && !global.contains("--steps <"),
            "{help}"
        );
        assert_eq!(global.contains("--cacert <"), line.ends_with("--help"));
    }
}

#[test]
fn everyday_commands_have_examples() {
    let program = command();
    // The later groups are for operators.
    for name in help::GROUPS[..8].iter().flat_map(|(_, names)| names.split(' ')) {
        let help = program.find_subcommand(name).unwrap().get_after_help();
        let help = help.map(ToString::to_string).unwrap_or_default();
        assert!(help.starts_with("Examples:\n"), "{name}");
        assert!(help.contains(&format!("\n  cfgctl {name}")), "{name}");
    }
}

#[test]
fn the_commands_of_a_typical_team_have_examples() {
    let program = command();
    for family in "env change flag release backup cluster token schema invite protect user role ui".split(' ')
    {
        for command in descendants(program.find_subcommand(family).unwrap()) {
            assert!(
                command.get_after_help().is_some(),
                "{family} {}",
                command.get_name()
            );
        }
    }
}

#[test]
fn every_example_is_shown_and_parses() {
    let program = command();
    let texts = descendants(&program)
        .into_iter()
        .filter_map(|command| command.get_after_help());
    let texts = Vec::from_iter(texts.map(ToString::to_string));
    let shown = BTreeSet::from_iter(texts.iter().flat_map(|text| text.lines()).map(str::trim));
    for (index, line) in examples::EXAMPLES.lines().enumerate() {
        assert!(shown.contains(line), "{line}");
        assert_eq!(line.starts_with("# "), index.is_multiple_of(2), "{line}");
    }

    let dir = tempfile::tempdir().unwrap();
    let is_example = |line: &&str| line.trim_start_matches("sudo ").starts_with("cfgctl ");
    for line in shown.into_iter().filter(is_example) {
        // A real shell handles the quotes, pipes and redirections, and reports the words of each call.
        let functions = "IFS='\t'; sudo() { \"$@\"; }; cfgctl() { printf 'cfgctl\t%s\n' \"$*\" >&2; }";
        let shell = std::process::Command::new("sh")
            .args(["-c", &format!("{functions}; {line}")])
            .current_dir(&dir)
            .output()
            .unwrap();
        assert!(
            shell.status.success() && !shell.stderr.is_empty(),
            "{line}: {shell:?}"
        );
        for call in String::from_utf8(shell.stderr).unwrap().lines() {
            parse(call.split('\t')).unwrap_or_else(|error| panic!("{line}: {error}"));
        }
    }
}

#[test]
fn every_alias_names_its_command() {
    let program = command();
    for (pattern, aliases) in aliases::ALIASES {
        let (parent, name) = pattern.split_once(' ').unwrap_or(("cfgctl", pattern));
        let mut parents = descendants(&program);
        parents.retain(|command| {
            command.get_name() == parent || (parent == "*" && command.get_name() != "cfgctl")
        });
        parents.retain(|command| command.get_subcommands().any(|child| child.get_name() == name));
        assert!(!parents.is_empty(), "{pattern}");
        for parent in parents {
            for alias in aliases.split(' ') {
                assert_eq!(
                    parent.find_subcommand(alias).map(clap::Command::get_name),
                    Some(name)
                );
            }
        }
    }
}

#[test]
fn familiar_forms_mean_the_same() {
    for (familiar, usual) in [
        ("rm k", "del k"),
        ("users rm bob", "user delete bob"),
        ("canary abort 7", "release withdraw 7"),
        ("cp -r a/ b/", "cp --prefix a/ b/"),
        ("get --recursive a/ --revision 3", "get --prefix a/ --rev 3"),
        ("get k --format yml", "get k --format yaml"),
        ("put k 1 --format yml", "put k 1 --format yaml"),
        ("edit k --format yml", "edit k --format yaml"),
        ("watch k --rev 3", "watch k --from-revision 3"),
        ("rollback k --rev 3", "rollback k --to 3"),
        ("history k -n 3", "history k --limit 3"),
        ("log -f --since 2026-01-31", "log --follow --from 2026-01-31"),
        ("put k 1 --ttl 5m", "put k 1 --ttl 300"),
        ("put k 1 --ttl 1d12h", "put k 1 --ttl 129600"),
        ("get k --timeout 250ms", "get k --timeout 0.25"),
        (
            "put k 1 --wait --wait-timeout 2m",
            "put k 1 --wait --wait-timeout 120",
        ),
        (
            "put k 1 --wait --lost-after 1h",
            "put k 1 --wait --lost-after 3600",
        ),
        ("lock l --ttl 1m --wait 0s", "lock l --ttl 60 --wait 0"),
        ("stop --wait 1m30s", "stop --wait 90"),
        ("lease grant 1w", "lease grant 604800"),
        ("service register s --ttl 1d", "service register s --ttl 86400"),
        ("token create --ttl 3600", "token create --ttl 1h"),
        (
            "exec --env e --watch --stop-timeout 30 -- x",
            "exec --env e --watch --stop-timeout 30s -- x",
        ),
    ] {
        assert_eq!(meaning(familiar), meaning(usual));
    }
}

/// Returns the error of a command line that must not parse, and its hints.
fn refusal(line: &str) -> (String, Option<&'static str>) {
    let words = Vec::from_iter(format!("cfgctl {line}").split_whitespace().map(OsString::from));
    let mut error = command().try_get_matches_from(&words).expect_err(line);
    let hints = mistakes::explain(without_help(), &words, &mut error);
    assert_eq!(error.exit_code(), 2, "{line}");
    (error.to_string(), hints)
}

#[test]
fn every_known_mistake_fails_with_its_own_hint() {
    for (command, words, hints) in mistakes::MISTAKES {
        for word in words.split(' ') {
            let typed = if word == mistakes::WRONG_ARGUMENTS {
                ""
            } else {
                word
            };
            let line = format!("{command} {typed}");
            let (error, found) = refusal(&line);
            assert_eq!(found, Some(*hints), "{line}");
            assert!(!error.contains("tip:"), "{line}: {error}");
        }
    }
}

#[test]
fn a_mistake_names_the_command_that_was_meant() {
    for (line, meant) in [
        ("undo", "cfgctl rollback"),
        ("proposal list", "cfgctl change list"),
        ("--timeout 3 env history shop/prod", "cfgctl history"),
        ("env secrets", "cfgctl env set"),
        ("keys", "cfgctl ls"),
        ("keys /shop/", "cfgctl ls"),
        ("secrets set A=1", "cfgctl env set"),
        ("run shop/prod -- php", "cfgctl env run"),
        ("import shop/prod .env", "cfgctl env import"),
        ("rollback /shop/a", "cfgctl history"),
        ("rollback /shop/a 2", "--to REVISION"),
        ("env rm shop/prod A", "cfgctl env unset"),
        ("env set A=1", "cfgctl env set ENVIRONMENT"),
        ("env setup . shop/prod", "cfgctl env setup shop/prod"),
        ("flags on /shop/flags/a", "cfgctl flag enable"),
        ("rm -r /shop/", "cfgctl apply"),
    ] {
        let (_, hints) = refusal(line);
        assert!(
            hints.is_some_and(|hints| hints.contains(meant)),
            "{line}: {hints:?}"
        );
    }
}

#[test]
fn other_mistakes_keep_the_plain_error() {
    for line in [
        "env stauts",
        "env setup shop/prod . --dry-rum",
        "env set shop/prod A=1 --secret --plain",
        "rollback k --to 1 --timeout x",
        "get",
    ] {
        assert_eq!(refusal(line).1, None, "{line}");
    }
    assert!(refusal("env stauts").0.contains("'status'"));
}

#[test]
fn bad_durations_are_refused() {
    assert_eq!(seconds("0"), Ok(0.0));
    for bad in ["-1", "-1s", "nan", "inf", "5x", "5M", "m", "1m5", ""] {
        assert!(seconds(bad).is_err() && whole_seconds(bad).is_err(), "{bad}");
    }
    for line in [
        "put k 1 --ttl 0",
        "put k 1 --ttl 0s",
        "lease grant 0",
        "lease grant 1500ms",
        "put k 1 --wait --lost-after 9",
        "put k 1 --wait --lost-after 61m",
        // Whoever omits these units probably means days.
        "retention set p --count 1 --max-age 90",
        "cluster create --address a --certificate-ttl 90",
    ] {
        let error = parse(format!("cfgctl {line}").split(' ')).unwrap_err();
        assert_eq!(error.kind(), ErrorKind::ValueValidation, "{line}");
    }
}
