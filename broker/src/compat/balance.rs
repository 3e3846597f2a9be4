//! A policy for moving connections between threads, kept only for programs written against the last release.

/// Utilization of the active threads above which another thread is added.
const SPREAD_ABOVE: f64 = 0.85;
/// Consecutive samples required to add a thread.
const SPREAD_AFTER: u32 = 3;
/// Minimum idle cores for another thread to help.
const MIN_IDLE_CORES: f64 = 0.2;
/// A thread is removed if the utilization of the remaining ones would be below this.
const GATHER_BELOW: f64 = 0.60;
/// Consecutive samples required to remove a thread.
const GATHER_AFTER: u32 = 10;
/// Utilization difference between threads above which connections move.
const MAX_IMBALANCE: f64 = 0.20;
/// Minimum reduction in peak utilization that a move between active threads must achieve.
const MIN_GAIN: f64 = 0.05;

/// A connection's load since the last sample.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Load {
    /// The connection id.
    pub connection: u64,
    /// The thread that serves it.
    pub worker: usize,
    /// The work done, in units that are comparable across connections.
    pub work: u64,
    /// Whether the connection read data from disk.
    pub cold: bool,
}

/// A decision to migrate a connection.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Move {
    /// The connection id.
    pub connection: u64,
    /// The target thread.
    pub to: usize,
}

/// Decides how many threads serve connections.
#[derive(Debug, Clone)]
pub struct Balance {
    used: usize,
    /// Consecutive samples that called for another thread.
    full: u32,
    /// Consecutive samples in which one thread fewer would have sufficed.
    slack: u32,
}

impl Default for Balance {
    fn default() -> Self {
        Self { used: 1, full: 0, slack: 0 }
    }
}

impl Balance {
    /// Returns the number of active threads, which are the lowest-numbered ones.
    pub fn used(&self) -> usize {
        self.used
    }

    /// Processes a sample of thread utilization, idle cores and connection load. Returns the connections to migrate.
    pub fn on_tick(&mut self, busy: &[f64], idle_cores: f64, loads: &[Load]) -> Vec<Move> {
        let threads = busy.len().max(1);
        self.used = self.used.min(threads);
        let cold_thread = cold_thread(self.used, threads, loads);
        let total: f64 =
            busy.iter().enumerate().filter(|(thread, _)| Some(*thread) != cold_thread).map(|(_, busy)| busy).sum();
        let full = self.used < threads && total > SPREAD_ABOVE * self.used as f64 && idle_cores > MIN_IDLE_CORES;
        let slack = self.used > 1 && total < GATHER_BELOW * (self.used - 1) as f64;
        self.full = if full { self.full + 1 } else { 0 };
        self.slack = if slack { self.slack + 1 } else { 0 };
        if self.full >= SPREAD_AFTER {
            self.used += 1;
            self.full = 0;
        } else if self.slack >= GATHER_AFTER {
            self.used -= 1;
            self.slack = 0;
        }
        self.moves(busy, loads)
    }

    fn moves(&self, busy: &[f64], loads: &[Load]) -> Vec<Move> {
        let mut work = vec![0_u64; busy.len()];
        for load in loads.iter().filter(|load| load.worker < busy.len()) {
            work[load.worker] = work[load.worker].saturating_add(load.work);
        }
        let mut level = busy.to_vec();
        let mut active: Vec<&Load> = loads.iter().filter(|load| load.work > 0 && load.worker < busy.len()).collect();
        // Few large moves rather than many small ones.
        active.sort_by_key(|load| (std::cmp::Reverse(load.work), load.connection));
        let mut moves = Vec::new();
        let cold_thread = cold_thread(self.used, busy.len(), loads);
        for load in active {
            if let Some(to) = cold_thread.filter(|_| load.cold) {
                if load.worker != to {
                    moves.push(Move { connection: load.connection, to });
                }
                continue;
            }
            let Some(to) = lowest(&level[..self.used.min(level.len())]) else { break };
            let share = busy[load.worker] * load.work as f64 / work[load.worker] as f64;
            let from = load.worker;
            let unused = from >= self.used;
            // Move only if it clearly narrows the gap; a move that merely reverses it would oscillate forever.
            let imbalanced = level[from] - level[to] > MAX_IMBALANCE && level[to] + share < level[from] - MIN_GAIN;
            if from != to && (unused || imbalanced) {
                level[from] -= share;
                level[to] += share;
                moves.push(Move { connection: load.connection, to });
            }
        }
        moves
    }
}

/// Returns the thread for catch-up consumers, if there are any and a thread is unused.
fn cold_thread(used: usize, threads: usize, loads: &[Load]) -> Option<usize> {
    (used < threads && loads.iter().any(|load| load.cold)).then(|| threads - 1)
}

