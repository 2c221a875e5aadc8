//! Helpers for commands that contact each endpoint separately.

use cfgstore_client::{Address, Client, cause};

use crate::arguments::Connection;
use crate::clients::connect_without_starting;
use crate::failure::Failure;
use crate::joined::JoinedHost;
use crate::output::Output;

/// An endpoint and a client that connects only to it.
pub struct Endpoint {
    pub name: String,
    pub client: Client,
}

/// Returns the endpoints from --endpoints or, with `cluster`, all started members.
pub async fn all(connection: &Connection, cluster: bool) -> Result<Vec<Endpoint>, Failure> {
    if !cluster {
        return connection
            .endpoints
            .split(',')
            .map(|name| one(connection, name.trim()))
            .collect();
    }
    let client = connect_without_starting(connection)?;
    let members = client.members().await?.members;
    let joined = JoinedHost::of(&client).await;
    let joined = joined.filter(|_| client.options().tls.cert_file.is_none());
    let connect = |url: &str| {
        let Some(JoinedHost { folder, .. }) = &joined else {
            return one(connection, url);
        };
        if !folder.has_node() {
            let message = cause!("the members require a certificate").hint("use sudo, or `cfgctl login`");
            return Err(Failure::invalid(message));
        }
        let mut options = client.options().clone();
        (options.address, options.tls) = (Address::parse(url)?, folder.tls());
        let (name, client) = (url.to_owned(), Client::new(options)?);
        Ok(Endpoint { name, client })
    };
    members
        .iter()
        .filter(|member| !member.client_urls.is_empty())
        .map(|member| connect(member.client_url(client.options())?))
        .collect()
}

fn one(connection: &Connection, name: &str) -> Result<Endpoint, Failure> {
    let client = connect_without_starting(&Connection {
        endpoints: name.to_owned(),
        ..connection.clone()
    })?;
    Ok(Endpoint {
        name: if name.is_empty() {
            "embedded".to_owned()
        } else {
            name.to_owned()
        },
        client,
    })
}

/// Collects failures. The last one becomes the command's result, and earlier ones are printed.
pub struct Failures(Option<Failure>);

impl Failures {
    pub fn new() -> Failures {
        Failures(None)
    }

    pub fn add(&mut self, failure: Failure, output: &Output) {
        if let Some(earlier) = self.0.replace(failure) {
            earlier.report(output.is_json());
        }
    }

    pub fn result(self) -> Result<(), Failure> {
        self.0.map_or(Ok(()), Err)
    }
}
