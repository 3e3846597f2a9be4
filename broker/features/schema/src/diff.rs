//! The differences between two schemas, line by line.

use serde::Serialize;

/// The unchanged lines that are kept before and after a change.
const CONTEXT_LINES: usize = 3;
/// Bounds the table of common lines. Beyond it, all lines from the first change to the last count as replaced.
const MAX_TABLE_CELLS: usize = 4 << 20;

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Change {
    Unchanged,
    Removed,
    Added,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct Line {
    pub(crate) change: Change,
    pub text: String,
}

impl Line {
    pub fn sign(&self) -> char {
        match self.change {
            Change::Unchanged => ' ',
            Change::Removed => '-',
            Change::Added => '+',
        }
    }
}

/// Returns the runs of changed lines, each with the lines around it. Equal schemas have none.
pub fn hunks(old: &str, new: &str) -> Vec<Vec<Line>> {
    group(&compare(old, new))
}

fn compare(old: &str, new: &str) -> Vec<Line> {
    let (old, new): (Vec<_>, Vec<_>) = (old.lines().collect(), new.lines().collect());
    let head = old.iter().zip(&new).take_while(|(a, b)| a == b).count();
    let tail = old[head..].iter().rev().zip(new[head..].iter().rev()).take_while(|(a, b)| a == b).count();
    let mut lines: Vec<_> = marked(Change::Unchanged, &old[..head]).collect();
    lines.extend(align(&old[head..old.len() - tail], &new[head..new.len() - tail]));
    lines.extend(marked(Change::Unchanged, &old[old.len() - tail..]));
    lines
}

fn marked(change: Change, lines: &[&str]) -> impl Iterator<Item = Line> {
    lines.iter().map(move |text| Line { change, text: (*text).to_owned() })
}

/// Keeps a longest common subsequence of the lines.
fn align(old: &[&str], new: &[&str]) -> Vec<Line> {
    let mut lines = Vec::new();
    let mut i = 0;
    let mut j = 0;
    if old.len().saturating_mul(new.len()) <= MAX_TABLE_CELLS {
        let common = common_lengths(old, new);
        while i < old.len() && j < new.len() {
            let (change, text) = if old[i] == new[j] {
                (Change::Unchanged, old[i])
            } else if common[i + 1][j] >= common[i][j + 1] {
                (Change::Removed, old[i])
            } else {
                (Change::Added, new[j])
            };
            lines.push(Line { change, text: text.to_owned() });
            i += usize::from(change != Change::Added);
            j += usize::from(change != Change::Removed);
        }
    }
    lines.extend(marked(Change::Removed, &old[i..]).chain(marked(Change::Added, &new[j..])));
    lines
}

/// Cell `[i][j]` is the length of the longest common subsequence of `old[i..]` and `new[j..]`.
fn common_lengths(old: &[&str], new: &[&str]) -> Vec<Vec<u32>> {
    let mut common = vec![vec![0; new.len() + 1]; old.len() + 1];
    for (i, old_line) in old.iter().enumerate().rev() {
        for (j, new_line) in new.iter().enumerate().rev() {
            common[i][j] = if old_line == new_line {
                common[i + 1][j + 1] + 1
            } else {
                u32::max(common[i + 1][j], common[i][j + 1])
            };
        }
    }
    common
}

fn group(lines: &[Line]) -> Vec<Vec<Line>> {
    let mut ranges: Vec<std::ops::Range<usize>> = Vec::new();
    for (index, _) in lines.iter().enumerate().filter(|(_, line)| line.change != Change::Unchanged) {
        let around = index.saturating_sub(CONTEXT_LINES)..lines.len().min(index + CONTEXT_LINES + 1);
        match ranges.last_mut() {
            Some(last) if around.start <= last.end => last.end = around.end,
            _ => ranges.push(around),
        }
    }
    ranges.into_iter().map(|range| lines[range].to_vec()).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Compares texts with one character per line.
    fn diff(old: &str, new: &str) -> Vec<String> {
        let text = |characters: &str| characters.chars().flat_map(|character| [character, '\n']).collect::<String>();
        let print = |hunk: &Vec<Line>| hunk.iter().map(|line| format!("{}{}", line.sign(), line.text)).collect();
        group(&compare(&text(old), &text(new))).iter().map(print).collect()
    }

    #[test]
    fn changes_come_with_their_context() {
        assert!(diff("abc", "abc").is_empty());
        assert_eq!(diff("", "a"), ["+a"]);
        assert_eq!(diff("aa", "a"), [" a-a"]);
        assert_eq!(diff("abcd", "xbdy"), ["-a+x b-c d+y"]);
        assert_eq!(diff("abcdefghijklmn", "aXcdefghijklm"), [" a-b+X c d e", " k l m-n"]);
    }

    #[test]
    fn texts_too_long_to_align_count_as_replaced() {
        let middle = "same\n".repeat(3000);
        let lines = compare(&format!("a\n{middle}b"), &format!("c\n{middle}d"));
        let count = |change| lines.iter().filter(|line| line.change == change).count();
        assert_eq!((count(Change::Removed), count(Change::Added)), (3002, 3002));
    }
}
