//! Runs `testdata/replication/*.txt`: one leader event (`lead`, ...) or follower event (`log`, `follow`, ...) per line,
//! with the expected results. `REWRITE=1 cargo test` regenerates the expected output.

use std::time::Duration;

use goatq_runtime::script_args::Args;

use super::follower::{FetchPosition, FetchRejection, Follower, ReplicaLog, Step};
use super::leader::{
    BrokerStatus, Effects, FollowerFetch, IsrProposal, IsrResponse, Leader, LeaderStart, Replicas, has_diverged,
};
use super::model::{ModelLog, Record, spans};

#[test]
fn scripts() {
    datadriven::walk("testdata/replication", |file| {
        let mut script = Script::default();
        file.run(|case| match case.directive.as_str() {
            "run" => case.input.lines().map(|line| script.line(line) + "\n").collect::<String>(),
            other => panic!("no such directive: {other}"),
        });
    });
}

#[derive(Default)]
struct Script {
    leader: Option<Leader>,
    /// The leader's log, for the events that need one.
    leader_log: ModelLog,
    proposal: Option<IsrProposal>,
    follower: Option<Follower>,
    log: ModelLog,
    sent: Option<FetchPosition>,
    now: Duration,
}

/// Builds the log that a line describes.
fn log(args: &Args) -> ModelLog {
    let records: Vec<Record> = args.list("epochs").into_iter().map(|epoch| Record { epoch, value: 0 }).collect();
    ModelLog { start: args.or("start", 0), durable: args.or("durable", records.len()), records }
}

impl Script {
    fn line(&mut self, line: &str) -> String {
        let (event, args) = Args::parse(line);
        self.now = args.get("at").map_or(self.now, Duration::from_secs);
        match event.as_str() {
            "lead" | "fetch" | "durable" | "tick" | "replicas" | "min-insync" | "altered" | "answer" => {
                self.lead(&event, &args)
            }
            "leader-log" => {
                self.leader_log = log(&args);
                "ok".to_owned()
            }
            "end-of-epoch" => self.end_of_epoch(&args),
            _ => self.follow(&event, &args),
        }
    }

    fn lead(&mut self, event: &str, args: &Args) -> String {
        let replicas = args.list("replicas");
        let isr = args.list("isr");
        let replicas = Replicas { partition_epoch: args.or("partition-epoch", 0), replicas: &replicas, isr: &isr };
        if event == "lead" {
            return self.begin(args, replicas);
        }
        let now = self.now;
        let sent = self.proposal.clone();
        let leader = self.leader.as_mut().expect("a leader");
        let end = args.or("end", 0);
        let status = BrokerStatus { epoch: args.or("registered", 1), may_join: !args.has("fenced") };
        let effects = match event {
            "fetch" => {
                let node = args.or("node", 2);
                let broker_epoch = args.or("broker-epoch", 1);
                let fetch =
                    FollowerFetch { node, broker_epoch, offset: args.or("offset", 0), log_start: args.or("start", 0) };
                match leader.on_fetch(fetch, end, Some(status), now) {
                    Ok(effects) => effects,
                    Err(refusal) => return format!("refused: {refusal}"),
                }
            }
            "durable" => Effects { high_watermark: leader.on_durable(end), proposal: None },
            "tick" => leader.on_tick(end, |_| Some(status), now),
            "replicas" => leader.on_replicas(replicas, now),
            "min-insync" => leader.on_min_insync(args.or("of", 1)),
            "altered" => {
                let response =
                    IsrResponse::Altered { partition_epoch: args.or("partition-epoch", 0), isr: isr.clone() };
                leader.on_isr_response(&sent.expect("a proposal"), response)
            }
            _ => {
                let response = match args {
                    args if args.has("ineligible") => IsrResponse::Ineligible,
                    args if args.has("superseded") => IsrResponse::Superseded,
                    _ => IsrResponse::Unanswered,
                };
                leader.on_isr_response(&sent.expect("a proposal"), response)
            }
        };
        self.effects(effects)
    }

    fn begin(&mut self, args: &Args, replicas: Replicas<'_>) -> String {
        let end = args.or("end", 0);
        let start = LeaderStart {
            node: 1,
            epoch: args.or("epoch", 1),
            log_end: end,
            durable_end: args.or("durable", end),
            high_watermark: args.or("high-watermark", end),
            min_insync: args.or("min-insync", 1),
            max_lag: Duration::from_secs(30),
        };
        let (leader, effects) = Leader::new(start, replicas, self.now);
        self.leader = Some(leader);
        self.effects(effects)
    }

