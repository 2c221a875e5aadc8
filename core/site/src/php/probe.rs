//! Finds out what another program, such as a pool of php-fpm, would get from the store. For that, `cfgctl` runs itself
//! again as a *probe*, with the user and the environment of that program.
//!
//! The client's own rules then choose the store, the kernel decides on permissions, and a probe that hangs can be
//! killed.
//!
//! The probe is `cfgctl doctor --probe`. It reads a request as JSON from its standard input, calls [`impersonate`], and
//! prints its answer as JSON.

use std::thread;
use std::time::Duration;

use cfgstore_client::{Options, Selection, join_token};
use cfgstore_os::effective_user_id;
use serde::Serialize;
use serde::de::DeserializeOwned;

use super::program::StoreProgram;
use crate::access::{CommandSpec, LaunchError, Launcher, set_variables};

/// A probe makes at most this many calls one after another, each within --timeout.
const CALLS_PER_PROBE: u32 = 8;
const PARALLEL_PROBES: usize = 16;

/// Why a probe gave no answer.
pub enum ProbeError {
    Launch(LaunchError),
    /// Its output was not the expected JSON.
    NoReport,
}

/// Returns the launcher for probes whose calls have this `timeout`.
pub fn probe_launcher(timeout: Duration) -> Launcher {
    Launcher::new(timeout.saturating_mul(CALLS_PER_PROBE))
}

/// Gives each request to a probe of its program, and returns the answers in the same order.
pub fn probe_programs<Request, Answer>(
    requests: &[Request],
    timeout: Duration,
) -> Vec<Result<Answer, ProbeError>>
where
    Request: AsRef<StoreProgram> + Serialize + Sync,
    Answer: DeserializeOwned + Send,
{
    let mut responses = Vec::new();
    for requests in requests.chunks(PARALLEL_PROBES) {
        thread::scope(|scope| {
            let start = |request| scope.spawn(move || run_probe(request, timeout));
            for probe in Vec::from_iter(requests.iter().map(start)) {
                responses.push(probe.join().expect("running a probe does not panic"));
            }
        });
    }
    responses
}

/// Starts one probe, and waits for its answer.
fn run_probe<Answer: DeserializeOwned>(
    request: &(impl AsRef<StoreProgram> + Serialize),
    timeout: Duration,
) -> Result<Answer, ProbeError> {
    let program = request.as_ref();
    let mut spec = CommandSpec::cfgctl(&[
        "doctor",
        "--probe",
        "--timeout",
        &timeout.as_secs_f64().to_string(),
    ]);
    spec.input = serde_json::to_vec(request).expect("a request consists of strings and numbers");

    // The probe starts as root, so that the program's user cannot trace it. If that user has chosen the variables, the
    // probe sets them only after it has given up root.
    if !program.has_untrusted_variables() {
        for (name, value) in program.environment.iter().flatten() {
            spec.set_env(name, value);
        }
    }
    match &program.pool {
        Some(pool) => {
            // A join token lets a host join a cluster. php-fpm hides its environment, but in a container it has the
            // same variables as this process, and so the same token. The probe never joins, so a placeholder is enough
            // to show that one is set.
            if join_token::is_set() {
                spec.set_env(join_token::VARIABLE, "hidden");
            }
            // An access rule may name a pool. Both the server and the client recognise a pool's process by this title.
            spec.arg0 = Some(format!("php-fpm: pool {pool}"));
        }
        // Any other program would start in the caller's working directory.
        None => spec.directory = ".".into(),
    }

    let output = probe_launcher(timeout).run(spec).map_err(ProbeError::Launch)?;
    serde_json::from_str(&output).map_err(|_| ProbeError::NoReport)
}

/// The state of a probe after it has taken on the identity of a program.
pub struct Impersonation {
    /// Whether the probe has the program's user. Without root, it keeps the user of the command.
    pub is_its_user: bool,
    /// The options with which the program would connect.
    pub options: cfgstore_client::Result<Options>,
}

/// Runs in the probe, and gives it the user and the variables of a program. Returns `None` if the probe is root and
/// cannot become that user, or if the variables cannot be set.
pub fn impersonate(program: &StoreProgram) -> Option<Impersonation> {
    // A master that runs as root reads the host's settings file for its pools, whose users may be unable to. So the
    // probe reads that file before it gives up root.
    let read_by_master = program.has_root_master.then(Selection::of_host);

    let other_user = (program.account.as_ref()).filter(|account| account.uid != effective_user_id());
    let is_its_user = other_user.is_none_or(|account| account.switch_process_user().is_ok());
    if !is_its_user && effective_user_id() == 0 {
        return None;
    }
    // These variables were held back when the probe was started. Root is given up by now, so they are safe to set.
    if program.has_untrusted_variables() {
        set_variables(program.environment.as_ref()?).ok()?;
    }

    Some(Impersonation {
        is_its_user,
        options: program.client_options(read_by_master.unwrap_or_else(Selection::of_host)),
    })
}

impl AsRef<StoreProgram> for StoreProgram {
    fn as_ref(&self) -> &StoreProgram {
        self
    }
}
