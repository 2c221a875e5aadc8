//! `cfgctl env setup`: plans, imports, proves and links. Only the last step changes what the site gets.

#[path = "../../../../site/src/application/layout.rs"]
mod layout;

#[path = "../../../../site/src/php/nginx.rs"]
mod nginx;

#[path = "../../../../site/src/setup/users.rs"]
mod users;

#[path = "../../../../site/src/setup/plan.rs"]
mod plan;

#[path = "../../../../site/src/setup/proof.rs"]
mod proof;

use std::cell::RefCell;
use std::path::{Path, PathBuf};

use cfgstore_client::environment::Stored;
use cfgstore_client::environments::{VariableResult, WriteVariablesRequest};
use cfgstore_client::variables::php::is_reserved;
use cfgstore_client::{Client, ErrorKind, cause};
use cfgstore_common::listed;
use cfgstore_import::APP_ENV;
use cfgstore_links::{CACHE_CONFIG, Links, dotenv, file, is_application};
use cfgstore_local::environment::Resolved;
use cfgstore_os::User;
use serde_json::json;

use super::access::warn_of_inheritance;
use super::import::{self, Prepared};
use super::links::{self, LinksFile};
use super::site::Site;
use super::write::check_older_readers;
use crate::arguments::Connection;
use crate::arguments::env::{Framework, ImportVariables, Setup, Writing};
use crate::failure::Failure;
use crate::output::Output;
use crate::time::seconds;
use crate::value::quoted;
use crate::views::host_server::HostServer;
use crate::views::links::{Examiner, running};
use crate::views::usage::HostUsage;
use crate::views::{check, siblings};
use crate::{clients, question};
use plan::{Plan, Store};
use proof::Proof;

pub async fn run(
    connection: &Connection,
    arguments: &Setup,
    examiner: Examiner,
    output: &mut Output,
) -> Result<(), Failure> {
    if !arguments.dry_run {
        LinksFile::lock()?;
    }
    let (client, name) = (&clients::connect(connection)?, &arguments.environment);
    let (is_empty, stored) = match client.variables(name, 0).await {
        // The link says how this host gets a grant.
        Err(error) if matches!(error.kind, ErrorKind::NotFound | ErrorKind::Denied) => {
            (error.kind == ErrorKind::NotFound, Default::default())
        }
        found => found.map(|it| (it.is_empty(), it))?,
    };
    let store = Store {
        user: HostServer::find(connection)
            .await
            .and_then(|it| users::owner(&it.paths.lock())),
        app_env: match stored.get(APP_ENV) {
            Some(Stored::Plain(text)) => text.as_literal().map(String::from),
            _ => None,
        },
    };
    let mut plan = Plan::new(arguments, &store, examiner, seconds(connection.timeout))?;
    plan.site.is_importing |= is_empty;
    let import = prepare_import(client, connection, arguments, &plan, output).await?;
    let write = async |it: &Prepared, dry_run| {
        let request = WriteVariablesRequest {
            environment: name.to_string(),
            dry_run,
            ..it.request.clone()
        };
        client
            .write_variables(request, &format!("Move {}", plan.site.root.display()))
            .await
    };
    let imported = match &import {
        Some(import) => write(import, true).await?.results,
        None => Vec::new(),
    };
    let proof = Proof::new(&plan, arguments, examiner)?;
    show(&plan, &imported, &proof.describe(), output)?;
    check::print(describe_other_sites(&plan).as_slice());
    if let Some(import) = &import {
        check::print(&import.warnings);
        check_older_readers(client, name, false).await?;
    }
    if arguments.dry_run {
        return Ok(());
    }
    question::confirm_unless(arguments.yes, "Move the application?")?;

    if let Some(import) = &import {
        LinksFile::lock().and_then(|_lock| plan.site.save())?;
        write(import, false).await?;
        warn_of_inheritance(client, name).await;
    }
    let (checked, gaps) = (RefCell::default(), RefCell::default());
    let prove = |variables: &Resolved| {
        checked.replace(proof.run(variables)?);
        gaps.replace([
            describe_unstored(&plan, variables),
            describe_empty(&plan, variables),
            describe_server_array(&plan, variables),
        ]);
        Site {
            is_importing: false,
            ..plan.site.clone()
        }
        .save()
    };
    let mut made = links::make(connection, &plan.link, examiner, Some(&prove), output).await?;
    if plan.link.cache_config
        && let Err(error) = plan.site.stamp(&plan.application)
    {
        made.warnings.push(format!(
            "the cache was not turned on: {error}; run `php artisan config:cache`"
        ));
    }
    made.warnings.extend(gaps.take().into_iter().flatten());
    made.warnings.extend(siblings::warnings(client, name).await);
    check::print(&made.warnings);
    let has_secrets = imported.iter().any(|it| it.secret);
    let mut steps = Vec::from_iter(
        made.exposures
            .iter()
            .map(|it| format!("Keep the sites private, and safe from changes: {it}")),
    );
    steps.extend(next_steps(client, arguments, &plan, &made.all, has_secrets));
    let numbered = String::from_iter(
        steps
            .iter()
            .zip(1..)
            .map(|(step, number)| format!("\n{number}. {step}")),
    );
    let (checked, next): (String, _) = (checked.take(), if steps.is_empty() { "" } else { "\n\nNext:" });
    output.print(
        format!(
            "\nLinked {} to {name}. {checked}{next}{numbered}",
            plan.site.root.display()
        ),
        json!({"linked": true, "checked": checked, "warnings": made.warnings, "next_steps": steps}),
    )
}

