//! Runs `testdata/shares/*.txt`: one member event per line, with the expected results.
//!
//! `REWRITE=1 cargo test` regenerates the expected output.

use std::time::Duration;

use super::{Batch, RULES, Run, StateChange, Verdict, World};
use crate::config::group::ShareRules;
use crate::coordinator::share::state::Fate;
use crate::coordinator::share::tests::show_records;
use crate::script_args::Args;

#[test]
fn scripts() {
    datadriven::walk("testdata/shares", |file| {
        let mut world = World::new(RULES);
        file.run(|case| match case.directive.as_str() {
            "run" => run(&mut world, &case.input),
            other => panic!("no such directive: {other}"),
        });
    });
}

fn run(world: &mut World, input: &str) -> String {
    input.lines().filter_map(|line| step(world, line)).map(|line| line + "\n").collect()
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
fn verdict(text: &str) -> Run<Verdict> {
    let (text, said) = text.split_once(':').expect("offsets:type");
    let (first, last) = offsets(text);
    let value = match said {
        "accept" => Verdict::Settle(Fate::Acknowledged),
        "release" => Verdict::Settle(Fate::Available),
        "reject" => Verdict::Settle(Fate::Archived),
        "renew" => Verdict::Renew,
        other => panic!("unknown acknowledge type: {other}"),
    };
    Run { first, last, value }
}

/// Runs one script line and returns its output, if any.
fn step(world: &mut World, line: &str) -> Option<String> {
    let (directive, args) = Args::parse(line);
    let member = args.or("member", "a".to_owned()).into();
    let said = match directive.as_str() {
        "rules" => {
            world.rules = ShareRules {
                max_deliveries: args.or("deliveries", RULES.max_deliveries),
                max_records: args.or("records", RULES.max_records),
                renews: !args.has("no-renewal"),
                ..RULES
            };
            None
        }
        "log" => {
            world.log.extend(args.list::<String>("batches").iter().map(|text| batch(text)));
            None
        }
        "trim" => {
            world.log_start = args.or("start", 0);
            None
        }
        "advance" => {
            world.now += Duration::from_millis(args.or("ms", 0));
            None
        }
        "fetch" => {
            let got = world.fetch(&member, args.or("records", 500), args.has("exact"));
            let got: Vec<_> =
                got.iter().map(|run| format!("{}-{} (time {})", run.first, run.last, run.value)).collect();
            Some(if got.is_empty() { "nothing".to_owned() } else { got.join(", ") })
        }
        "say" => {
            let verdicts: Vec<_> = args.list::<String>("of").iter().map(|text| verdict(text)).collect();
            Some(match world.settle(&member, &verdicts) {
                Ok(Some(save)) => format!("once save {save} is done"),
                Ok(None) => "ok".to_owned(),
                Err(error) => format!("{error:?}"),
            })
        }
        "gone" => Some(if world.partition.release(&member, &world.rules) { "had some" } else { "had none" }.to_owned()),
        "save" => Some(world.save().map_or("nothing".to_owned(), show)),
        "saved" => {
            world.saved(!args.has("not"), !args.has("not"));
            None
        }
        "elect" => {
            world.elect();
            None
        }
        other => panic!("no such directive: {other}"),
    };
    assert!(args.left_over().is_empty(), "unused arguments: {:?}", args.left_over());
    said.map(|said| format!("{line}: {said}"))
}

fn show(change: &StateChange) -> String {
    let records = show_records(&change.records.iter().copied().collect());
    format!("start {} done {} [{records}]", change.start_offset, change.done)
}
