//! A half-open range of keys, `start..end`, in byte order.

/// Every key in the store is shorter.
const KEY_BYTES_MAX: usize = 64;

/// `start..end`, in byte order. Empty if `end <= start`.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct KeyRange {
    start: Vec<u8>,
    end: Vec<u8>,
}

impl KeyRange {
    /// Keys from `start` (inclusive) to `end` (exclusive).
    pub fn new(start: impl AsRef<[u8]>, end: impl AsRef<[u8]>) -> Self {
        Self {
            start: start.as_ref().to_vec(),
            end: end.as_ref().to_vec(),
        }
    }

    /// All keys with this prefix. An empty prefix, or one of only `0xff` bytes, has no successor. Its range ends at 64
    /// `0xff` bytes, which is greater than every key in the store.
    pub fn prefix(prefix: impl AsRef<[u8]>) -> Self {
        let start = prefix.as_ref().to_vec();
        let end = match start.iter().rposition(|&byte| byte != u8::MAX) {
            Some(last) => {
                let mut end = start[..=last].to_vec();
                end[last] += 1;
                end
            }
            None => vec![u8::MAX; KEY_BYTES_MAX],
        };
        Self { start, end }
    }

    pub fn start(&self) -> &[u8] {
        &self.start
    }

    /// The exclusive end.
    pub fn end(&self) -> &[u8] {
        &self.end
    }

    /// An inclusive end, for interfaces that have no exclusive one: in the range, and not less than any key of the length
    /// of `end`. The range must not be empty.
    pub fn last(&self) -> Vec<u8> {
        let Some(position) = self.end.iter().rposition(|&byte| byte != 0) else {
            return self.start.clone();
        };
        let mut last = self.end[..=position].to_vec();
        last[position] -= 1;
        last.resize(KEY_BYTES_MAX, u8::MAX);
        last.max(self.start.clone())
    }

    pub fn is_empty(&self) -> bool {
        self.end <= self.start
    }

    pub fn contains(&self, key: &[u8]) -> bool {
        self.start.as_slice() <= key && key < self.end.as_slice()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_prefix_holds_its_keys_and_no_others() {
        let range = KeyRange::prefix([7, 0xff]);
        assert!(range.contains(&[7, 0xff]) && range.contains(&[7, 0xff, 0xff, 9]));
        assert!(!range.contains(&[7, 0xfe, 0xff]) && !range.contains(&[8]));
    }

    #[test]
    fn the_empty_prefix_holds_everything() {
        let range = KeyRange::prefix([]);
        assert!(range.contains(&[]) && range.contains(&[0xff; 40]));
    }

    #[test]
    fn the_last_key_is_in_the_range_and_not_less_than_the_others() {
        let cases: [(&[u8], &[u8], &[u8]); 6] = [
            (&[7, 0], &[7, 9], &[7, 8]),
            (&[7, 0], &[8, 0], &[7, 0xff]),
            (&[7, 5], &[7, 6], &[7, 5]),
            (&[7], &[8], &[7, 0xff, 0xff, 9]),
            (&[7], &[7, 0], &[7]),
            (&[], &[0], &[]),
        ];
        for (start, end, greatest) in cases {
            let range = KeyRange::new(start, end);
            let last = range.last();
            assert!(range.contains(&last), "{range:?}: {last:?}");
            assert!(last.as_slice() >= greatest, "{range:?}: {last:?}");
        }
        let everything = KeyRange::prefix([]);
        assert!(everything.contains(&everything.last()));
    }
}
