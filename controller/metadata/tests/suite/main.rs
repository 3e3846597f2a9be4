//! Tests decisions and replay with the scripts in `testdata/decide` and with random commands.
//!
//! Each script step decides a request, prints the response and records, replays them, and checks that the image
//! survives a snapshot round trip. Set `REWRITE=1` to regenerate the expected output.

#![allow(clippy::unwrap_used, reason = "a test may panic")]

mod durabilities;
mod periods;
mod print;
mod properties;
mod script;
mod successors;

#[test]
fn scripts() {
    datadriven::walk("testdata/decide", |file| {
        let mut harness = script::Harness::default();
        file.run(|case| harness.step(case));
    });
}