async fn prepare_import(
    client: &Client,
    connection: &Connection,
    arguments: &Setup,
    plan: &Plan,
    output: &Output,
) -> Result<Option<Prepared>, Failure> {
    let (site, application, name) = (&plan.site, &plan.application, &arguments.environment);
    if !site.is_importing {
        return match arguments.secret.is_empty() && arguments.plain.is_empty() && arguments.except.is_empty()
        {
            true => Ok(None),
            false => Err(Failure::invalid(
                cause!(
                    "{name} has its variables already, so --secret, --plain and --except would have no effect"
                )
                .hint("leave them out, and change a variable with `cfgctl env set`"),
            )),
        };
    }
    // The files of a linked site may have lost their values.
    if let Some(link) = plan
        .present
        .as_ref()
        .filter(|it| !it.is_of_everything() && site.has(it))
    {
        let present = link.environment();
        return Err(Failure::invalid(cause!("{name} has no variables, and the site does not run on its files").hint(format!(
            "first run `sudo cfgctl env export {present} --host-copy -o last.env` and `sudo cfgctl env import {name} last.env`"
        ))));
    }
    let without_dotenv = || {
        let message = cause!(
            "{} loads no dotenv file with variables, and {name} has none",
            application.display()
        );
        Failure::invalid(message.hint(site.framework.advice_without_dotenv(application)))
    };
    if site.files.is_empty() || arguments.files.is_empty() && site.framework.ignores_dotenv(application) {
        return Err(without_dotenv());
    }
    let import = ImportVariables {
        environment: name.clone(),
        path: Some(application.clone()),
        app_env: plan.app_env.clone(),
        reader: site.reader(),
        secret: arguments.secret.clone(),
        plain: arguments.plain.clone(),
        except: arguments.except.clone(),
        overwrite: false,
        documents: Vec::new(),
        no_documents: true,
        writing: Writing::default(),
    };
    let prepared = import::prepare(client, connection, &import, &site.sources().files, output).await?;
    if prepared.request.variables.is_empty() {
        Err(without_dotenv())
    } else {
        Ok(Some(prepared))
    }
}

fn show(plan: &Plan, imported: &[VariableResult], check: &str, output: &mut Output) -> Result<(), Failure> {
    let site = &plan.site;
    let names = |are_secret| {
        Vec::from_iter(
            imported
                .iter()
                .filter(|it| it.secret == are_secret)
                .map(|it| &*it.name),
        )
    };
    if output.is_json() {
        let users = Vec::from_iter(
            plan.users
                .iter()
                .map(|(uid, tasks)| json!({"name": User::name_of(*uid), "tasks": tasks})),
        );
        return Ok(output.json(&json!({
            "environment": site.environment, "framework": site.framework, "reader": site.reader, "files": site.real_files,
            "encrypted": names(true), "plain": names(false), "directories": site.directories, "users": users,
            "tools": plan.link.tools, "options": plan.options(), "check": check,
        }))?);
    }
    let paths = |all: &[PathBuf]| Vec::from_iter(all.iter().map(|it| it.display().to_string()));
    let lines = |words: Vec<&str>| Vec::from_iter(words.chunks(5).map(|it| it.join(" ")));
    let users = plan.users.iter().map(|(uid, tasks)| {
        format!(
            "{} ({})",
            User::name_of(*uid),
            Vec::from_iter(tasks.iter().cloned()).join(", ")
        )
    });
    let others = listed(plan.servers.left_out.iter().map(|it| it.name.clone()));
    let parts = [
        ("framework", vec![site.framework.name().to_owned()]),
        ("files", paths(&site.real_files)),
        ("encrypt", lines(names(true))),
        (
            "import",
            if site.is_importing {
                lines(names(false))
            } else {
                vec![format!("nothing, because {} has its variables", site.environment)]
            },
        ),
        ("link", paths(&site.directories)),
        (
            "users",
            users
                .chain(
                    (!plan.users.is_empty())
                        .then(|| "Add any other with --unix-user, or its commands will fail.".into()),
                )
                .collect(),
        ),
        (
            "left out",
            Vec::from_iter(
                (!others.is_empty())
                    .then(|| format!("{others}; if one serves this site, name it with --pool")),
            ),
        ),
        ("tools", plan.link.tools.clone()),
        ("options", lines(plan.options())),
        ("check", vec![check.to_owned()]),
    ];
    let rows = parts.into_iter().flat_map(|(mut title, lines)| {
        lines
            .into_iter()
            .map(move |it| [std::mem::take(&mut title).to_owned(), it])
    });
    Ok(output.table("", rows)?)
}

