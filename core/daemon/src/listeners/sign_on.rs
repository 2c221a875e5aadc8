//! The console's two calls for single sign-on, by which a person logs in at an OpenID Connect provider.
//!
//! The browser first asks where to log in, and later returns with the provider's code. The person then gets the roles
//! that `--oidc-role` gives to their groups, and a session on this member.

use cfgstore_console::read_json;
use cfgstore_host::grpc::Channel;
use cfgstore_oidc::{Callback, Error, Identity, Provider};
use cfgstore_server::{Context, Person, SignOn};
use serde_json::{Value, json};
use tonic::Status;
use tonic::body::Body;

const MAX_BODY_BYTES: usize = 16 << 10;
const MAX_GROUPS_SHOWN: usize = 20;

pub(crate) struct SingleSignOn {
    provider: Provider,
    /// Pairs of a group and a role.
    roles: Vec<(String, String)>,
    /// The server's part of a login, which turns a verified person into a session.
    logins: SignOn,
}

impl SingleSignOn {
    pub fn new(provider: Provider, roles: Vec<(String, String)>) -> SingleSignOn {
        let logins = SignOn::default();
        SingleSignOn {
            provider,
            roles,
            logins,
        }
    }

    /// Returns the data with which the browser begins a login at the provider.
    pub async fn start(&self) -> Result<Value, Status> {
        Ok(json!(self.provider.start().await.map_err(to_status)?))
    }

    /// Exchanges the provider's code for the token of a session.
    pub async fn finish(&self, ctx: &Context, channel: &Channel, body: &mut Body) -> Result<Value, Status> {
        let callback: Callback = serde_json::from_value(read_json(body, MAX_BODY_BYTES).await?)
            .map_err(|_| Status::invalid_argument("the request needs the texts code, nonce and verifier"))?;
        let code = callback.code.clone();
        // This future calls the provider only when `log_in` awaits it.
        let identify = async {
            let identity = self.provider.finish(callback).await.map_err(to_status)?;
            Ok(self.map_groups_to_roles(identity))
        };
        let session = self.logins.log_in(ctx, channel, &code, identify).await?;
        Ok(json!({ "token": session.token, "author": session.author }))
    }

    /// Maps the groups of a verified identity to roles, and prepares the refusal that is shown if there are none.
    fn map_groups_to_roles(&self, identity: Identity) -> Person {
        let groups = identity.groups.as_deref();
        let is_in = |group: &String| groups.is_some_and(|groups| groups.contains(group));
        let roles = self.roles.iter().filter(|(group, _)| is_in(group));

        // If no group has a role, the refusal quotes what the provider sent. An administrator needs the exact names,
        // which may have a slash or be ids.
        let found = match groups {
            None | Some([]) if self.provider.groups_claim() == "email" => {
                "no verified e-mail address".to_owned()
            }
            None => format!("no claim {:?}", self.provider.groups_claim()),
            Some(all) if all.len() > MAX_GROUPS_SHOWN => format!("{} groups", all.len()),
            Some(all) => format!("the groups {all:?}"),
        };
        Person {
            roles: roles.map(|(_, role)| role.clone()).collect(),
            without_roles: format!(
                "none of your groups has a role here; ask an administrator. The identity provider sent {found}."
            ),
            subject: identity.subject,
            name: identity.name,
        }
    }
}

fn to_status(error: Error) -> Status {
    match error {
        Error::Unavailable(_) => Status::unavailable(error.to_string()),
        Error::GroupOverage => Status::permission_denied(error.to_string()),
        Error::Refused(_) | Error::InvalidToken(_) => Status::unauthenticated(error.to_string()),
    }
}
