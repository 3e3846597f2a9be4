//! Fuzzes Avro schemas and their values.
#![no_main]

mod check;

libfuzzer_sys::fuzz_target!(|data: &[u8]| check::check(goatq_schema::SchemaType::Avro, data));