fn lowest(level: &[f64]) -> Option<usize> {
    (0..level.len()).min_by(|a, b| level[*a].total_cmp(&level[*b]))
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn loads(per_worker: &[&[u64]]) -> Vec<Load> {
        let mut loads = Vec::new();
        for (worker, works) in per_worker.iter().enumerate() {
            for work in *works {
                loads.push(Load { connection: loads.len() as u64, worker, work: *work, cold: false });
            }
        }
        loads
    }

    /// Repeats a sample until it causes moves. Returns the sample count and the moves.
    fn sample_until_moves(balance: &mut Balance, busy: &[f64], idle: f64, loads: &[Load]) -> (usize, Vec<Move>) {
        let tick = |count| (count, balance.on_tick(busy, idle, loads));
        (1..50).map(tick).find(|(_, moves)| !moves.is_empty()).unwrap_or_default()
    }

    #[test]
    fn light_load_stays_on_one_thread() {
        let mut balance = Balance::default();
        assert_eq!(sample_until_moves(&mut balance, &[0.8, 0.0], 1.0, &loads(&[&[5, 5, 5], &[]])), (0, vec![]));
        assert_eq!(balance.used(), 1);
    }

    #[test]
    fn a_full_thread_gives_half_of_its_work_away() {
        let mut balance = Balance::default();
        let (ticks, moves) = sample_until_moves(&mut balance, &[0.98, 0.0], 1.0, &loads(&[&[10, 10, 10, 10, 0], &[]]));
        assert_eq!((ticks, balance.used()), (3, 2));
        assert_eq!(moves.iter().map(|step| step.to).collect::<Vec<_>>(), [1, 1]);
    }

    #[test]
    fn without_a_core_to_spare_another_thread_is_no_help() {
        let mut balance = Balance::default();
        assert_eq!(sample_until_moves(&mut balance, &[0.98, 0.0], 0.1, &loads(&[&[10, 10], &[]])), (0, vec![]));
    }

    #[test]
    fn one_connection_that_fills_a_thread_has_nowhere_better_to_go() {
        let mut balance = Balance::default();
        assert_eq!(sample_until_moves(&mut balance, &[1.0, 0.0], 1.0, &loads(&[&[10], &[]])), (0, vec![]));
        // If it shares the thread with other connections, it gets its own.
        let moves = balance.on_tick(&[1.0, 0.0], 1.0, &loads(&[&[90, 5, 5], &[]]));
        assert_eq!(moves, [Move { connection: 0, to: 1 }]);
    }

    #[test]
    fn low_load_consolidates_onto_fewer_threads() {
        let mut balance = Balance { used: 2, ..Balance::default() };
        assert_eq!(sample_until_moves(&mut balance, &[0.4, 0.3], 1.0, &loads(&[&[3], &[2]])), (0, vec![]), "not yet");
        let (ticks, moves) = sample_until_moves(&mut balance, &[0.3, 0.2], 1.0, &loads(&[&[3, 0], &[2, 0]]));
        assert_eq!(moves, [Move { connection: 2, to: 0 }], "idle connections stay");
        assert_eq!((ticks, balance.used()), (10, 1));
    }

    /// Asserts that migrations stop under a steady load.
    fn assert_converges(works: &[u64], cold: usize, threads: usize, scale: f64) {
        let mut balance = Balance::default();
        let total: u64 = works.iter().sum::<u64>().max(1);
        let load = |(id, work): (usize, &u64)| Load { connection: id as u64, worker: 0, work: *work, cold: id < cold };
        let mut connections: Vec<Load> = works.iter().enumerate().map(load).collect();
        let mut last = Vec::new();
        for _ in 0..60 {
            let mut busy = vec![0.0; threads];
            for entry in &connections {
                busy[entry.worker] += scale * entry.work as f64 / total as f64;
            }
            last = balance.on_tick(&busy, 1.0, &connections);
            for step in &last {
                assert!(
                    step.to < balance.used() || (connections[step.connection as usize].cold && step.to == threads - 1)
                );
                connections[step.connection as usize].worker = step.to;
            }
        }
        assert_eq!(last, []);
    }

    #[test]
    fn catch_up_consumer_moves_to_an_unused_thread() {
        let (mut balance, mut loads) = (Balance::default(), loads(&[&[5, 5], &[], &[]]));
        loads[1].cold = true;
        assert_eq!(balance.on_tick(&[0.6, 0.0, 0.0], 1.0, &loads), [Move { connection: 1, to: 2 }]);
        loads[1].worker = 2;
        assert_eq!(
            sample_until_moves(&mut balance, &[0.6, 0.0, 0.6], 1.0, &loads),
            (0, vec![]),
            "the catch-up thread's load is not counted"
        );
        loads[1].cold = false;
        assert_eq!(balance.on_tick(&[0.6, 0.0, 0.1], 1.0, &loads), [Move { connection: 1, to: 0 }]);
        // No thread is set aside when all are needed.
        let mut balance = Balance { used: 3, ..Balance::default() };
        loads[1].cold = true;
        assert_eq!(balance.on_tick(&[0.9, 0.9, 0.9], 0.0, &loads), []);
    }

    #[test]
    fn two_saturating_connections_converge() {
        assert_converges(&[35, 73], 0, 3, 2.9691673462759725);
    }

    proptest! {
        #![proptest_config(ProptestConfig { failure_persistence: None, ..ProptestConfig::default() })]

        /// For any load, connections move only to active threads (or the catch-up thread), and a steady load converges.
        #[test]
        fn balancing_converges(
            works in prop::collection::vec(0_u64..100, 0..40),
            cold in 0_usize..4,
            threads in 1_usize..6,
            scale in 0.0..4.0_f64,
        ) {
            assert_converges(&works, cold, threads, scale);
        }
    }
}
