//! Checks the limits of DynamoDB expressions. The parsers of expressions are recursive, so this check runs before them, and uses
//! no recursion itself.

/// DynamoDB's limits (<https://docs.aws.amazon.com/amazondynamodb/latest/developerguide/Constraints.html>).
const BYTES_MAX: usize = 4096;
const IN_OPERANDS_MAX: usize = 100;
const UPDATE_OPERATORS_MAX: usize = 300;
const PATH_LEVELS_MAX: usize = 32;
/// Parentheses and `NOT` inside each other. The condition builder of boto3 needs one level for each `AND`.
const NESTING_MAX: usize = 300;

/// Splits an expression into words, placeholders such as `#name` and `:value`, and single other characters.
pub fn tokens(expression: &str) -> impl Iterator<Item = &str> {
    let is_word = |letter: char| letter.is_ascii_alphanumeric() || letter == '_';
    let mut rest = expression;
    std::iter::from_fn(move || {
        rest = rest.trim_start();
        let first = rest.chars().next()?;
        let mut end = first.len_utf8();
        if is_word(first) || matches!(first, '#' | ':') {
            let after = &rest[end..];
            end += after.find(|letter| !is_word(letter)).unwrap_or(after.len());
        }
        let (token, after) = rest.split_at(end);
        rest = after;
        Some(token)
    })
}

/// Returns the number of operators and parentheses, or the limit that `expression` exceeds.
pub(super) fn check(expression: &str, is_update: bool) -> Result<usize, String> {
    if expression.len() > BYTES_MAX {
        return Err(format!(
            "Expression size has exceeded the maximum allowed size; expression size: {}",
            expression.len()
        ));
    }
    let mut operators = 0;
    let mut groups = 0;
    let mut open = 0_usize;
    let mut negations = 0;
    let mut path_levels = 1;
    let mut in_operands = None;
    let mut previous = "";
    for token in tokens(expression) {
        let is = |word: &str| token.eq_ignore_ascii_case(word);
        match token {
            "(" => {
                groups += 1;
                open += 1;
                in_operands = previous.eq_ignore_ascii_case("IN").then_some(1);
            }
            ")" => {
                open = open.saturating_sub(1);
                in_operands = None;
            }
            "," => in_operands = in_operands.map(|count| count + 1),
            "." | "[" => path_levels += 1,
            "]" => {}
            _ if !matches!(previous, "." | "[") => path_levels = 1,
            _ => {}
        }
        negations = if is("NOT") { negations + 1 } else { 0 };
        let words = ["+", "-", "AND", "OR", "NOT", "if_not_exists", "list_append"];
        operators += usize::from(words.into_iter().any(is));
        if open + negations > NESTING_MAX {
            return Err(format!(
                "The expression has more than {NESTING_MAX} levels of parentheses and NOT;"
            ));
        }
        if path_levels > PATH_LEVELS_MAX {
            return Err(format!(
                "The document path has too many nesting levels; the maximum is {PATH_LEVELS_MAX}"
            ));
        }
        if in_operands > Some(IN_OPERANDS_MAX) {
            return Err(format!(
                "The IN operator is provided with too many operands; the maximum is {IN_OPERANDS_MAX}"
            ));
        }
        previous = token;
    }
    if is_update && operators > UPDATE_OPERATORS_MAX {
        return Err(format!(
            "The expression contains too many operators; operator count: {operators}"
        ));
    }
    Ok(operators + groups)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn placeholders_are_single_tokens() {
        let split: Vec<_> = tokens(" SET #a.b_1[12]=:v+é").collect();
        assert_eq!(split.join(" "), "SET #a . b_1 [ 12 ] = :v + é");
    }

    #[test]
    fn each_limit_is_exact() {
        type Expression = fn(usize) -> String;
        let cases: [(Expression, usize, &str); 6] = [
            (|n| "a".repeat(n), 4096, "expression size: 4097"),
            (|n| "(".repeat(n), 300, "300 levels"),
            (|n| "not ".repeat(n) + "a=b", 300, "300 levels"),
            (|n| format!("a.b = a{}", "[0]".repeat(n)), 31, "path"),
            (|n| format!("a in (a{})", ",a".repeat(n)), 99, "IN operator"),
            (|n| "a=a+b,".repeat(n), 300, "operator count: 301"),
        ];
        for (expression, most, message) in cases {
            assert!(check(&expression(most), true).is_ok(), "{message}");
            let error = check(&expression(most + 1), true).expect_err(message);
            assert!(error.contains(message), "{error}");
        }
    }
}
