//! Tests the codec against another implementation, traffic from real clients and brokers, and malformed input.

mod captured;
mod hostile;
mod oracle;
mod sample;
mod tables;
