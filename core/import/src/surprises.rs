//! Looks for signs that the imported files are not meant for their environment.
//!
//! A developer's `.env` in production would show secrets on error pages, or point the application to the wrong data.
//! The signs are the variables `APP_ENV` and `APP_DEBUG`, compared with the environment's name and its stored values.

use cfgstore_client::Error;
use cfgstore_client::environment::{Name, Stored};
use cfgstore_documents::Dialect;
use cfgstore_links::app_env::{APP_ENV, DEVELOPMENT_WORDS, PRODUCTION_WORDS};

use crate::{
    DOTENV_DUMP, DotenvFiles, DotenvLibrary, ResolvedVariable, Values, invalid_argument, precedence, wording,
};

impl DotenvFiles<'_> {
    /// Returns the environment's present `APP_ENV`, if that is plain text.
    pub fn stored_app_env(&self) -> Option<String> {
        match self.stored.get(APP_ENV)? {
            Stored::Plain(text) => text.as_literal().map(str::to_owned),
            Stored::Secret { .. } => None,
        }
    }

    /// Returns whether the `APP_ENV` is deliberate: it was given from outside the files, or the store has it already. A
    /// value from Symfony's dump, `.env.local.php`, does not count as given.
    pub fn is_app_env_deliberate(&self, app_env: &str) -> bool {
        self.given
            .get(APP_ENV)
            .is_some_and(|given| given.line.source != DOTENV_DUMP)
            || self.stored_app_env().as_deref() == Some(app_env)
    }

    /// Returns warnings, or fails if the files are probably the wrong ones. `has_production_file` says whether the
    /// application also has a dotenv file for production.
    pub fn check_target_environment(
        &self,
        environment: &Name,
        values: &Values,
        has_production_file: bool,
    ) -> Result<Vec<String>, Error> {
        let tool = self.choices.tool;
        let value_of = |name| values.get(name).map(ResolvedVariable::value).unwrap_or_default();
        let app_env = value_of(APP_ENV);
        let is_settled = self.is_app_env_deliberate(&app_env);
        let is_production = name_contains_word(environment, &PRODUCTION_WORDS);
        let mut warnings = Vec::new();

        // The files are for development, but the environment's name does not say so.
        if !is_settled
            && DEVELOPMENT_WORDS.contains(&&*app_env)
            && !name_contains_word(environment, &DEVELOPMENT_WORDS)
        {
            let message = wording::development_app_env(environment, &app_env, tool);
            // Symfony's committed .env says dev on every server.
            let is_symfony = DotenvLibrary::dialect(self.reader) == Dialect::Symfony;
            let is_default = is_symfony && values[APP_ENV].line.precedence <= precedence(".env");
            // For production, this is an error if there is any sign that the real `APP_ENV` is another one.
            if is_production && (is_default || self.stored.contains_key(APP_ENV) || has_production_file) {
                return Err(invalid_argument(message));
            }
            warnings.push(message.to_string());
        }

        // The files would replace the stored `APP_ENV` with another one.
        if !is_settled
            && !app_env.is_empty()
            && !self.choices.overwrite
            && let Some(stored) = self.stored_app_env()
        {
            return Err(invalid_argument(wording::other_app_env(
                environment,
                &app_env,
                &stored,
                tool,
            )));
        }

        let is_debug_on =
            ["1", "true", "(true)", "on", "yes"].contains(&&*value_of("APP_DEBUG").to_lowercase());
        if is_production && is_debug_on && !self.stored.contains_key("APP_DEBUG") {
            warnings.push(wording::debug_in_production(environment));
        }
        Ok(warnings)
    }
}

/// Returns whether one of the `words` is a part of an environment's name, as `prod` is of `shop/prod-eu`.
fn name_contains_word(environment: &Name, words: &[&str]) -> bool {
    let mut parts = environment.as_str().split(['/', '-', '_', '.']);
    parts.any(|part| words.contains(&part))
}
