//! `cfgctl token` creates, lists, extends and revokes tokens. With a token, a machine joins a cluster or a person logs
//! in.

use cfgstore_client::{Client, Secret};
use cfgstore_join::{Token, now, pb};
use cfgstore_os::Machine;
use serde_json::{Value, json};

use crate::arguments::{CreateToken, TokenCommand};
use crate::failure::Failure;
use crate::output::Output;
use crate::print::rotation;
use crate::print::tokens::{creator_name, format_expiry, to_json};
use crate::steps::tokens::create_token;

pub async fn run(client: &Client, command: TokenCommand, output: &mut Output) -> Result<(), Failure> {
    match command {
        TokenCommand::Create(arguments) => create(client, arguments, output).await,
        TokenCommand::List => {
            let mut tokens = client.tokens(&pb::ListTokensRequest {}).await?.tokens;
            tokens.sort_by_key(|token| token.expires);
            if output.is_json() {
                return Ok(output.json(&json!({ "tokens": Value::from_iter(tokens.iter().map(to_json)) }))?);
            }
            let titles = ["ID", "FOR", "ROLES", "USES", "EXPIRES", "CREATOR"].map(str::to_owned);
            Ok(output.table("", [titles].into_iter().chain(tokens.iter().map(table_row)))?)
        }
        TokenCommand::Extend { id, ttl: ttl_secs } => {
            let id = parse_token_id(&id);
            let info = client
                .extend_token(&pb::ExtendTokenRequest { id, ttl_secs })
                .await?;
            let text = format!("The token {} expires at {}.", info.id, format_expiry(&info));
            output.print(text, to_json(&info))
        }
        TokenCommand::Revoke { id } => {
            let id = parse_token_id(&id);
            let revoked = client
                .revoke_token(&pb::RevokeTokenRequest { id: id.clone() })
                .await?;
            if !output.is_json() {
                crate::stderr::hint(
                    "its logins end, but hosts and containers' volumes that have used it keep their access; `cfgctl cluster remove NAME` removes a host",
                );
            }
            let rotation = revoked.rotation.unwrap_or_default();
            output.print(
                format!("Revoked the token {id}.{}", rotation::describe(&rotation)),
                json!({ "revoked": id, "rotation": rotation::to_json(&rotation) }),
            )
        }
    }
}

/// Returns the id of a token. The user may give either the id or the whole token.
fn parse_token_id(given: &Secret) -> String {
    Token::parse(given.expose().as_bytes()).map_or_else(|_| given.expose().to_owned(), |token| token.id())
}

async fn create(client: &Client, arguments: CreateToken, output: &mut Output) -> Result<(), Failure> {
    if arguments.read_only_variables && arguments.kind != "host" {
        return Err(Failure::invalid(
            "--read-only-variables is only for the token of a host",
        ));
    }

    let usage = how_to_use(&arguments);
    let request = pb::CreateTokenRequest {
        kind: arguments.kind,
        user: arguments.name.unwrap_or_default(),
        roles: arguments.roles,
        prefixes: arguments.prefixes,
        environments: arguments.environments,
        ttl_secs: arguments.ttl,
        uses: arguments.uses,
        reusable: arguments.reusable,
        forget_after_secs: arguments.forget_after,
        write_variables: arguments.write_variables,
    };
    let pb::CreatedToken { token, info } = create_token(client, &request).await?;

    let info = info.unwrap_or_default();
    let mut json = to_json(&info);
    json["token"] = token.clone().into();
    output.print(token, json)?;
    if !output.is_json() {
        output.warn(&format!(
            "token {} grants {} and expires at {}; {usage}",
            info.id,
            info.roles.join(", "),
            format_expiry(&info)
        ));
    }
    Ok(())
}

/// Says what to do with a new token. A reusable one is for automation. No command takes it as an argument, which
/// sudo would log.
fn how_to_use(arguments: &CreateToken) -> String {
    let machine = Machine::detect();
    let options = if arguments.kind == "member" {
        machine.join_options()
    } else {
        ""
    };
    match (arguments.kind.as_str(), arguments.reusable) {
        ("user", false) => "run `cfgctl login`, and paste it".to_owned(),
        ("user", true) => "set it as CFGSTORE_TOKEN".to_owned(),
        (_, false) => machine.adapt_hint(&format!(
            "run `sudo cfgctl join{options}` on the new machine, and paste it"
        )),
        (_, true) => "save it in a file, and name that in CFGSTORE_JOIN_TOKEN_FILE".to_owned(),
    }
}

fn table_row(token: &pb::TokenInfo) -> [String; 6] {
    // A maximum of 0 means that the uses are unlimited.
    let uses = match token.max_uses {
        0 => token.uses.to_string(),
        max => format!("{} of {max}", token.uses),
    };
    let expires = if token.expires <= now() {
        "expired".to_owned()
    } else {
        format_expiry(token)
    };
    [
        token.id.clone(),
        format!("{} {}", token.kind, token.user),
        token.roles.join(","),
        uses,
        expires,
        creator_name(token).to_owned(),
    ]
}
