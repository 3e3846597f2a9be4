//! Counts working memory before it is allocated.
//!
//! The caller runs work with an allowance. Work that would exceed it fails, and the caller can repeat it with more. The
//! meter is local to the thread, so that parsers need not pass it on. Outside [`metered`] there is no limit.

use std::cell::Cell;

use crate::{InvalidSchema, InvalidValue, SchemaType};

/// The first node of a JSON object's map, and the place of one item in a vector that doubles.
const OBJECT_BYTES: usize = 640;
const ITEM_BYTES: usize = 64;

/// The work needs at least this many bytes.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("this needs at least {0} bytes of working memory")]
pub struct Shortfall(pub usize);

impl From<Shortfall> for InvalidSchema {
    fn from(shortfall: Shortfall) -> Self {
        Self(shortfall.to_string())
    }
}

impl From<Shortfall> for InvalidValue {
    fn from(shortfall: Shortfall) -> Self {
        Self { field: String::new(), reason: shortfall.to_string() }
    }
}

thread_local! {
    static ALLOWED: Cell<usize> = const { Cell::new(usize::MAX) };
    static USED: Cell<usize> = const { Cell::new(0) };
    static SHORTFALL: Cell<Option<Shortfall>> = const { Cell::new(None) };
}

/// Lifts the limit, also after a panic.
struct Reset;

impl Drop for Reset {
    fn drop(&mut self) {
        ALLOWED.set(usize::MAX);
        SHORTFALL.set(None);
    }
}

/// Runs `work`, and discards its result if a reservation has failed. Calls do not nest.
pub fn metered<T>(allowed: usize, work: impl FnOnce() -> T) -> Result<T, Shortfall> {
    let _reset = Reset;
    ALLOWED.set(allowed);
    USED.set(0);
    let result = work();
    check().map(|()| result)
}

/// Counts `bytes` until the innermost [`scoped`] ends. After one failure, all reservations fail.
pub fn reserve(bytes: usize) -> Result<(), Shortfall> {
    check()?;
    let used = USED.get().saturating_add(bytes);
    USED.set(used);
    SHORTFALL.set((used > ALLOWED.get()).then_some(Shortfall(used)));
    check()
}

/// Fails if a reservation has. Results may be wrong from then on, and must not be cached.
pub fn check() -> Result<(), Shortfall> {
    SHORTFALL.get().map_or(Ok(()), Err)
}

/// Runs `work` and releases what it has reserved. Also returns that amount.
pub fn scoped<T>(work: impl FnOnce() -> T) -> (T, usize) {
    let before = USED.get();
    let result = work();
    (result, USED.replace(before).saturating_sub(before))
}

/// Returns an upper bound on the memory that `serde_json` needs to read a text as a tree.
pub fn json_bytes(text: &[u8]) -> usize {
    // A string with escapes is copied twice.
    let mut total = 2 * text.len();
    let mut in_string = false;
    let mut bytes = text.iter();
    while let Some(&byte) = bytes.next() {
        match byte {
            b'\\' => _ = bytes.next(),
            b'"' => in_string = !in_string,
            _ if in_string => {}
            _ => total += structure_bytes(byte),
        }
    }
    total
}

fn structure_bytes(byte: u8) -> usize {
    match byte {
        b'{' => OBJECT_BYTES,
        b'[' => 2 * ITEM_BYTES,
        b',' | b':' => ITEM_BYTES,
        _ => 0,
    }
}

/// Estimates the size of a parsed schema with its printed forms.
pub(crate) fn parsed_bytes(kind: SchemaType, text: &str) -> usize {
    const TEXT_COPIES: usize = 6;
    const PROTOBUF_BYTES_PER_BYTE: usize = 40;
    match kind {
        SchemaType::Protobuf => PROTOBUF_BYTES_PER_BYTE * text.len(),
        SchemaType::Avro | SchemaType::Json => text.bytes().map(|byte| TEXT_COPIES + structure_bytes(byte)).sum(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Schema;

    const MIB: usize = 1 << 20;

    #[test]
    fn a_value_needs_memory_for_its_structure_and_releases_it() {
        let schema = Schema::parse(SchemaType::Json, "{}", &[]).unwrap();
        let objects = format!("[{}0]", r#"{"v":1},"#.repeat(2_000));
        let validate_twice = |text: &str| (0..2).try_for_each(|_| schema.validate(text.as_bytes()));
        assert!(metered(MIB, || validate_twice(&objects)).is_err());
        assert_eq!(metered(2 * MIB, || validate_twice(&objects)), Ok(Ok(())));
        assert_eq!(metered(MIB, || validate_twice(&format!("{objects:?}"))), Ok(Ok(())));
        assert!(validate_twice(&"{".repeat(MIB)).unwrap_err().reason.contains("split it"));
    }

    #[test]
    fn a_large_pattern_compiles_once_there_is_memory() {
        let schema = Schema::parse(SchemaType::Json, r#"{"pattern": "^(a{100}b){100}$"}"#, &[]).unwrap();
        assert!(metered(MIB / 4, || schema.validate(b"1")).is_err());
        assert_eq!(metered(16 * MIB, || schema.validate(b"1")), Ok(Ok(())));
        assert_eq!(metered(MIB / 4, || schema.validate(b"1")), Ok(Ok(())));
    }

    #[test]
    fn many_nested_messages_need_memory() {
        let text = "syntax = \"proto3\"; message M { repeated M m = 1; }";
        let schema = Schema::parse(SchemaType::Protobuf, text, &[]).unwrap();
        let payload = [vec![0], [0x0a, 0].repeat(30_000)].concat();
        assert!(metered(MIB, || schema.validate(&payload)).is_err());
        assert_eq!(metered(4 * MIB, || schema.validate(&payload)), Ok(Ok(())));
    }
}
