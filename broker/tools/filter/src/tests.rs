use bytes::Bytes;
use futures_util::FutureExt;

use super::*;

const ORDER: &str = r#"{"id": 9007199254740993, "price": "12.50", "customer": {"name": "M\u00fcller"}, "größe": 3,
    "items": [{"sku": "A-1", "count": 2}, {"sku": "it's \"B\"", "count": 7}]}"#;

fn record(key: &str, value: impl AsRef<[u8]>) -> ConsumedRecord {
    let headers = [("source", "app"), ("source", "web"), ("retry-count", "4")];
    ConsumedRecord {
        partition: 2,
        offset: 10,
        timestamp: 1000,
        key: Some(key.to_owned().into()),
        value: Some(Bytes::copy_from_slice(value.as_ref())),
        headers: headers.map(|(name, value)| (name.to_owned(), Some(value.into()))).into(),
        transaction: None,
    }
}

#[track_caller]
fn judge(text: &str, expression: &str, record: &ConsumedRecord) -> Verdict {
    Filter::new(text, expression).unwrap().judge(record, &mut None).now_or_never().unwrap()
}

#[test]
fn text_is_found_behind_escapes() {
    for (text, value) in [
        ("MÜLLER", r#"{"name": "M\u00fcller"}"#),
        (r#""name": "Müller""#, r#"{"name": "M\u00FCller"}"#),
        ("Müller", r#"{"body": "{\"name\": \"M\\u00fcller\"}"}"#),
        ("🐐 https://a/b", r#""\ud83d\udc10 https:\/\/a\/b""#),
        (r"C:\new", r"C:\new"),
        (r"C:\new", r#""C:\\new""#),
        ("ü", r"\ud83d \uzzzz \u00fc \"),
        ("retry-count", ""),
    ] {
        assert_eq!(judge(text, "", &record("k", value)), Verdict::Match, "{text} in {value}");
        assert_eq!(judge("Möller", "", &record("k", value)), Verdict::NoMatch);
    }
}

#[test]
fn expressions_select_by_key_header_and_field() {
    let order = record("123", ORDER);
    for (expression, holds) in [
        ("@.value.customer.name == 'Müller' && @.headers.source == \"web\"", true),
        ("@.headers.source == 'app'", false),
        ("@.key == '123' && @.key == 123 && 100 < @.key && @.headers['retry-count'] >= 4", true),
        ("@.value.id == 9007199254740993 && @.value.id > 9007199254740992", true),
        ("@.value.id == 9007199254740992", false),
        ("@.value.price > 12.4 && @.value.größe == 3.0 && @.value.absent != 1", true),
        ("@.value.absent < 1 || @.value.customer.name > 1", false),
        ("@.partition == 2 && @.offset == 10 && @.timestamp <= 1e3", true),
        ("@.value.items[?@.sku == 'A-1' && @.count > 5]", false),
        ("@.value.items[?@.count > 5] && length(@.value.items) == 2 && count(@..sku) == 2", true),
        ("value(@.value.items[-1:].count) == 7 && @.value.items[0].count == 2", true),
        ("@..[?@ == 'Müller'] && !@.value.absent", true),
        ("$.value.customer.name == 'Müller' && $.key == 123", true),
        ("$[?(@['value'].customer.name == 'Müller')]", true),
        (r"search(@.value.customer.name, '(?i)^mü') && match(@.key, '\\w{3,20}')", true),
        ("search(@.key, '2') && match(@.key, '2')", false),
        (r#"match(@.value.items[1].sku, 'it\'s "B"')"#, true),
        ("@.key == '$, ..[-1] .. @.x == 1'", false),
    ] {
        assert_eq!(
            judge("", expression, &order),
            if holds { Verdict::Match } else { Verdict::NoMatch },
            "{expression}"
        );
    }
    assert_eq!(judge("absent", "@.key == 123", &order), Verdict::NoMatch);
    assert_eq!(judge("", "@.key == '{a}:1' && @.value == '[x] y'", &record("{a}:1", "[x] y")), Verdict::Match);
    assert_eq!(judge("", "@.value == null", &ConsumedRecord { value: None, ..order }), Verdict::Match);
}

#[test]
fn a_whole_key_or_value_is_text_beside_a_string() {
    let order = record(r#"{"id":1}"#, ORDER);
    for expression in [
        r#"@.key == '{"id":1}' && @.key.id == 1"#,
        r#"@['key'] == '{"id":1}' && @['key']['id'] == 1 && '{"id":1}' == $[ "key" ]"#,
        "search(@['value'], 'A-1') && @['headers']['source'] == 'web' && @['partition'] == 2",
        r#"'{"id":1}' == $.key && 'A-1' == @.value.items[0].sku"#,
        "search(@.value, 'A-1') && !match(@.value, 'A-1') && length(@.value) == 5",
    ] {
        assert_eq!(judge("", expression, &order), Verdict::Match, "{expression}");
    }
    assert_eq!(judge("", r#"@.key != '{"id":1}'"#, &order), Verdict::NoMatch);
}

#[test]
fn a_bad_expression_gets_its_cause_and_an_example() {
    for (expression, cause) in [
        ("@['größe-kg'] == 3", "for a field of the value, write @.value['größe-kg']"),
        ("@['offset'] == '7'", "the offset is a number"),
        ("@.key = 'a'", "cannot read `= 'a'`; compare with =="),
        ("@.key == 'a' AND @.offset > 1", "join conditions with &&"),
        ("@.key == a", "put text in straight quotes"),
        ("key == 'a'", "start each path with @"),
        ("Müller", "start each path with @"),
        ("@.key == 'ü", "invalid filter"),
        ("@.headers.trace-id == 'a'", "['trace-id']"),
        ("@.value.items[*].sku == 'a'", "each element"),
        ("@.customer == 'a'", "write @.value.customer"),
        ("@.timestamp > '2020-01-01'", "Unix milliseconds"),
        ("'2' == @.partition", "is a number"),
        ("contains(@.key, 'a')", "the functions are"),
        ("@.value[-1] == 1", "cannot be negative"),
        ("@.key][?@.key", "closes nothing"),
        ("@.value[*,*][*,*]", "a comma"),
        ("@..[?@..a]", "only one `..`"),
        ("@.value[?$..a]", "cannot use $"),
        (format!("{}@.key{}", "(".repeat(400), ")".repeat(400)).as_str(), "more than 6 brackets"),
        ("search(@.key, @.value)", "must be a string"),
        ("search(@.key, '(')", "unclosed group"),
        (r"search(@.key, '\d')", "for a backslash"),
        ("search(@.key, '(a{1000}){1000}')", "size limit"),
        (["search(@.key, 'a')"; 9].join("||").as_str(), "more than 8 patterns"),
    ] {
        let message = Filter::new("", expression).err().unwrap().message;
        assert!(message.contains(cause) && message.contains("An example"), "{expression}: {message}");
    }
    assert!(Filter::new("", &"a".repeat(1001)).err().unwrap().message.contains("the limit is 1000"));
}

#[test]
fn a_record_beyond_the_limits_is_unchecked() {
    let wide = format!("[{}0]", "0,".repeat(100_000));
    for (expression, value, reason) in [
        ("@.value.a != 1", &b"\xff"[..], "value: it is binary"),
        ("@.value.a", b"\0\0\0\0\x01a", "value: it is binary"),
        ("@.value.a", br#"{"a": 1"#, "value: invalid JSON"),
        ("@.value.a", wide.as_bytes(), "100000 values"),
        ("@.value.a", &[b'['; 101], "100 levels"),
        ("@.value.a", &vec![b'a'; 17 << 20], "a filter reads up to"),
        ("search(@.value, 'a[ab]{1000}c')", &vec![b'a'; 1 << 20], "too long for the filter's patterns"),
    ] {
        let record = record("k", value);
        let verdict = judge("", expression, &record);
        assert!(matches!(&verdict, Verdict::Unchecked(error) if error.message.contains(reason)), "{verdict:?}");
        assert_eq!(judge("", "@.key == 'k' && @.value != null", &record), Verdict::Match);
    }
}

#[test]
fn the_deepest_expression_reads_the_deepest_record() {
    let expression = format!("@..*{}{}", "[?@.*".repeat(6), "]".repeat(6));
    assert_eq!(judge("", &expression, &record("k", "[".repeat(100) + &"]".repeat(100))), Verdict::Match);
}

#[test]
fn a_filter_names_the_fields_that_no_record_had() {
    let expression =
        "$.value.nmae == 'a' || @.value.items[?@.skew || @.count > 9].sku || @.headers['a]'] || @.value.late";
    let filter = Filter::new("in no record", expression).unwrap();
    assert_eq!(filter.missing_fields(), None);
    for value in [ORDER, r#"{"late": null}"#, "{}"] {
        assert_eq!(filter.judge(&record("k", value), &mut None).now_or_never(), Some(Verdict::NoMatch));
    }
    assert_eq!(filter.missing_fields().unwrap(), ["@.value.nmae", "@.value.items[*].skew", "@.headers['a]']"]);
}

#[test]
fn a_binary_header_is_unchecked_beside_a_number() {
    let headers = vec![("tries".to_owned(), Some(Bytes::from_static(&[0, 0, 0, 4])))];
    let record = ConsumedRecord { headers, ..record("k", "") };
    assert!(matches!(judge("", "@.headers.tries > 3", &record), Verdict::Unchecked(_)));
    assert_eq!(judge("", r"@.headers.tries == '\u0000\u0000\u0000\u0004'", &record), Verdict::Match);
    assert_eq!(judge("", "!@.headers.tries", &record), Verdict::NoMatch);
}

#[test]
fn text_from_a_shown_record_finds_it() {
    let json = br#"{"a" :[1,{"b":"M\u00fcller \"x\""}],"c":25}"#;
    for (text, value, is_found) in [
        (r#"{   "a": [     1,     {       "b": "Müller \"x\""     }   ],   "c": 25 } "#, &json[..], true),
        ("  \"c\": 25\n", json, true),
        (" 5", json, false),
        ("2 5", json, false),
        (r#"\"c\":25"#, json, true),
        ("one two", b"one\r\n\ttwo", true),
        (r"one\r\n", b"one\r\n\ttwo", true),
        ("12 345 €", "12\u{a0}345\u{a0}€".as_bytes(), true),
        ("a, b", b"a,b", false),
        ("00 FF", b"a\0\xff", true),
        ("41 00", b"a\0\xff", false),
        ("61", b"a\0\xff", false),
        ("ff", b"\xff", true),
        ("20 30", b"a 0", false),
        ("7b 22 61 22", json, true),
        (r"a\u{0}\xff", b"a\0\xff", true),
        ("YQD/", b"a\0\xff", true),
        ("caf\u{fffd}", b"caf\xe9", true),
        ("source=web,retry-count=4", b"", true),
        ("source=", b"", true),
        ("source=4", b"", false),
    ] {
        assert_eq!(judge(text, "", &record("k", value)) == Verdict::Match, is_found, "{text}");
    }
}

#[test]
fn filters_read_named_and_guessed_types() {
    let windowed: DataType = "windowed".parse().unwrap();
    let key = windowed.encode("ann@2020-01-01T00:00:00Z").ok();
    let count = ConsumedRecord { key, ..record("", 55_i64.to_be_bytes()) };
    let named = DataTypes { key: Some(windowed), value: "long".parse().ok(), guesses: false };
    let judge = |types, text, expression, record: &ConsumedRecord| {
        Filter::new(text, expression).unwrap().with_types(types).judge(record, &mut None).now_or_never().unwrap()
    };
    for types in [named, DataTypes { guesses: true, ..DataTypes::default() }] {
        for (text, expression, verdict) in [
            ("ann@2020-01-01T00:00:00Z", "@.value == 55 && @.value > 9", Verdict::Match),
            ("55", "@.key == 'ann@2020-01-01T00:00:00Z' && @.key.key == 'ann'", Verdict::Match),
            ("00 37", "@.key.start >= '2020-01' && @.key.start_ms == 1577836800000", Verdict::Match),
            ("7", "", Verdict::NoMatch),
            ("", "@.value > 100", Verdict::NoMatch),
        ] {
            assert_eq!(judge(types, text, expression, &count), verdict, "{text} {expression}");
        }
    }
    for (text, expression) in [("55", ""), ("", "@.value == 55")] {
        assert!(matches!(judge(named, text, expression, &record("k", "text")), Verdict::Unchecked(_)));
    }
}
