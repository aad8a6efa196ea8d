//! Pseudo-random, incompressible records that are the same in every run, or the lines of a file.

use std::collections::VecDeque;

use anabranch_wire::shapes::PutRecordsRequestEntry;
use anabranch_wire::{Blob, Text};
use bytes::Bytes;

/// A generator of records.
#[derive(Clone, Debug)]
pub(crate) struct Payload {
    state: u64,
    record_bytes: usize,
    /// The data of the next records. If there are no lines, it is random.
    lines: VecDeque<Bytes>,
}

impl Payload {
    /// Each seed generates different records.
    pub(crate) fn new(seed: usize, record_bytes: u64) -> Self {
        // An odd factor spreads small seeds. The state must not be 0.
        let state = (seed as u64 + 1).wrapping_mul(0x9E37_79B9_7F4A_7C15);
        Self {
            state,
            record_bytes: usize::try_from(record_bytes).unwrap_or(usize::MAX),
            lines: VecDeque::new(),
        }
    }

    /// Takes the data from the lines of `text` in turn. Returns their average size, or `None` if there is no line.
    pub(crate) fn use_lines(&mut self, text: &str) -> Option<u64> {
        let lines = text.lines().filter(|line| !line.is_empty());
        self.lines = lines.map(|line| Bytes::from(line.to_owned())).collect();
        let bytes: usize = self.lines.iter().map(Bytes::len).sum();
        (bytes as u64).checked_div(self.lines.len() as u64)
    }

    /// Returns the next record. Each has a different partition key.
    pub(crate) fn record(&mut self) -> PutRecordsRequestEntry {
        PutRecordsRequestEntry {
            partition_key: Some(self.key()),
            explicit_hash_key: None,
            data: Blob(self.data()),
            ..PutRecordsRequestEntry::default()
        }
    }

    /// The size of the smallest record.
    pub(crate) fn bytes_min(&self) -> u64 {
        let shortest = self.lines.iter().map(Bytes::len).min();
        shortest.unwrap_or(self.record_bytes) as u64
    }

    pub(crate) fn key(&mut self) -> Text {
        Text::from(format!("{:016x}", self.next()))
    }

    pub(crate) fn data(&mut self) -> Bytes {
        if let Some(line) = self.lines.front().cloned() {
            self.lines.rotate_left(1);
            return line;
        }
        let mut data = Vec::with_capacity(self.record_bytes + 8);
        while data.len() < self.record_bytes {
            data.extend_from_slice(&self.next().to_le_bytes());
        }
        data.truncate(self.record_bytes);
        Bytes::from(data)
    }

    /// Marsaglia's xorshift64* generator.
    fn next(&mut self) -> u64 {
        self.state ^= self.state >> 12;
        self.state ^= self.state << 25;
        self.state ^= self.state >> 27;
        self.state.wrapping_mul(0x2545_F491_4F6C_DD1D)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lines_are_sent_in_turn() {
        let mut payload = Payload::new(0, 1001);
        assert_eq!(payload.use_lines("\n"), None);
        assert_eq!(payload.use_lines("a\r\n\nbcd"), Some(2));
        assert_eq!([(); 3].map(|()| payload.data()), ["a", "bcd", "a"]);
    }

    #[test]
    fn records_have_the_requested_size_and_differ() {
        let mut payload = Payload::new(0, 1001);
        let first = payload.record();
        let second = payload.record();
        assert_eq!((first.data.len(), second.data.len()), (1001, 1001));
        assert_ne!(first, second);
        assert_eq!(Payload::new(0, 1001).record(), first);
        assert_ne!(Payload::new(1, 1001).record(), first);
    }
}
