//! Messages, payloads and limits. `tests/recorded.rs` compares validity, texts and verdicts with Confluent's.

use super::AvroSchema;
use super::wire::write_long;
use crate::Dependency;
use crate::limits::MAX_DEPTH;

const ORDER: &str = r#"{"type": "record", "name": "Order", "namespace": "shop", "fields": [
    {"name": "id", "type": "long"},
    {"name": "state", "type": {"type": "enum", "name": "State", "symbols": ["NEW", "PAID"]}, "default": "NEW"},
    {"name": "items", "type": {"type": "array", "items": {"type": "record", "name": "Item", "fields": [
        {"name": "sku", "type": "string"},
        {"name": "price", "type": {"type": "bytes", "logicalType": "decimal", "precision": 5, "scale": 2}}]}}},
    {"name": "weights", "type": {"type": "map", "values": "float"}, "default": {}},
    {"name": "note", "type": ["null", "string"], "default": null}]}"#;
const ORDER_JSON: &str =
    r#"{"id":-65,"state":"PAID","items":[{"sku":"é","price":-1.50}],"weights":{"a":0.1},"note":"x"}"#;
/// fastavro wrote these bytes.
const ORDER_PAYLOAD: &[u8] = b"\x81\x01\x02\x02\x04\xc3\xa9\x04\xffj\x00\x02\x02a\xcd\xcc\xcc=\x00\x02\x02x";

fn schema(text: &str) -> AvroSchema {
    AvroSchema::parse(text, &[]).unwrap()
}

fn refusal(text: &str) -> String {
    AvroSchema::parse(text, &[]).and_then(|schema| schema.check_new()).unwrap_err().0
}

