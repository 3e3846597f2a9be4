use proptest::prelude::*;

use super::*;

fn value(option: &str) -> String {
    parse(&format!("a.b.PlainLoginModule REQUIRED {option};")).unwrap()[0].options["k"].clone()
}

#[test]
fn values_are_read_as_java_reads_them() {
    for (option, expected) in [
        ("k='a \"b\"'", "a \"b\""),
        ("k = \"a;\\\"=b\" ", "a;\"=b"),
        ("\"k\"\r\n=\tword-1.$", "word-1.$"),
        ("k=true// comment\n", "true"),
        ("/* k=1; */ k=/**/\"//\"", "//"),
        (r#"k="\t\101\477\q\\""#, "\tA'7q\\"),
        ("k=\"first\"k=\"\"", ""),
    ] {
        assert_eq!(value(option), expected, "{option}");
    }
}

#[test]
fn unquoted_words_that_java_rejects_are_taken_whole() {
    for text in ["123", "p@ss/w==", "/etc/kafka.keytab", "a//b", "it's"] {
        assert_eq!(value(&format!("user_a@b=x k={text}")), text);
    }
}

#[test]
fn errors_give_the_position_and_no_text() {
    for bad in ["A", "A required", "A required;;", "A required x;", "A required x=\"", ";", "A required x=1", "A x=1;"]
    {
        assert!(parse(bad).is_err(), "{bad}");
    }
    let error = parse_sections("KafkaServer {\n A required password=\"secret\"\n};").unwrap_err();
    assert_eq!(error.to_string(), "line 3, column 1: expected an option, or the semicolon that ends the login module");
    for bad in ["S { A required; }", "S { A required;", "S {}; S {};", "A required;"] {
        assert!(parse_sections(bad).is_err(), "{bad}");
    }
}

#[test]
fn system_properties_are_expanded() {
    let lookup = |name: &str| java_property("-Xmx1g -Da=0 \"-Da=1\" -Dab='2'", name).map(str::to_owned);
    assert_eq!(expand("${a}/${ab}/${", lookup).as_deref(), Some("1/2/${"));
    assert_eq!(expand("${b}", lookup), None);
}

#[test]
#[expect(clippy::disallowed_methods, reason = "the test writes the files that it reads")]
fn a_file_in_utf16_is_read() {
    let file = tempfile::NamedTempFile::new().unwrap();
    let text = "\u{feff}KafkaServer {\r\nPlainLoginModule required user_ada=\"sécret\";\r\n};\r\n";
    std::fs::write(&file, Vec::from_iter(text.encode_utf16().flat_map(u16::to_le_bytes))).unwrap();
    let modules = read_section(file.path().to_str().unwrap(), &["KafkaServer"]).unwrap();
    assert_eq!(modules[0].options["user_ada"], "sécret");
}

proptest! {
    #[test]
    fn formatted_modules_parse_back(options in prop::collection::btree_map("(?s).{0,8}", "(?s).{0,8}", 0..4)) {
        let module = LoginModule { class: "PlainLoginModule".to_owned(), options };
        let file = format!("// users\nx.KafkaServer {{ {} }};", module.to_config());
        prop_assert_eq!(&parse_sections(&file).unwrap()["x.KafkaServer"][0], &module);
        prop_assert_eq!(parse(&module.to_config()), Ok(vec![module]));
    }

    #[test]
    fn any_text_is_parsed_or_located(text in r#"(A required )?(k=|[;="'/*\\{}7é \n]){0,20}"#) {
        for error in [parse(&text).err(), parse_sections(&text).err()].into_iter().flatten() {
            prop_assert!(error.line <= text.split('\n').count());
        }
    }
}
