//! What the recorded pairs do not cover: payloads, messages for people, and limits.

use base64::Engine as _;

use super::ProtobufSchema;
use super::wire::{self, Raw};
use crate::Dependency;
use crate::limits::MAX_DEPTH;

const SHOP: &str = r#"
    syntax = "proto3";
    package shop;
    import "google/protobuf/any.proto";
    message Order {
      int64 id = 1;
      repeated Item items = 2;
      map<string, int32> counts = 3;
      optional bool paid = 4;
      oneof payment { string card = 5; bytes token = 6; }
      State state = 7;
      google.protobuf.Timestamp created_at = 8;
      google.type.Money total = 9;
      repeated fixed32 codes = 10;
      google.protobuf.Any extra = 11;
      google.protobuf.Struct labels = 12;
      Order parent = 13;
      message Item { string name = 1; float weight = 2; double price = 3; }
      enum State { UNKNOWN = 0; OPEN = 1; }
      enum Channel { UNKNOWN = 0; }
    }
    message Refund { confluent.type.Decimal amount = 1; }
"#;
const LEGACY: &str = "
    message Outer {
      optional Pair pair = 1;
      repeated group Row = 2 { required int32 cell = 3; }
      extensions 10 to 20;
    }
    message Pair { required int32 left = 1; required int32 right = 2; }
    extend Outer { optional string note = 10; }
";

fn parse(text: &str) -> ProtobufSchema {
    ProtobufSchema::parse(text, &[]).unwrap()
}

fn refusal(text: &str) -> String {
    ProtobufSchema::parse(text, &[]).and_then(|schema| schema.check_new()).unwrap_err().0
}

fn delimited(number: u32, content: &[u8]) -> Vec<u8> {
    let mut bytes = Vec::new();
    wire::put(&mut bytes, number, Raw::Delimited(content));
    bytes
}

fn of_first_message(body: &[u8]) -> Vec<u8> {
    [&[0], body].concat()
}

#[test]
fn json_round_trips() {
    let order = concat!(
        r#"{"id":"9007199254740993","items":[{"name":"é\"","weight":0.1,"price":"NaN"},{}],"#,
        r#""counts":{"":0,"a":1,"b":2,"c":3},"paid":false,"token":"AP8=","state":"OPEN","#,
        r#""createdAt":"2026-01-02T03:04:05Z","total":{"currencyCode":"EUR","units":"5"},"codes":[1,2],"#,
        r#""extra":{"@type":"type.googleapis.com/shop.Order","counts":{"x":1,"y":2},"state":7},"#,
        r#""labels":{"a":[null,true],"b":1.5}}"#
    );
    let outer = r#"{"pair":{"left":0,"right":-1},"row":[{"cell":1}],"[note]":"n"}"#;
    for (schema, json) in [(parse(SHOP), order), (parse(LEGACY), outer)] {
        let payload = schema.encode(json, None).unwrap();
        assert_eq!(schema.validate(&payload), Ok(()));
        assert_eq!(schema.decode(&payload, None).unwrap(), json);
    }
}

