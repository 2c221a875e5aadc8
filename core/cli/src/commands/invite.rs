//! `cfgctl invite` creates, lists and revokes invitations. An invitation is a link to the web console that works once,
//! and makes its recipient a user with a role.

use cfgstore_client::Client;
use cfgstore_join::pb;
use serde_json::{Value, json};

use crate::arguments::InviteCommand;
use crate::failure::Failure;
use crate::output::Output;
use crate::time::utc;

pub async fn run(client: &Client, command: InviteCommand, output: &mut Output) -> Result<(), Failure> {
    match command {
        InviteCommand::Create {
            name,
            scope,
            role,
            ttl,
            url,
        } => {
            let request = pb::CreateInvitationRequest {
                user: name,
                role,
                scope,
                ttl_secs: ttl,
                console_url: url.unwrap_or_default(),
            };
            create(client, &request, output).await
        }
        InviteCommand::List => {
            let response = client.invitations(&pb::ListInvitationsRequest {}).await?;
            let rows = response.invitations.into_iter().map(field_values);
            if output.is_json() {
                return Ok(output.json(&json!({ "invitations": Value::from_iter(rows.map(to_json)) }))?);
            }
            let titles = FIELD_NAMES.map(|field| field.to_uppercase().replace('_', " "));
            Ok(output.table("", [titles].into_iter().chain(rows))?)
        }
        InviteCommand::Revoke { name } => {
            let request = pb::RevokeInvitationRequest { user: name };
            let user = client.revoke_invitation(&request).await?.user;
            output.print(
                format!("Revoked the invitation for {user}."),
                json!({ "revoked": user }),
            )
        }
    }
}

/// Creates an invitation. Only its link goes to standard output, so that a script can take it.
async fn create(
    client: &Client,
    request: &pb::CreateInvitationRequest,
    output: &mut Output,
) -> Result<(), Failure> {
    let created = client.create_invitation(request).await?;
    let fields = field_values(created.invitation.unwrap_or_default());
    let [user, role, scope, .., expires] = fields.clone();

    let mut json = to_json(fields);
    json["link"] = json!(created.link);
    json["warnings"] = json!(created.warnings);
    output.print(created.link, json)?;

    if !output.is_json() {
        output.warn(&format!(
            "send this link only to {user}, who becomes {role} of {scope}; it works once, until {expires}"
        ));
        for warning in &created.warnings {
            output.warn(&format!("warning: {warning}"));
        }
    }
    Ok(())
}

/// The names of an invitation's fields in JSON, and in upper case the titles of the table.
const FIELD_NAMES: [&str; 6] = ["user", "role", "scope", "state", "invited_by", "expires"];

/// Returns the values for [`FIELD_NAMES`], in that order.
fn field_values(invitation: pb::Invitation) -> [String; 6] {
    let expires = utc(invitation.expires.cast_signed().saturating_mul(1_000));
    [
        invitation.user,
        invitation.role,
        invitation.scope,
        invitation.state,
        invitation.invited_by,
        expires,
    ]
}

fn to_json(fields: [String; 6]) -> Value {
    FIELD_NAMES.into_iter().zip(fields).collect()
}