fn record(name: &str, types: &[&str]) -> String {
    let fields: Vec<_> = (0..).zip(types).map(|(index, of)| format!(r#"{{"name":"f{index}","type":{of}}}"#)).collect();
    format!(r#"{{"type":"record","name":"{name}","fields":[{}]}}"#, fields.join(","))
}

fn array(of: &str) -> String {
    format!(r#"{{"type":"array","items":{of}}}"#)
}

fn longs(values: &[i64]) -> Vec<u8> {
    let mut payload = Vec::new();
    values.iter().for_each(|&value| write_long(&mut payload, value));
    payload
}

/// Checks that each JSON text comes back unchanged, and so does its payload.
fn round_trip(text: &str, values: &[&str]) {
    let schema = schema(text);
    for &json in values {
        assert_eq!(schema.decode(&schema.encode(json).unwrap(), None).unwrap(), json);
    }
}

#[test]
fn payloads_match_another_implementation() {
    let order = schema(ORDER);
    assert_eq!(order.decode(ORDER_PAYLOAD, None).unwrap(), ORDER_JSON);
    assert_eq!(order.encode(ORDER_JSON).unwrap(), ORDER_PAYLOAD);
    assert_eq!(order.record_name(&[]).unwrap(), "shop.Order");
}

#[test]
fn encoding_fills_defaults_and_accepts_named_branches() {
    let order = schema(ORDER);
    let through = |json| order.decode(&order.encode(json).unwrap(), None).unwrap();
    assert_eq!(through(r#"{"items":[],"id":1}"#), r#"{"id":1,"state":"NEW","items":[],"weights":{},"note":null}"#);
    assert!(through(r#"{"items":[],"id":1,"note":{"string":"x"}}"#).ends_with(r#""note":"x"}"#));
}

#[test]
fn encoding_names_the_field_that_does_not_fit() {
    let order = schema(ORDER);
    for (json, error) in [
        (r#"{"items":[]}"#, "field id: the field is missing and has no default"),
        (r#"{"id":"1"}"#, "field id: expected long, not a string"),
        (r#"{"id":1,"state":"LOST"}"#, "field state: enum shop.State has no such symbol"),
        (r#"{"id":1,"items":[{"size":1}]}"#, "field items[0].size: the schema has no such field"),
        (r#"{"id":1,"items":[],"note":5}"#, "field note: no branch of the union accepts a number"),
        (r#"{"id":1,"items":[],"weights":{"a":1e39}}"#, "field weights[0]: the number is too large for a float"),
    ] {
        assert_eq!(order.encode(json).unwrap_err().to_string(), error);
    }
}

#[test]
fn a_union_names_its_branch_only_if_the_value_is_ambiguous() {
    round_trip(
        r#"["null", "int", "double", "string", {"type": "enum", "name": "a.E", "symbols": ["A"]}]"#,
        &["null", "1.5", r#""B""#, r#"{"int":1}"#, r#"{"double":"NaN"}"#, r#"{"string":"A"}"#, r#"{"a.E":"A"}"#],
    );
    round_trip(
        r#"["string", {"type": "map", "values": "string"}]"#,
        &[r#""x""#, "{}", r#"{"key":"x"}"#, r#"{"map":{"string":"x"}}"#],
    );
    let [first, second] = ["A", "B"].map(|name| record(name, &[r#""int""#]));
    round_trip(&format!("[{first},{second}]"), &[r#"{"A":{"f0":1}}"#, r#"{"B":{"f0":1}}"#]);
    round_trip(&format!(r#"["null",{first}]"#), &[r#"{"f0":1}"#]);
}

#[test]
fn extreme_scalars_round_trip() {
    round_trip(r#""int""#, &["-2147483648", "2147483647"]);
    round_trip(r#""long""#, &["-9223372036854775808", "9223372036854775807"]);
    round_trip(r#""float""#, &["-0.0", "3.4028235e38", "1.4e-45", r#""NaN""#, r#""-Infinity""#]);
    round_trip(r#""bytes""#, &[r#""\u0000ÿ""#]);
}

#[test]
fn decimals_are_numbers_and_are_never_rounded() {
    let text = r#"{"type": "fixed", "name": "D", "size": 20, "logicalType": "decimal", "precision": 40, "scale": 2}"#;
    let beyond_128_bits = format!("-{}.99", "9".repeat(38));
    round_trip(text, &["0.00", "-0.01", "1.28", "-1.28", "1234567890123456789012345678901234.56", &beyond_128_bits]);
    let decimal = schema(text);
    assert_eq!(decimal.encode("1.5e1").unwrap(), decimal.encode("15.0000").unwrap());
    for json in ["0.001", "1e38", "1e2000000000"] {
        assert_eq!(decimal.encode(json).unwrap_err().reason, "the number exceeds the decimal's precision or scale");
    }
    for json in [r#""1.50""#, r#""N/A""#, r#""""#, r#""twenty bytes of text""#] {
        assert_eq!(decimal.encode(json).unwrap_err().reason, "write a decimal as a number, without quotes");
    }
}

#[test]
fn wide_decimals_are_numbers_up_to_a_limit() {
    let text = r#"{"type": "bytes", "logicalType": "decimal", "precision": 2000000000, "scale": 38}"#;
    round_trip(text, &[&format!("19.99{}", "0".repeat(36))]);
    assert!(schema(text).encode("1e1000000000").unwrap_err().reason.contains("limit of 1000 digits"));
    assert!(schema(text).decode(&[b'a'; 1000], None).unwrap().starts_with("\"aaa"));
}

#[test]
fn floating_point_numbers_keep_their_digits() {
    let [float, double] = [r#""float""#, r#""double""#].map(schema);
    for json in ["0.1", "0.1000000000", "0.10000000149011612", "16777216", "2097152.2", "2097152.3", "0e5", "1e30"] {
        assert!(float.encode(json).is_ok() && double.encode(json).is_ok(), "{json}");
    }
    for (of, json) in [(&float, "16777217"), (&float, "1e-50"), (&double, "9007199254740993"), (&double, "1e-400")] {
        assert!(of.encode(json).unwrap_err().reason.contains("would lose digits"), "{json}");
    }
    for (of, json) in [(&float, "123456790"), (&float, "1700000000000"), (&double, "1700000000123456800")] {
        assert!(of.encode(json).unwrap_err().reason.contains("would lose digits"), "{json}");
    }
    assert!(float.encode("-0").is_ok() && double.encode("-1700000000123456768").is_ok());
}

#[test]
fn a_decimal_default_that_looks_like_a_number_is_not_stored() {
    let with_default = |default: &str| {
        let price = r#"{"type": "bytes", "logicalType": "decimal", "precision": 12, "scale": 2}"#;
        let field = format!(r#"{{"name": "price", "type": {price}, "default": "{default}"}}"#);
        schema(&format!(r#"{{"type": "record", "name": "R", "fields": [{field}]}}"#)).encode("{}")
    };
    assert!(with_default("0.00").unwrap_err().reason.contains("give a value"));
    assert_eq!(with_default("\\u0000").unwrap(), [2, 0]);
}

#[test]
fn a_union_selects_a_branch_that_keeps_the_value() {
    let union = schema(r#"["float", "double", "long", "bytes", "string"]"#);
    for (json, branch) in [("0.5", 0), ("1234567.89", 1), ("9007199254740993", 2), (r#""NaN""#, 4), (r#""é""#, 4)] {
        assert!(union.encode(json).unwrap().starts_with(&longs(&[branch])), "{json}");
    }
}

#[test]
fn a_repeated_key_is_refused() {
    let error = schema(ORDER).encode(r#"{"id":1,"items":[],"id":2}"#).unwrap_err();
    assert!(error.reason.contains(r#"the key "id" is repeated"#), "{error}");
}

#[test]
fn only_the_outermost_bytes_have_no_length() {
    assert_eq!(schema(r#""bytes""#).encode(r#""hi""#).unwrap(), b"hi");
    assert_eq!(schema(r#"{"type": "bytes"}"#).validate(b"hi"), Ok(()));
    assert_eq!(schema(r#"["bytes"]"#).encode(r#""hi""#).unwrap(), b"\0\x04hi");
}

#[test]
fn validation_names_the_field_and_refuses_other_lengths() {
    let order = schema(ORDER);
    let changed = |position: usize, byte| {
        let mut payload = ORDER_PAYLOAD.to_vec();
        payload[position] = byte;
        order.validate(&payload).unwrap_err().to_string()
    };
    assert_eq!(changed(2, 4), "field state: the index names none of the 2 symbols");
    assert_eq!(changed(4, 1), "field items[0].sku: the length is negative");
    assert_eq!(changed(6, 0), "field items[0].sku: the string is not UTF-8");
    assert_eq!(changed(19, 4), "field note: the index names none of the 2 branches");
    assert_eq!(order.validate(&[ORDER_PAYLOAD, &[0]].concat()).unwrap_err().to_string(), "1 byte follows the value");
    for length in 0..ORDER_PAYLOAD.len() {
        assert_eq!(order.validate(&ORDER_PAYLOAD[..length]).unwrap_err().reason, "the payload ends too early");
    }
    assert!(schema(r#""boolean""#).validate(&[2]).is_err());
    assert!(schema(r#""int""#).validate(&longs(&[1 << 31])).is_err());
    assert!(schema(r#""long""#).validate(&[0xff; 11]).is_err());
}

#[test]
fn a_block_may_state_its_size() {
    let ints = schema(&array(r#""int""#));
    assert_eq!(ints.decode(&longs(&[-2, 2, 7, 8, 1, 9, 0]), None).unwrap(), "[7,8,9]");
    assert!(ints.validate(&longs(&[-2, 3, 7, 8, 0])).is_err());
}

#[test]
fn whatever_validates_also_decodes_and_encodes_again() {
    let order = schema(ORDER);
    for position in 0..ORDER_PAYLOAD.len() {
        for byte in [0, 1, 2, 3, 0x7f, 0x80, 0xff] {
            let mut payload = ORDER_PAYLOAD.to_vec();
            payload[position] = byte;
            let decoded = order.decode(&payload, None);
            assert_eq!(decoded.is_ok(), order.validate(&payload).is_ok());
            if let Ok(json) = decoded {
                assert_eq!(order.decode(&order.encode(&json).unwrap(), None).unwrap(), json);
            }
        }
    }
}

#[test]
fn problems_name_the_field() {
    let changed = ORDER.replace(r#", "PAID""#, "").replace("sku", "code").replace("float", "int");
    assert_eq!(
        schema(&changed.replace(r#"["null", "string"]"#, r#"["null"]"#)).problems_reading(&schema(ORDER)),
        [
            "field state: the reader's enum shop.State has no default and lacks the writer's PAID",
            "field items[].code: the writer lacks this field, and the reader has no default for it",
            "field weights[]: the reader's int cannot read the writer's float",
            "field note: the reader's union has no branch for the writer's string",
        ]
    );
    let optional = |of| schema(&format!(r#"["null",{}]"#, record("R", &[of])));
    let problems = optional(r#""int""#).problems_reading(&optional(r#""long""#));
    assert_eq!(problems, ["field f0: the reader's int cannot read the writer's long"]);
}

#[test]
fn only_new_schemas_need_valid_names_and_defaults() {
    let text = ORDER.replace(r#""type": "string"}"#, r#""type": "string", "default": null}"#);
    let reason = "field items.sku: the default is null that does not fit the field's string; correct or remove it";
    assert_eq!(refusal(&text), reason);
    assert_eq!(schema(&text).decode(ORDER_PAYLOAD, None).unwrap(), ORDER_JSON);
    assert!(refusal(&record("my-record", &[])).starts_with(r#""my-record" is no valid name"#));
    assert_eq!(schema(&record("my-record", &[])).decode(&[], None).unwrap(), "{}");
}

/// Returns records `R0` to `R{count}`. Each holds the one before it in each of its `width` fields.
fn chain(count: usize, width: usize) -> Vec<String> {
    let link = |index: usize| record(&format!("R{index}"), &vec![format!("\"R{}\"", index - 1).as_str(); width]);
    [record("R0", &[])].into_iter().chain((1..=count).map(link)).collect()
}

fn with_dependencies(text: &str, texts: &[String]) -> Result<AvroSchema, crate::InvalidSchema> {
    AvroSchema::parse(text, &texts.iter().map(|text| Dependency { name: "other", text }).collect::<Vec<_>>())
}

#[test]
fn names_cannot_nest_types_without_limit() {
    let mut backward = chain(2_000, 1);
    backward.reverse();
    assert!(refusal(&format!("[{}]", backward.join(","))).contains("limit of 100 levels"));
    assert!(refusal(&format!("[{}]", backward[1_950..].join(","))).starts_with("in its stored form"));
    assert!(with_dependencies(r#""R200""#, &chain(200, 1)).is_err());

    let deepest = with_dependencies(r#""R99""#, &chain(99, 1)).unwrap();
    assert!(deepest.format("resolved").unwrap().contains(r#""name":"R0""#));
    assert_eq!(deepest.problems_reading(&deepest), [""; 0]);
    assert_eq!(deepest.encode(&deepest.decode(&[], None).unwrap()).unwrap(), b"");
}

#[test]
fn values_have_a_limit_on_depth() {
    let list = schema(&record("List", &[r#"["null","List"]"#]));
    let payload = |length| [vec![2; length - 1], vec![0]].concat();
    assert_eq!(list.encode(&list.decode(&payload(MAX_DEPTH), None).unwrap()).unwrap(), payload(MAX_DEPTH));
    assert!(list.validate(&payload(MAX_DEPTH + 1)).unwrap_err().reason.contains("limit of 100 levels"));
    let endless = schema(r#"{"type":"record","name":"R","fields":[{"name":"f","type":"R","default":{}}]}"#);
    assert!(endless.validate(&[]).is_err() && endless.encode("{}").is_err());
}

#[test]
fn values_without_bytes_have_a_limit() {
    let nulls = schema(&array(r#""null""#));
    assert_eq!(nulls.decode(&longs(&[2, 0]), None).unwrap(), "[null,null]");
    assert!(nulls.validate(&longs(&[i64::MAX, 0])).unwrap_err().reason.contains("too complex"));
    let doubling = with_dependencies(r#""R60""#, &chain(60, 2)).unwrap();
    assert!(doubling.validate(&[]).unwrap_err().reason.contains("too complex"));
    assert_eq!(doubling.problems_reading(&doubling), [""; 0]);
}

#[test]
fn trying_the_branches_of_unions_has_a_limit() {
    let [first, second] = ["A", "B"].map(|name| record(name, &[r#"["A","B"]"#]));
    let value = format!("{}5{}", r#"{"f0":"#.repeat(60), "}".repeat(60));
    assert!(schema(&format!("[{first},{second}]")).encode(&value).unwrap_err().reason.contains("too complex"));

    let cycle = |length: usize| {
        let link = |index| record(&format!("n{index}.R"), &[&format!("\"n{}.R\"", (index + 1) % length)]);
        schema(&format!("[{}]", (0..length).map(link).collect::<Vec<_>>().join(",")))
    };
    assert!(cycle(29).problems_reading(&cycle(31))[0].starts_with("the schemas are too complex to compare"));
}

#[test]
fn names_have_limits() {
    assert!(refusal(&record(&"n".repeat(1025), &[])).contains("the limit is 1024"));
    let uses = format!("[{}]", vec![r#""R""#; 20_000].join(","));
    assert!(refusal(&record(&format!("{}.R", "n".repeat(1000)), &[&uses])).contains("shorten the namespaces"));
}
