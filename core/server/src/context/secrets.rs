//! Who may see the secrets of an environment.

use cfgstore_client::environment::Name;
use cfgstore_store::{Caller, State};

use crate::secrets::grants::{Grant, is_local};

/// Returns whether a caller may see an environment's secrets.
pub(crate) fn may_reveal(state: &State, caller: &Caller, environment: &Name) -> bool {
    let auth = state.auth();
    let is_identified = is_local(caller) || auth.is_enabled() && !caller.internal;
    is_identified
        && (auth.access(caller).is_ok_and(|it| it.is_root())
            || Grant::Reveal.admits(auth, caller, environment))
}
