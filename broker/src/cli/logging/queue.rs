//! The lines that wait for the log's writer.
//!
//! A full queue drops its oldest lines, and audit lines last. So the lines that explain an exit are always in it.

use std::collections::VecDeque;

/// Room for the newest ordinary lines, which audit lines do not take.
const ORDINARY_RESERVE_BYTES: usize = 64 << 10;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Kind {
    /// A line of any logger but `audit`.
    Log,
    Audit,
    /// The message of a panic or of the error that ends the process. It is kept like an audit line.
    Failure,
}

#[derive(Debug)]
pub(super) struct Line {
    pub(super) kind: Kind,
    pub(super) text: Vec<u8>,
    /// Its position among all lines.
    number: u64,
}

impl Line {
    fn bytes(&self) -> usize {
        self.text.len() + size_of::<Self>()
    }
}

#[derive(Default)]
struct Lines {
    lines: VecDeque<Line>,
    bytes: usize,
}

impl Lines {
    fn pop(&mut self) -> Option<Line> {
        let line = self.lines.pop_front()?;
        self.bytes -= line.bytes();
        Some(line)
    }
}

#[derive(Default)]
pub(super) struct Queue {
    ordinary: Lines,
    important: Lines,
    pushed: u64,
    /// The number that follows that of the last line taken.
    next: u64,
    pub(super) dropped: u64,
}

impl Queue {
    /// Adds a line, and drops others to stay within `max_bytes`.
    pub(super) fn push(&mut self, kind: Kind, text: Vec<u8>, max_bytes: usize) {
        let line = Line { kind, text, number: self.pushed };
        self.pushed += 1;
        let lines = if kind == Kind::Log { &mut self.ordinary } else { &mut self.important };
        lines.bytes += line.bytes();
        lines.lines.push_back(line);
        self.shrink(max_bytes);
    }

    /// Drops lines until the rest fit. The newest line of either sort stays, whatever its size.
    pub(super) fn shrink(&mut self, max_bytes: usize) {
        while self.ordinary.bytes + self.important.bytes > max_bytes {
            let has_spare_ordinary = self.ordinary.lines.len() > 1;
            let has_spare_important = self.important.lines.len() > 1;
            if has_spare_ordinary && (self.ordinary.bytes > ORDINARY_RESERVE_BYTES || !has_spare_important) {
                self.ordinary.pop();
            } else if has_spare_important {
                self.important.pop();
            } else {
                return;
            }
            self.dropped += 1;
        }
    }

    /// Takes the oldest line. Also returns how many were dropped between it and the one taken before.
    pub(super) fn pop(&mut self) -> Option<(Line, u64)> {
        let oldest = |lines: &Lines| lines.lines.front().map_or(u64::MAX, |line| line.number);
        let is_ordinary = oldest(&self.ordinary) < oldest(&self.important);
        let line = if is_ordinary { self.ordinary.pop() } else { self.important.pop() }?;
        let dropped = line.number - self.next;
        self.next = line.number + 1;
        Some((line, dropped))
    }

    pub(super) fn is_empty(&self) -> bool {
        self.next == self.pushed
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const LINE_BYTES: usize = 1 << 10;
    const RESERVE_LINES: u64 = (ORDINARY_RESERVE_BYTES / LINE_BYTES) as u64;

    /// Pushes runs of lines into a queue for 100, and returns each line that is left with the count of drops before it.
    fn survivors(runs: &[(Kind, u64)]) -> Vec<(Kind, u64)> {
        let mut queue = Queue::default();
        for &(kind, count) in runs {
            (0..count).for_each(|_| queue.push(kind, vec![0; LINE_BYTES - size_of::<Line>()], 100 * LINE_BYTES));
        }
        let left: Vec<_> = std::iter::from_fn(|| queue.pop()).map(|(line, dropped)| (line.kind, dropped)).collect();
        assert!(queue.is_empty());
        assert_eq!(left.iter().map(|(_, dropped)| dropped).sum::<u64>(), queue.dropped);
        assert_eq!(left.len() as u64 + queue.dropped, runs.iter().map(|(_, count)| count).sum::<u64>());
        left
    }

    #[test]
    fn lines_keep_their_order() {
        let kinds = [Kind::Log, Kind::Audit, Kind::Log, Kind::Failure];
        assert_eq!(survivors(&kinds.map(|kind| (kind, 1))), kinds.map(|kind| (kind, 0)));
    }

    #[test]
    fn old_ordinary_lines_go_before_audit_lines() {
        let left = survivors(&[(Kind::Log, 50), (Kind::Audit, 30), (Kind::Log, 1000)]);
        assert_eq!(left.len(), 100);
        assert_eq!([left[0], left[29], left[30]], [(Kind::Audit, 50), (Kind::Audit, 0), (Kind::Log, 930)]);
    }

    #[test]
    fn audit_lines_leave_room_for_the_last_lines() {
        let left = survivors(&[(Kind::Audit, 1000), (Kind::Log, RESERVE_LINES), (Kind::Failure, 1)]);
        assert_eq!(left.iter().filter(|(kind, _)| *kind == Kind::Log).count() as u64, RESERVE_LINES);
        assert_eq!([left[0], left[99]], [(Kind::Audit, 901 + RESERVE_LINES), (Kind::Failure, 0)]);
    }

    #[test]
    fn a_line_beyond_the_bound_is_kept_until_the_next() {
        let mut queue = Queue::default();
        for byte in [1, 2] {
            queue.push(Kind::Log, vec![byte; 1000], 10);
        }
        assert_eq!(queue.pop().map(|(line, dropped)| (line.text[0], dropped)), Some((2, 1)));
    }
}
