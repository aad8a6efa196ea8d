//! Compares two texts by their lines.

/// Bounds time and memory. Longer texts are shown as replaced.
const LINE_PAIRS_MAX: usize = 4_000_000;

/// One hunk in the format of `diff -u`, without a line feed at its end. A manifest is short, so the hunk has all its lines.
pub(super) fn unified_diff(before: &str, after: &str) -> String {
    let old: Vec<_> = before.lines().collect();
    let new: Vec<_> = after.lines().collect();
    let mut lines = vec![format!("@@ -{} +{} @@", range(&old), range(&new))];

    let mut old_index = 0;
    let mut new_index = 0;
    if old.len().saturating_mul(new.len()) <= LINE_PAIRS_MAX {
        let common = common_lengths(&old, &new);
        while old_index < old.len() && new_index < new.len() {
            if old[old_index] == new[new_index] {
                lines.push(format!(" {}", old[old_index]));
                old_index += 1;
                new_index += 1;
            } else if common[old_index + 1][new_index] >= common[old_index][new_index + 1] {
                lines.push(format!("-{}", old[old_index]));
                old_index += 1;
            } else {
                lines.push(format!("+{}", new[new_index]));
                new_index += 1;
            }
        }
    }
    lines.extend(old[old_index..].iter().map(|line| format!("-{line}")));
    lines.extend(new[new_index..].iter().map(|line| format!("+{line}")));
    lines.join("\n")
}

fn range(lines: &[&str]) -> String {
    format!("{},{}", lines.len().min(1), lines.len())
}

/// The element `[i][j]` is the length of the longest common subsequence of `old[i..]` and `new[j..]`.
fn common_lengths(old: &[&str], new: &[&str]) -> Vec<Vec<u32>> {
    let mut lengths = vec![vec![0_u32; new.len() + 1]; old.len() + 1];
    for (row, old_line) in old.iter().enumerate().rev() {
        for (column, new_line) in new.iter().enumerate().rev() {
            lengths[row][column] = if old_line == new_line {
                lengths[row + 1][column + 1] + 1
            } else {
                lengths[row + 1][column].max(lengths[row][column + 1])
            };
        }
    }
    lengths
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_changed_lines_are_marked() {
        assert_eq!(
            unified_diff("a\nb\nc\nd\n", "a\nB\nc\nx\nd\n"),
            "@@ -1,4 +1,5 @@\n a\n-b\n+B\n c\n+x\n d"
        );
    }

    #[test]
    fn all_lines_of_a_new_object_are_added() {
        assert_eq!(unified_diff("", "a\nb\n"), "@@ -0,0 +1,2 @@\n+a\n+b");
    }

    #[test]
    fn a_very_long_text_is_shown_as_replaced() {
        let text = "a\n".repeat(2_001);
        assert_eq!(unified_diff(&text, &text).lines().count(), 1 + 2 * 2_001);
    }
}
