//! `tests/recorded.rs` checks verdicts and printing. These tests cover messages, values and limits.

use serde_json::{Value, json};

use super::*;
use crate::limits::MAX_DEPTH;

const DRAFT_4: &str = "http://json-schema.org/draft-04/schema#";
const DRAFT_2019: &str = "https://json-schema.org/draft/2019-09/schema";
const DRAFT_2020: &str = "https://json-schema.org/draft/2020-12/schema";

fn schema(schema: &Value) -> JsonSchema {
    JsonSchema::parse(&schema.to_string(), &[]).unwrap()
}

fn refusal(schema: &Value) -> String {
    JsonSchema::parse(&schema.to_string(), &[]).err().unwrap().0
}

fn problems(writer: &Value, reader: &Value) -> Vec<String> {
    schema(reader).problems_reading(&schema(writer))
}

fn invalid(schema: &JsonSchema, value: &Value) -> String {
    schema.validate(value.to_string().as_bytes()).unwrap_err().to_string()
}

/// Returns a schema of definitions, each of which `link` builds from a `$ref` to the next.
fn chain(length: usize, last: Value, link: impl Fn(Value) -> Value) -> Value {
    let reference = |index: usize| json!({ "$ref": format!("#/definitions/{index}") });
    let links = (1..=length).map(|next| link(reference(next)));
    json!({ "allOf": [reference(0)], "definitions": links.chain([last]).collect::<Vec<_>>() })
}

#[test]
fn an_invalid_schema_gets_the_path_and_the_cause() {
    assert_eq!(
        refusal(&json!({"properties": {"a": {"required": true}}})),
        "at #/properties/a/required: expected an array, but found a boolean"
    );
    assert_eq!(refusal(&json!({"pattern": "(a"})), "at #/pattern: invalid regular expression: a group has no ')'");
}

