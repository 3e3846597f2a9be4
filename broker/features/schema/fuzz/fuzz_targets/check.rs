//! What each target does with its input: a schema, the line `---`, and a value.

use goatq_schema::{Schema, SchemaType};

const SEPARATOR: &[u8] = b"\n---\n";

pub fn check(kind: SchemaType, data: &[u8]) {
    let end = data.windows(SEPARATOR.len()).position(|window| window == SEPARATOR).unwrap_or(data.len());
    let value = data.get(end + SEPARATOR.len()..).unwrap_or_default();
    let Ok(text) = str::from_utf8(&data[..end]) else { return };
    let Ok(schema) = Schema::parse(kind, text, &[]) else { return };
    // Any result is right. A panic, a hang or a large allocation is not.
    let _ = (schema.check_new(), schema.normalize(), schema.problems_reading(&schema));
    let _ = (schema.validate(value), schema.decode(value), Schema::parse(kind, &schema.print(), &[]));
    if let Some(payload) = str::from_utf8(value).ok().and_then(|json| schema.encode(json, None).ok()) {
        assert_eq!(schema.validate(&payload), Ok(()), "an encoded value is valid");
    }
}
