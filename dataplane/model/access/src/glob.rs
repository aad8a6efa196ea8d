//! Wildcards as in IAM: `*` matches any characters, `?` matches one character.

/// Whether `pattern` matches all of `text`. Takes at most `pattern × text` steps: after a mismatch only the last `*` is
/// extended, so no pattern needs exponential time.
pub(crate) fn matches(pattern: &str, text: &str) -> bool {
    matches_by(pattern, text, |left, right| left == right)
}

/// As [`matches`], ignoring ASCII case.
pub(crate) fn matches_ignoring_case(pattern: &str, text: &str) -> bool {
    matches_by(pattern, text, |left, right| {
        left.eq_ignore_ascii_case(&right)
    })
}

fn matches_by(pattern: &str, text: &str, same: impl Fn(char, char) -> bool) -> bool {
    let mut pattern = pattern.chars();
    let mut text = text.chars();
    // Where to continue after a mismatch: behind the last `*`, which then matches one more character.
    let mut retry = None;
    loop {
        let text_here = text.clone();
        match (pattern.next(), text.next()) {
            (None, None) => return true,
            (Some('*'), _) => {
                text = text_here;
                retry = Some((pattern.clone(), text.clone()));
            }
            (Some(wanted), Some(found)) if wanted == '?' || same(wanted, found) => {}
            _ => {
                let Some((behind_star, mut under_star)) = retry else {
                    return false;
                };
                if under_star.next().is_none() {
                    return false;
                }
                pattern = behind_star.clone();
                text = under_star.clone();
                retry = Some((behind_star, under_star));
            }
        }
    }
}
