//! `Cfgstore\ChangeSet`. Its properties are readonly, so each step returns a new object.

mod parts;

use cfgstore_client::ChangeSetState::{self, Discarded, Open, Published, Rejected};
use cfgstore_client::{self as client, Violation, checked_comment};
use ext_php_rs::{php_class, php_impl};

use super::history::check_limit;
use super::session::Session;
use crate::engine::arguments::{EMPTY, List, Nullable, Optional};
use crate::engine::class::{Class, Object, init_properties, register_enum};
use crate::engine::convert::{Return, ToPhp, method};
use crate::engine::{protect, zval};
use crate::failure::{Failure, Result};
use parts::{ProposedChange, Requirement, Review};

#[php_class]
#[php(name = "Cfgstore\\ChangeSet")]
#[derive(Default)]
pub struct ChangeSet {
    session_and_id: Option<(Session, i64)>,
}

pub fn register() -> ext_php_rs::error::Result<()> {
    register_enum::<parts::ChangeSetState>()?;
    ProposedChange::register()?;
    Requirement::register()?;
    Review::register()?;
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
    Ok(())
}

/// Without details, the last two properties stay uninitialized, because empty lists would look like a harmless change.
fn to_object(session: &Session, set: client::ChangeSet, has_details: bool) -> Result<Object<ChangeSet>> {
    let reviews = Vec::from_iter(set.reviews.into_iter().map(Review::from));
    let requirements = Vec::from_iter(set.requirements.into_iter().map(Requirement::from));
    let differences = Vec::from_iter(set.differences.into_iter().map(ProposedChange::from));
    let session_and_id = Some((session.clone(), set.id));
    let object = Object::new(ChangeSet { session_and_id })?;
    protect(|| {
        let (differences, violations) = match has_details {
            true => (differences.to_php(), set.violations.list.to_php()),
            false => (zval::undefined(), zval::undefined()),
        };
        let properties = [
            set.id.to_php(),
            set.state.to_php(),
            set.description.to_php(),
            set.author.name().to_php(),
            (!set.author.user.is_empty()).to_php(),
            (set.time_unix_ms as f64 / 1000.0).to_php(),
            set.revision.to_php(),
            set.prefix.to_php(),
            set.conflicts.to_php(),
            reviews.to_php(),
            requirements.to_php(),
            differences,
            violations,
        ];
        init_properties(&object.0, properties);
    })?;
    Ok(object)
}

pub fn get(session: &Session, id: i64) -> Result<Object<ChangeSet>> {
    to_object(
        session,
        session.run(async |client| client.change_set(id).await)?,
        true,
    )
}

pub fn list(session: &Session, states: &List, limit: i64) -> Result<Vec<Object<ChangeSet>>> {
    let states = states.cases(
        "states",
        &[Open, Published, Rejected, Discarded],
        r"Cfgstore\ChangeSetState",
    )?;
    let limit = check_limit(limit)?.try_into().unwrap_or(usize::MAX);
    let sets = session.run(async |client| client.change_sets(&states, limit).await)?;
    sets.into_iter()
        .map(|set| to_object(session, set, false))
        .collect()
}

impl ChangeSet {
    fn session_and_id(&self) -> Result<&(Session, i64)> {
        let found = self.session_and_id.as_ref();
        found.ok_or_else(|| Failure::of_class("Error", r"The object was not created by Cfgstore\Client"))
    }

    fn step(
        &self,
        comment: &[u8],
        call: impl AsyncFnOnce(&client::Client, i64, &str) -> client::Result<client::ChangeSet>,
    ) -> Result<Object<ChangeSet>> {
        let ((session, id), comment) = (self.session_and_id()?, checked_comment(comment)?);
        let set = session.run(async |client| call(&client, *id, comment).await)?;
        to_object(session, set, true)
    }
}

#[php_impl]
impl ChangeSet {
    #[php(defaults(comment = EMPTY))]
    fn approve(&self, comment: Optional<&[u8]>) -> Return<Object<ChangeSet>> {
        method(|| self.step(comment.0, client::Client::approve))
    }

    #[php(defaults(comment = EMPTY))]
    fn reject(&self, comment: Optional<&[u8]>) -> Return<Object<ChangeSet>> {
        method(|| self.step(comment.0, client::Client::reject))
    }

    #[php(defaults(comment = EMPTY))]
    fn discard(&self, comment: Optional<&[u8]>) -> Return<Object<ChangeSet>> {
        method(|| self.step(comment.0, client::Client::discard))
    }

    fn publish(&self, emergency: Nullable<&[u8]>) -> Return<i64> {
        method(|| {
            let (session, id) = self.session_and_id()?;
            let emergency = emergency.0.map(checked_comment).transpose()?;
            session.write(async |client| Ok(client.publish(*id, emergency).await?.revision))
        })
    }
}
