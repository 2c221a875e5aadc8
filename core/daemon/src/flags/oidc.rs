//! The flags for single sign-on to the web console through an OpenID Connect (OIDC) provider.

use std::fs::File;
use std::path::{Path, PathBuf};

use cfgstore_client::Secret;
use cfgstore_oidc::{Provider, Settings, parse_secure_url};
use cfgstore_server_base::start_error::StartError;
use cfgstore_tls::{ClientSettings, Connector};
use clap::Args;

use super::values::{given, listed};
use crate::listeners::sign_on::SingleSignOn;

const ISSUER_FLAG: &str = "--oidc-issuer";
const REDIRECT_URL_FLAG: &str = "--oidc-redirect-url";
const ROLE_FLAG: &str = "--oidc-role";

#[derive(Debug, Default, PartialEq, Args)]
#[command(next_help_heading = "Single sign-on")]
pub(crate) struct OidcFlags {
    /// Issuer URL of the OpenID Connect provider for single sign-on (SSO) to the console
    ///
    /// It must match the provider's issuer exactly. Requests to it need https, except on loopback, and use no proxy or
    /// redirect. Its ID tokens must be unencrypted, and be signed with the RS or PS family, ES256, ES384 or `EdDSA`.
    #[arg(long, value_name = "URL")]
    oidc_issuer: Option<String>,
    /// The console's client id at the provider
    #[arg(long, value_name = "ID")]
    oidc_client_id: Option<String>,
    /// File with the client's secret, which is read at startup [default: none, for a public client]
    #[arg(long, value_name = "FILE")]
    oidc_client_secret_file: Option<PathBuf>,
    /// The console's public URL, as registered with the provider. Users must use this host and port. A load balancer
    /// needs no sticky sessions
    #[arg(long, value_name = "URL")]
    oidc_redirect_url: Option<String>,
    /// Grant a role to the users in a group. Repeat the option, or use semicolons. All other users are denied access
    ///
    /// A user who is no longer in any mapped group is denied at the next login, and loses the roles then. A role that
    /// does not exist is left out, with a warning in the log.
    #[arg(long, value_delimiter = ';', value_name = "GROUP=ROLE")]
    oidc_role: Vec<String>,
    /// The claim that contains the groups, as a list or one string. Use only a claim that users cannot edit [default:
    /// groups]
    ///
    /// If the ID token lacks it, the member asks the UserInfo endpoint. Use dot notation for a nested claim, as in
    /// `realm_access.roles`, and a final `.*` takes the keys of an object. With `email` or `sub`, a user's only group
    /// is their verified e-mail address or their subject. Other claims of the profile are never used.
    #[arg(long, value_name = "NAME")]
    oidc_groups_claim: Option<String>,
    /// Audiences that an ID token may have besides the client, such as the project's id at Zitadel
    #[arg(long, value_delimiter = ',', value_name = "IDS")]
    oidc_trusted_audience: Vec<String>,
    /// Scopes to request besides openid. Dex and Okta also need groups [default: profile,email]
    #[arg(long, value_name = "SCOPES")]
    oidc_scopes: Option<String>,
    /// Certificate authorities that sign the provider's certificate [default: those of the system]
    #[arg(long, value_name = "FILE")]
    oidc_ca_file: Option<PathBuf>,
}

impl OidcFlags {
    /// Returns whether any of the flags is given.
    pub fn is_set(&self) -> bool {
        *self != OidcFlags::default()
    }

    /// Checks the flags, reads their files, and sets up single sign-on. Returns `None` if none of the flags is given.
    pub fn build_single_sign_on(&self) -> Result<Option<SingleSignOn>, StartError> {
        if !self.is_set() {
            return Ok(None);
        }

        // `given` treats an empty value like a missing flag. `parse_secure_url` accepts only https, or http on loopback.
        let required = |flag, text| {
            given(text)
                .map(str::to_owned)
                .ok_or_else(|| missing_flag_error(flag))
        };
        let issuer = required(ISSUER_FLAG, &self.oidc_issuer)?;
        parse_secure_url(&issuer).map_err(|reason| StartError::config(ISSUER_FLAG, reason))?;
        if issuer.contains("/.well-known/") {
            return Err(StartError::config(ISSUER_FLAG, "must end before /.well-known/"));
        }

        let redirect_url = required(REDIRECT_URL_FLAG, &self.oidc_redirect_url)?;
        let parsed_url = parse_secure_url(&redirect_url)
            .map_err(|reason| StartError::config(REDIRECT_URL_FLAG, reason))?;
        if parsed_url.path() != "/" || parsed_url.query().or(parsed_url.fragment()).is_some() {
            let reason = "must be the console's address without a path, such as https://config.example.com/";
            return Err(StartError::config(REDIRECT_URL_FLAG, reason));
        }

        let tls = Connector::new(&ClientSettings {
            ca_file: self.oidc_ca_file.clone(),
            ..ClientSettings::default()
        });
        let scopes = self
            .oidc_scopes
            .as_deref()
            .unwrap_or("profile,email")
            .replace(',', " ");
        let provider = Provider::new(Settings {
            issuer,
            client_id: required("--oidc-client-id", &self.oidc_client_id)?,
            client_secret: self
                .oidc_client_secret_file
                .as_deref()
                .map(read_secret)
                .transpose()?,
            redirect_url,
            scopes: scopes.split_whitespace().map(str::to_owned).collect(),
            groups_claim: given(&self.oidc_groups_claim).unwrap_or("groups").to_owned(),
            trusted_audiences: listed(&self.oidc_trusted_audience),
            tls: tls.map_err(|error| StartError::config("--oidc-ca-file", error.to_string()))?,
        });
        let provider = provider.map_err(|error| StartError::config(ISSUER_FLAG, error.to_string()))?;
        Ok(Some(SingleSignOn::new(provider, self.parse_roles()?)))
    }

    /// Returns the pairs of a group and a role that `--oidc-role` names.
    fn parse_roles(&self) -> Result<Vec<(String, String)>, StartError> {
        let rules = listed(&self.oidc_role);
        if rules.is_empty() {
            return Err(missing_flag_error(ROLE_FLAG));
        }
        let parse = |rule: &String| {
            // Split at the last equals sign, because a group from LDAP contains some too: `cn=ops,dc=example=admin`
            // gives the role `admin`.
            let (group, role) = rule.rsplit_once('=').unwrap_or_default();
            if group.trim().is_empty() || role.trim().is_empty() {
                return Err(StartError::config(
                    ROLE_FLAG,
                    format!("{rule:?} is not GROUP=ROLE"),
                ));
            }
            Ok((group.trim().to_owned(), role.trim().to_owned()))
        };
        rules.iter().map(parse).collect()
    }
}

fn missing_flag_error(flag: &'static str) -> StartError {
    StartError::config(
        flag,
        "is required for single sign-on; add it, or remove all --oidc flags",
    )
}

fn read_secret(path: &Path) -> Result<String, StartError> {
    match File::open(path).and_then(Secret::read_line) {
        Ok(secret) => Ok(secret.expose().to_owned()),
        Err(error) => Err(StartError::config(
            "--oidc-client-secret-file",
            format!(
                "cannot read a secret from the first line of {}: {error}",
                path.display()
            ),
        )),
    }
}
