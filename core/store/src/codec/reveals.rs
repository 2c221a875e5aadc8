//! Encodes and decodes the record of *reveals*, which says for whom a member has decrypted which secrets.
//!
//! A command carries one [`RevealReport`]. A snapshot has a [`RevealAccount`] with each user's reveals, and a
//! [`RevealGap`] for each period in which reveals may be missing.
//!
//! Each `put_…` function appends fields to `out`, and the matching method of [`Input`] reads them in the same order.
//! The parent module documents the format.

use super::input::{DecodeError, Input};
use super::{put_bytes, put_count, put_i64};
use crate::reveals::{GapCause, Occurrences, Reveal, RevealAccount, RevealGap, RevealReport};

/// The first byte of an encoded report.
#[derive(Clone, Copy)]
enum ReportKind {
    Start = 0,
    Reveal = 1,
    Gap = 2,
}

pub(super) fn put_report(report: &RevealReport, out: &mut Vec<u8>) {
    match report {
        RevealReport::Start => out.push(ReportKind::Start as u8),
        RevealReport::Reveal { account, reveal } => {
            out.push(ReportKind::Reveal as u8);
            put_bytes(out, account.as_bytes());
            put_reveal(reveal, out);
        }
        RevealReport::Gap(gap) => {
            out.push(ReportKind::Gap as u8);
            put_gap(gap, out);
        }
    }
}

pub(super) fn put_account(name: &str, account: &RevealAccount, out: &mut Vec<u8>) {
    put_bytes(out, name.as_bytes());
    put_occurrences(account.dropped, out);
    put_count(out, account.reveals.len());
    for (reveal, occurrences) in &account.reveals {
        put_reveal(reveal, out);
        put_occurrences(*occurrences, out);
    }
}

pub(super) fn put_gap(gap: &RevealGap, out: &mut Vec<u8>) {
    out.push(gap.cause as u8);
    put_bytes(out, gap.member.as_bytes());
    put_i64(out, gap.from_unix_ms);
    put_i64(out, gap.until_unix_ms);
}

fn put_reveal(reveal: &Reveal, out: &mut Vec<u8>) {
    for text in [&reveal.person, &reveal.place, &reveal.environment, &reveal.names] {
        put_bytes(out, text.as_bytes());
    }
    put_i64(out, reveal.revision);
}

fn put_occurrences(occurrences: Occurrences, out: &mut Vec<u8>) {
    out.extend_from_slice(&occurrences.count.to_le_bytes());
    put_i64(out, occurrences.first_unix_ms);
    put_i64(out, occurrences.last_unix_ms);
}

impl Input<'_> {
    pub(super) fn reveal_report(&mut self) -> Result<RevealReport, DecodeError> {
        let kinds = [ReportKind::Start, ReportKind::Reveal, ReportKind::Gap];
        // `one_of` reads one byte as an index into the list. Its text names the field in an error.
        Ok(match self.one_of("report of reveals", &kinds)? {
            ReportKind::Start => RevealReport::Start,
            ReportKind::Reveal => RevealReport::Reveal {
                account: self.string()?,
                reveal: self.reveal()?,
            },
            ReportKind::Gap => RevealReport::Gap(self.reveal_gap()?),
        })
    }

    /// Reads an account. The caller has already read its name, which [`put_account`] writes first.
    pub(super) fn reveal_account(&mut self) -> Result<RevealAccount, DecodeError> {
        let reveal_with_times = |input: &mut Self| Ok((input.reveal()?.into(), input.occurrences()?));
        Ok(RevealAccount {
            dropped: self.occurrences()?,
            reveals: self.list(reveal_with_times)?.into(),
        })
    }

    pub(super) fn reveal_gap(&mut self) -> Result<RevealGap, DecodeError> {
        Ok(RevealGap {
            cause: self.one_of("cause of a gap", &GapCause::ALL)?,
            member: self.string()?,
            from_unix_ms: self.i64()?,
            until_unix_ms: self.i64()?,
        })
    }

    fn reveal(&mut self) -> Result<Reveal, DecodeError> {
        Ok(Reveal {
            person: self.string()?,
            place: self.string()?,
            environment: self.string()?,
            names: self.string()?,
            revision: self.i64()?,
        })
    }

    fn occurrences(&mut self) -> Result<Occurrences, DecodeError> {
        Ok(Occurrences {
            count: self.u64()?,
            first_unix_ms: self.i64()?,
            last_unix_ms: self.i64()?,
        })
    }
}
