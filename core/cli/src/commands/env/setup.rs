//! `cfgctl env setup`: moves a site's variables from its dotenv files into the store.
//!
//! The command shows a plan, imports the files, proves that the application gets the same configuration from the store,
//! and links the site's directory. Only that last step changes what the site gets. `cfgstore_site::setup` makes the
//! decisions.
//!
//! A *link* makes PHP's extension give an environment's stored variables to the scripts in a directory. The *proof*
//! loads the application's configuration with and without the link, and compares the two.

use std::cell::RefCell;

use cfgstore_client::environment::{Name, Stored};
use cfgstore_client::environments::{VariableResult, WriteVariablesRequest};
use cfgstore_client::{Client, ErrorKind};
use cfgstore_import::APP_ENV;
use cfgstore_local::environment::ResolvedEnvironment;
use cfgstore_site::access::owner_of;
use cfgstore_site::host_server::StoreAccess;
use cfgstore_site::link::{self, LinkOptions, LinksFile, find_host_overrides};
use cfgstore_site::setup::{ConfigCheck, SetupOptions, SetupPlan, StoreState};

use super::access::warn_of_inherited_grants;
use super::import::{self, PreparedImport};
use super::links;
use crate::arguments::Connection;
use crate::arguments::env::{ImportVariables, Setup, Writing};
use crate::failure::Failure;
use crate::output::Output;
use crate::print::env::setup::{
    DryRunFindings, MoveOutcome, print_dry_run_findings, print_move_outcome, print_plan,
};
use crate::print::warnings;
use crate::steps::siblings;
use crate::{clients, question};

pub async fn run(connection: &Connection, arguments: &Setup, output: &mut Output) -> Result<(), Failure> {
    // Taking the lock tests the permission, so that a user who cannot write the links learns that before the plan.
    if !arguments.dry_run {
        LinksFile::lock()?;
    }
    let name = &arguments.environment;
    let client = &clients::connect(connection)?;
    let store = clients::store_access(connection);
    let options = setup_options(arguments);

    // Plan the move. The import is only a dry run so far.
    let plan = SetupPlan::new(
        &options,
        &read_store_state(client, &store, name).await?,
        store.timeout,
    )?;
    let mut import = None;
    let mut imported = Vec::new();
    if plan.needs_import(&options)? {
        let prepared = prepare_site_import(client, connection, arguments, &plan, output).await?;
        let dry_run = true;
        imported = write_import(client, &plan, &prepared, dry_run).await?;
        if !arguments.dry_run {
            check_may_import(client, &plan, &prepared).await?;
        }
        import = Some(prepared);
    }
    let proof = ConfigCheck::new(&plan, &options)?;

    print_plan(&plan, &imported, &proof.users(), output)?;
    warnings(plan.check_other_sites().as_slice());
    warnings(&link::find_lost_keys(&plan.link, &store).await?);
    warnings(find_host_overrides(client.options(), name).as_slice());
    if let Some(import) = &import {
        import::print_descriptions(&import.comments, &imported, output)?;
        warnings(&import.warnings);
    }
    if arguments.dry_run {
        return report_dry_run(&plan, &proof, &imported, &store, output);
    }
    question::require_confirmation_unless(arguments.yes, "Move the application?")?;

    // `links::create_links` calls `prove` just before it writes the links, with the variables that the site would get.
    // `prove` runs the proof, and returns amended options if the link needs them. Its other results go into
    // `proof_results`: the outcome of the proof, and the `gaps`, which are warnings about the site's variables.
    let proof_results = RefCell::default();
    let prove = |variables: &ResolvedEnvironment| {
        let proven = proof.run(variables)?;
        let amended = proven.arrival.amend_link_options(&plan.link);
        plan.record_completed_setup(proven.arrival.blocked_names())?;
        proof_results.replace((proven, plan.find_warnings(variables)));
        Ok(amended)
    };
    if let Some(import) = &import {
        plan.record_import_started()?;
        let dry_run = false;
        write_import(client, &plan, import, dry_run).await?;
        // The move does not depend on the descriptions, so their failure is only a warning.
        let described = import::store_descriptions(client, name, &import.comments, &imported, output).await;
        warnings(described.as_ref().err().map(Failure::message).as_slice());
        warn_of_inherited_grants(client, name).await;
    }
    let written_links = links::create_links(connection, &plan.link, Some(&prove), output).await?;
    let (proven, gaps) = proof_results.take();

    let has_secrets = imported.iter().any(|variable| variable.secret);
    let outcome = MoveOutcome {
        proven,
        gaps: plan
            .turn_on_cache(&written_links.lines.new[0])
            .into_iter()
            .chain(gaps)
            .collect(),
        sibling_warnings: siblings::shared_data_warnings(client, name).await,
        next_steps: plan.next_steps(&options, client.options(), &written_links.all, has_secrets),
        written_links,
    };
    print_move_outcome(&plan, &outcome, output)
}

