use super::*;
use crate::shown::from_hex;

fn named(name: &str) -> DataType {
    name.parse().unwrap()
}

#[test]
fn text_converts_to_the_bytes_of_kafkas_serializers_and_back() {
    for (name, text, hex, is_guessed) in [
        ("string", " a b", "20612062", false),
        ("short", "-2", "fffe", false),
        ("integer", "42", "0000002a", true),
        ("long", "-1", "ffffffffffffffff", true),
        ("long", "20000000", "0000000001312d00", true),
        ("long", "9007199254740993", "0020000000000001", false),
        ("float", "0.1", "3dcccccd", false),
        ("double", "-0.0", "8000000000000000", false),
        ("double", "-Infinity", "fff0000000000000", false),
        ("double", "NaN", "7ff8000000000000", false),
        ("binary-uuid", "123e4567-e89b-12d3-a456-426614174000", "123e4567e89b12d3a456426614174000", false),
        ("hex", "00 ff", "00ff", false),
        ("windowed", "a@b@2020-01-01T00:00:00Z", "614062 0000016f5e66e800", true),
        ("windowed", "a@1970-01-01T00:00:00Z", "61 0000000000000000", false),
        ("windowed:long", "7@2020-01-01T00:00:00Z", "0000000000000007 0000016f5e66e800", true),
        ("session", "a@2020-01-01T00:00:00Z/2020-01-01T00:00:00.001Z", "61 0000016f5e66e801 0000016f5e66e800", true),
        ("window-store", "a@2020-01-01T00:00:00Z#3", "61 0000016f5e66e800 00000003", true),
    ] {
        let data_type = named(name);
        let bytes = from_hex(hex).unwrap();
        assert_eq!(data_type.to_string(), name);
        assert_eq!(data_type.encode(text).unwrap(), bytes, "{text}");
        assert_eq!(data_type.decode(&bytes).unwrap(), text);
        assert_eq!(DataType::guess(Part::Key, &bytes), is_guessed.then_some(data_type), "{text}");
    }
    let uuid = "123E4567-E89B-12D3-A456-426614174000";
    assert_eq!(named("UUID").encode(uuid).unwrap(), uuid.to_lowercase());
    let encode = |text| named("windowed").encode(text).unwrap();
    assert_eq!(encode("a@1577836800000"), encode("a@2020-01-01T01:00:00+01:00"));
}

#[test]
fn what_does_not_fit_its_type_is_refused() {
    for (name, text) in [
        ("integer", "2147483648"),
        ("long", "1.5"),
        ("long", ""),
        ("float", "1e39"),
        ("double", "1,5"),
        ("uuid", "123e4567"),
        ("hex", "0 ff"),
        ("windowed", "a"),
        ("windowed", "a@2020-01-01T00:00:00"),
        ("windowed", "a@-1"),
        ("session", "a@2/1"),
    ] {
        assert!(named(name).encode(text).unwrap_err().message.contains("; expected "), "{text}");
        assert!(name == "hex" || named(name).decode(b"some text without a type").is_err(), "{name}");
    }
    assert!("long:long".parse::<DataType>().unwrap_err().starts_with("the types are string, "));
}
