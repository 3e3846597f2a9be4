//! Compares filters with a plain evaluation of the values that a producer wrote, for each type of each format.

use std::cmp::Ordering;
use std::sync::Arc;

use bytes::Bytes;
use goatq_schema::{Schema, SchemaType, framing};

use super::*;

// Each list holds JSON values of one type, in ascending order. A filter takes the same text as a literal.
const INT: &[&str] = &["-2147483648", "0", "9", "10", "2147483647"];
const UINT: &[&str] = &["0", "9", "10", "4294967295"];
const LONG: &[&str] = &["-9223372036854775808", "0", "9", "10", "9007199254740992", "9007199254740993"];
const ULONG: &[&str] = &["0", "9", "10", "18446744073709551614", "18446744073709551615"];
const FLOAT: &[&str] = &["-2.5", "0", "0.1", "9", "10.25"];
const BOOL: &[&str] = &["false", "true"];
const NULL: &[&str] = &["null"];
const TEXT: &[&str] = &[r#""""#, r#""a \"b\"""#, r#""ü""#];
const BYTES: &[&str] = &[r#""""#, r#""AAAA""#, r#""QUJD""#];
const SYMBOL: &[&str] = &[r#""DONE""#, r#""OPEN""#];

/// The reference evaluation. Booleans have no order.
fn holds(values: &[&str], left: usize, operator: &str, right: usize) -> bool {
    match left.cmp(&right) {
        Ordering::Equal => ["==", "<=", ">="].contains(&operator),
        _ if values == BOOL => operator == "!=",
        Ordering::Less => ["!=", "<", "<="].contains(&operator),
        Ordering::Greater => ["!=", ">", ">="].contains(&operator),
    }
}

struct Topic {
    schema: Option<Arc<Schema>>,
    records: Vec<ConsumedRecord>,
}

fn record(bytes: Bytes) -> ConsumedRecord {
    let headers = vec![("h".to_owned(), Some(bytes.clone()))];
    ConsumedRecord {
        partition: 0,
        offset: 0,
        timestamp: 0,
        key: Some(bytes.clone()),
        value: Some(bytes),
        headers,
        transaction: None,
    }
}

impl Topic {
    fn plain(values: &[impl AsRef<str>]) -> Self {
        Self { schema: None, records: values.iter().map(|value| record(value.as_ref().to_owned().into())).collect() }
    }

    fn encoded(kind: SchemaType, schema: &str, values: &[impl AsRef<str>]) -> Self {
        let parsed = Schema::parse(kind, schema, &[]).expect(schema);
        let payloads = values.iter().map(|value| parsed.encode(value.as_ref(), None).expect(schema));
        let records = payloads.map(|payload| record(framing::frame(1, &payload).into())).collect();
        Self { schema: Some(Arc::new(parsed)), records }
    }

    /// Returns the positions of the records that match.
    fn search(&self, text: &str, expression: &str) -> Vec<usize> {
        let filter = Filter::new(text, expression).expect(expression);
        let mut found = Vec::new();
        for (position, record) in self.records.iter().enumerate() {
            let encode =
                |part: Part| Some((part, Encoded { framed: part.framed(record)?, schema: Ok(self.schema.clone()?) }));
            let encoded = [Part::Key, Part::Value].into_iter().filter_map(encode).collect();
            match filter.verdict(&Candidate { record, encoded, types: filter.types }) {
                Verdict::Match => found.push(position),
                verdict => assert_eq!(verdict, Verdict::NoMatch, "{expression}"),
            }
        }
        found
    }

    /// Record n holds value n. Tries each operator with each value in place of `%`.
    fn check_literals(&self, kind: &str, values: &[&str], templates: &[&str]) {
        for operator in ["==", "!=", "<", "<=", ">", ">="] {
            for (right, literal) in values.iter().enumerate() {
                let expected: Vec<_> = (0..values.len()).filter(|left| holds(values, *left, operator, right)).collect();
                for template in templates {
                    let expression = template.replace('%', &format!("{operator} {literal}"));
                    assert_eq!(self.search("", &expression), expected, "{kind}: {expression}");
                }
            }
        }
    }

    /// Checks the records of [`documents`].
    fn check_fields(&self, kind: &str, values: &[&str]) {
        self.check_literals(
            kind,
            values,
            &["@.key.the_field %", "@.value.list[?@ %]", "@.value.dict.k %", "@.value.inner['the_field'] %"],
        );
        for operator in ["==", "!=", "<", "<=", ">", ">="] {
            let expression = format!("@.value.the_field {operator} @.key.middle");
            let expected: Vec<_> =
                (0..values.len()).filter(|left| holds(values, *left, operator, values.len() / 2)).collect();
            assert_eq!(self.search("", &expression), expected, "{kind}: {expression}");
        }
    }
}

fn documents(values: &[&str]) -> Vec<String> {
    let template = r#"{"the_field": %, "list": [%], "dict": {"k": %}, "inner": {"the_field": %}, "middle": ^}"#;
    values.iter().map(|value| template.replace('%', value).replace('^', values[values.len() / 2])).collect()
}

#[test]
fn every_protobuf_type() {
    let template = r#"syntax = "proto3";
        import "google/protobuf/duration.proto"; import "google/protobuf/field_mask.proto";
        import "google/protobuf/struct.proto"; import "google/protobuf/timestamp.proto";
        import "google/protobuf/wrappers.proto";
        message M { % the_field = 1; repeated % list = 2; map<string, %> dict = 3; M inner = 4; optional % middle = 5; }
        enum State { OPEN = 0; DONE = 1; }"#;
    let types: [(&str, &[&str]); 12] = [
        ("int32 sint32 sfixed32 .Int32Value", INT),
        ("uint32 fixed32 .UInt32Value", UINT),
        ("int64 sint64 sfixed64 .Int64Value", LONG),
        ("uint64 fixed64 .UInt64Value", ULONG),
        ("float double .FloatValue .DoubleValue .Value", FLOAT),
        ("bool .BoolValue", BOOL),
        ("string .StringValue", TEXT),
        ("bytes .BytesValue", BYTES),
        ("State", SYMBOL),
        (".Timestamp", &[r#""1970-01-01T00:00:00Z""#, r#""2020-01-01T00:00:00Z""#]),
        (".Duration", &[r#""0s""#, r#""5s""#]),
        (".FieldMask", &[r#""a""#, r#""a,b""#]),
    ];
    for (kinds, values) in types {
        for kind in kinds.split(' ') {
            let schema = template.replace('%', &kind.replace('.', "google.protobuf."));
            let topic = Topic::encoded(SchemaType::Protobuf, &schema, &documents(values));
            topic.check_fields(kind, values);
            topic.check_literals(kind, values, &["@.value.theField %"]);
        }
    }
    let by_number = documents(&[r#""OPEN""#, r#""DONE""#]);
    let topic = Topic::encoded(SchemaType::Protobuf, &template.replace('%', "State"), &by_number);
    topic.check_literals("State", &["0", "1"], &["@.key.the_field %", "@.value.list[?@ %]", "@.value.dict.k %"]);
}

#[test]
fn every_avro_type() {
    let template = r#"{"type": "record", "name": "M", "fields": [
        {"name": "the_field", "type": ^}, {"name": "middle", "type": %},
        {"name": "list", "type": {"type": "array", "items": %}}, {"name": "dict", "type": {"type": "map", "values": %}},
        {"name": "inner", "type": {"type": "record", "name": "I", "fields": [{"name": "the_field", "type": %}]}}]}"#;
    for (kind, values) in [
        (r#""null""#, NULL),
        (r#""boolean""#, BOOL),
        (r#""int""#, INT),
        (r#""long""#, LONG),
        (r#""float""#, FLOAT),
        (r#""double""#, FLOAT),
        (r#""string""#, TEXT),
        (r#""bytes""#, TEXT),
        (r#"{"type": "enum", "name": "Named", "symbols": ["OPEN", "DONE"]}"#, SYMBOL),
        (r#"{"type": "fixed", "name": "Named", "size": 4}"#, SYMBOL),
        (r#"{"type": "bytes", "logicalType": "decimal", "precision": 6, "scale": 2}"#, FLOAT),
        (r#"{"type": "int", "logicalType": "date"}"#, INT),
        (r#"{"type": "long", "logicalType": "timestamp-micros"}"#, LONG),
        (r#"["null", "string"]"#, TEXT),
        (r#"["string", "bytes"]"#, TEXT),
        (r#"["null", "int", "long"]"#, LONG),
    ] {
        let schema = template.replace('^', kind).replace('%', if kind.contains("Named") { r#""Named""# } else { kind });
        Topic::encoded(SchemaType::Avro, &schema, &documents(values)).check_fields(kind, values);
    }
}

#[test]
fn every_json_type_with_and_without_a_schema() {
    for (kind, values) in
        [("null", NULL), ("boolean", BOOL), ("integer", LONG), ("integer", ULONG), ("number", FLOAT), ("string", TEXT)]
    {
        let schema = r#"{"type": "object", "properties": {"the_field": {"type": "%"}}}"#.replace('%', kind);
        Topic::encoded(SchemaType::Json, &schema, &documents(values)).check_fields(kind, values);
        Topic::plain(&documents(values)).check_fields(kind, values);
    }
}

#[test]
fn whole_keys_values_and_headers() {
    let places = ["@.key %", "@.value %", "@.headers.h %"];
    for values in [LONG, ULONG, FLOAT, BOOL] {
        Topic::plain(values).check_literals("text", values, &places);
    }
    Topic::plain(&["", "a \"b\"", "ü"]).check_literals("text", TEXT, &places);
    Topic::plain(&["-02.5", "000", ".1", "009", "+10.250"]).check_literals("padded", FLOAT, &places);
    for (kind, values) in [(r#""long""#, LONG), (r#""string""#, TEXT), (r#""boolean""#, BOOL)] {
        Topic::encoded(SchemaType::Avro, kind, values).check_literals(kind, values, &places[..2]);
    }
    let mut topic = Topic::plain(&[r#"{"id": 7}"#, r#"{"id": "7"}"#, r#"{"id": "007"}"#, r#"{"id": "Infinity"}"#]);
    for record in &mut topic.records {
        record.key = Some("007".into());
    }
    assert_eq!(topic.search("", "@.key == @.value.id"), [0, 2]);
    assert_eq!(topic.search("", "@.value.id == '7'"), [0, 1]);
    assert_eq!(topic.search("", "@.value.id > 7"), [3]);
}

#[test]
fn a_protobuf_default_has_a_value_but_is_not_set() {
    let schema = r#"syntax = "proto3"; import "google/protobuf/any.proto"; import "google/protobuf/struct.proto";
        message M { int32 paid_cents = 1; State state = 2; repeated M parts = 3; optional int32 tip = 4;
            oneof way { int32 card = 5; } google.protobuf.Any extra = 6; google.protobuf.Struct loose = 7;
            string note = 8 [json_name = "remark"]; }
        enum State { OPEN = 0; DONE = 1; }"#;
    let full = r#"{"paidCents": 5, "state": "DONE", "parts": [{"state": "DONE"}], "tip": 0, "card": 0, "remark": "x",
        "extra": {"@type": "a/M", "state": "DONE"}, "loose": {"a_b": 0}}"#;
    let topic = Topic::encoded(SchemaType::Protobuf, schema, &["{}", full]);
    for (expression, position) in [
        ("!@.value.paidCents && @.value.paid_cents == 0 && @.value == '{}'", 0),
        ("@.value.paid_cents && @.value.paidCents < 9", 1),
        ("@.value.state == 0 && @.value.state == 'OPEN'", 0),
        ("1 == @.value.state", 1),
        ("@.value.tip && @.value[?@ == 1]", 1),
        ("search(@.value, 'OPEN') && match(@.key, '.*OPEN.*') && !search(@.value, 'state')", 0),
        ("!search(@.value, '(?i)open')", 1),
        ("search(@.value, 'paid_cents')", 1),
        (r#"search(@.value, '"remark":".*"')"#, 1),
        ("count(@.value..paid_cents) == 1", 1),
        ("length(@.value.parts) == 0 && ! @.value.parts", 0),
        ("@.value.parts[?!@.paid_cents && @.paid_cents == 0]", 1),
        ("@..[?@ == 'OPEN'] && count(@.value[?@ == 'OPEN']) == 1", 0),
        ("@.value.tip == 0 || @.value.card == 0", 1),
        ("@.value.extra.paid_cents == 0 && @.value.loose.a_b == 0", 1),
        ("match(@.value.note, '') && @.value.remark == ''", 0),
    ] {
        assert_eq!(topic.search("", expression), [position], "{expression}");
    }
    for text in [r#""remark":""#, r#""state":""#, r#""parts":["#] {
        assert_eq!(topic.search(text, ""), [1], "{text}");
    }
    for (text, position) in [("open", 0), (r#""paid_cents":5"#, 1), ("paidCents", 1), ("note", 1)] {
        assert_eq!(topic.search(text, ""), [position], "{text}");
    }
}

#[test]
fn a_declared_protobuf_default_counts() {
    let schema = r#"message M { optional int64 a = 1 [default = 0x10]; optional State b = 2 [default = DONE];
        optional bytes c = 3 [default = "\000\na"]; optional float d = 4 [default = -inf]; }
        enum State { OPEN = 0; DONE = 1; }"#;
    let topic = Topic::encoded(SchemaType::Protobuf, schema, &["{}", r#"{"a": 0, "b": "OPEN", "c": "", "d": 0}"#]);
    for expression in ["@.value.a == 16", "@.value.b == 'DONE'", "@.value.c == 'AAph'", "@.value.d < 0", "!@.value.a"] {
        assert_eq!(topic.search("", expression), [0], "{expression}");
    }
}

#[test]
fn an_avro_union_is_found_with_and_without_its_branch() {
    let schema = r#"{"type": "record", "name": "M", "fields": [{"name": "event", "type": [
        {"type": "record", "name": "Paid", "fields": [{"name": "id", "type": "int"}]},
        {"type": "record", "name": "Sent", "fields": [{"name": "id", "type": "int"}]}]}]}"#;
    let values = [r#"{"event": {"Paid": {"id": 1}}}"#, r#"{"event": {"Sent": {"id": 1}}}"#];
    let topic = Topic::encoded(SchemaType::Avro, schema, &values);
    assert_eq!(topic.search("", "@.value.event.id == 1"), [0, 1]);
    assert_eq!(topic.search("", "@.value.event[?@.id == 1]"), [0, 1]);
    assert_eq!(topic.search("", "@.value.event.Sent.id == 1"), [1]);
}

#[test]
fn an_enum_compares_with_a_number_wherever_it_is() {
    let protobuf = r#"syntax = "proto3"; enum State { OPEN = 0; DONE = 1; }
        message M { State st = 1; repeated State list = 2; map<string, State> dict = 3; }"#;
    let symbols = r#"{"type": "enum", "name": "State", "symbols": ["OPEN", "DONE"]}"#;
    let avro = r#"{"type": "record", "name": "M", "fields": [{"name": "st", "type": %},
        {"name": "list", "type": {"type": "array", "items": ["null", "State"]}},
        {"name": "dict", "type": {"type": "map", "values": "State"}}]}"#;
    let avro = avro.replace('%', symbols);
    let names = [r#""OPEN""#, r#""DONE""#];
    let values = names.map(|name| r#"{"st": %, "list": [%], "dict": {"k": %}}"#.replace('%', name));
    for (kind, schema) in [(SchemaType::Protobuf, protobuf), (SchemaType::Avro, avro.as_str())] {
        let topic = Topic::encoded(kind, schema, &values);
        let places = ["@.key.st %", "@.value.list[?@ %]", "@.value.dict.k %", "@.value.*[?@ %]"];
        topic.check_literals(schema, &["0", "1"], &places);
        topic.check_literals(schema, &["'0'", "'1'"], &places);
        for (expression, position) in
            [("@.value[?@==0]", 0), ("@.value[?@==1]", 1), ("@.value..[?@ == 1]", 1), ("@.value.st == @.partition", 0)]
        {
            assert_eq!(topic.search("", expression), [position], "{kind}: {expression}");
        }
    }
    let bare = Topic::encoded(SchemaType::Avro, symbols, &names);
    bare.check_literals(symbols, &["0", "1"], &["@.key %", "@.value %"]);
    bare.check_literals(symbols, &["'0'", "'1'"], &["@.key %", "@.value %"]);
    assert_eq!(bare.search("", "'1' == @.value && @.value == 'DONE'"), [1]);
}

/// The reference is the same search in plain JSON that has every field.
#[test]
fn a_search_finds_a_default_however_it_describes_it() {
    let schema = r#"syntax = "proto3"; enum State { NEW = 0; DONE = 1; }
        message M { State st = 1; int32 id = 2; int32 paid_cents = 3; bool ok = 4; string note = 5;
            repeated int32 list = 6; }"#;
    let values = [
        r#"{"st":"NEW","id":7,"paid_cents":0,"ok":false,"note":"","list":[]}"#,
        r#"{"st":"DONE","id":8,"paid_cents":5,"ok":true,"note":"x","list":[1]}"#,
    ];
    let topic = Topic::encoded(SchemaType::Protobuf, schema, &values);
    let reference = Topic::plain(&values);
    for pattern in [
        r#""st":"N.W""#,
        r#""st":"[^D]"#,
        r#"(?i)"ST":"new","id":7"#,
        r#"paid.cents":[^5]"#,
        r#""ok":f"#,
        r#""note":"{2}"#,
        r#""note":".?""#,
        r#""note":".{0,100}""#,
        r#""note":".{0,300}""#,
        r#""note":"[^t]*""#,
        r#""list":.]"#,
        "N.W.*fal",
    ] {
        for expression in [format!("search(@.value, '{pattern}')"), format!("match(@.key, '.*{pattern}.*')")] {
            let expected = reference.search("", &expression);
            assert!(expected.contains(&0), "{expression}");
            assert_eq!(topic.search("", &expression), expected, "{expression}");
        }
    }
    for text in [r#""st":"NEW","id":7"#, r#"d_cents":0,"ok":f"#, values[0]] {
        assert_eq!(topic.search(text, ""), [0], "{text}");
    }
    for pattern in ["n.te", "note.{0,300}", r#""note":".*""#, r#""note":".+""#, r#""ok":"#, "paid.cents"] {
        assert_eq!(topic.search("", &format!("search(@.value, '{pattern}')")), [1], "{pattern}");
    }
}