/// Ends a dry run. It prints the problems that can be found without asking PHP or running the application.
fn report_dry_run(
    plan: &SetupPlan,
    proof: &ConfigCheck<'_>,
    imported: &[VariableResult],
    store: &StoreAccess,
    output: &mut Output,
) -> Result<(), Failure> {
    let variables = if plan.site.is_importing {
        let names = imported.iter().map(|variable| variable.name.clone());
        let secrets = imported.iter().filter(|variable| variable.secret);
        Some(plan.imported_values(
            &names.collect(),
            secrets.map(|variable| variable.name.clone()).collect(),
        ))
    } else {
        // A failed read is ignored. This host may still lack its *grant*, the right to decrypt the environment, which
        // only a real run creates.
        (store.options.clone())
            .and_then(|options| link::read_environment(options, &plan.link.environment).ok())
    };
    let Some(variables) = variables else {
        return print_dry_run_findings(None, output);
    };

    let verdict = link::check_dry_run(&plan.link, store, &variables)?;
    let findings = DryRunFindings {
        verdict,
        refusal: proof.predict_error(&variables),
        gaps: plan.find_warnings(&variables),
    };
    print_dry_run_findings(Some(&findings), output)
}

fn setup_options(arguments: &Setup) -> SetupOptions {
    let link = LinkOptions {
        environment: arguments.environment.clone(),
        directories: arguments.directories.clone(),
        users: arguments.users.clone(),
        writers: arguments.writers.clone(),
        removed_users: arguments.removed_users.clone(),
        tools: arguments.tools.clone(),
        removed_tools: arguments.removed_tools.clone(),
        pools: arguments.pools.clone(),
        cache_config: arguments.cache_config,
        no_cache_config: arguments.no_cache_config,
        keep_config_cache: arguments.keep_config_cache,
        cache_file: None,
        no_restart: arguments.no_restart,
        no_children: false,
        force: false,
    };
    let choices = [&arguments.secret, &arguments.plain, &arguments.except];

    SetupOptions {
        directory: arguments.directory.clone(),
        link,
        framework: arguments.framework,
        files: arguments.files.clone(),
        reader: arguments.reader,
        app_env: arguments.app_env.clone(),
        chooses_variables: choices.iter().any(|names| !names.is_empty()),
        takes_descriptions: arguments.descriptions,
        replace: arguments.replace,
        no_check: arguments.no_check,
        allow_changes: arguments.allow_changes,
    }
}

/// Returns the facts that the plan needs: the unix user of this host's server, the stored `APP_ENV`, and whether the
/// environment is empty.
async fn read_store_state(client: &Client, store: &StoreAccess, name: &Name) -> Result<StoreState, Failure> {
    let newest_revision = 0;
    let (is_empty, variables) = match client.variables(name, newest_revision).await {
        Ok(variables) => (variables.is_empty(), variables),
        Err(error) if error.kind == ErrorKind::NotFound => (true, Default::default()),
        // A denial is no error yet. Linking later gets this host the right to read the environment, or says how to get
        // it. Until then, the environment is assumed to have variables.
        Err(error) if error.kind == ErrorKind::Denied => (false, Default::default()),
        Err(error) => return Err(error.into()),
    };

    let web_users = link::find_web_users(store).await;
    Ok(StoreState {
        web_users: web_users.iter().map(|user| user.uid).collect(),
        user: store
            .host_server()
            .await
            .and_then(|server| owner_of(&server.paths.lock())),
        app_env: match variables.get(APP_ENV) {
            Some(Stored::Plain(text)) => text.as_literal().map(String::from),
            _ => None,
        },
        is_empty,
    })
}

async fn prepare_site_import(
    client: &Client,
    connection: &Connection,
    arguments: &Setup,
    plan: &SetupPlan,
    output: &Output,
) -> Result<PreparedImport, Failure> {
    let import = ImportVariables {
        environment: arguments.environment.clone(),
        path: Some(plan.application.clone()),
        app_env: plan.app_env.clone(),
        reader: plan.site.reader(),
        secret: arguments.secret.clone(),
        plain: arguments.plain.clone(),
        except: arguments.except.clone(),
        overwrite: false,
        before_restore: false,
        descriptions: arguments.descriptions,
        documents: Vec::new(),
        no_documents: true,
        writing: Writing::default(),
    };
    let chosen = plan.site.sources().files;

    let prepared = import::prepare_import(client, connection, &import, &plan.reader, &chosen, output).await?;
    if prepared.request.variables.is_empty() {
        return Err(plan.nothing_to_import_error().into());
    }
    Ok(prepared)
}

/// Fails if the store would deny the import. Otherwise the site's record would say that an import has begun, and the
/// next run would try it again, even after a member has imported the files.
async fn check_may_import(client: &Client, plan: &SetupPlan, import: &PreparedImport) -> Result<(), Failure> {
    // The preview of an import needs only the permission to read, unlike that of an ordinary write.
    let request = WriteVariablesRequest {
        environment: plan.site.environment.clone(),
        variables: Vec::from_iter(import.request.variables.first().cloned()),
        create: import.request.create,
        dry_run: true,
        ..Default::default()
    };
    match client.write_variables(request, "").await {
        Err(error) if error.kind == ErrorKind::Denied => Err(error.into()),
        // One variable alone may be invalid, and the preview of the whole import has passed.
        _ => Ok(()),
    }
}

/// Sends the import to the store, and returns what becomes of each variable.
async fn write_import(
    client: &Client,
    plan: &SetupPlan,
    import: &PreparedImport,
    dry_run: bool,
) -> Result<Vec<VariableResult>, Failure> {
    let request = WriteVariablesRequest {
        environment: plan.site.environment.clone(),
        dry_run,
        ..import.request.clone()
    };
    let comment = format!("Move {}", plan.site.root.display());
    Ok(client.write_variables(request, &comment).await?.results)
}
