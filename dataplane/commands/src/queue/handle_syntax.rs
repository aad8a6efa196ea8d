//! How a receipt handle appears in a line of text. `receive` and `dead` print such lines, and `ack` and `restore` read them.

use serde_json::Value;

/// The member that holds the handle in a line of JSON.
pub(super) const HANDLE_MEMBER: &str = "receiptHandle";
/// The API rejects a whole call that has a longer handle.
pub(super) const HANDLE_BYTES_MAX: usize = 1_024;
/// The length of Anabranch's handles, which are tokens in base64.
const HANDLE_CHARS: usize = 120;
/// Every token begins with zeros.
const HANDLE_START: &str = "AAAAAAAAAA";

/// Whether `ack` and `restore` would take this line of a record for the start of another one.
pub(super) fn has_handle(line: &[u8]) -> bool {
    handle_of(line).is_some_and(|word| is_handle(&word))
}

/// Whether the text has the form of Anabranch's handles.
pub(super) fn is_handle(text: &str) -> bool {
    text.len() == HANDLE_CHARS && text.starts_with(HANDLE_START)
}

/// The handle of a line of JSON, or the first word. `None` for an empty line.
pub(super) fn handle_of(line: &[u8]) -> Option<String> {
    let line = line.trim_ascii();
    if line.starts_with(b"{")
        && let Ok(record) = serde_json::from_slice::<Value>(line)
        && let Some(handle) = record[HANDLE_MEMBER].as_str()
    {
        return Some(handle.to_owned());
    }

    let first_word = line.split(u8::is_ascii_whitespace).next()?;
    // One byte above the limit is enough to have the word rejected.
    let word = &first_word[..first_word.len().min(HANDLE_BYTES_MAX + 1)];
    (!word.is_empty()).then(|| String::from_utf8_lossy(word).into_owned())
}
