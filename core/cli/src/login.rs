//! Keeps the certificate of a login current.
//!
//! A login is a folder with a client certificate, which a cluster has issued in exchange for a user token. A person
//! saves one as a context with `cfgctl login`. A CI job sets `$CFGSTORE_TOKEN`, and its commands log in by themselves
//! in a temporary folder. Each renewal also fetches the cluster's present members and CAs.

mod wording;

use std::fs::{self, File};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::time::Duration;

use cfgstore_client::{Address, ClusterPin, Error, ErrorKind, Result};
use cfgstore_join::{IdentityFolder, Kind, Node, Token, enroll, is_past_half_lifetime};
use tokio::time::{sleep, timeout};

pub const TOKEN_VARIABLE: &str = "CFGSTORE_TOKEN";
/// How often a person's commands ask for new members and CAs.
const RENEWAL_INTERVAL: Duration = Duration::from_secs(300);
/// Replaces [`RENEWAL_INTERVAL`] while a long command runs, and for CI jobs, whose logins the cluster may forget after
/// a minute.
const SHORT_RENEWAL_INTERVAL: Duration = Duration::from_secs(20);

/// How long a command waits for its first login, at least.
const MIN_FIRST_LOGIN_TIMEOUT: Duration = Duration::from_secs(60);

#[derive(Clone)]
pub struct Login {
    pub folder: IdentityFolder,
    /// The name of the context, or `CFGSTORE_TOKEN`.
    pub name: String,
    /// Only a CI job keeps its token, with which it can log in again by itself.
    pub token: Option<Token>,
}

/// Returns a function that words an I/O error about `path`.
pub fn cannot_write(path: &Path) -> impl Fn(std::io::Error) -> Error {
    move |error| Error::new(ErrorKind::Internal, format!("cannot write {path:?}: {error}"))
}

/// Identifies a user token by all of its text, without revealing it.
pub fn token_digest(token: &Token) -> Result<String> {
    match token.kind {
        Kind::User => Ok(cfgstore_tls::fingerprint(token.expose().as_bytes())),
        _ => Err(wording::not_a_user_token()),
    }
}

/// Gets a user's certificate from a cluster, and saves it in `folder`. The cluster soon forgets an ephemeral login.
pub async fn enroll_user(
    cluster: &enroll::DiscoveredCluster,
    folder: &IdentityFolder,
    is_ephemeral: bool,
) -> Result<Node> {
    let requested = Node {
        kind: Kind::User,
        is_ephemeral,
        ..Node::default()
    };
    // A user has no ports that the cluster could check.
    let checks_ports = false;
    cluster
        .join(folder, requested, checks_ports, &Default::default())
        .await
}

/// Waits until no other command changes the login in `dir`. Dropping the file releases the lock.
pub async fn lock_login_dir(dir: &Path) -> Result<File> {
    let file = File::create(dir.join(".lock")).map_err(cannot_write(dir))?;
    while !cfgstore_os::try_lock(&file).map_err(cannot_write(dir))? {
        sleep(Duration::from_millis(20)).await;
    }
    Ok(file)
}

impl Login {
    /// Returns the login that all of this unix user's commands with the token share.
    pub fn from_token(text: &[u8]) -> Result<Login> {
        let token = Token::parse(text)?;
        let user = cfgstore_os::effective_user_id();
        let scratch_dir = Some(cfgstore_os::scratch_dir()).filter(|dir| dir.is_absolute());
        let mut dir = scratch_dir.unwrap_or_else(|| PathBuf::from("/tmp"));
        dir.push(format!("cfgctl-{user}-{}", token_digest(&token)?));

        // The directory will hold a private key, and another user could have created it first.
        let metadata = cfgstore_os::create_dirs(&dir, 0o700).and_then(|()| dir.symlink_metadata());
        let is_private = metadata.is_ok_and(|metadata| {
            metadata.is_dir() && metadata.uid() == user && metadata.mode() & 0o077 == 0
        });
        if !is_private {
            return Err(wording::directory_not_private(&dir));
        }

        Ok(Login {
            folder: IdentityFolder(dir),
            name: TOKEN_VARIABLE.to_owned(),
            token: Some(token),
        })
    }

