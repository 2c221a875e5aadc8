//! The flags for local hooks and for the delivery of notifications by this member.

use std::path::PathBuf;

use cfgstore_common::duration;
use cfgstore_notify::AllowedTargets;
use cfgstore_server::{Config, DEFAULT_SECRETS_DIR};
use cfgstore_server_base::start_error::StartError;
use clap::Args;

use super::values::Switch;
use crate::hooks::{Hook, MAX_HOOKS};

#[derive(Debug, Args)]
pub(super) struct NotificationFlags {
    /// Run a local command when keys with this prefix change. It receives the changes as JSON on standard
    /// input. May be repeated
    ///
    /// Its environment has `CFGSTORE_PREFIX`, `CFGSTORE_REVISION`, `CFGSTORE_CHANGES` (their number) and
    /// `CFGSTORE_MISSED`. Up to 64 KiB of its output are logged. Runs of the same hook never overlap. A hook starts
    /// with the next change, and saves its position under hooks/ in the data directory. Hooks also work with etcd, and
    /// are not told the author of a change.
    #[arg(long, value_name = "PREFIX=COMMAND ARG…", action = clap::ArgAction::Append)]
    on_change: Vec<String>,
    /// Also run each --on-change command once at startup, as soon as the store responds, with no changes and with
    /// `missed` set
    #[arg(long, switch = false)]
    on_change_at_start: bool,
    /// Time after which an --on-change command is killed
    #[arg(long, default_value = "60s", value_name = "TIME")]
    on_change_timeout: String,
    /// Directory in which notification rules find secrets, as file:PATH
    #[arg(long, default_value = DEFAULT_SECRETS_DIR, value_name = "DIR")]
    notify_secrets_dir: PathBuf,
    /// Send notifications only to these names, addresses and networks, such as
    /// hooks.slack.com:443,*.example.com,10.1.0.0/16, or to "none" [default: any target]
    ///
    /// `*.example.com` does not cover example.com itself. Write IPv6 as `[fd00::/8]`. A URL with a name needs an
    /// entry for the name, and also one for its address if that is loopback, private, link-local or otherwise
    /// special. The list is checked when a rule is set and at each delivery; a refused delivery is retried. An empty
    /// value in the environment or a file counts as absent.
    #[arg(long, value_name = "HOST[:PORT],…")]
    notify_allowed_targets: Option<AllowedTargets>,
    /// How long a notification is retried before it becomes a dead letter
    #[arg(long, default_value = "24h", value_name = "TIME")]
    notify_give_up_after: String,
}

fn refuse(setting: &'static str) -> impl Fn(String) -> StartError {
    move |reason| StartError::Config { setting, reason }
}

impl NotificationFlags {
    /// The commands to run when keys change.
    pub fn hooks(&self) -> Result<Vec<Hook>, StartError> {
        let timeout = duration::parse(&self.on_change_timeout).map_err(refuse("--on-change-timeout"))?;
        let given = self.on_change.iter().filter(|text| !text.is_empty());
        let hooks: Result<Vec<Hook>, String> = given.map(|text| Hook::parse(text, timeout)).collect();
        let mut hooks = hooks.map_err(refuse("--on-change"))?;
        for hook in &mut hooks {
            hook.runs_at_start = self.on_change_at_start;
        }
        if hooks.len() > MAX_HOOKS {
            let reason = format!("is given {} times, {MAX_HOOKS} are allowed", hooks.len());
            return Err(refuse("--on-change")(reason));
        }
        Ok(hooks)
    }

    /// Applies the notification flags to a member's settings.
    pub fn set(&self, config: &mut Config) -> Result<(), StartError> {
        config.notify_secrets_dir = self.notify_secrets_dir.clone();
        config.notify_allowed_targets = self.notify_allowed_targets.clone().unwrap_or_default();
        config.notify_give_up_after =
            duration::parse(&self.notify_give_up_after).map_err(refuse("--notify-give-up-after"))?;
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use clap::Parser;

    use super::*;

    #[derive(Parser)]
    struct TestCommand {
        #[command(flatten)]
        flags: NotificationFlags,
    }

    fn flags(arguments: &[&str]) -> NotificationFlags {
        TestCommand::parse_from([&["cfgstored"], arguments].concat()).flags
    }

    #[test]
    fn hooks_are_parsed_and_limited() {
        let parsed = flags(&[
            "--on-change",
            "a/=x y",
            "--on-change",
            "b=z",
            "--on-change-timeout",
            "5s",
        ]);
        let hooks = parsed.hooks().unwrap();
        assert_eq!(hooks.len(), 2);
        assert_eq!(
            (hooks[0].prefix.as_str(), hooks[0].timeout),
            ("a/", Duration::from_secs(5))
        );
        let many = vec!["--on-change=a=b"; MAX_HOOKS + 1];
        for (arguments, flag) in [
            (&["--on-change", "a"][..], "--on-change:"),
            (&["--on-change-timeout", "x"][..], "--on-change-timeout"),
            (&many[..], "--on-change"),
        ] {
            let error = flags(arguments).hooks().unwrap_err().to_string();
            assert!(error.contains(flag.trim_end_matches(':')), "{error}");
        }
    }

    #[test]
    fn notification_flags_are_applied_to_the_config() {
        let mut config = Config::new("/d");
        flags(&["--notify-give-up-after", "1h", "--notify-secrets-dir", "/s"])
            .set(&mut config)
            .unwrap();
        assert_eq!(config.notify_give_up_after, Duration::from_secs(3600));
        assert_eq!(config.notify_secrets_dir, PathBuf::from("/s"));
        flags(&["--notify-give-up-after", "soon"])
            .set(&mut config)
            .unwrap_err();
    }
}
