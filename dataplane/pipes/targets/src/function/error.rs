//! Shortens the error of a function, as AWS's runtime clients report it, for the status.

use serde::Deserialize;

/// The most characters of an error in the status.
const CHARACTERS_MAX: usize = 500;

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct FunctionError {
    error_type: String,
    error_message: String,
}

/// `ValueError: poison`, or the text itself if it has another form. Of several lines, only the first and the last remain: a
/// traceback ends with its cause.
pub(crate) fn error_text(body: &[u8]) -> String {
    let text = match serde_json::from_slice::<FunctionError>(body) {
        Ok(error) => format!("{}: {}", error.error_type, error.error_message),
        Err(_) => String::from_utf8_lossy(body).into_owned(),
    };
    let mut lines = text.lines().map(str::trim).filter(|line| !line.is_empty());
    let cut = |line: &str, length: usize| line.chars().take(length).collect::<String>();
    match (lines.next().unwrap_or_default(), lines.next_back()) {
        (first, Some(last)) if !first.starts_with('{') => {
            let half = CHARACTERS_MAX / 2;
            format!("{} … {}", cut(first, half), cut(last, half))
        }
        _ => {
            let words: Vec<&str> = text.split_whitespace().take(CHARACTERS_MAX).collect();
            cut(&words.join(" "), CHARACTERS_MAX)
        }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn an_error_is_one_short_line() {
        let of = |message: &str| {
            let error = json!({ "errorType": "Error", "errorMessage": message });
            error_text(error.to_string().as_bytes())
        };
        assert_eq!(of("poison"), "Error: poison");
        assert_eq!(
            of("All records failed.\n\nTraceback:\n  File \"app.py\"\nValueError: poison\n"),
            "Error: All records failed. … ValueError: poison"
        );
        assert_eq!(of(&"é".repeat(9000)).chars().count(), CHARACTERS_MAX);
        assert_eq!(error_text(b"{\n  \"no\": 1\n}"), "{ \"no\": 1 }");
    }
}
