//! The last two steps of `cfgctl env setup`: prove and link.
//!
//! The proof runs the application as the site's users, so they get their access first. The file of links stays locked
//! from then until it is written, and a failure of either step takes that access back.

use cfgstore_client::Error;
use cfgstore_local::environment::ResolvedEnvironment;

use super::findings::SetupWarning;
use super::plan::SetupPlan;
use super::proof::{Proof, ProofReport};
use crate::application::SiteRecord;
use crate::link::{CheckedLinks, LinkChangeError, NewLinks, WrittenLinks};

/// A site that has passed the checks of its links, and the proof.
#[must_use = "the site's users keep their access, even if it is never linked"]
pub struct ProvenSite<'a> {
    plan: &'a SetupPlan,
    links: CheckedLinks<'a>,
    report: ProofReport,
    warnings: Vec<SetupWarning>,
    has_lines_to_clean: bool,
}

/// A site that gets its variables from the store.
pub struct MovedSite {
    pub links: WrittenLinks,
    pub report: ProofReport,
    pub warnings: Vec<SetupWarning>,
    /// Whether `env clean` has anything to remove.
    pub has_lines_to_clean: bool,
}

impl<'a> ProvenSite<'a> {
    /// Checks the `links`, and runs the `proof` with the `stored` variables. Fails if the site must not be linked.
    pub async fn prove(
        plan: &'a SetupPlan,
        proof: &Proof,
        links: NewLinks<'a>,
        stored: &ResolvedEnvironment,
    ) -> Result<ProvenSite<'a>, LinkChangeError> {
        let links = links.check(Some(stored)).await?;
        match proof.run(plan, stored) {
            Ok(report) => Ok(ProvenSite {
                plan,
                links,
                report,
                warnings: plan.find_warnings(stored),
                has_lines_to_clean: plan.has_lines_to_clean(stored),
            }),
            Err(error) => Err(links.abandon(error).await),
        }
    }

    /// Records the move, and writes the links.
    pub async fn link(mut self) -> Result<MovedSite, LinkChangeError> {
        if let Err(error) = self.save_record().and_then(|()| self.amend_links()) {
            return Err(self.links.abandon(error).await);
        }
        let links = self.links.write().await?;

        // With `cache-config`, an empty file turns on the configuration cache of the live copy.
        let mut warnings = Vec::new();
        if links.lines.new[0].caches_config()
            && let Err(error) = self.plan.site.create_cache_stamp(&self.plan.application)
        {
            warnings.push(SetupWarning::CacheStampFailed(error));
        }
        warnings.extend(self.warnings);

        Ok(MovedSite {
            links,
            report: self.report,
            warnings,
            has_lines_to_clean: self.has_lines_to_clean,
        })
    }

    /// Records the finished move. If the proof could not try a change, the record keeps its list of hidden variables.
    fn save_record(&self) -> Result<(), Error> {
        let planned = &self.plan.site;
        let hidden = self.report.arrival.blocked_names();
        let finished = SiteRecord {
            is_importing: false,
            hidden: hidden.unwrap_or_else(|| planned.hidden.clone()),
            ..planned.clone()
        };
        finished.save()
    }

    /// Gives the links the options that the proof has found them to need.
    fn amend_links(&mut self) -> Result<(), Error> {
        match self.report.arrival.amend_link_options(&self.plan.link) {
            Some(options) => self.links.amend(&options),
            None => Ok(()),
        }
    }
}
