//! The PHP class `Cfgstore\ChangeSet`: a stored proposal to change several keys, which is reviewed and then published,
//! at once or as a gradual release.
//!
//! Its properties are readonly, so each step returns a new object.
//!
//! `method` runs the body of a PHP method, and turns an error into a PHP exception.

#![expect(
    non_snake_case,
    reason = "PHP's named arguments use the names of the Rust parameters"
)]

mod parts;
mod release;

use cfgstore_client::ChangeSetState::{self, Discarded, Open, Published, Rejected, Releasing, Withdrawn};
use cfgstore_client::{self as client, Violation, checked_comment};
use cfgstore_local::Writes;
use ext_php_rs::{php_class, php_impl};

use super::history::check_limit;
use super::session::Session;
use crate::engine::arguments::{EMPTY, EMPTY_LIST, List, Nullable, Optional};
use crate::engine::class::{Class, Object, init_properties, register_enum};
use crate::engine::convert::{Return, ToPhp, method};
use crate::engine::{protect, zval};
use crate::failure::{Failure, Result};
use parts::{ProposedChange, Requirement, Review};
use release::{Release, ReleaseArguments};

#[php_class]
#[php(name = "Cfgstore\\ChangeSet")]
#[derive(Default)]
pub struct ChangeSet {
    // `None` if a client did not create the object.
    session_and_id: Option<(Session, i64)>,
    /// The step that its release had reached when the object was made, or 0 without a release. `advance()` ends exactly
    /// this step, so that a repeated call does not skip the next one.
    release_step: u32,
}

pub fn register() -> ext_php_rs::error::Result<()> {
    register_enum::<parts::ChangeSetState>()?;
    ProposedChange::register()?;
    Requirement::register()?;
    Review::register()?;
    release::register()?;
    let class = Class::register_native::<ChangeSet>(|_| ())?;
    class.declare_readonly::<i64>("id");
    class.declare_readonly::<ChangeSetState>("state");
    class.declare_readonly::<String>("description");
    class.declare_readonly::<String>("author");
    class.declare_readonly::<bool>("verified");
    class.declare_readonly::<f64>("time");
    class.declare_readonly::<i64>("revision");
    class.declare_readonly::<String>("prefix");
    class.declare_readonly::<u64>("conflicts");
    class.declare_readonly::<Vec<Review>>("reviews");
    class.declare_readonly::<Vec<Requirement>>("requirements");
    class.declare_readonly::<Vec<ProposedChange>>("differences");
    class.declare_readonly::<Vec<Violation>>("violations");
    class.declare_readonly::<Option<Release>>("release");
    Ok(())
}

// The values of `has_details` in `to_object`.
const WITH_DETAILS: bool = true;
const WITHOUT_DETAILS: bool = false;

/// Creates the PHP object. Without `has_details`, `differences` and `violations` stay uninitialized, because empty
/// lists would look like a harmless change.
fn to_object(session: &Session, set: client::ChangeSet, has_details: bool) -> Result<Object<ChangeSet>> {
    let reviews = Vec::from_iter(set.reviews.into_iter().map(Review::from));
    let requirements = Vec::from_iter(set.requirements.into_iter().map(Requirement::from));
    let differences = Vec::from_iter(set.differences.into_iter().map(ProposedChange::from));
    let session_and_id = Some((session.clone(), set.id));
    let release = set.release.map(Release::from);
    let release_step = release.as_ref().map_or(0, |release| release.step as u32);
    let object = Object::new(ChangeSet {
        session_and_id,
        release_step,
    })?;

    protect(|| {
        let (differences, violations) = if has_details {
            (differences.to_php(), set.violations.list.to_php())
        } else {
            (zval::undefined(), zval::undefined())
        };
        // The order is that of the declarations in `register`.
        let properties = [
            set.id.to_php(),
            set.state.to_php(),
            set.description.to_php(),
            set.author.name().to_php(),
            // `verified`: whether the author is an authenticated user.
            (!set.author.user.is_empty()).to_php(),
            (set.time_unix_ms as f64 / 1000.0).to_php(),
            set.revision.to_php(),
            set.prefix.to_php(),
            set.conflicts.to_php(),
            reviews.to_php(),
            requirements.to_php(),
            differences,
            violations,
            release.to_php(),
        ];
        init_properties(&object.0, properties);
    })?;
    Ok(object)
}

pub fn get(session: &Session, id: i64) -> Result<Object<ChangeSet>> {
    let set = session.run(async |client| {
        let set = client.change_set(id).await?;
        if set.state != Releasing {
            return Ok(set);
        }
        // During a release, only `release_status` has the request counts of the running step. Its result lacks the
        // differences, so those are taken from the first response.
        Ok(client::ChangeSet {
            differences: set.differences,
            ..client.release_status(id).await?
        })
    })?;
    to_object(session, set, WITH_DETAILS)
}

