//! Decides whether the content of a user record has the text of a search, and matches its filter. Pure.

use anabranch_json::{Filter, Kind, Tape, lower_case};
use anabranch_user_files::Yaml;
use memchr::memmem::Finder;
use serde_json::Value;

use super::SearchInput;
use super::displayed::DisplayedJson;

pub(super) const CHUNK_BYTES: usize = 64 << 10;
/// The size of all patterns together.
const PATTERN_BYTES_MAX: usize = 16 << 10;
/// How much of a user record a filter reads. Parsed JSON can take 24 times the memory of its text.
const FILTERED_BYTES_MAX: usize = 1 << 20;
/// The time of a match can grow with the size of the patterns times that of the content. This limits the product.
const FILTER_COST_MAX: usize = 1 << 28;

/// What the content of a record must have.
pub(super) struct Query {
    /// In lower case, if the query ignores case.
    text: Finder<'static>,
    ignores_case: bool,
    /// Whether the text must be in the stored bytes. Otherwise it may also be in their [`DisplayedJson`].
    is_raw: bool,
    filter: Filter,
    /// How much of the content the filter reads.
    pub(super) filtered_bytes: usize,
    /// The outermost fields that decide whether a document matches. `None` if any field may.
    pub(super) fields: Option<Vec<String>>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Verdict {
    Match,
    NoMatch,
    /// The part that the filter has not read may match.
    Unknown,
    /// The filter cannot tell, because the content is not JSON.
    Unreadable,
}

impl Query {
    /// The error says what is wrong with the filter.
    pub(super) fn new(input: &SearchInput) -> Result<Self, String> {
        let bytes: usize = input.filter.iter().map(String::len).sum();
        if bytes > PATTERN_BYTES_MAX || input.filter.iter().any(|text| Yaml::has_alias(text)) {
            return Err(format!(
                "its patterns may have {PATTERN_BYTES_MAX} bytes together, and no YAML alias"
            ));
        }
        let mut patterns = Vec::new();
        for text in &input.filter {
            match Yaml::parse(text).map_err(|error| error.to_string())? {
                Value::Array(list) => patterns.extend(list),
                pattern => patterns.push(pattern),
            }
        }
        let text = input.contains.as_deref().unwrap_or_default();
        let needle = if input.ignore_case {
            lower_case(text)
        } else {
            text.to_owned()
        };
        let filter = Filter::parse(&patterns).map_err(|error| error.to_string())?;
        Ok(Self {
            fields: Some(filter.field_names()).filter(|names| text.is_empty() && !names.is_empty()),
            text: Finder::new(&needle).into_owned(),
            ignores_case: input.ignore_case,
            is_raw: input.raw,
            filter,
            filtered_bytes: FILTER_COST_MAX
                .checked_div(bytes)
                .unwrap_or(0)
                .min(FILTERED_BYTES_MAX),
        })
    }

    pub(super) fn has_filter(&self) -> bool {
        !self.filter.is_empty()
    }

    pub(super) fn matches_everything(&self) -> bool {
        self.text.needle().is_empty() && self.filter.is_empty()
    }

    /// Judges content that is in memory as a whole.
    pub(super) fn judge(&self, content: &[u8]) -> Verdict {
        let mut scan = self.scan();
        let has_punctuation = self
            .text
            .needle()
            .iter()
            .any(|byte| b":,{}[]".contains(byte));
        // Most searches need not rewrite or copy the content.
        if has_punctuation || memchr::memchr(b'\\', content).is_some() {
            for chunk in content.chunks(scan.chunk_bytes()) {
                scan.add(chunk);
            }
        } else {
            scan.has_text = self.is_in(content);
        }
        scan.verdict(content, content.len() as u64)
    }

    pub(super) fn scan(&self) -> Scan<'_> {
        Scan {
            query: self,
            json: DisplayedJson::default(),
            stored: Vec::new(),
            displayed: Vec::new(),
            has_text: self.text.needle().is_empty(),
        }
    }

    fn is_in(&self, data: &[u8]) -> bool {
        let has_text = |bytes: &[u8]| self.text.find(bytes).is_some();
        if !self.ignores_case {
            has_text(data)
        } else if data.is_ascii() {
            has_text(&data.to_ascii_lowercase())
        } else {
            data.utf8_chunks()
                .any(|chunk| has_text(lower_case(chunk.valid()).as_bytes()))
        }
    }

    /// Whether one of the JSON documents that follow each other in `content` matches.
    fn apply_filter(&self, content: &[u8]) -> Verdict {
        let mut rest = content
            .strip_prefix("\u{feff}".as_bytes())
            .unwrap_or(content);
        while let Ok((tape, length)) = Tape::parse_first(rest) {
            let document = tape.root(rest);
            rest = &rest[length..];
            // A line of a log can begin with a number, which does not make it JSON.
            if document.kind() != Kind::Object && !rest.is_empty() {
                return Verdict::Unreadable;
            }
            if self.filter.matches_json(document) {
                return Verdict::Match;
            }
        }
        if rest.trim_ascii().is_empty() {
            Verdict::NoMatch
        } else {
            Verdict::Unreadable
        }
    }
}

