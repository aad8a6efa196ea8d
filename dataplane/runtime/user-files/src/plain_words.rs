//! Rewrites the errors of `serde`, which name types of Rust, for the people who write files.

/// How `serde` begins to describe a value that it has found, and the replacement.
const FOUND: [(&str, &str); 6] = [
    ("invalid type: sequence", "invalid type: list"),
    ("invalid type: map", "invalid type: object"),
    ("invalid type: unit value", "invalid type: empty value"),
    ("invalid type: Option value", "invalid type: empty value"),
    ("invalid type: floating point", "invalid type: number"),
    ("unknown variant", "unknown value"),
];
const EXPECTED: &str = ", expected ";

/// `error` with the words of YAML and JSON: "expected an object" for "expected struct `StreamTarget`".
pub fn in_plain_words(error: &str) -> String {
    // The value that was found may contain any text, so only the last "expected" is that of the message.
    let Some((found, expected)) = error.rsplit_once(EXPECTED) else {
        return error.to_owned();
    };
    let (kind, line) = expected.split_at(expected.find(" at line ").unwrap_or(expected.len()));
    let found = FOUND
        .iter()
        .find(|(words, _)| found.contains(words))
        .map_or_else(
            || found.to_owned(),
            |(words, plain)| found.replacen(words, plain, 1),
        );
    format!("{found}{EXPECTED}{}{line}", plain_kind(kind))
}

pub(crate) fn plain_kind(kind: &str) -> &str {
    match kind {
        "u8" => "a whole number from 0 to 255",
        "u16" => "a whole number from 0 to 65535",
        "u32" => "a whole number from 0 to 4294967295",
        "u64" | "u128" | "usize" => "a whole number of at least 0",
        "i8" | "i16" | "i32" | "i64" | "i128" | "isize" => "a whole number",
        "f32" | "f64" | "floating point" => "a number",
        "a boolean" | "boolean" => "true or false",
        "a sequence" | "sequence start" => "a list",
        "a map" | "mapping start" => "an object",
        "scalar" | "string scalar" | "string or map" | "variant identifier" => "a string",
        _ if kind.starts_with("struct ") => "an object",
        _ if kind.starts_with("enum ") => "a string",
        // The types of Kubernetes give only their name, such as `ObjectMeta`.
        _ if kind.starts_with(char::is_uppercase) && kind.chars().all(char::is_alphanumeric) => {
            "an object"
        }
        _ => kind,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_type_of_rust_is_named() {
        for (error, plain) in [
            (
                "to.stream: invalid type: string \"a\", expected struct StreamTarget at line 5 column 3",
                "to.stream: invalid type: string \"a\", expected an object at line 5 column 3",
            ),
            (
                "invalid type: map, expected a sequence",
                "invalid type: object, expected a list",
            ),
            (
                "invalid type: string \", expected u8\", expected a boolean",
                "invalid type: string \", expected u8\", expected true or false",
            ),
            (
                "unknown variant `a`, expected `Disk` or `Memory`",
                "unknown value `a`, expected `Disk` or `Memory`",
            ),
            ("missing field `stream`", "missing field `stream`"),
        ] {
            assert_eq!(in_plain_words(error), plain);
        }
    }
}
