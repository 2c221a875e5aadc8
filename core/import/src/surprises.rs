//! Signs in the values that the files are not meant for an environment.

use cfgstore_client::environment::{Name, Stored};
use cfgstore_client::{Error, cause};
use cfgstore_documents::Dialect;
use cfgstore_links::app_env::{APP_ENV, DEVELOPMENT, PRODUCTION};

use crate::{DUMP, Reader, Reading, Seen, Values, invalid, precedence};

impl Reading<'_> {
    /// Returns the environment's present `APP_ENV`, if that is plain text.
    pub fn stored_app_env(&self) -> Option<String> {
        match self.stored.get(APP_ENV)? {
            Stored::Plain(text) => text.as_literal().map(str::to_owned),
            Stored::Secret { .. } => None,
        }
    }

    /// Returns whether somebody has chosen this `APP_ENV`, now or before.
    pub fn is_settled(&self, app_env: &str) -> bool {
        self.given.get(APP_ENV).is_some_and(|it| it.line.source != DUMP)
            || self.stored_app_env().as_deref() == Some(app_env)
    }

    /// Returns warnings, or fails if the files are probably the wrong ones.
    pub fn surprises(
        &self,
        environment: &Name,
        values: &Values,
        has_production_file: bool,
    ) -> Result<Vec<String>, Error> {
        let (tool, mut warnings) = (self.choices.tool, Vec::new());
        let value = |name| values.get(name).map(Seen::value).unwrap_or_default();
        let (app_env, is_symfony) = (value(APP_ENV), Reader::dialect(self.reader) == Dialect::Symfony);
        let is_named = |names: &[&str]| {
            environment
                .as_str()
                .split(['/', '-', '_', '.'])
                .any(|it| names.contains(&it))
        };
        let is_settled = self.is_settled(&app_env);
        if !is_settled && DEVELOPMENT.contains(&&*app_env) && !is_named(&DEVELOPMENT) {
            let cause = cause!(
                "the files give {environment} APP_ENV={app_env}, but the web server may set another one"
            )
            .hint(tool.hint(
                "name the one that the application runs with, as in --app-env prod",
                "enter the APP_ENV that the application runs with",
            ));
            // Symfony's committed .env says dev on every server.
            let is_default = is_symfony && values[APP_ENV].line.precedence <= precedence(".env");
            if is_named(&PRODUCTION)
                && (is_default || self.stored.contains_key(APP_ENV) || has_production_file)
            {
                return Err(invalid(cause));
            }
            warnings.push(cause.to_string());
        }
        if let Some(stored) = self
            .stored_app_env()
            .filter(|_| !is_settled && !app_env.is_empty() && !self.choices.overwrite)
        {
            let cause = cause!(
                "the files have APP_ENV={app_env} and {environment} has {stored}, so they may not be meant for it"
            );
            return Err(invalid(cause.hint(tool.hint(
                "if they are, add --app-env with the value to store",
                "if they are, enter the APP_ENV to store",
            ))));
        }
        if is_named(&PRODUCTION)
            && !self.stored.contains_key("APP_DEBUG")
            && ["1", "true", "(true)", "on", "yes"].contains(&&*value("APP_DEBUG").to_lowercase())
        {
            warnings.push(format!("APP_DEBUG is on, so error pages may show secrets; turn it off with `cfgctl env set {environment} APP_DEBUG=0`"));
        }
        Ok(warnings)
    }
}
