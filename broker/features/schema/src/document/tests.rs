use super::*;
use crate::limits::MAX_DEPTH;

fn strict(text: &str) -> Document {
    Document::parse(text, Syntax::Strict).unwrap()
}

#[test]
fn keys_keep_their_order_and_a_repeated_key_takes_the_last_value() {
    let document = strict("\u{feff}{ \"b\": 1,\r\n \"a\": [true, null, {}], \"b\": 2.50 }");
    assert_eq!(document.to_string(), r#"{"b":2.50,"a":[true,null,{}]}"#);
    assert_eq!(document.sorted().to_string(), r#"{"a":[true,null,{}],"b":2.50}"#);
    assert_eq!(document.sorted(), document);
}

#[test]
fn strings_have_jacksons_escapes() {
    let document = strict(r#""\u001f\/\u00e9\ud83d\ude00\b\f\n\r\t\"\\""#);
    assert_eq!(document.to_string(), r#""\u001F/é😀\b\f\n\r\t\"\\""#);
}

#[test]
fn numbers_have_javas_forms() {
    for (written, double, decimal) in [
        ("-0", "0", "0"),
        ("-0.0", "-0.0", "0.0"),
        ("1.50", "1.5", "1.50"),
        ("1e2", "100.0", "1E+2"),
        ("1.5e1", "15.0", "15"),
        ("12345678.9", "1.23456789E7", "12345678.9"),
        ("0.000001", "1.0E-6", "0.000001"),
        ("-0.00000012", "-1.2E-7", "-1.2E-7"),
        ("4.9e-324", "4.9E-324", "4.9E-324"),
        ("1e999", "\"Infinity\"", "1E+999"),
        ("123456789012345678901234567890", "123456789012345678901234567890", "123456789012345678901234567890"),
    ] {
        let number = strict(written);
        assert_eq!([number.print(Numbers::Double), number.print(Numbers::Decimal)], [double, decimal]);
        assert_eq!(number.to_string(), written);
    }
}

#[test]
fn each_syntax_accepts_only_its_own_extensions() {
    let accepts = |text| [Syntax::Strict, Syntax::Avro, Syntax::JsonSchema].map(|s| Document::parse(text, s).is_ok());
    assert_eq!(accepts("[1, /* two */ 2 // three\n]"), [false, true, false]);
    assert_eq!(accepts("{} {}"), [false, false, true]);
    for text in ["", "[1,]", "[,1]", "{\"a\":1,}", "{a:1}", "[01]", "[1.]", "[NaN]", "[truer]", "\"\n\"", "\"a", "/*"] {
        assert_eq!(accepts(text), [false; 3], "{text}");
    }
}

#[test]
fn errors_give_the_position_and_the_limit() {
    let error = |text: &str| Document::parse(text, Syntax::Strict).unwrap_err().to_string();
    assert_eq!(error("{\n \"é\" 1}"), "invalid JSON at line 2, column 6: expected ':'");
    strict(&format!("{}{}", "[".repeat(MAX_DEPTH), "]".repeat(MAX_DEPTH)));
    assert!(error(&"[".repeat(100_000)).ends_with("the limit of 100 levels"));
    assert!(error(&"1".repeat(1001)).ends_with("the limit of 1000 characters"));
}
