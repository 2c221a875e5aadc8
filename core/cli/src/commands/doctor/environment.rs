//! The part of `cfgctl doctor` that checks whether a PHP program gets the environment variables that its settings ask for.
//!
//! PHP has two settings for that. `cfgstore.env` names store keys whose values are documents with variables.
//! `cfgstore.environment` names an environment, which is a set of variables that the store manages, such as
//! `shop/prod`. The report has the variables' names, and never their values.

use std::sync::Arc;

use cfgstore_client::seal::Source;
use cfgstore_client::variables::{Problem, Variables, php};
use cfgstore_client::{Address, Client, ErrorKind, LiveKeyring, Options, Result};

use super::report::Report;
use crate::failure::is_outage;
use cfgstore_site::php::StoreProgram;
use cfgstore_vocabulary::Topic;

/// Reads the variables as the program would. `options` is `None` if the store has not answered.
pub async fn examine_variables(program: &StoreProgram, options: Option<Options>, report: &mut Report) {
    let Some(keys) = program.setting("env") else {
        return examine_environment_setting(program, options, report);
    };
    let name = &program.name;
    let cannot_read = format!("{name} gets its variables from {keys}, which doctor cannot read");
    let Some(mut options) = options else {
        return report.add(Topic::Php.unexamined(
            "documents_unread",
            cannot_read,
            "run `sudo cfgctl doctor` while the store runs",
        ));
    };

    // Doctor starts nothing. `Address::Agent` would need a local agent (a caching server), so the cluster's members are
    // asked directly.
    options.autostart = false;
    if let Address::Agent(members) = options.address {
        options.address = Address::Members(members);
    }

    // Only a keyring in a file is used. Doctor runs no keyring command, and lacks the variables of php-fpm's master.
    let keyring = program.setting("keyring");
    if let Some(Ok(file @ Source::File(_))) = keyring.map(|setting| Source::parse(setting.as_ref())) {
        options.keyring = Some(Arc::new(LiveKeyring::new(file)));
    }
    let lacks_keyring = keyring.is_some() && options.keyring.is_none();

    let allowed = program
        .settings
        .get("env_allow")
        .map_or("*", |setting| &setting.value);
    match read_variable_names(options, keys, allowed).await {
        Ok((names, left_out)) => {
            report.add(Topic::Php.ok(
                "documents_read",
                format!("{name} gets from {keys}: {}", names.join(", ")),
            ));
            for line in Problem::lines(&left_out) {
                let message = format!("{name} leaves out a variable: {line}");
                report.add(Topic::Php.warning("variable_left_out", message, "correct the stored document"));
            }
        }
        // The program may succeed where doctor fails: doctor starts no server, and may lack the keyring that decrypts
        // the documents.
        Err(error) if is_outage(&error) || (error.kind == ErrorKind::Sealed && lacks_keyring) => {
            report.add(Topic::Php.unexamined(
                "documents_unread",
                cannot_read,
                "print array_keys(getenv()) with that program",
            ));
        }
        Err(error) => report.add(Topic::Php.problem(
            "documents_fail",
            format!(
                "every script of {name} fails: {}",
                error.message.replace("\n  ", "; ")
            ),
            &format!("correct that, or {}", program.settings["env"].source),
        )),
    }
}

/// Examines the setting `cfgstore.environment`, if the program has it.
fn examine_environment_setting(program: &StoreProgram, options: Option<Options>, report: &mut Report) {
    let name = program
        .setting("environment")
        .and_then(|setting| setting.split(' ').next());
    let (Some(name), Some(options)) = (name, options) else {
        return;
    };
    let may_start_server = false;
    match cfgstore_site::link::read_program_variables(program, options, name, may_start_server) {
        Ok(_) => report.add(Topic::Php.ok(
            "variables_read",
            format!("{} gets the variables of {name}", program.name),
        )),
        Err(error) => report.add(Topic::Php.problem(
            "variables_fail",
            format!("{} cannot get its variables: {}", program.name, error.message),
            &format!("correct that, or {}", program.settings["environment"].source),
        )),
    }
}

/// Returns the names of the variables that PHP takes from the keys, and the problems of those that it leaves out.
async fn read_variable_names(
    options: Options,
    keys: &str,
    allowed: &str,
) -> Result<(Vec<String>, Vec<Problem>)> {
    let client = Client::new(options)?;
    let mut variables = Variables::default();
    for (position, key) in php::items(keys).enumerate() {
        let found = client.get(key).await?.ok_or_else(|| php::missing(key))?;
        variables.add_for_php(position, key, &found.value)?;
    }
    let (usable, left_out) = variables.checked_for_php(allowed)?;
    Ok((usable.into_keys().collect(), left_out))
}
