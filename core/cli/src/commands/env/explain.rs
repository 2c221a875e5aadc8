//! `cfgctl env explain`: says which variables a web request or a command would get on this host, from where, and why.
//! This file turns the arguments into a question, which `cfgstore_site::explain` answers.

use std::path::Path;

use cfgstore_client::cause;
use cfgstore_client::environment::check_name;
use cfgstore_site::explain::{ExplainQuery, RequestOptions};

use crate::arguments::Connection;
use crate::arguments::env::Explain;
use crate::clients;
use crate::failure::Failure;
use crate::output::Output;
use crate::print::env::explain::print_answer;
use crate::time::seconds;

pub fn run(connection: &Connection, arguments: &Explain, output: &mut Output) -> Result<(), Failure> {
    let timeout = seconds(connection.timeout);
    let (question, name) = if arguments.command.is_empty() {
        let request = RequestOptions {
            path: arguments.path.as_deref().unwrap_or(Path::new(".")),
            pool: arguments.pool.as_deref(),
            app_env: arguments.app_env.as_ref(),
        };
        (
            ExplainQuery::for_request(&request, timeout)?,
            arguments.name.clone(),
        )
    } else {
        // With a command, no directory is given. So the first positional argument, `path`, is the variable's name.
        let name = arguments
            .path
            .as_ref()
            .map(|word| word.to_string_lossy().into_owned());
        (ExplainQuery::for_command(&arguments.command, timeout)?, name)
    };

    if name
        .as_ref()
        .is_some_and(|name| check_name(name.as_bytes()).is_err())
    {
        return Err(Failure::invalid(cause!("that is not the name of a variable").hint(
            "use `cfgctl env explain DIR NAME` for a site, or `cfgctl env explain NAME -- COMMAND` in the command's directory",
        )));
    }

    let autostart = false;
    let answer = question.explain(name, || clients::client_options(connection, autostart).ok());
    print_answer(&answer, output)
}
