//! `cfgctl env setup`: moves a site's variables from its dotenv files into the store.
//!
//! The command shows a plan, imports the files, proves that the application gets the same configuration from the store,
//! and links the site's directory. Only that last step changes what the site gets. `cfgstore_site::setup` makes the
//! decisions, and this file adds what needs the command's connection.

use cfgstore_client::environment::{Name, Stored};
use cfgstore_client::environments::{VariableResult, WriteVariablesRequest};
use cfgstore_client::{Client, ErrorKind};
use cfgstore_import::APP_ENV;
use cfgstore_site::access::owner_of;
use cfgstore_site::host_server::StoreAccess;
use cfgstore_site::link::{
    LinkOptions, LinksFile, NewLinks, check_dry_run, find_host_overrides, find_lost_keys, find_web_users,
    read_environment,
};
use cfgstore_site::setup::{Proof, ProvenSite, SetupOptions, SetupPlan, StoreState};

use super::access::warn_of_inherited_grants;
use super::import::{PreparedImport, prepare_import, print_descriptions, store_descriptions};
use super::links::read_with_grant;
use crate::arguments::Connection;
use crate::arguments::env::{ImportVariables, Setup, Writing};
use crate::failure::Failure;
use crate::output::Output;
use crate::print::env::links::report_refusal;
use crate::print::env::setup::{
    DryRunFindings, MoveOutcome, print_dry_run_findings, print_move_outcome, print_plan,
};
use crate::print::warnings;
use crate::steps::siblings;
use crate::{clients, question};

pub async fn run(connection: &Connection, arguments: &Setup, output: &mut Output) -> Result<(), Failure> {
    let planned = plan(connection, arguments, output).await?;
    let shared_data = find_shared_data(&planned).await;
    warnings(&shared_data);
    if arguments.dry_run {
        return report_dry_run(&planned, output);
    }
    // A site that has its link already shares nothing new.
    siblings::refuse_shared_data(&shared_data, arguments.yes || planned.plan.is_repeated())?;
    question::require_confirmation_unless(arguments.yes, "Move the application?")?;

    import(&planned, output).await?;
    let proven = prove(connection, &planned, output).await?;
    let outcome = link(&planned, proven, output).await?;
    print_move_outcome(&planned.plan, &outcome, output)
}

/// A move that has been shown to the user, and has not changed anything yet.
struct PlannedMove {
    client: Client,
    store: StoreAccess,
    plan: SetupPlan,
    /// `None` if the environment has its variables already.
    import: Option<PreparedImport>,
    /// What the import will make of each variable.
    preview: Vec<VariableResult>,
    proof: Proof,
}

/// Examines the site and the store, and prints the plan.
async fn plan(
    connection: &Connection,
    arguments: &Setup,
    output: &mut Output,
) -> Result<PlannedMove, Failure> {
    // Taking the lock tests the permission, so that a user who cannot write the links learns that before the plan.
    if !arguments.dry_run {
        LinksFile::lock()?;
    }
    let name = &arguments.environment;
    let client = clients::connect(connection)?;
    let store = clients::store_access(connection);
    let store_state = read_store_state(&client, &store, name).await?;
    let plan = SetupPlan::new(setup_options(arguments), &store_state, store.timeout)?;

    let mut import = None;
    let mut preview = Vec::new();
    if plan.needs_import()? {
        let prepared = prepare_site_import(&client, connection, arguments, &plan, output).await?;
        let dry_run = true;
        preview = write_import(&client, &plan, &prepared, dry_run).await?;
        if !arguments.dry_run {
            check_may_import(&client, &plan, &prepared).await?;
        }
        import = Some(prepared);
    }
    let proof = Proof::prepare(&plan)?;

    print_plan(&plan, &preview, &proof.users(), output)?;
    warnings(plan.check_other_sites().as_slice());
    warnings(&find_lost_keys(&plan.link, &store).await?);
    warnings(find_host_overrides(client.options(), name).as_slice());
    if let Some(import) = &import {
        print_descriptions(&import.comments, &preview, output)?;
        warnings(&import.warnings);
    }
    Ok(PlannedMove {
        client,
        store,
        plan,
        import,
        preview,
        proof,
    })
}

/// Returns the warnings about a database or Redis that the site shares with another environment of its application.
async fn find_shared_data(planned: &PlannedMove) -> Vec<String> {
    let PlannedMove {
        client, plan, store, ..
    } = planned;
    let mut imported = None;
    if planned.import.is_some() {
        imported = Some(plan.imported_values(&planned.preview).values);
    }
    siblings::shared_data_of_site(client, store.options.as_ref(), &plan.link.environment, imported).await
}

/// Stores the files' variables, unless the environment has its own already.
async fn import(planned: &PlannedMove, output: &mut Output) -> Result<(), Failure> {
    let PlannedMove { client, plan, .. } = planned;
    let Some(import) = &planned.import else {
        return Ok(());
    };

    plan.record_import_started()?;
    let dry_run = false;
    write_import(client, plan, import, dry_run).await?;

    // The move does not depend on the descriptions, so their failure is only a warning.
    let name = &plan.link.environment;
    let described = store_descriptions(client, name, &import.comments, &planned.preview, output).await;
    warnings(described.as_ref().err().map(Failure::message).as_slice());
    warn_of_inherited_grants(client, name).await;
    Ok(())
}

/// Tries the application with the variables that the link would give it.
async fn prove<'a>(
    connection: &Connection,
    planned: &'a PlannedMove,
    output: &mut Output,
) -> Result<ProvenSite<'a>, Failure> {
    let PlannedMove { plan, proof, .. } = planned;
    let links = NewLinks::plan_for_setup(&plan.link, clients::store_access(connection))?;
    let stored = read_with_grant(connection, &plan.link.environment, output).await?;

    let proven = ProvenSite::prove(plan, proof, links, &stored).await;
    proven.map_err(|refused| report_refusal(refused, output))
}

/// Writes the links, and finds out what is left to do.
async fn link(
    planned: &PlannedMove,
    proven: ProvenSite<'_>,
    output: &mut Output,
) -> Result<MoveOutcome, Failure> {
    let PlannedMove { client, plan, .. } = planned;
    let site = proven
        .link()
        .await
        .map_err(|refused| report_refusal(refused, output))?;

    let has_secrets = planned.preview.iter().any(|variable| variable.secret);
    Ok(MoveOutcome {
        next_steps: plan.next_steps(
            client.options(),
            &site.links.all,
            has_secrets,
            site.has_lines_to_clean,
        ),
        site,
    })
}

/// Ends a dry run. It prints the problems that can be found without asking PHP or running the application.
fn report_dry_run(planned: &PlannedMove, output: &mut Output) -> Result<(), Failure> {
    let PlannedMove { plan, store, .. } = planned;
    let variables = if plan.site.is_importing {
        Some(plan.imported_values(&planned.preview))
    } else {
        // A failed read is ignored. This host may still lack its *grant*, the right to decrypt the environment, which
        // only a real run creates.
        (store.options.clone()).and_then(|options| read_environment(options, &plan.link.environment).ok())
    };
    let Some(variables) = variables else {
        return print_dry_run_findings(None, output);
    };

    let findings = DryRunFindings {
        verdict: check_dry_run(&plan.link, store, &variables)?,
        mismatch: planned.proof.predict_mismatch(plan, &variables),
        warnings: plan.find_warnings(&variables),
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

    let web_users = find_web_users(store).await;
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

    let prepared = prepare_import(client, connection, &import, &plan.reader, &chosen, output).await?;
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