/// Looks for the text in content that arrives in chunks.
pub(super) struct Scan<'a> {
    query: &'a Query,
    json: DisplayedJson,
    /// The end of the content so far, in which a match can begin.
    stored: Vec<u8>,
    /// The same for the displayed form.
    displayed: Vec<u8>,
    has_text: bool,
}

impl Scan<'_> {
    /// A capital letter can have three times the bytes of its small letter.
    fn overlap(&self) -> usize {
        3 * self.query.text.needle().len()
    }

    /// With chunks of this size, no byte is searched more than twice.
    pub(super) fn chunk_bytes(&self) -> usize {
        CHUNK_BYTES.max(self.overlap())
    }

    pub(super) fn add(&mut self, chunk: &[u8]) {
        if self.has_text {
            return;
        }
        self.stored.extend_from_slice(chunk);
        if !self.query.is_raw {
            self.json.rewrite(chunk, &mut self.displayed);
        }
        let overlap = self.overlap();
        for window in [&mut self.stored, &mut self.displayed] {
            self.has_text |= self.query.is_in(window);
            window.drain(..window.len().saturating_sub(overlap));
        }
    }

    /// `beginning` has at least the [`Query::filtered_bytes`] of the content, or all of its `size` bytes.
    pub(super) fn verdict(&self, beginning: &[u8], size: u64) -> Verdict {
        let query = self.query;
        let filtered = &beginning[..beginning.len().min(query.filtered_bytes)];
        if !self.has_text {
            return Verdict::NoMatch;
        }
        if query.filter.is_empty() {
            return Verdict::Match;
        }
        match query.apply_filter(filtered) {
            Verdict::NoMatch | Verdict::Unreadable if (filtered.len() as u64) < size => {
                Verdict::Unknown
            }
            verdict => verdict,
        }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn query(mut input: Value) -> Result<Query, String> {
        input["StreamName"] = json!("orders");
        Query::new(&serde_json::from_value(input).expect("an input"))
    }

    #[test]
    fn a_text_is_found_as_it_is_stored_and_as_it_is_displayed() {
        let content = r#"{"name":"Zo\u00eb","street":"ΟΔΟΣ","note":"a,b"}"#;
        for (input, expected) in [
            (json!({ "Contains": "Zoë" }), Verdict::Match),
            (json!({ "Contains": r#""name": "Zoë""# }), Verdict::Match),
            (json!({ "Contains": r#":"Zo\u00eb"# }), Verdict::Match),
            (json!({ "Contains": "a, b" }), Verdict::NoMatch),
            (json!({ "Contains": "ZOË" }), Verdict::NoMatch),
            (
                json!({ "Contains": "ZOË", "IgnoreCase": true }),
                Verdict::Match,
            ),
            (
                json!({ "Contains": "οδος", "IgnoreCase": true }),
                Verdict::Match,
            ),
            (json!({ "Contains": "Zoë", "Raw": true }), Verdict::NoMatch),
        ] {
            let query = query(input.clone()).expect("valid");
            assert_eq!(query.judge(content.as_bytes()), expected, "{input}");
            let mut scan = query.scan();
            for byte in content.bytes() {
                scan.add(&[byte]);
            }
            assert_eq!(scan.verdict(&[], 0), expected, "{input}");
        }
    }

    #[test]
    fn a_filter_reads_each_document_exactly_and_admits_what_it_has_not_read() {
        let patterns = [
            "{data: {id: [9007199254740993]}}",
            r#"[{"data":{"id":[{"exists":false}]}}]"#,
        ];
        let query = query(json!({ "Filter": patterns })).expect("valid");
        let long = format!(r#"{{"text":"{}"}}"#, "x".repeat(FILTERED_BYTES_MAX));
        for (content, expected) in [
            (r#"{"id":1} {"id":9007199254740993}"#, Verdict::Match),
            (r#"{"id":9007199254740992}"#, Verdict::NoMatch),
            ("{}", Verdict::Match),
            ("404 not found", Verdict::Unreadable),
            (long.as_str(), Verdict::Unknown),
        ] {
            assert_eq!(query.judge(content.as_bytes()), expected, "{content:.40}");
        }
    }

    #[test]
    fn an_invalid_or_large_filter_is_rejected() {
        let long = format!("data: [{}]", "1,".repeat(PATTERN_BYTES_MAX));
        for pattern in [
            "",
            "{id: [1]}",
            "{data: {id: 1}}",
            "{",
            &long,
            "data: [&a 1, *a]",
        ] {
            assert!(
                query(json!({ "Filter": [pattern] })).is_err(),
                "{pattern:.40}"
            );
        }
    }
}
