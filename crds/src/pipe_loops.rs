//! Finds the pipes that would read what they have written, directly or through other pipes.
//!
//! A loop is allowed if something in it can end it: a transformation, two different filters, or a filter and a dead letter,
//! which wraps the data that the filter has matched.

use std::collections::{BTreeMap, BTreeSet};

use crate::DesiredPipe;
use crate::desired_pipe::Target;

/// The pipes that read each stream.
type Readers<'a> = BTreeMap<Address<'a>, Vec<&'a DesiredPipe>>;

/// A stream of this server or of another one.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
struct Address<'a> {
    /// `None` for this server.
    url: Option<String>,
    name: &'a str,
}

impl<'a> Address<'a> {
    fn new(url: Option<&str>, name: &'a str) -> Self {
        let url = url.map(|url| url.trim_end_matches('/').to_ascii_lowercase());
        Self { url, name }
    }

    /// The stream that `pipe` reads.
    fn read_by(pipe: &'a DesiredPipe) -> Self {
        match &pipe.source {
            Some(source) => Self::new(Some(&source.url()), source.stream_name()),
            None => Self::new(None, &pipe.stream),
        }
    }
}

/// A stream that a record has reached.
struct Hop<'a> {
    stream: Address<'a>,
    /// The first pipe on the way that has a filter.
    filtered_by: Option<&'a DesiredPipe>,
    /// Whether a pipe on the way has made a dead letter of the record.
    is_dead_letter: bool,
    /// The pipe that wrote the record there.
    writer: &'a DesiredPipe,
}

/// The names of the pipes that close a loop with the pipes before them, each with a message that says what to change. The
/// remaining pipes form no loop.
/// A paused pipe is part of no loop.
pub fn pipe_loops<'a>(
    pipes: impl IntoIterator<Item = &'a DesiredPipe>,
) -> BTreeMap<String, String> {
    let mut readers = Readers::new();
    let mut loops = BTreeMap::new();
    for pipe in pipes.into_iter().filter(|it| !it.is_paused) {
        let Some(writer) = last_writer(pipe, &readers) else {
            readers
                .entry(Address::read_by(pipe))
                .or_default()
                .push(pipe);
            continue;
        };
        let through =
            (writer.name != pipe.name).then(|| format!(" through the pipe {}", writer.name));
        let problem = format!(
            "its records would return to its stream {}{} without end: name another stream in to.stream or onFailure.stream",
            pipe.stream,
            through.unwrap_or_default()
        );
        loops.insert(pipe.name.clone(), problem);
    }
    loops
}

/// The pipe that brings a record of `pipe` back into the stream of `pipe`.
fn last_writer<'a>(pipe: &'a DesiredPipe, readers: &Readers<'a>) -> Option<&'a DesiredPipe> {
    let own = Address::read_by(pipe);
    let mut open = hops(pipe, None);
    let mut visited = BTreeSet::new();
    while let Some(hop) = open.pop() {
        if hop.stream == own {
            return Some(hop.writer);
        }
        let filter = hop.filtered_by.map(|it| &it.name);
        if visited.insert((hop.stream.clone(), filter, hop.is_dead_letter)) {
            let next = readers.get(&hop.stream).into_iter().flatten();
            open.extend(next.flat_map(|reader| hops(reader, Some(&hop))));
        }
    }
    None
}

/// The streams to which `pipe` passes a record on.
fn hops<'a>(pipe: &'a DesiredPipe, before: Option<&Hop<'a>>) -> Vec<Hop<'a>> {
    let has_filter = !pipe.filter.is_empty();
    let filtered_by = before.and_then(|it| it.filtered_by);
    if has_filter && filtered_by.is_some_and(|first| first.filter != pipe.filter) {
        return Vec::new();
    }
    let hop = |stream: Address<'a>, is_dead_letter: bool| Hop {
        stream,
        filtered_by: filtered_by.or(has_filter.then_some(pipe)),
        is_dead_letter: is_dead_letter || before.is_some_and(|before| before.is_dead_letter),
        writer: pipe,
    };
    let copy = match &pipe.target {
        Target::Stream(to) if pipe.transform.is_none() => {
            Some(hop(Address::new(to.endpoint.as_deref(), &to.name), false))
        }
        _ => None,
    };
    let dead_letter = pipe
        .failure_stream
        .as_deref()
        .map(|stream| hop(Address::new(None, stream), true));
    let hops = copy.into_iter().chain(dead_letter);
    // A dead letter wraps the data, so a filter on the way would not match it again.
    hops.filter(|hop| !(hop.is_dead_letter && hop.filtered_by.is_some()))
        .collect()
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;
    use crate::Pipe;

    fn copy(from: &str, to: &str) -> Value {
        json!({ "stream": from, "to": { "stream": { "name": to } } })
    }

    fn with(mut spec: Value, field: &str, value: Value) -> Value {
        spec[field] = value;
        spec
    }

    /// The pipes have the names `0`, `1` and so on.
    fn refused(specs: Vec<Value>) -> Vec<String> {
        let pipes = specs.into_iter().enumerate().map(|(index, spec)| {
            let spec = serde_json::from_value(spec).expect("a spec");
            DesiredPipe::of(&Pipe::new(&index.to_string(), spec)).expect("valid")
        });
        pipe_loops(&pipes.collect::<Vec<_>>()).into_keys().collect()
    }

    #[test]
    fn only_the_pipe_that_closes_an_endless_loop_is_refused() {
        let only = |spec, kind: u8| with(spec, "filter", json!([{ "data": { "kind": [kind] } }]));
        let failing = with(copy("a", "b"), "onFailure", json!({ "stream": "failed" }));
        let paused = |spec| with(spec, "paused", json!(true));
        let mut remote = copy("a", "a");
        remote["to"]["stream"]["endpoint"] = json!("https://other.example");
        let mirror = |endpoint: &str| {
            let source =
                json!({ "arn": "arn:aws:kinesis:us-east-1:0:stream/a", "endpoint": endpoint });
            json!({ "source": source, "to": { "stream": { "name": "a" } } })
        };
        for (specs, expected) in [
            (vec![copy("a", "a")], &["0"][..]),
            (vec![only(copy("a", "a"), 1)], &["0"]),
            (vec![copy("a", "b"), copy("c", "a"), copy("b", "c")], &["2"]),
            (vec![failing.clone(), copy("failed", "a")], &["1"]),
            (vec![failing.clone(), only(copy("failed", "a"), 1)], &[]),
            (vec![only(copy("failed", "a"), 1), failing.clone()], &[]),
            (vec![only(failing, 1), copy("failed", "a")], &[]),
            (vec![paused(copy("a", "b")), copy("b", "a")], &[]),
            (vec![copy("a", "b"), paused(copy("b", "a"))], &[]),
            (vec![only(copy("a", "b"), 1), copy("b", "a")], &["1"]),
            (
                vec![only(copy("a", "b"), 1), only(copy("b", "a"), 1)],
                &["1"],
            ),
            (vec![only(copy("a", "b"), 1), only(copy("b", "a"), 2)], &[]),
            (vec![copy("a", "b"), copy("a", "c"), copy("b", "c")], &[]),
            (vec![with(copy("a", "a"), "transform", json!({}))], &[]),
            (
                vec![remote.clone(), mirror("https://other.example/")],
                &["1"],
            ),
            (
                vec![mirror("https://other.example"), remote.clone()],
                &["1"],
            ),
            (vec![mirror("https://third.example"), remote.clone()], &[]),
            (vec![remote], &[]),
        ] {
            assert_eq!(refused(specs.clone()), expected, "{specs:?}");
        }
    }
}
