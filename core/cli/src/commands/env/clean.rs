//! `cfgctl env clean`: after `env setup` has moved a site's variables into the store, removes them from its dotenv
//! files. It shows its plan first, and refuses while anything still needs the files.

use cfgstore_client::{Client, cause};
use cfgstore_site::clean::{CleanPlan, LinkedSite};
use cfgstore_site::host_server::HostServer;
use cfgstore_site::wording::describe_clean_checks;
use serde_json::json;

use crate::arguments::Connection;
use crate::arguments::env::Clean;
use crate::failure::Failure;
use crate::output::Output;
use crate::print::env::clean::{print_plan, print_unchecked_readers};
use crate::print::warnings;
use crate::steps::recoverable;
use crate::time::seconds;
use crate::{clients, question};

pub async fn run(connection: &Connection, arguments: &Clean, output: &mut Output) -> Result<(), Failure> {
    let site = LinkedSite::find(&arguments.directory)?;
    let client = clients::connect(connection)?;
    let cleaning = CleanPlan::plan(&site, &client, seconds(connection.timeout), arguments.force).await?;

    print_plan(&cleaning, output)?;
    warnings(&cleaning.find_leftover_secrets());

    // `has_nothing_to_remove` means that nothing can be removed. Variables may still remain in files that containers
    // use, because those files are never changed.
    let for_containers = cleaning.files_kept_for_containers();
    if cleaning.has_nothing_to_remove() && !for_containers.is_empty() {
        return output.print(
            format!(
                "Nothing was removed, because containers have {}.",
                for_containers.join(", ")
            ),
            json!({"cleaned": false, "left_for_containers": for_containers}),
        );
    }
    if cleaning.has_nothing_to_remove() {
        return output.print("Nothing is left to remove.".into(), json!({"cleaned": true}));
    }

    refuse_if_files_are_needed(connection, &client, &site, &cleaning, arguments.force, output).await?;
    // Warn of other unix users who can read the site's secrets.
    if let Some(server) = HostServer::discover(client.options()).await {
        for exposure in server.find_exposures_of(&site.environment, site.all.lines()) {
            output.warn(&format!("warning: {exposure}"));
        }
    }
    print_unchecked_readers(&cleaning, output)?;
    if arguments.dry_run {
        return Ok(());
    }

    question::require_confirmation_unless(arguments.yes, "Remove them?")?;
    let checked = describe_clean_checks(&cleaning);
    cleaning.apply()?;
    output.print(
        format!("Cleaned {}.", site.record.root.display()),
        json!({"cleaned": true, "checked": checked, "left_for_containers": for_containers}),
    )
}

/// Fails if a program still reads the dotenv files, or if their values would be lost with the store's machine.
async fn refuse_if_files_are_needed(
    connection: &Connection,
    client: &Client,
    site: &LinkedSite,
    cleaning: &CleanPlan<'_>,
    is_forced: bool,
    output: &mut Output,
) -> Result<(), Failure> {
    let dependants = cleaning.find_dependent_programs(client.options(), seconds(connection.timeout));
    warnings(&dependants.warnings);

    let mut obstacles = Vec::from_iter(dependants.obstacles.iter().map(ToString::to_string));
    if let Some(problem) = recoverable::find_problem(client, &site.environment).await? {
        obstacles.push(problem.message(&site.environment).to_string());
    }
    let hint = if obstacles.is_empty() {
        "correct that, and repeat this command. If none of it is in use here, add --force"
    } else {
        "correct that, and repeat this command"
    };
    if is_forced {
        warnings(&dependants.suspects);
    } else {
        obstacles.extend(dependants.suspects.iter().map(ToString::to_string));
    }
    if obstacles.is_empty() {
        return Ok(());
    }

    obstacles.iter().for_each(|obstacle| output.warn(obstacle));
    Err(Failure::invalid(
        cause!("nothing was removed, because the files are still needed").hint(hint),
    ))
}
