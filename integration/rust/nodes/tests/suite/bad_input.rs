//! A table of hostile and malformed requests with the broker's expected responses.
//!
//! Set `BOOTSTRAP` to run the same rows against any Kafka broker. A row notes where Kafka responds differently or must
//! be skipped (its timeouts take minutes, or the rule is newer than 4.3). The leading numbers group related rows. Of
//! the missing numbers, 7 and 25 to 39 need a TLS or SASL listener, 66 ACLs, 69 KIP-848 groups, 76 several nodes and 77
//! client metrics. 68 and 70 are covered in `tests/suite/groups`, 59 and 75 in `tests/suite/transactions`, and 78 in
//! `shares`.

mod amplification;
mod configs;
mod fetches;
mod framing;
mod memory;
mod peer;
mod quotas;
mod records;
mod requests;
mod shares;
mod unread;

use std::fmt::Write;

use peer::{Observed, TestBroker};

/// How Apache Kafka responds to the same input.
#[derive(Clone, Copy)]
enum Kafka {
    /// The same response.
    Same,
    /// A different response, explained next to the row.
    Returns(&'static str),
    /// The row is not run against Kafka.
    Skip,
}

/// One row of the table.
struct Row {
    name: &'static str,
    run: fn(&TestBroker) -> anyhow::Result<Observed>,
    expected: &'static str,
    kafka: Kafka,
}

const fn row(name: &'static str, run: fn(&TestBroker) -> anyhow::Result<Observed>, expected: &'static str) -> Row {
    Row { name, run, expected, kafka: Kafka::Same }
}

impl Row {
    /// Sets Kafka's differing response.
    const fn kafka(mut self, response: &'static str) -> Self {
        self.kafka = Kafka::Returns(response);
        self
    }

    /// Skips the row against Kafka.
    const fn skip_on_kafka(mut self) -> Self {
        self.kafka = Kafka::Skip;
        self
    }
}

#[test]
fn every_row_gets_the_expected_response() {
    let broker = TestBroker::start();
    let tables =
        [framing::ROWS, records::ROWS, fetches::ROWS, requests::ROWS, configs::ROWS, quotas::ROWS, shares::ROWS];
    let (mut mismatches, mut executed) = (String::new(), 0);
    for row in tables.into_iter().flatten() {
        let expected = match (row.kafka, broker.is_external()) {
            (Kafka::Skip, true) => continue,
            (Kafka::Returns(response), true) => response,
            _ => row.expected,
        };
        executed += 1;
        let seen = (row.run)(&broker).map_or_else(|error| format!("failed: {error:#}"), |seen| seen.to_string());
        if seen != expected {
            writeln!(mismatches, "{}\n    expected {expected}\n    seen     {seen}", row.name).unwrap();
        }
        assert!(broker.is_alive(), "the broker died after: {}", row.name);
    }
    assert!(mismatches.is_empty(), "mismatches among {executed} rows:\n{mismatches}");
}
