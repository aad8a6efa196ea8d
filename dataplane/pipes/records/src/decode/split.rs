//! Finds the JSON objects that follow each other in one record.

use bytes::Bytes;

use crate::json::Tape;
use crate::record_error::RecordError;

/// The most documents that one user record may have.
pub(super) const DOCUMENTS_MAX: usize = 100_000;
const BYTE_ORDER_MARK: [u8; 3] = [0xEF, 0xBB, 0xBF];

/// Passes each document to `add`. Data that is not a sequence of objects is one document.
pub(super) fn split(data: &Bytes, mut add: impl FnMut(Bytes)) -> Result<(), RecordError> {
    let whole = without_mark(data);
    let may_have_several = starts_object(whole) && has_boundary(whole);
    let parts = may_have_several
        .then(|| objects(whole).or_else(|| lines(whole)))
        .flatten();
    match parts.filter(|parts| parts.len() > 1) {
        Some(parts) if parts.len() > DOCUMENTS_MAX => {
            return Err(RecordError::TooManyDocuments(DOCUMENTS_MAX));
        }
        Some(parts) => parts.iter().for_each(|part| add(data.slice_ref(part))),
        None => add(data.slice_ref(whole)),
    }
    Ok(())
}

fn starts_object(data: &[u8]) -> bool {
    data.trim_ascii_start().starts_with(b"{")
}

/// Text that is not JSON keeps its byte order mark.
fn without_mark(data: &[u8]) -> &[u8] {
    let is_json = |rest: &&[u8]| matches!(rest.trim_ascii_start().first(), Some(b'{' | b'['));
    let rest = data.strip_prefix(&BYTE_ORDER_MARK);
    rest.filter(is_json).unwrap_or(data)
}

/// Whether a second object may start somewhere. This cheap test avoids parsing the usual record, which has one object.
fn has_boundary(data: &[u8]) -> bool {
    memchr::memchr_iter(b'{', data).skip(1).any(|at| {
        let before = &data[..at];
        before.trim_ascii_end().ends_with(b"}")
            || before.ends_with(b"\n")
            || before.ends_with(&BYTE_ORDER_MARK)
    })
}

fn objects(mut rest: &[u8]) -> Option<Vec<&[u8]>> {
    let mut objects = Vec::new();
    while !rest.is_empty() && objects.len() <= DOCUMENTS_MAX {
        starts_object(rest).then_some(())?;
        let (_, length) = Tape::parse_first(rest).ok()?;
        objects.push(rest[..length].trim_ascii());
        rest = without_mark(&rest[length..]);
    }
    Some(objects)
}

/// Splits JSON Lines of which some are broken, so that each line can fail alone. `None` if the lines belong to one broken value.
fn lines(data: &[u8]) -> Option<Vec<&[u8]>> {
    let lines: Vec<_> = data
        .split(|byte| *byte == b'\n')
        .filter(|line| !line.trim_ascii().is_empty())
        .take(DOCUMENTS_MAX + 1)
        .collect();
    let continues = |line: &&[u8]| matches!(line.trim_ascii().last(), Some(b',' | b'[' | b':'));
    let is_one_value = lines.iter().rev().skip(1).any(continues);
    (!is_one_value && lines.iter().all(|line| line.starts_with(b"{"))).then_some(lines)
}
