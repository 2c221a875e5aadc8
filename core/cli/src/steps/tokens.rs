//! Creates the tokens with which machines join and people log in, and reads one from the user.

use std::io::{self, IsTerminal};

use cfgstore_client::{Client, Secret, cause};
use cfgstore_join::{Kind, Token, pb};
use cfgstore_store::{READ_ONLY_VARIABLES, ROOT};

use crate::failure::Failure;
use crate::input::Input;
use crate::sys;

/// Creates a token. A member of version 0.6.0 lets every host change variables, so a token that has more rights than
/// the request asks for is revoked again.
pub async fn create_token(
    client: &Client,
    request: &pb::CreateTokenRequest,
) -> Result<pb::CreatedToken, Failure> {
    let created = client.create_token(request).await?;
    let info = created.info.clone().unwrap_or_default();
    let is_decided = request.write_variables
        || info
            .roles
            .iter()
            .any(|role| role == READ_ONLY_VARIABLES || role == ROOT);
    if request.kind != Kind::Host.name() || is_decided {
        return Ok(created);
    }

    client
        .revoke_token(&pb::RevokeTokenRequest { id: info.id })
        .await?;
    let message = cause!("the member is too old to keep a host from changing variables");
    Err(Failure::invalid(message.hint(
        "upgrade all members first, or run `cfgctl token create host --write-variables`",
    )))
}

/// Reads a token from an argument, which may be a literal, `@file` or `-`. Without one, this asks at a terminal, and
/// otherwise reads standard input.
pub fn read_token(argument: Option<&Secret>) -> Result<Token, Failure> {
    let argument = argument.map_or("-", Secret::expose);
    let bytes = if argument == "-" && io::stdin().is_terminal() {
        ask_for_token()
    } else {
        Input::from_argument(argument.as_ref())?.bytes
    };

    if argument == "-" && bytes.trim_ascii().is_empty() {
        let hint =
            "paste one from `cfgctl token create` at a terminal, pipe it in, or name its file as @FILE";
        return Err(Failure::invalid(cause!("no token was given").hint(hint)));
    }
    Ok(Token::parse(&bytes)?)
}

/// Reads one line from the terminal without showing it. An empty or unreadable line gives no bytes.
fn ask_for_token() -> Vec<u8> {
    let line = sys::without_echo(|| {
        eprint!("Token: ");
        Secret::read_line(io::stdin())
    });
    line.map(|token| token.expose().into()).unwrap_or_default()
}
