//! `cfgctl service` registers and finds the instances of services.
//!
//! An instance is registered with the agent (the server process) on its own host, which runs its health checks and
//! writes it to a key. Any client can find instances by reading those keys from the members, which are the cluster's
//! servers.

mod registration;
mod stored;
mod text;
mod wording;

use std::hash::{BuildHasher, RandomState};

use cfgstore_client::services::{Choice, Instance, Query, ServiceChange};
use cfgstore_client::{Address, Client, Error};
use cfgstore_common::printable;
use serde_json::json;

use crate::arguments::{Connection, Find, ServiceCommand};
use crate::failure::{Failure, is_outage};
use crate::output::Output;
use crate::stderr;

pub async fn run(
    connection: &Connection,
    command: ServiceCommand,
    output: &mut Output,
) -> Result<(), Failure> {
    // The commands that change an instance yield the agent's answer, and the words for their success.
    let (change, success_text) = match command {
        ServiceCommand::List => return list(&crate::clients::connect(connection)?, output).await,
        ServiceCommand::Find(arguments) => return find(connection, arguments, output).await,
        ServiceCommand::Local => {
            return list_local_instances(&connect_to_agent(connection, ConnectPurpose::Other)?, output).await;
        }

        ServiceCommand::Register(arguments) => {
            let registration = registration::parse(*arguments)?;
            let client = connect_to_agent(connection, ConnectPurpose::Registration)?;
            let change = client.register_service(&registration).await;
            if change.is_ok() && registration.checks.is_empty() && !output.is_json() {
                output.warn(wording::INSTANCE_HAS_NO_CHECK);
            }
            (change, "is registered")
        }
        ServiceCommand::Deregister { id } => {
            let client = connect_to_agent(connection, ConnectPurpose::Other)?;
            (client.deregister_service(&id).await, "is deregistered")
        }
        ServiceCommand::Heartbeat {
            id,
            status,
            check,
            note,
        } => {
            let client = connect_to_agent(connection, ConnectPurpose::Other)?;
            let change = client.service_heartbeat(&id, &check, status, &note).await;
            (change, "has sent a heartbeat")
        }
        ServiceCommand::Maintain { id, reason, off } => {
            let client = connect_to_agent(connection, ConnectPurpose::Other)?;
            let success_text = if off {
                "is out of maintenance"
            } else {
                "is in maintenance"
            };
            // A reason begins the maintenance, and `None` ends it.
            let change = client.maintain_service(&id, (!off).then_some(&reason)).await;
            (change, success_text)
        }
    };
    print_change(&change?, success_text, output)
}

/// The purpose of a connection to the agent.
#[derive(PartialEq)]
enum ConnectPurpose {
    Registration,
    Other,
}

/// Connects to the server of this host. If the endpoints name members, that is this host's agent for those members.
///
/// Only a registration starts that agent, because the other commands would leave one behind that has nothing to do.
fn connect_to_agent(connection: &Connection, purpose: ConnectPurpose) -> Result<Client, Failure> {
    let mut options = crate::clients::client_options(connection, !connection.no_start)?;
    if let Address::Members(members) = options.address {
        options.address = Address::Agent(members);
        options.autostart &= purpose == ConnectPurpose::Registration;
        if !options.autostart && crate::clients::has_never_run(&options) {
            return Err(Failure::unreachable(wording::agent_has_never_run()));
        }
    }
    Ok(Client::new(options)?)
}

/// Prints the result of a change. `success_text` completes the sentence "instance ID …". A change is pending if the
/// agent has recorded it, but has not written it to the store yet. That is a success, because the agent retries by
/// itself.
fn print_change(change: &ServiceChange, success_text: &str, output: &mut Output) -> Result<(), Failure> {
    let pending = Some(&change.pending).filter(|reason| !reason.is_empty());
    let text = format!("instance {} {success_text}", printable(&change.id));
    output.print(text, json!({ "id": change.id, "pending": pending }))?;
    if let Some(reason) = pending
        && !output.is_json()
    {
        output.warn(&wording::change_is_pending(reason));
    }
    Ok(())
}

async fn list(client: &Client, output: &mut Output) -> Result<(), Failure> {
    let services = stored::summarize_services(client).await?;
    if output.is_json() {
        output.json(&json!({ "services": services }))?;
    } else if services.is_empty() {
        stderr::say(&wording::no_services());
    } else {
        text::print_services(&services, output)?;
    }
    Ok(())
}

async fn list_local_instances(client: &Client, output: &mut Output) -> Result<(), Failure> {
    let local = client.local_services().await?;
    if output.is_json() {
        output.json(&json!({ "instances": local.instances, "datacenters": local.datacenters }))?;
    } else if local.instances.is_empty() {
        stderr::say(&wording::no_local_instances());
    } else {
        text::print_checks(&local.instances, output)?;
    }
    Ok(())
}

async fn find(connection: &Connection, arguments: Find, output: &mut Output) -> Result<(), Failure> {
    let query = Query {
        name: arguments.name,
        tags: arguments.tags,
        all: arguments.all,
        datacenter: arguments.datacenter,
        fallback: arguments.fallback,
    };
    if arguments.watch {
        return watch(&crate::clients::connect(connection)?, &query, output).await;
    }

    // Only the agent can ask other datacenters.
    let found = if query.datacenter.is_empty() && !query.fallback {
        find_in_this_datacenter(&crate::clients::connect(connection)?, &query, output).await?
    } else {
        let client = connect_to_agent(connection, ConnectPurpose::Other)?;
        client.find_service_by_agent(&query).await?
    };

    if arguments.one {
        // This gets a random number without a dependency: each `RandomState` has random keys, so even the hash of 0 is
        // random.
        let random = RandomState::new().hash_one(0);
        let chosen = Choice::of(&found).pick(random);
        let instance = &found[chosen.ok_or_else(|| wording::no_matching_instance(&query))?];
        return output.print(printable(&instance.endpoint()).into_owned(), json!(instance));
    }
    if found.is_empty() {
        return Err(wording::no_matching_instance(&query));
    }
    print_instances(&found, output)
}

/// Finds instances in this datacenter. During an outage of the members, it asks the agent for its last known answer, if
/// the client goes through an agent.
async fn find_in_this_datacenter(
    client: &Client,
    query: &Query,
    output: &mut Output,
) -> Result<Vec<Instance>, Error> {
    let error = match stored::ServiceInstances::read(client, &query.name).await {
        Ok(service) => return Ok(service.matching(query)),
        Err(error) => error,
    };
    if is_outage(&error)
        && !matches!(client.options().address, Address::Members(_))
        && let Ok(found) = client.find_service_by_agent(query).await
    {
        output.warn(&format!(
            "warning: this is the last known answer: {}",
            error.cause_first()
        ));
        return Ok(found);
    }
    Err(error)
}

/// Prints the matching instances, and again whenever they change.
async fn watch(client: &Client, query: &Query, output: &mut Output) -> Result<(), Failure> {
    let mut service = stored::ServiceInstances::read(client, &query.name).await?;
    loop {
        let shown = service.matching(query);
        print_instances(&shown, output)?;
        if !output.is_json() {
            output.line("")?;
        }
        while service.matching(query) == shown {
            service.apply_next_change(client).await?;
        }
    }
}

fn print_instances(instances: &[Instance], output: &mut Output) -> Result<(), Failure> {
    if output.is_json() {
        return Ok(output.json(&json!({ "instances": instances }))?);
    }
    Ok(text::print_instances(instances, output)?)
}