    /// Renews the login if that is due, and returns its record, which has the members' addresses.
    pub async fn refresh_and_load(&self, max_wait: Duration) -> Result<Node> {
        let interval = if self.token.is_some() {
            SHORT_RENEWAL_INTERVAL
        } else {
            RENEWAL_INTERVAL
        };
        self.refresh(interval, max_wait).await?;
        self.folder.node()
    }

    /// Renews the login, and waits at most `max_wait` for that. It does nothing if the last attempt was within
    /// `interval`, and the certificate is in the first half of its life.
    ///
    /// It fails only if the cluster rejects the login, or if there is no certificate yet. An outage is no error,
    /// because the present certificate may still work.
    pub async fn refresh(&self, interval: Duration, max_wait: Duration) -> Result<()> {
        // The modification time of this file is that of the last attempt.
        let stamp = self.folder.0.join(".checked");
        let stamp_age = || stamp.metadata().ok()?.modified().ok()?.elapsed().ok();
        let is_fresh = || {
            stamp_age().is_some_and(|age| age < interval)
                && !is_past_half_lifetime(&self.folder.certificate())
        };
        if self.has_all_files() && is_fresh() && !self.has_expired() {
            return Ok(());
        }

        // Without the first login, the command cannot run at all.
        let max_wait = if self.has_all_files() {
            max_wait
        } else {
            max_wait.max(MIN_FIRST_LOGIN_TIMEOUT)
        };
        let timed_out = Error::new(ErrorKind::Timeout, "the cluster did not answer in time");
        let renewed = timeout(max_wait, self.renew()).await.unwrap_or(Err(timed_out));
        if let Err(error) = renewed {
            if enroll::is_unregistered(&error) || !self.has_all_files() {
                return Err(wording::failed_renewal(&self.name, self.token.is_some(), error));
            }
            self.try_next_member_first();
        }

        // An error is ignored, because a context may be mounted read-only.
        let _ = fs::write(&stamp, "\n");
        Ok(())
    }

    /// Returns `false` before the first login, and after a cleaner of /tmp has removed single files.
    fn has_all_files(&self) -> bool {
        ["node.json", "node.key", "ca.crt"].map(|name| self.folder.0.join(name).exists()) == [true; 3]
    }

    fn has_expired(&self) -> bool {
        // A login that never expires has the time 0.
        self.folder
            .node()
            .is_ok_and(|node| (1..=cfgstore_join::now()).contains(&node.ends))
    }

    /// Renews the certificate. A CI job logs in again if the cluster has forgotten it, or if its files are missing.
    async fn renew(&self) -> Result<Node> {
        let _lock_guard = lock_login_dir(&self.folder.0).await?;
        let renewed = enroll::renew(&self.folder).await;
        match (&renewed, &self.token) {
            (Err(error), Some(token)) if error.kind == ErrorKind::NotFound || !self.has_all_files() => {
                let cluster = enroll::discover(token).await?;
                let is_ephemeral = true;
                enroll_user(&cluster, &self.folder, is_ephemeral).await
            }
            _ => renewed,
        }
    }

    /// Reorders the members after a failure, so that one which hangs does not use up the time of every attempt.
    fn try_next_member_first(&self) {
        if let Ok(mut node) = self.folder.node()
            && node.members.len() > 1
        {
            node.members.rotate_left(1);
            let _ = self.folder.save_node(&node);
        }
    }

    /// Renews the login for as long as a command runs. The command's next connection reads the new certificate. `pin`
    /// is the list of the cluster's servers that the command's client may share, and gets the present members each
    /// time.
    pub async fn keep_renewed(self, pin: ClusterPin) {
        let mut last_attempt_failed = false;
        loop {
            sleep(Duration::from_secs(if last_attempt_failed { 20 } else { 2 })).await;

            let refreshed = self.refresh(SHORT_RENEWAL_INTERVAL, SHORT_RENEWAL_INTERVAL).await;
            // Only the first of several failures in a row is reported.
            if let Err(error) = &refreshed
                && !last_attempt_failed
            {
                crate::stderr::say(&format!("warning: {}", error.cause_first()));
            }
            last_attempt_failed = refreshed.is_err();

            let address = self.folder.node().and_then(|node| Address::parse(&node.urls()));
            if let Ok(Address::Members(members)) = address {
                pin.set_members(members);
            }
        }
    }
}