fn next_steps(
    client: &Client,
    arguments: &Setup,
    plan: &Plan,
    all: &Links,
    has_secrets: bool,
) -> Vec<String> {
    let (name, mut steps) = (&arguments.environment, Vec::new());
    if let Some(usage) = HostUsage::find(client.options(), &running(all)) {
        steps.extend(
            usage
                .lasting_findings(name, all.lines())
                .iter()
                .map(|it| format!("{}: {}.", it.message, it.next_step)),
        );
    }
    if plan.site.framework == Framework::Laravel && lacks_prefix(&plan.application) {
        steps.push(format!("The Composer package has no prefix, so its flags are off. Add this line to .env: CFGSTORE_PREFIX={}", name.prefix()));
    }
    if plan.site.framework == Framework::Laravel
        && !plan.site.is_importing
        && !plan.link.cache_config
        && !plan.link.keep_config_cache
        && !plan.site.declined.contains(CACHE_CONFIG)
    {
        steps.push(
            "If your deployments run config:cache or optimize, repeat this command with --cache-config."
                .into(),
        );
    }
    if plan.site.framework == Framework::Symfony && plan.site.is_importing {
        steps.push("A default that you change in git now arrives only with an import. Add that to your deployments, as in docs/symfony.md, and repeat this command with --unix-writer for their user.".into());
    }
    if plan.site.files.is_empty() && !is_application(&plan.application) {
        steps.push("The directory has no application yet. Repeat this command after the first deployment, for its users, tools and cache.".into());
    }
    if has_secrets {
        steps.push("Unless you have done so, run `sudo cfgctl env recovery-key recovery.key`, and move that file to your password manager.".into());
    }
    if !plan.site.files.is_empty() {
        let why = if plan.site.framework == Framework::Codeigniter {
            " Until then, CodeIgniter prefers them to a stored 0 or empty value."
        } else {
            ""
        };
        let directory = std::path::absolute(&arguments.directory).unwrap_or_default();
        steps.push(format!(
            "Remove the imported lines with `sudo cfgctl env clean {}`.{why}",
            quoted(directory.components().as_path())
        ));
    }
    steps
}

/// Two sites may share an environment on purpose, but a mistyped name would give away its secrets.
fn describe_other_sites(plan: &Plan) -> Option<String> {
    let (site, links) = (&plan.site, file::readable_links());
    let others = links
        .iter()
        .filter(|it| it.environment() == site.environment && !site.has(it));
    let directories = listed(others.map(|it| it.directory.display().to_string()));
    if directories.is_empty() || plan.is_repeated() {
        return None;
    }
    Some(format!(
        "{} already serves {directories}, whose secrets this site and its users get too; another application needs an environment of its own",
        site.environment
    ))
}

/// An environment may have got a few variables before the move, which then imports nothing.
fn describe_unstored(plan: &Plan, stored: &Resolved) -> Option<String> {
    let own = import::values_from(&plan.application, plan.app_env.as_ref(), &plan.site.sources())
        .filter(|_| !plan.site.is_importing)?;
    let names = listed(own.into_keys().filter(|it| {
        !stored.values.contains_key(it) && !is_reserved(it, &[]) && !it.starts_with("SYMFONY_DOTENV_")
    }));
    (!names.is_empty()).then(|| {
        format!(
            "{} lacks {names}, which stay in the files until you add them with `cfgctl env import`",
            plan.site.environment
        )
    })
}

/// `env copy` leaves the secrets empty, and Laravel answers no request without its key.
fn describe_empty(plan: &Plan, stored: &Resolved) -> Option<String> {
    let names = listed(
        stored
            .secrets
            .iter()
            .filter(|it| stored.values.get(*it).is_some_and(String::is_empty))
            .cloned(),
    );
    (!plan.site.is_importing && !names.is_empty()).then(|| {
        format!(
            "these secrets are empty, so the site may fail until you set them with `cfgctl env set`: {names}"
        )
    })
}

/// Bedrock's loader leaves `$_SERVER` alone, because plugins write that array to logs. A link fills it.
fn describe_server_array(plan: &Plan, stored: &Resolved) -> Option<String> {
    let entries = Vec::from_iter(stored.secrets.iter().map(|it| format!("$_SERVER['{it}']")));
    (plan.site.framework == Framework::Bedrock && !entries.is_empty()).then(|| {
        format!(
            "unlike Bedrock, a link also puts the secrets into $_SERVER, which some plugins log; to keep them out, add this line to config/application.php: unset({});",
            entries.join(", ")
        )
    })
}

fn lacks_prefix(application: &Path) -> bool {
    let own = dotenv::assignments(&application.join(".env"));
    let published = application.join("config/cfgstore.php");
    application.join("vendor/cfgstore/cfgstore").is_dir()
        && (!published.exists() || dotenv::text_of(&published).contains("env('CFGSTORE_PREFIX')"))
        && ["CFGSTORE_PREFIX", "CFGSTORE_LAYERS"]
            .iter()
            .all(|it| own.get(*it).is_none_or(String::is_empty))
}
