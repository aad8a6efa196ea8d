//! The headers that a signature covers (`host;x-amz-date;x-amz-target`), with their values in canonical form.

use super::RequestHead;

/// The list as the request has it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct SignedHeaders<'a>(pub(super) &'a str);

impl<'a> SignedHeaders<'a> {
    fn names(self) -> impl Iterator<Item = &'a str> {
        self.0.split(';').filter(|name| !name.is_empty())
    }

    /// Ignores case.
    pub(super) fn contains(self, name: &str) -> bool {
        self.names().any(|signed| signed.eq_ignore_ascii_case(name))
    }

    /// Appends `name:value\n` for each name in the list. A missing header counts as empty.
    pub(super) fn append_canonical(self, head: &RequestHead<'_>, out: &mut String) {
        for name in self.names() {
            let start = out.len();
            out.push_str(name);
            out[start..].make_ascii_lowercase();
            out.push(':');
            if name.eq_ignore_ascii_case("host") || name == ":authority" {
                append_value(head.host(), out);
            } else {
                for (index, value) in head.headers.get_all(name).iter().enumerate() {
                    if index > 0 {
                        out.push(',');
                    }
                    append_value(value.as_bytes(), out);
                }
            }
            out.push('\n');
        }
    }
}

/// Trims the value and replaces each run of white space with one blank.
fn append_value(value: &[u8], out: &mut String) {
    // Fast path for most values: nothing to trim, and all bytes are ASCII.
    if value.iter().all(u8::is_ascii_graphic) {
        out.push_str(str::from_utf8(value).expect("ASCII is UTF-8"));
        return;
    }
    let value = String::from_utf8_lossy(value);
    for (index, word) in value.split_ascii_whitespace().enumerate() {
        if index > 0 {
            out.push(' ');
        }
        out.push_str(word);
    }
}