#[test]
fn equal_maps_have_equal_bytes() {
    let payload = parse(SHOP).encode(r#"{"counts":{"d":1,"b":1,"e":1,"a":1,"c":1}}"#, None).unwrap();
    let entries = (b'a'..=b'e').flat_map(|key| delimited(3, &[0x0a, 1, key, 0x10, 1]));
    assert_eq!(payload, of_first_message(&entries.collect::<Vec<_>>()));
}

#[test]
fn indexes_select_the_message() {
    let schema = parse(SHOP);
    let cases: [(_, &[u8], _); 3] = [
        ("Order", &[0], "shop.Order"),
        ("shop.Refund", &[2, 2], "shop.Refund"),
        (".shop.Order.Item", &[4, 0, 0], "shop.Order.Item"),
    ];
    for (asked, indexes, name) in cases {
        assert_eq!(schema.encode("{}", Some(asked)).unwrap(), indexes);
        assert_eq!(schema.record_name(indexes).unwrap(), name);
    }
    assert_eq!(schema.record_name(&[2, 0]).unwrap(), "shop.Order");
    for indexes in [&[][..], &[1], &[2], &[2, 4], &[0xfe, 0xff, 0xff, 0xff, 0x0f, 0, 0, 0]] {
        assert!(schema.validate(indexes).unwrap_err().reason.contains("message indexes"));
    }
    assert!(schema.encode("{}", Some("Other")).unwrap_err().reason.ends_with("it has Order, Refund"));
}

#[test]
fn a_refused_payload_names_the_field() {
    let (shop, legacy) = (parse(SHOP), parse(LEGACY));
    let second_item = [delimited(2, b""), delimited(2, &delimited(1, b"\xff"))].concat();
    let cases: [(_, &[u8], _); 8] = [
        (&shop, &second_item, "field items[1].name: the text is not UTF-8"),
        (&shop, &delimited(1, b"x"), "field id: expected int64, but the wire type is length-delimited bytes"),
        (&shop, &[0x40, 1], "field created_at: expected a message, but the wire type is a varint"),
        (&shop, &delimited(10, b"12345"), "field codes: the last packed number is truncated"),
        (&shop, &[0x2a, 9, b'x'], "field card: the data ends within this field"),
        (&shop, &[0], "the data has no valid field number and wire type"),
        (&legacy, &delimited(1, &[0x08, 1]), "field pair.right: this required field is missing"),
        (&legacy, &[0x13, 0x14], "field row[0].cell: this required field is missing"),
    ];
    for (schema, body, error) in cases {
        assert_eq!(schema.validate(&of_first_message(body)).unwrap_err().to_string(), error);
    }
}

#[test]
fn unusual_encodings_are_legal() {
    let unknown_and_unpacked = [delimited(99, b"\xff"), vec![0x7b, 0x08, 1, 0x7c], vec![0x55, 1, 0, 0, 0]].concat();
    assert_eq!(parse(SHOP).decode(&of_first_message(&unknown_and_unpacked), None).unwrap(), r#"{"codes":[1]}"#);
    let in_two_parts = [delimited(1, &[0x08, 1]), delimited(1, &[0x10, 2])].concat();
    assert_eq!(parse(LEGACY).validate(&of_first_message(&in_two_parts)), Ok(()));
}

#[test]
fn refused_json_names_the_field_and_not_the_value() {
    let cases = [
        (r#"{"items":[{},{"price":"secret"}]}"#, "field items[1].price: expected double"),
        (r#"{"state":"secret"}"#, "field state: expected a constant of shop.Order.State"),
        (r#"{"parent":{"idd":1}}"#, "field parent.idd: shop.Order has no such field"),
        (r#"{"card":"a","token":""}"#, "field token: another field of the oneof payment is set; keep one"),
        (
            r#"{"counts":{"secret":1.5}}"#,
            "field counts[0].value: int32 cannot hold this number; round it, or use another type",
        ),
    ];
    for (json, error) in cases {
        assert_eq!(parse(SHOP).encode(json, None).unwrap_err().to_string(), error);
    }
}

#[test]
fn a_value_is_kept_or_refused() {
    let cases = [
        ("int64", "9007199254740993.0", Some(r#""9007199254740993""#)),
        ("uint32", r#""1e3""#, Some("1000")),
        ("int64", "9223372036854775808.0", None),
        ("int32", "1.0000000000000000001", None),
        ("uint64", "-1", None),
        ("int32", r#""""#, None),
        ("float", "5.684341886080802e-14", Some("5.684342e-14")),
        ("float", "16777217", None),
        ("float", "1700000000000", None),
        ("float", "1e-60", None),
        ("float", r#""1e39""#, None),
        ("double", "9007199254740993", None),
        ("double", r#""N/A""#, None),
        ("bytes", r#""N/B""#, None),
        ("Closed", "2", None),
        ("map<int32, bool>", r#"{"1":true,"01":false}"#, None),
        ("repeated int32", "[null]", None),
        ("int32", r#"1,"a_b":2"#, None),
        ("Any", "{}", Some("{}")),
        ("Any", r#"{"aB":{}}"#, None),
        ("Value", "9007199254740993", None),
        ("Timestamp", r#""2016-12-31T23:59:60Z""#, None),
        ("Timestamp", r#""2026-02-30T00:00:00Z""#, None),
        ("Timestamp", r#""2026-01-01T00:00:00.0000000001Z""#, None),
        ("Duration", r#""0.0000000001s""#, None),
        ("Duration", r#""-0.5s""#, Some(r#""-0.500s""#)),
    ];
    for (kind, given, kept) in cases {
        let schema = parse(&format!(
            "edition = '2023'; package google.protobuf; message M {{ {kind} a_b = 1; }} \
             enum Closed {{ option features.enum_type = CLOSED; ONE = 1; }}"
        ));
        match (schema.encode(&format!(r#"{{"aB":{given}}}"#), None), kept) {
            (Ok(payload), Some(kept)) => {
                assert_eq!(schema.decode(&payload, None).unwrap(), format!(r#"{{"aB":{kept}}}"#))
            }
            (Err(error), None) if error.field.starts_with("a_b") => {}
            (other, _) => panic!("{kind} {given}: {other:?}"),
        }
    }
}

#[test]
fn a_reference_can_replace_a_built_in_file() {
    let money = "syntax = 'proto3'; package google.type; message Money { string text = 1; }";
    let text = "syntax = 'proto3'; message M { google.type.Money a = 1; google.type.Date b = 2; }";
    let schema = ProtobufSchema::parse(text, &[Dependency { name: "google/type/money.proto", text: money }]).unwrap();
    let json = r#"{"a":{"text":"1"},"b":{"year":2026}}"#;
    assert_eq!(schema.decode(&schema.encode(json, None).unwrap(), None).unwrap(), json);
}

#[test]
fn similar_names_and_negative_constants_can_be_read() {
    let text = "syntax = 'proto3'; message M { E username = 1; E user_name = 2; } enum E { NONE = 0; BAD = -1; }";
    let schema = parse(&parse(text).normalize().unwrap());
    let json = r#"{"username":"BAD","userName":"BAD"}"#;
    assert_eq!(schema.decode(&schema.encode(json, None).unwrap(), None).unwrap(), json);
}

#[test]
fn a_schema_that_protoc_refuses_fits_no_payload() {
    let error = parse("syntax = 'proto3'; message M { int32 a = 1; int32 b = 1; }").validate(&[0]).unwrap_err();
    assert!(error.reason.contains("field number '1' is already used"), "{error}");
}

#[test]
fn problems_name_the_message_and_the_field() {
    let writer = parse("package p; message M { optional int32 a = 1; optional int32 b = 2; message N {} }");
    let reader = parse("package p; message M { optional string a = 1; repeated int32 b = 2; required M c = 3; }");
    let expected = [
        "field a (1) of message p.M: it is string for the reader, and int32 for the writer",
        "field b (2) of message p.M: it is repeated for the reader, and optional for the writer",
        "field c (3) of message p.M: the reader requires it, and the writer lacks it",
        "the reader lacks the writer's message p.M.N",
    ];
    assert_eq!(reader.problems_reading(&writer), expected);
}

#[test]
fn a_refused_schema_names_the_place() {
    assert_eq!(refusal("message M {\n  optional int32 a = 1\n}"), "line 3, column 1: expected ';', but found '}'");
    assert!(refusal("message M { optional N a = 1; }").starts_with("M uses the unknown type N;"));
    assert!(refusal("message M { option map_entry = true; }").starts_with("M: the map entry lacks"));
    assert_eq!(refusal("// message M {}"), "the schema declares nothing; add a message");
}

#[test]
fn valid_text_that_confluent_refuses_is_accepted() {
    let schema = parse("\u{feff}message M { optional double a = 1 [default = 1e+9]; /* b */ }\r\n");
    assert_eq!(schema.print(), "\nmessage M {\n  optional double a = 1 [default = 1e+9];\n}\n");
}

#[test]
fn other_spellings_print_as_the_usual_one() {
    let usual = "package a.b; message M { repeated .a.b.M m = 8 [(a.o).p.(q) = {r: [{s: -1}]}]; }";
    for text in [
        "package a . b; message M { repeated.a\n  .b. /* c */ M m = 010 [(a . o) . p . (q) = {r [<s: - 1>]}]; }",
        &format!("// Lines end with CR.\r{usual}\r"),
        &format!("// A comment\rgoes on.\n{usual}"),
    ] {
        assert_eq!(parse(text).print(), parse(usual).print());
    }
    assert!(refusal("package a;\n// b\rmessage M {}").contains("carriage return"));
}

#[test]
fn rare_forms_keep_their_printed_text() {
    for text in [
        "syntax = \"proto3\";\n\nmessage M {\n  extend.v1.A a = 1;\n  optional.B b = 2;\n  int32 .c = 3;\n}\n",
        "\nservice S {\n  rpc A (stream.v1.B) returns (stream .C);\n}\n",
        "edition = \"2024\";\n\nimport option \"a\";\n\noption features.(b).c = D;\n\nlocal message M {\n  reserved e;\n}\n",
        "\nmessage M {\n  optional bytes a = 1 [default = \"\\000 \\\"\\377\"];\n}\n",
        "\nmessage M {\n  optional group G = 1 [deprecated = true] {\n    repeated group H = 2 {}\n  }\n}\n",
        "\nmessage M {\n  optional G a = 1;\n}\n\nextend M {\n  optional group G = 2 {}\n}\n",
    ] {
        assert_eq!(parse(text).print(), text);
    }
}

#[test]
fn what_converters_print_is_a_valid_new_schema() {
    let text = "syntax = 'proto3'; package io.confluent.shop; enum E { NONE = 0; BAD = -1; } \
                message M { confluent.type.Decimal a = 1 [(confluent.field_meta).doc = 'd']; }";
    assert!(refusal(text).contains("is not imported"));
    assert_eq!(parse(&parse(text).print()).check_new(), Ok(()));
    assert_eq!(parse(&parse(text).normalize().unwrap()).check_new(), Ok(()));
}

#[test]
fn features_count_for_compatibility() {
    let edition = |fields| parse(&format!("edition = '2023'; message M {{ {fields} }}"));
    let writer = parse("message M { required int32 a = 1; optional M b = 2; }");
    let same = edition("int32 a = 1 [features.field_presence = LEGACY_REQUIRED]; M b = 2;");
    assert_eq!(same.problems_reading(&writer), [""; 0]);
    let expected = [
        "field a (1) of message M: it is optional for the reader, and required for the writer",
        "field b (2) of message M: it is delimited for the reader, and length-prefixed for the writer",
    ];
    assert_eq!(
        edition("int32 a = 1; M b = 2 [features.message_encoding = DELIMITED];").problems_reading(&same),
        expected
    );
}

#[test]
fn the_deepest_groups_and_values_fit_the_stack() {
    let schema =
        parse(&format!("message M {{{}{}", "optional group G = 1 {".repeat(MAX_DEPTH - 1), "}".repeat(MAX_DEPTH)));
    assert_eq!(schema.check_new(), Ok(()));
    assert_eq!(schema.validate(&[0]), Ok(()));
    let objects = format!("{}1{}", r#"{"labels":"#.repeat(MAX_DEPTH), "}".repeat(MAX_DEPTH));
    assert!(parse(SHOP).encode(&objects, None).unwrap_err().reason.contains("nested deeper"));
}

#[test]
fn extensions_can_be_left_out() {
    let text = "message M { optional int32 a = 1 [(x) = 1, (confluent.field_meta).doc = 'd']; extensions 5; } \
                extend M { optional int32 b = 5; }";
    let expected = "\nmessage M {\n  optional int32 a = 1 [(confluent.field_meta).doc = \"d\"];\n}\n";
    assert_eq!(parse(text).format("IGNORE_EXTENSIONS").unwrap(), expected);
    assert_eq!(parse(text).format("other"), None);
}

#[test]
fn the_deepest_schema_fits_the_stack() {
    let schema = parse(&("message M {".repeat(MAX_DEPTH) + "optional M m = 1;" + &"}".repeat(MAX_DEPTH)));
    assert_eq!(schema.check_new(), Ok(()));
    assert_eq!(schema.problems_reading(&schema), [""; 0]);
    assert!(schema.format("serialized").is_some());
    assert_eq!(schema.validate(&[0]), Ok(()));
}

#[test]
fn deeper_schemas_are_refused() {
    for (start, level) in [
        ("", "message M {"),
        ("option a = ", "{a:"),
        ("option a = ", "["),
        ("option (a)", ".(a)"),
        ("message M {", "map<bool,"),
    ] {
        assert!(refusal(&(start.to_owned() + &level.repeat(10_000))).contains("nested deeper"), "{level}");
    }
    let nested = (0..1000).fold(Vec::new(), |inner, _| delimited(3, &inner));
    refusal(&base64::engine::general_purpose::STANDARD.encode(delimited(4, &nested)));
}

#[test]
fn schemas_that_expand_are_refused() {
    let indented = format!("option a = {}{}{};", "[".repeat(99), "1,".repeat(12_000), "]".repeat(99));
    assert!(refusal(&indented).contains("the printed schema exceeds"));
    let copied = format!("message M {{ extensions {}1 [a = '{}']; }}", "1,".repeat(2000), "x".repeat(2000));
    assert!(refusal(&copied).contains("steps"));
    assert!(refusal(&format!("package {}; message M {{}}", "p".repeat(1024))).contains("a full name may have"));
}

#[test]
fn a_map_that_contains_itself_ends_the_comparison() {
    let schema = parse("message E { option map_entry = true; optional bool key = 1; optional E value = 2; }");
    assert!(schema.problems_reading(&schema)[0].contains("steps"));
}

#[test]
fn deep_payloads_fit_the_stack_or_are_refused() {
    let schema = parse(SHOP);
    let parents = |depth| of_first_message(&(1..depth).fold(Vec::new(), |inner, _| delimited(13, &inner)));
    let deepest = parents(MAX_DEPTH);
    assert_eq!(schema.encode(&schema.decode(&deepest, None).unwrap(), None).unwrap(), deepest);
    assert!(schema.validate(&parents(1000)).unwrap_err().reason.contains("nested deeper"));
    assert!(schema.validate(&of_first_message(&[0x7b; 10_000])).unwrap_err().reason.contains("nested too deeply"));
    let in_any = |inner: Vec<u8>, _| delimited(11, &[delimited(1, b"/shop.Order"), delimited(2, &inner)].concat());
    let anys = of_first_message(&(0..1000).fold(Vec::new(), in_any));
    assert!(schema.decode(&anys, None).unwrap_err().reason.contains("nested deeper"));
    let lists = format!(r#"{{"labels":{{"a":{}{}}}}}"#, "[".repeat(120), "]".repeat(120));
    assert!(schema.encode(&lists, None).is_err());
}