    fn effects(&mut self, effects: Effects) -> String {
        let leader = self.leader.as_ref().expect("a leader");
        let hw = leader.high_watermark();
        let in_sync = leader.in_sync();
        let mut text = format!("high watermark {hw}, {in_sync} in sync of {} needed", leader.needed_in_sync());
        if leader.has_too_few() {
            text.push_str(", too few");
        }
        if let Some(proposal) = effects.proposal {
            let IsrProposal { leader_epoch, partition_epoch, isr, attempt } = &proposal;
            text.push_str(&format!(
                "; proposes {isr:?} in epoch {leader_epoch} for partition epoch {partition_epoch}, attempt {attempt}"
            ));
            self.proposal = Some(proposal);
        }
        text
    }

    fn end_of_epoch(&self, args: &Args) -> String {
        let leader = self.leader.as_ref().expect("a leader");
        let of = args.or("of", 0);
        let offset = args.or("offset", 0);
        match leader.end_of_epoch(of, &self.leader_log) {
            None => "not known".to_owned(),
            Some(end) => {
                let diverged = if has_diverged(offset, of, end) { ", diverged" } else { "" };
                format!("epoch {} ends at {}{diverged}", end.0, end.1)
            }
        }
    }

    fn follow(&mut self, event: &str, args: &Args) -> String {
        match event {
            "log" => self.log = log(args),
            "follow" => {
                let follower = Follower::new(args.or("epoch", 1), args.or("high-watermark", 0), Duration::from_secs(1));
                self.follower = Some(follower.after_unclean(args.or("unclean", -1)));
            }
            "sync" => self.log.durable = self.log.records.len(),
            "ask" => return self.next_fetch(),
            _ => return self.respond(event, args),
        }
        "ok".to_owned()
    }

    fn next_fetch(&mut self) -> String {
        let follower = self.follower.as_ref().expect("a follower");
        self.sent = follower.next_fetch(&self.log, self.now);
        match (&self.sent, follower.paused_until()) {
            (Some(FetchPosition { leader_epoch, offset, last_epoch, log_start }), _) => {
                format!("epoch {leader_epoch}: from {offset} behind epoch {last_epoch}, log start {log_start}")
            }
            (None, Some(until)) => format!("nothing before {until:?}"),
            (None, None) => "nothing".to_owned(),
        }
    }

    fn respond(&mut self, event: &str, args: &Args) -> String {
        let sent = self.sent.expect("a fetch was sent");
        let follower = self.follower.as_mut().expect("a follower");
        let rejection = match event {
            "records" => return self.records(&sent, args),
            "diverging" => FetchRejection::Diverging { epoch: args.or("epoch", 0), end_offset: args.or("end", 0) },
            "out-of-range" => FetchRejection::OutOfRange { log_start: args.or("start", 0) },
            "fenced" => FetchRejection::Fenced,
            "failed" => FetchRejection::Failed,
            other => panic!("no such event: {other}"),
        };
        match follower.on_rejection(&sent, rejection, &self.log, self.now) {
            Step::Truncate(end) => {
                self.log.truncate(end);
                format!("truncates to {end}")
            }
            Step::CutAfterUnclean { offset, high_watermark } => {
                self.log.truncate(offset);
                format!("cuts to {offset} after an unclean election; {high_watermark} was committed")
            }
            Step::StartOver(start) => {
                self.log = ModelLog { start, ..ModelLog::default() };
                format!("starts over at {start}")
            }
            Step::Stop(halt) => format!("stops: {halt}"),
            Step::Nothing => "does nothing".to_owned(),
            Step::Append(_) => "appends".to_owned(),
        }
    }

    fn records(&mut self, sent: &FetchPosition, args: &Args) -> String {
        let follower = self.follower.as_mut().expect("a follower");
        let records = log(args).records;
        let base = args.or("base", sent.offset);
        let Step::Append(range) = follower.on_records(sent, &spans(base, &records), &self.log) else {
            return "does nothing".to_owned();
        };
        let count = range.len();
        self.log.records.extend_from_slice(&records[range]);
        let progress = follower.on_appended(args.or("high-watermark", 0), args.or("log-start", 0), &self.log);
        let moved = progress.high_watermark.map_or(String::new(), |to| format!(", high watermark {to}"));
        let start = progress.log_start.map_or(String::new(), |to| format!(", log start {to}"));
        format!("appends {count}{moved}{start}, ends at {}", self.log.end())
    }
}
