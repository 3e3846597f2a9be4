//! Runs `testdata/shares/*.txt`: one member event per line, with the expected results.
//!
//! `REWRITE=1 cargo test` regenerates the expected output.

use std::time::Duration;

use goatq_config::group::ShareRules;
use goatq_coordinator::share::state::{DeliveryState, show_records};
use goatq_runtime::script_args::Args;

use super::{AcknowledgeType, Batch, RULES, Run, Simulation, StateChange};

#[test]
fn scripts() {
    datadriven::walk("testdata/shares", |file| {
        let mut sim = Simulation::new(RULES);
        file.run(|case| match case.directive.as_str() {
            "run" => run(&mut sim, &case.input),
            other => panic!("no such directive: {other}"),
        });
    });
}

fn run(sim: &mut Simulation, input: &str) -> String {
    input.lines().filter_map(|line| step(sim, line)).map(|line| line + "\n").collect()
}

fn offsets(text: &str) -> (i64, i64) {
    let (first, last) = text.split_once('-').unwrap_or((text, text));
    (first.parse().expect("an offset"), last.parse().expect("an offset"))
}

/// Parses a batch such as `5-9`, or `5-9:marker` for one that the group cannot read.
fn batch(text: &str) -> Batch {
    let (text, kind) = text.split_once(':').unwrap_or((text, ""));
    let (first, last) = offsets(text);
    Batch { first, last, is_readable: kind != "marker" }
}

/// Parses an acknowledgement such as `5-9:accept`.
fn parse_ack(text: &str) -> Run<AcknowledgeType> {
    let (text, ack_type) = text.split_once(':').expect("offsets:type");
    let (first, last) = offsets(text);
    let value = match ack_type {
        "accept" => AcknowledgeType::Resolve(DeliveryState::Acknowledged),
        "release" => AcknowledgeType::Resolve(DeliveryState::Available),
        "reject" => AcknowledgeType::Resolve(DeliveryState::Archived),
        "renew" => AcknowledgeType::Renew,
        other => panic!("unknown acknowledge type: {other}"),
    };
    Run { first, last, value }
}

/// Runs one script line and returns its output, if any.
fn step(sim: &mut Simulation, line: &str) -> Option<String> {
    let (directive, args) = Args::parse(line);
    let member = args.or("member", "a".to_owned()).into();
    let output = match directive.as_str() {
        "rules" => {
            sim.rules = ShareRules {
                max_deliveries: args.or("deliveries", RULES.max_deliveries),
                max_records: args.or("records", RULES.max_records),
                renews: !args.has("no-renewal"),
                ..RULES
            };
            None
        }
        "log" => {
            sim.log.extend(args.list::<String>("batches").iter().map(|text| batch(text)));
            None
        }
        "trim" => {
            sim.log_start = args.or("start", 0);
            None
        }
        "advance" => {
            sim.now += Duration::from_millis(args.or("ms", 0));
            None
        }
        "fetch" => {
            let acquired = sim.fetch(&member, args.or("records", 500), args.has("exact"));
            let acquired: Vec<_> =
                acquired.iter().map(|run| format!("{}-{} (time {})", run.first, run.last, run.value)).collect();
            Some(if acquired.is_empty() { "nothing".to_owned() } else { acquired.join(", ") })
        }
        "say" => {
            let acks: Vec<_> = args.list::<String>("of").iter().map(|text| parse_ack(text)).collect();
            Some(match sim.acknowledge(&member, &acks) {
                Ok(Some(save)) => format!("once save {save} is done"),
                Ok(None) => "ok".to_owned(),
                Err(error) => format!("{error:?}"),
            })
        }
        "gone" => Some(if sim.partition.release(&member, &sim.rules) { "had some" } else { "had none" }.to_owned()),
        "save" => Some(sim.save().map_or("nothing".to_owned(), show)),
        "saved" => {
            sim.saved(!args.has("not"), !args.has("not"));
            None
        }
        "elect" => {
            sim.elect();
            None
        }
        other => panic!("no such directive: {other}"),
    };
    assert!(args.unused().is_empty(), "unused arguments: {:?}", args.unused());
    output.map(|output| format!("{line}: {output}"))
}

fn show(change: &StateChange) -> String {
    let records = show_records(&change.records.iter().copied().collect());
    format!("start {} done {} [{records}]", change.start_offset, change.delivery_complete_count)
}
