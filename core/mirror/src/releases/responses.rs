//! The responses page: a shared file in which workers record the HTTP responses of requests in a gradual release.
//!
//! Each worker has a ring of its latest responses there, at the same offset as its slot in the releases page. If a
//! worker writes faster than the publisher reads, it overwrites old records. That hits the canary group (new values)
//! and the stable group (old values) alike, so the remaining records are a fair sample.
//!
//! A [`Row`] has a worker's counters for one step of a release. It is *open* while a request runs, and its *series* is
//! the number that identifies it. A *subject* stands for the request's user.

use std::collections::BTreeMap;
use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt;

use cfgstore_releases::responses::{Class, Response};
use cfgstore_releases::subjects::Subject;

use super::format::{PAGE_BYTES, Row, SLOT_BYTES, State, StepId, offset_of};
use crate::workers::restore_size;

pub(crate) const RESPONSES_NAME: &str = "responses.1";
const RECORD_BYTES: usize = 16;
const RECORDS: usize = SLOT_BYTES / RECORD_BYTES;
const HAS_SUBJECT: u8 = 0x80;

/// Four words of 32 bits: the row's series, the subject (or else the group), a serial number whose low byte is the
/// response's class, and a checksum.
type Record = [u8; RECORD_BYTES];

/// Records a response for each open row of the slot at `offset`.
pub(super) fn write(file: &File, offset: u64, rows: &[Row], class: Class) -> io::Result<()> {
    // The serial number continues from the count of ended requests. The counters outlive a worker, so the next one
    // continues the ring.
    let ended = rows.iter().flat_map(|row| row.ended);
    let mut serial = ended.fold(0_u32, |sum, counts| sum.wrapping_add(counts.requests as u32));

    for row in rows {
        let State::Open(group) = row.state else {
            continue;
        };
        let (subject, flag) = row
            .subject
            .map_or((group as u32, 0), |subject| (subject.0, HAS_SUBJECT));
        // The last word is for the checksum.
        let words = [
            row.series as u32,
            subject,
            serial << 8 | u32::from(class.number() | flag),
            0,
        ];
        let mut record = words.map(u32::to_le_bytes);
        record[3] = crc32c::crc32c(record[..3].as_flattened()).to_le_bytes();

        let position = serial as usize % RECORDS * RECORD_BYTES;
        file.write_all_at(record.as_flattened(), offset + position as u64)?;
        serial = serial.wrapping_add(1);
    }
    Ok(())
}

/// Returns the response in a record, unless the record is damaged or belongs to none of `rows`.
fn decode(record: &Record, rows: &[Row]) -> Option<(StepId, Response)> {
    // The low byte of `kind` has the class and `HAS_SUBJECT`. The lowest bit of `subject` is the group, with or without
    // a real subject.
    let [series, subject, kind, crc] =
        [0, 1, 2, 3].map(|index| u32::from_le_bytes(record.as_chunks().0[index]));
    let row = rows.iter().find(|row| row.series as u32 == series)?;
    let response = Response {
        group: Subject(subject).group(),
        subject: (kind as u8 & HAS_SUBJECT != 0).then_some(Subject(subject)),
        class: Class::from_number(kind as u8 & !HAS_SUBJECT)?,
    };
    (crc32c::crc32c(&record[..12]) == crc).then_some((row.id, response))
}

/// The publisher's side of the page.
#[derive(Debug)]
pub(super) struct ResponseRings {
    file: File,
    /// The record that was last returned from each position of each slot.
    seen: BTreeMap<usize, Box<[Record; RECORDS]>>,
}

impl ResponseRings {
    pub fn new(file: File) -> ResponseRings {
        let seen = BTreeMap::new();
        ResponseRings { file, seen }
    }

    /// Adds the new responses of these rows of a slot to `found`.
    pub fn read(&mut self, slot: usize, rows: &[Row], found: &mut Vec<(StepId, Response)>) {
        const EMPTY: [Record; RECORDS] = [[0; RECORD_BYTES]; RECORDS];
        let mut ring = EMPTY;
        // Errors are ignored: unread records stay empty, and the release's judge waits for the missing responses.
        let _ = restore_size(&self.file, PAGE_BYTES);
        let _ = self.file.read_at(ring.as_flattened_mut(), offset_of(slot));
        let seen = self.seen.entry(slot).or_insert_with(|| Box::new(EMPTY));
        for (record, seen) in ring.iter().zip(seen.iter_mut()) {
            if record != seen
                && let Some(response) = decode(record, rows)
            {
                *seen = *record;
                found.push(response);
            }
        }
    }
}