pub fn list(session: &Session, states: &List, limit: i64) -> Result<Vec<Object<ChangeSet>>> {
    let states = states.cases(
        "states",
        &[Open, Published, Rejected, Discarded, Releasing, Withdrawn],
        r"Cfgstore\ChangeSetState",
    )?;
    let limit = check_limit(limit)?.try_into().unwrap_or(usize::MAX);
    let sets = session.run(async |client| client.change_sets(&states, limit).await)?;
    sets.into_iter()
        .map(|set| to_object(session, set, WITHOUT_DETAILS))
        .collect()
}

impl ChangeSet {
    fn session_and_id(&self) -> Result<&(Session, i64)> {
        let found = self.session_and_id.as_ref();
        found.ok_or_else(|| Failure::of_class("Error", r"The object was not created by Cfgstore\Client"))
    }

    /// Makes a call that approves, rejects or discards the change set.
    fn submit_review(
        &self,
        comment: &[u8],
        call: impl AsyncFnOnce(&client::Client, i64, &str) -> client::Result<client::ChangeSet>,
    ) -> Result<Object<ChangeSet>> {
        let (session, id) = self.session_and_id()?;
        let comment = checked_comment(comment)?;
        let set = session.run(async |client| call(&client, *id, comment).await)?;
        to_object(session, set, WITH_DETAILS)
    }

    /// Makes a call that controls the release. Later reads see its result.
    fn control_release(
        &self,
        call: impl AsyncFnOnce(client::Client, i64) -> client::Result<client::ChangeSet>,
    ) -> Result<Object<ChangeSet>> {
        let (session, id) = self.session_and_id()?;
        let set =
            session.write_unfenced(false, async |client| call(client, *id).await, |set| set.revision)?;
        to_object(session, set, WITHOUT_DETAILS)
    }
}

#[php_impl]
impl ChangeSet {
    #[php(defaults(comment = EMPTY))]
    fn approve(&self, comment: Optional<&[u8]>) -> Return<Object<ChangeSet>> {
        method(|| self.submit_review(comment.0, client::Client::approve))
    }

    #[php(defaults(comment = EMPTY))]
    fn reject(&self, comment: Optional<&[u8]>) -> Return<Object<ChangeSet>> {
        method(|| self.submit_review(comment.0, client::Client::reject))
    }

    #[php(defaults(comment = EMPTY))]
    fn discard(&self, comment: Optional<&[u8]>) -> Return<Object<ChangeSet>> {
        method(|| self.submit_review(comment.0, client::Client::discard))
    }

    fn publish(&self, emergency: Nullable<&[u8]>) -> Return<i64> {
        method(|| {
            let (session, id) = self.session_and_id()?;
            let emergency = emergency.0.map(checked_comment).transpose()?;
            let request = async |client: client::Client| client.publish(*id, emergency).await;
            Ok(session
                .write(false, request, |published| published.revision)?
                .revision)
        })
    }

    #[php(defaults(steps = EMPTY_LIST, manual = false, compareResponses = false, expectDifference = EMPTY))]
    #[allow(clippy::too_many_arguments, reason = "PHP passes them by name")]
    fn release(
        &self,
        steps: Optional<List>,
        wait: Nullable<f64>,
        manual: Optional<bool>,
        minRequests: Nullable<i64>,
        slow: Nullable<f64>,
        maxErrors: Nullable<f64>,
        compareResponses: Optional<bool>,
        expectDifference: Optional<&[u8]>,
    ) -> Return<Object<ChangeSet>> {
        method(|| {
            let arguments = ReleaseArguments {
                steps: steps.0,
                wait_secs: wait.0,
                is_manual: manual.0,
                min_requests: minRequests.0,
                slow_secs: slow.0,
                max_errors: maxErrors.0,
                compares_responses: compareResponses.0,
                expected_difference: checked_comment(expectDifference.0)?,
            };
            let plan = arguments.into_plan()?;
            self.control_release(async |client, id| client.start_release(id, plan).await)
        })
    }

    fn advance(&self) -> Return<Object<ChangeSet>> {
        method(|| {
            self.control_release(async |client, id| client.advance_release(id, self.release_step).await)
        })
    }

    fn pause(&self) -> Return<Object<ChangeSet>> {
        let resume = false;
        method(|| self.control_release(async |client, id| client.pause_release(id, resume).await))
    }

    fn resume(&self) -> Return<Object<ChangeSet>> {
        let resume = true;
        method(|| self.control_release(async |client, id| client.pause_release(id, resume).await))
    }

    #[php(defaults(reason = EMPTY))]
    fn withdraw(&self, reason: Optional<&[u8]>) -> Return<Object<ChangeSet>> {
        method(|| {
            let reason = checked_comment(reason.0)?;
            self.control_release(async |client, id| client.withdraw_release(id, reason).await)
        })
    }
}
