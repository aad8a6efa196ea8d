//! Checks the depth and the expanded size of YAML on a stream of events, without building a value.
//!
//! `serde_yaml` cannot do it: it loads a whole document first, in a time that grows with the square of the depth.

use std::collections::HashMap;

use granit_parser::{ErrorKind, Event, Parser};

use crate::YamlError;

/// The limit of `serde_yaml`.
pub(crate) const DEPTH_MAX: usize = 128;
/// Keys, scalars, lists and maps in one file, with aliases expanded. A `DataStream` has about 30.
pub(crate) const VALUES_MAX: usize = 500_000;
/// The text of all scalars in one file, with aliases expanded.
pub(crate) const TEXT_BYTES_MAX: usize = 16 << 20;

#[derive(Clone, Copy, Debug, Default)]
struct Size {
    values: usize,
    text_bytes: usize,
}

/// Leaves syntax errors to `serde_yaml`, which decides what is valid.
pub(crate) fn check(text: &str) -> Result<(), YamlError> {
    let mut total = Size::default();
    // The anchor of each open list or map, and the total before it. Anchor 0 stands for none.
    let mut open: Vec<(usize, Size)> = Vec::new();
    let mut anchored: HashMap<usize, Size> = HashMap::new();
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
            Event::Scalar(text, _, anchor, _) => {
                let before = total;
                total.values += 1;
                total.text_bytes += text.len();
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
                let size = anchored.get(&anchor).ok_or(YamlError::TooLarge { line })?;
                total.values += size.values;
                total.text_bytes += size.text_bytes;
                None
            }
            _ => None,
        };
        if let Some((anchor @ 1.., before)) = complete {
            let size = Size {
                values: total.values - before.values,
                text_bytes: total.text_bytes - before.text_bytes,
            };
            anchored.insert(anchor, size);
        }
        if open.len() > DEPTH_MAX {
            return Err(YamlError::TooDeep { line });
        }
        if total.values > VALUES_MAX || total.text_bytes > TEXT_BYTES_MAX {
            return Err(YamlError::TooLarge { line });
        }
    }
    Ok(())
}
