//! Checks the depth and the expanded size of YAML on a stream of events, without building a value.
//!
//! `serde_yaml` cannot do it: it loads a whole document first, in a time that grows with the square of the depth.

use std::ops::Range;

use granit_parser::{ErrorKind, Event, Parser, ScalarStyle};

use crate::YamlError;
use crate::limits::{DEPTH_MAX, TEXT_BYTES_MAX, VALUES_MAX};

pub(crate) const MERGE_KEY: &str = "<<";

#[derive(Clone, Copy, Debug, Default)]
struct Size {
    values: usize,
    text_bytes: usize,
    /// Scalars with the text `<<`.
    merge_keys: usize,
}

/// What `serde_yaml` does not tell about a text. Aliases count as expanded.
pub(crate) struct Scanned {
    /// For each `<<`, whether it has no quotes.
    pub unquoted: Vec<bool>,
    pub values: usize,
}

/// Checks the limits. Leaves syntax errors to `serde_yaml`, which decides what is valid.
pub(crate) fn scan(text: &str) -> Result<Scanned, YamlError> {
    let mut unquoted = Vec::new();
    let mut total = Size::default();
    // The anchor of each open list or map, and the total before it. Anchor 0 stands for none.
    let mut open: Vec<(usize, Size)> = Vec::new();
    // The totals before and after each anchor. The parser numbers them in a row.
    let mut anchored: Vec<Option<Range<Size>>> = Vec::new();
    for event in Parser::new_from_str(text) {
        let (event, line) = match event {
            Ok((event, span)) => (event, span.start.line()),
            Err(error) if matches!(error.kind(), ErrorKind::RecursionLimitExceeded) => {
                let line = error.marker().line();
                return Err(YamlError::TooDeep { line });
            }
            Err(_) => break,
        };
        let complete = match event {
            Event::Scalar(text, style, anchor, _) => {
                let before = total;
                total.values += 1;
                total.text_bytes += text.len();
                if text == MERGE_KEY {
                    total.merge_keys += 1;
                    unquoted.push(style == ScalarStyle::Plain);
                }
                Some((anchor, before))
            }
            Event::SequenceStart(_, anchor, _) | Event::MappingStart(_, anchor, _) => {
                open.push((anchor, total));
                total.values += 1;
                None
            }
            Event::SequenceEnd | Event::MappingEnd => open.pop(),
            Event::Alias(anchor) => {
                // An alias within its own anchor expands without end.
                let totals = anchored.get(anchor).and_then(Option::as_ref);
                let Range { start, end } = totals.ok_or(YamlError::TooLarge { line })?;
                total.values += end.values - start.values;
                total.text_bytes += end.text_bytes - start.text_bytes;
                total.merge_keys += end.merge_keys - start.merge_keys;
                unquoted.extend_from_within(start.merge_keys..end.merge_keys);
                None
            }
            _ => None,
        };
        if let Some((anchor @ 1.., before)) = complete {
            anchored.resize(anchored.len().max(anchor + 1), None);
            anchored[anchor] = Some(before..total);
            total.values += 1;
        }
        if open.len() > DEPTH_MAX {
            return Err(YamlError::TooDeep { line });
        }
        if total.values > VALUES_MAX || total.text_bytes > TEXT_BYTES_MAX {
            return Err(YamlError::TooLarge { line });
        }
    }
    Ok(Scanned {
        unquoted,
        values: total.values,
    })
}
