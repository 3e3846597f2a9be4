use super::*;

fn lines(content: impl AsRef<[u8]>) -> Vec<String> {
    let content = content.as_ref();
    let rows = parse(content).unwrap_or_else(|error| panic!("{}: {error:#}", content.escape_ascii()));
    rows.iter().map(|row| format_row(row, row.group.is_some())).collect()
}

#[test]
fn every_way_to_save_a_file_gives_the_same_offsets() {
    let files = [
        "a,0,5\nb,1,9007199254740993",
        "\"a\",0,5\nb,1,9007199254740993\n\n",
        "a 0 5\nb\t1\t9007199254740993\n",
        " a, 0, 5 \nb , 1 , 9007199254740993\n",
        "sep=;\na;0;5;;\n;;;;\nb;1;9007199254740993;;\n",
        "Topic;Partition;New Offset\na;0;5\nb;1;9007199254740993\n",
        "offset,topic,partition\n5,a,0\n9007199254740993,b,1\n",
        "\nTOPIC  PARTITION  NEW-OFFSET\na      0          5\nb      1          9007199254740993\n",
        "#TYPE Row\n\"topic\",\"partition\",\"offset\"\n\"a\",\"0\",\"5\"\n\"\",\"\",\"\"\nb,1,\"9007199254740993\"\n",
        "\"\"\"a\"\",0,5\"\n\"b,1,9007199254740993\"\n",
        "a,0,5\n\u{feff}a,0,5\nb,1,9007199254740993\n\u{1a}",
    ];
    for file in files {
        for line_end in ["\n", "\r\n", "\r", "\r\r\n"] {
            let text = file.replace('\n', line_end);
            let marked = format!("\u{feff}{text}");
            let utf16 = |bytes: fn(u16) -> [u8; 2]| marked.encode_utf16().flat_map(bytes).collect::<Vec<_>>();
            for content in [text.as_bytes(), marked.as_bytes(), &utf16(u16::to_le_bytes), &utf16(u16::to_be_bytes)] {
                assert_eq!(lines(content), ["a,0,5", "b,1,9007199254740993"], "{text:?}");
            }
        }
    }
}

#[test]
fn any_group_name_survives() {
    for name in ["g", "group", "7", "a, \"b\"; ü", " #x\\y ", "a;1;2", "two\r\nlines", "a\rb", "\"", "#TYPE x"] {
        let row = Row::new(name, "topic", 1, 2);
        assert_eq!(parse(format_row(&row, true).as_bytes()).unwrap(), [row]);
    }
    // Other programs quote only their own separator.
    for (line, name) in [("a;b;c,t,1,2", "a;b;c"), ("a,1,2;t;1;2", "a,1,2"), ("my 1 app,t,1,2", "my 1 app")] {
        assert_eq!(parse(line.as_bytes()).unwrap(), [Row::new(name, "t", 1, 2)]);
    }
    assert_eq!(lines("topic,group.id,offset,partition\nt,g,2,1\nt,h,3,1"), ["g,t,1,2", "h,t,1,3"]);
}

#[test]
fn a_file_in_doubt_is_refused_with_the_cause() {
    let cases: &[(&[u8], &str)] = &[
        (b"t,0,1\r\n\r\nt,1,1.23457E+11\r\n", "line 3 (t,1,1.23457E+11): the offset is in scientific notation"),
        (b"t;0;1,23457E+11", "scientific notation"),
        (b"t,0,\"1,234\"", "thousands separator"),
        (b"t\t0\t1,234,567,890", "thousands separator"),
        (b"t;0;1.000", "thousands separator"),
        (b"t;0;1 234 567", "thousands separator"),
        (b"t;0;1\xc2\xa0234", "thousands separator"),
        (b"t,0,12.0", "decimals"),
        (b"t;0,00;12,00", "plain digits"),
        (b"t,0,1\nt,1,1,234", "expected 3 fields as above, not 4"),
        (b"g,t,0,1\ng,t,1,", "expected 4 fields as above, not 3"),
        (b"t,0,-1", "0 or more"),
        (b"t,0,####", "whole number"),
        (b"t,2147483648,1", "partition is too large"),
        (b"t,0,9223372036854775808", "offset is too large"),
        (b"t,0,1\nt,0,2", "line 1 gives this partition offset 1"),
        (b",t,0,1", "a field is empty"),
        (b"t,0", "expected topic,partition,offset"),
        (b"\"t,0,1\nt,1,1", "quote is not closed"),
        (b"Column1,Column2,Column3\nt,0,1", "a header with these names"),
        (b"topic,partition,offset,new-offset\nt,0,1,2", "remove the columns"),
        (b"\nError: the group is active\n", "line 2 (Error: the group is active)"),
        (b"topic,partition,offset\n", "no offsets"),
        (b"", "no offsets"),
        (b"m\xfcller,t,0,1", "save it as UTF-8"),
        (b"t,0,1\nt\0,\x001\0,\x001\0", "UTF-16 without a byte order mark do; save it as UTF-8"),
        (b"PK\x03\x04\x14\0", "save it as CSV"),
    ];
    for (content, cause) in cases {
        let message = format!("{:#}", parse(content).unwrap_err());
        assert!(message.contains(cause), "{}: {message}", content.escape_ascii());
    }
}