#[test]
fn a_ref_reaches_only_the_listed_references() {
    for uri in ["missing.json", "example://host/missing.json"] {
        assert!(refusal(&json!({ "$ref": uri })).contains("is not among the schema's references; register"));
    }
    let price = json!({"$schema": DRAFT_4, "definitions": {"price": {"minimum": 0, "exclusiveMinimum": true}}});
    let dependency = Dependency { name: "types/money.json", text: &price.to_string() };
    let order = json!({"properties": {"price": {"$ref": "types/money.json#/definitions/price"}}});
    let order = JsonSchema::parse(&order.to_string(), &[dependency]).unwrap();
    order.validate(br#"{"price": 0.5}"#).unwrap();
    assert!(invalid(&order, &json!({"price": 0})).starts_with("field price: the value is less than or equal to"));
}

#[test]
fn problems_name_the_path_and_the_remedy() {
    let open = problems(&json!({"type": "object"}), &json!({"type": "object", "properties": {"a": {"type": "null"}}}));
    assert!(open[0].starts_with("at #/properties/a: only the reader declares this property"), "{open:?}");
    assert!(open[0].contains(r#""additionalProperties": false"#));

    let optional = |values| json!({"items": {"oneOf": [{"type": "null"}, {"type": "string", "enum": values}]}});
    assert_eq!(
        problems(&optional(json!(["a", "b"])), &optional(json!(["a"]))),
        [r#"at #/items/oneOf/1: the reader's enum lacks the writer's value "b""#]
    );
    assert_eq!(
        problems(&json!({"type": ["string", "null"]}), &json!({"type": "string"})),
        ["at #: the writer has the type string or the type null, and the reader has the type string"]
    );
}

#[test]
fn changes_on_which_confluent_fails_get_a_verdict() {
    let is_compatible = |writer, reader| problems(&writer, &reader).is_empty();
    assert!(is_compatible(json!({"multipleOf": 0.3}), json!({"multipleOf": 0.1})));
    assert!(!is_compatible(json!({"multipleOf": 0.1}), json!({"multipleOf": 0.3})));
    assert!(!is_compatible(json!({"exclusiveMaximum": 2}), json!({"exclusiveMaximum": 1})));
    assert!(is_compatible(json!({"const": null}), json!({"const": null, "title": "none"})));
    assert!(!is_compatible(json!({"const": null}), json!({"const": 1})));
}

#[test]
fn a_maximum_hides_a_lower_exclusive_maximum_as_in_confluent() {
    let bounds = |maximum, exclusive| json!({"maximum": maximum, "exclusiveMaximum": exclusive});
    assert_eq!(problems(&bounds(0, 0), &bounds(0, -1)), [""; 0]);
    assert_eq!(problems(&bounds(0, 1), &bounds(0, -1)).len(), 1);
}

#[test]
fn a_check_is_bounded() {
    let twice = |next: Value| json!({"properties": {"a": next, "b": next}});
    let [integer, number, string] = ["integer", "number", "string"].map(|name| json!({ "type": name }));
    assert_eq!(problems(&chain(50, integer.clone(), twice), &chain(50, number, twice)), [""; 0]);
    let exponential = problems(&chain(50, integer.clone(), twice), &chain(50, string.clone(), twice));
    assert!(exponential.last().unwrap().contains("limit of 1000000 steps"));

    let once = |next| json!({"anyOf": [{"properties": {"a": next}}]});
    let deep = problems(&chain(1000, integer, once), &chain(1000, string, once));
    assert!(deep[0].contains("nest deeper than the limit"), "{deep:?}");
}

#[test]
fn validation_names_the_field_and_does_not_quote_the_value() {
    let line = json!({"required": ["sku"], "additionalProperties": false, "properties": {
        "sku": {"type": "string", "pattern": "^[A-Z]+$", "format": "email"},
        "7": {"anyOf": [{"type": "integer"}, {"type": "boolean"}]},
    }});
    let order = schema(&json!({"properties": {"lines": {"items": {"oneOf": [{"type": "null"}, line]}}}}));
    order.validate(br#"{"lines": [{"sku": "A"}]}"#).unwrap();
    for (line, expected) in [
        (json!({"sku": "secret"}), r#"field lines[1].sku: the value does not match "^[A-Z]+$""#),
        (json!({}), "field lines[1].sku: the required property is missing"),
        (json!({"sku": "A", "x": "secret"}), "field lines[1].x: the schema does not allow this property"),
        (json!({"sku": "A", "7": "secret"}), "field lines[1].7: the value must fit at least one member of anyOf"),
        (json!(null), "field lines[1]: the schema excludes this value"),
    ] {
        assert_eq!(invalid(&order, &json!({"lines": [{"sku": "A"}, line]})), expected);
    }
}

#[test]
fn validation_follows_each_draft() {
    let string = json!({"type": "string"});
    for (text, accepted, refused) in [
        (json!({"items": [string], "additionalItems": false}), json!(["a"]), json!(["a", 1])),
        (json!({"$schema": DRAFT_2019, "items": [string], "additionalItems": false}), json!(["a"]), json!(["a", 1])),
        (json!({"$ref": "#/x/", "x": {"": string}}), json!("a"), json!(1)),
        (json!({"$ref": "#/x/", "x": string}), json!("a"), json!(1)),
        (json!({"pattern": r"^[\w-.]+\@\_\<$"}), json!("a-b.c@_<"), json!("a+b@_<")),
        (json!({"$ref": "#/x", "maxLength": 1, "x": string}), json!("ab"), json!(1)),
        (json!({"dependencies": {"a": ["b"], "c": false}}), json!({"a": 1, "b": 1}), json!({"a": 1})),
        (json!({"if": string, "then": {"const": "a"}, "required": ["a", "a"]}), json!(1), json!("b")),
        (json!({"$schema": DRAFT_4, "const": 1, "maximum": 3, "exclusiveMaximum": true}), json!(2), json!(3)),
        (json!({"$schema": DRAFT_2020, "$ref": "#/x", "maxLength": 1, "x": string}), json!("a"), json!("ab")),
        (
            json!({"$schema": DRAFT_2020, "prefixItems": [string], "unevaluatedItems": false}),
            json!(["a"]),
            json!(["a", 1]),
        ),
        (
            json!({"$schema": DRAFT_2020, "anyOf": [{"$ref": "#/x"}, string], "x": {"properties": {"a": true}},
                "unevaluatedProperties": false}),
            json!({"a": 1}),
            json!({"b": 1}),
        ),
    ] {
        let schema = schema(&text);
        assert_eq!(schema.validate(accepted.to_string().as_bytes()), Ok(()), "{text}");
        assert!(schema.validate(refused.to_string().as_bytes()).is_err(), "{text}");
    }
}

#[test]
fn the_root_replaces_the_target_of_a_dynamic_ref() {
    let tree = json!({"$dynamicAnchor": "node", "properties": {"child": {"$dynamicRef": "#node"}}}).to_string();
    let named = json!({"$schema": DRAFT_2020, "$dynamicAnchor": "node", "$ref": "tree.json", "required": ["name"]});
    let named = JsonSchema::parse(&named.to_string(), &[Dependency { name: "tree.json", text: &tree }]).unwrap();
    assert!(invalid(&named, &json!({"name": "a", "child": {}})).starts_with("field child.name:"));
}

#[test]
fn the_target_of_a_dynamic_ref_depends_on_the_way_to_it() {
    let page = json!({"$id": "page", "items": {"$dynamicRef": "#row"}, "$defs": {"row": {"$dynamicAnchor": "row"}}});
    let page_of =
        |name| json!({"$id": name, "$ref": "page", "$defs": {"row": {"$dynamicAnchor": "row", "type": name}}});
    let report = schema(&json!({
        "$schema": DRAFT_2020,
        "properties": {"names": page_of("string"), "counts": page_of("integer"), "any": {"$ref": "page"}},
        "$defs": {"page": page},
    }));
    report.validate(br#"{"names": ["a"], "counts": [1], "any": [null]}"#).unwrap();
    assert!(invalid(&report, &json!({"names": [1]})).starts_with("field names[0]:"));
    assert!(invalid(&report, &json!({"counts": ["a"]})).starts_with("field counts[0]:"));
}

#[test]
fn dynamic_scopes_are_bounded() {
    let level = |index: usize| {
        let next = format!("root#/levels/{}", index + 1);
        let side = |side| json!({"$id": format!("{side}{index}"), "$dynamicAnchor": format!("a{index}"), "$ref": next});
        json!({"allOf": [side("left"), side("right")]})
    };
    let levels: Vec<_> = (0..40).map(level).chain([json!(true)]).collect();
    let doubling = schema(&json!({"$schema": DRAFT_2020, "$id": "root", "$ref": "#/levels/0", "levels": levels}));
    assert!(invalid(&doubling, &json!(1)).contains("use fewer dynamic anchors"));
}

#[test]
fn tuples_of_draft_2019_are_compared() {
    let tuple = |name, rest| json!({"$schema": DRAFT_2019, "items": [{"type": name}], "additionalItems": rest});
    assert_eq!(problems(&tuple("integer", false), &tuple("number", true)), [""; 0]);
    assert_eq!(problems(&tuple("number", true), &tuple("integer", false)).len(), 2);
}

#[test]
fn a_schema_that_only_a_registry_accepts_refuses_values_with_the_cause() {
    assert_eq!(
        invalid(&schema(&json!({"$schema": DRAFT_2020, "multipleOf": 0})), &json!(1)),
        "the schema cannot validate values: at #/multipleOf: expected a number above 0"
    );
}

#[test]
fn a_recursive_union_is_valid_although_confluent_overflows_its_stack() {
    let nested =
        schema(&json!({"$schema": DRAFT_2020, "anyOf": [{"const": 1}, {"type": "array", "items": {"$ref": "#"}}]}));
    nested.validate(b"[[1], 1]").unwrap();
    assert!(nested.validate(b"[[2]]").is_err());
}

#[test]
fn the_deepest_schemas_and_values_work() {
    let nested = |depth, wrap: fn(Value) -> Value| (0..depth).fold(json!({"type": "null"}), |inner, _| wrap(inner));
    let value = |depth| (0..depth).fold(json!(null), |inner, _| json!([inner]));
    for draft in [DRAFT_4, DRAFT_2020] {
        let mut deep = nested(MAX_DEPTH - 2, |inner| json!({"type": ["array", "null"], "minimum": 1, "items": inner}));
        let writer = schema(&deep);
        deep["$schema"] = draft.into();
        let reader = schema(&deep);
        assert!(!reader.problems_reading(&writer).concat().contains("limit"));
        reader.validate(value(MAX_DEPTH - 2).to_string().as_bytes()).unwrap();
    }
    let recursive = schema(&json!({"anyOf": [{"type": "null"}, {"type": "array", "items": {"$ref": "#"}}]}));
    recursive.validate(value(MAX_DEPTH).to_string().as_bytes()).unwrap();
    assert!(invalid(&recursive, &value(MAX_DEPTH + 1)).contains("limit of 100 levels"));
}

#[test]
fn validation_is_bounded() {
    let cycle = schema(&json!({"allOf": [{"$ref": "#"}], "type": "string"}));
    assert!(cycle.validate(b"1").is_err());

    let long = schema(&chain(4000, json!(true), |next| json!({"not": {"not": next}})));
    assert!(invalid(&long, &json!(1)).contains("nest too deeply"));

    let mut unevaluated = chain(200, json!(true), |next| next);
    (unevaluated["$schema"], unevaluated["unevaluatedProperties"]) = (DRAFT_2020.into(), false.into());
    assert!(invalid(&schema(&unevaluated), &json!({})).contains("nest too deeply for unevaluatedProperties"));

    let exponential = schema(&chain(60, json!(false), |next| json!({"anyOf": [next, next]})));
    assert!(exponential.validate(json!("a".repeat(100_000)).to_string().as_bytes()).is_err());

    let backtracking = schema(&json!({"pattern": "^(a|a)*(?=b)\\1$"}));
    assert!(!invalid(&backtracking, &json!("a".repeat(100))).contains("aaa"));
}

#[test]
fn payloads_keep_their_order_and_numbers() {
    let object = schema(&json!({"title": "Order", "type": "object"}));
    let text = "{\"b\": 1.50,\r\n \"a\": 12345678901234567890123}";
    assert_eq!(object.encode(&format!("\u{feff}{text}")).unwrap(), text.as_bytes());
    assert_eq!(object.decode(text.as_bytes()).unwrap(), r#"{"b":1.50,"a":12345678901234567890123}"#);
    assert_eq!(object.record_name(b"").as_deref(), Some("Order"));
    assert!(object.encode("[]").is_err());
    for payload in [&b"{} {}"[..], b"", b"\"\xff\""] {
        assert!(object.validate(payload).is_err() && object.decode(payload).is_err());
    }
}
