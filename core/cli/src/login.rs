//! Keeps the certificate of a saved context, or of `$CFGSTORE_TOKEN`, current.

use std::fs::{self, File};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::time::Duration;

use cfgstore_client::{Address, ClusterPin, Error, ErrorKind, Result};
use cfgstore_join::{Folder, Kind, Node, Token, enroll, is_half_over};
use tokio::time::{sleep, timeout};

pub const TOKEN_VARIABLE: &str = "CFGSTORE_TOKEN";
/// How often a person's commands ask for new members and CAs.
const PERIOD: Duration = Duration::from_secs(300);
/// For long commands, and for CI jobs, which the cluster may forget after a minute.
const SHORT_PERIOD: Duration = Duration::from_secs(20);

#[derive(Clone)]
pub struct Login {
    pub folder: Folder,
    /// The context's name, or the variable's.
    pub name: String,
    /// Set for a CI job, which logs in by itself.
    pub token: Option<Token>,
}

pub fn cannot_write(path: &Path) -> impl Fn(std::io::Error) -> Error {
    move |error| Error::new(ErrorKind::Internal, format!("cannot write {path:?}: {error}"))
}

/// Identifies a user token by all of its text, without revealing it.
pub fn digest(token: &Token) -> Result<String> {
    let wrong = "this token is for `cfgctl join`; get one with `cfgctl token create user NAME`";
    match token.kind {
        Kind::User => Ok(cfgstore_tls::fingerprint(token.expose().as_bytes())),
        _ => Err(Error::new(ErrorKind::InvalidArgument, wrong)),
    }
}

pub async fn join(cluster: &enroll::Cluster, folder: &Folder, is_ephemeral: bool) -> Result<Node> {
    let wish = Node {
        kind: Kind::User,
        is_ephemeral,
        ..Node::default()
    };
    cluster.join(folder, wish, false, &Default::default()).await
}

pub async fn lock(dir: &Path) -> Result<File> {
    let file = File::create(dir.join(".lock")).map_err(cannot_write(dir))?;
    while !cfgstore_os::try_lock(&file).map_err(cannot_write(dir))? {
        sleep(Duration::from_millis(20)).await;
    }
    Ok(file)
}

impl Login {
    /// Returns the identity that all of this user's commands with the token share.
    pub fn of_token(text: &[u8]) -> Result<Login> {
        let (token, user) = (Token::parse(text)?, cfgstore_os::effective_user_id());
        let dir = Some(cfgstore_os::scratch_dir()).filter(|dir| dir.is_absolute());
        let mut dir = dir.unwrap_or_else(|| PathBuf::from("/tmp"));
        dir.push(format!("cfgctl-{user}-{}", digest(&token)?));
        let found = cfgstore_os::create_dirs(&dir, 0o700).and_then(|()| dir.symlink_metadata());
        if !found.is_ok_and(|it| it.is_dir() && it.uid() == user && it.mode() & 0o077 == 0) {
            let message = format!("cannot use {dir:?} as a private directory; set TMPDIR to one of your own");
            return Err(Error::new(ErrorKind::Denied, message));
        }
        let (folder, name, token) = (Folder(dir), TOKEN_VARIABLE.to_owned(), Some(token));
        Ok(Login { folder, name, token })
    }

    /// Prepares the files for a command.
    pub async fn open(&self, patience: Duration) -> Result<Node> {
        let period = self.token.as_ref().map_or(PERIOD, |_| SHORT_PERIOD);
        self.refresh(period, patience).await?;
        self.folder.node()
    }

    /// Renews unless that was tried within `period`. An outage is no error, because the certificate may still work.
    pub async fn refresh(&self, period: Duration, patience: Duration) -> Result<()> {
        let (folder, stamp) = (&self.folder, self.folder.0.join(".checked"));
        let age = || stamp.metadata().ok()?.modified().ok()?.elapsed().ok();
        // A cleaner of /tmp removes single files.
        let is_whole =
            || ["node.json", "node.key", "ca.crt"].map(|it| folder.0.join(it).exists()) == [true; 3];
        let is_fresh = || age().is_some_and(|age| age < period) && !is_half_over(&folder.certificate());
        let has_ended = || {
            folder
                .node()
                .is_ok_and(|it| (1..=cfgstore_join::now()).contains(&it.ends))
        };
        if is_whole() && is_fresh() && !has_ended() {
            return Ok(());
        }
        let renew = async {
            let _turn = lock(&folder.0).await?;
            let renewed = enroll::renew(folder).await;
            match (&renewed, &self.token) {
                (Err(error), Some(token)) if error.kind == ErrorKind::NotFound || !is_whole() => {
                    join(&enroll::discover(token).await?, folder, true).await
                }
                _ => renewed,
            }
        };
        // Without the first login, the command cannot run at all.
        let patience = patience.max(Duration::from_secs(if is_whole() { 0 } else { 60 }));
        let late = Error::new(ErrorKind::Timeout, "the cluster did not answer in time");
        if let Err(error) = timeout(patience, renew).await.unwrap_or(Err(late)) {
            if enroll::is_unregistered(&error) || !is_whole() {
                return Err(self.explain(error));
            }
            // A member that hangs must not use up the time of every attempt.
            if let Some(mut node) = folder.node().ok().filter(|node| node.members.len() > 1) {
                node.members.rotate_left(1);
                let _ = folder.save_node(&node);
            }
        }
        // A context may be mounted read-only.
        let _ = fs::write(&stamp, "\n");
        Ok(())
    }

    fn explain(&self, error: Error) -> Error {
        let name = &self.name;
        let message = match error.kind {
            ErrorKind::Denied if self.token.is_some() => format!(
                "{name} has expired, is used up or was revoked; replace it with one from `cfgctl token create user`, or use `cfgctl token extend`"
            ),
            ErrorKind::Denied | ErrorKind::NotFound => format!(
                "the login of context {name} has ended or was revoked; get a token from the console or an \
                 administrator, and run `cfgctl login TOKEN --name {name}`"
            ),
            _ => {
                return Error {
                    maybe_committed: false,
                    ..error.with_code(None).explained(name)
                };
            }
        };
        Error::new(ErrorKind::Denied, message)
    }

    /// Runs beside a command, whose next connection reads the new files and may use the members in `pin`.
    pub async fn maintain(self, pin: ClusterPin) {
        let mut has_ended = false;
        loop {
            sleep(Duration::from_secs(if has_ended { 20 } else { 2 })).await;
            let error = self.refresh(SHORT_PERIOD, SHORT_PERIOD).await.err();
            if let (false, Some(error)) = (std::mem::replace(&mut has_ended, error.is_some()), error) {
                crate::stderr::say(&format!("warning: {}", error.cause_first()));
            }
            if let Ok(Address::Members(all)) = self.folder.node().and_then(|it| Address::parse(&it.urls())) {
                pin.set_members(all);
            }
        }
    }
}
