"""Protobuf schemas that the random ones do not reach: rare syntax, and mistakes."""

P2 = 'syntax = "proto2"; package p; '
P3 = 'syntax = "proto3"; package p; '
CUSTOM = (
    P2 + 'import "google/protobuf/descriptor.proto"; '
    "message Rule { optional int32 min = 1; repeated string in = 2; optional Rule and = 3; extensions 10 to 20; } "
    "extend Rule { optional double weight = 10; } "
    "extend google.protobuf.FieldOptions { optional Rule rule = 5001; repeated int32 marks = 5000; } "
    "extend google.protobuf.MessageOptions { optional string topic = 5000; } "
    "extend .google.protobuf.FieldOptions { optional double ratio = 5002; } "
)

FIELD_OPTIONS = [
    "(rule).min = 0x10, (rule).in = 'b', (rule).in = 'a', (rule).in = 'b'",
    "(rule) = { in: ['a'] and { in: [] min: 1; [weight]: 1.23456 } }",
    "(p.rule).and.and.min = -1, (.p.rule).(weight) = 2.50",
    "(rule) = { in: 'x' in: ['y', 'z'] in: 'x' }, deprecated = true, default = 5, json_name = 'j'",
    "(marks) = 2, (marks) = 1, (ratio) = 1e3",
    "(ratio) = 1, (ratio) = 2",
    "(rule) = {}",
    "(rule) = { and: {min: 1, in: 'a'} }, (rule) = { and: {in: 'a', min: 1} }",
    "(unknown.rules).string.min_len = 010, (unknown.rules).string.max_len = 5",
    "(unknown) = [1], (other) = [], (third) = [a, 'b', {c: [[1], []]},]",
    "(unknown) = '\\a\\b\\f\\v\\x41\\101\\0\\u00e9\\?\\377'",
    "ctype = CORD, jstype = JS_STRING, lazy = true, retention = RETENTION_SOURCE",
    "targets = TARGET_TYPE_FIELD, targets = TARGET_TYPE_FILE, features = {field_presence: EXPLICIT}",
    "edition_defaults = {edition: EDITION_2023, value: 'x'}, feature_support = {edition_removed: EDITION_2024}",
    "(confluent.field_meta) = {doc: ''}",
    "(confluent.field_meta) = {}",
    "(.confluent.field_meta).params = {key: 'a', value: ''}, (confluent.field_meta).params = {key: 'b', value: 'c'}",
    "deprecated = true, deprecated = false",
    "deprecated = true,",
    "",
]
NUMBERS = (
    "0 -0 -0.0 00 08 1. .5 -.5 1.0f 2.5D 7L 1e10 1E-2 3.4e38 1.7976931348623157e308 0.0005 0.0015 0.0025 -0.0001 "
    "0.9995 99.99951234567890123456 0xFFFFFFFFFFFFFFFF -0x10 18446744073709551615 nan -inf 1e 1.2.3 1-2 16777217.0"
)

MESSAGE_BODIES = [
    "",
    ";; int32 a = 1;;",
    "int32 a = 1; int32 b = 1;",
    "int32 a = 1; string a = 2;",
    "int32 a = 0; int32 b = -1; int32 c = 19000; int32 d = 536870912;",
    "int32 a = 0x10; int32 b = 010;",
    "int32 a = 2147483648;",
    "int32 1a = 1;",
    "int32 a-b.c = 1;",
    "int32 é = 1;",
    "required int32 a = 1;",
    "int32 a = 1 [default = 5];",
    "Missing a = 1;",
    "google.protobuf.Timestamp not_imported = 1; google.type.PhoneNumber.ShortCode b = 2;",
    "map<string, Missing> a = 1;",
    "map<float, string> a = 1;",
    "map<M, string> a = 1;",
    "map<string, map<int32, M>> a = 1;",
    "repeated map<string, string> a = 1;",
    "map < string , M > _a__bC_ = 1; optional M b = 2; oneof c { M d = 3; }",
    "oneof a { map<string, string> b = 1; }",
    "oneof a {}",
    "oneof a {} int32 b = 1; oneof c { option (x) = 1; int32 d = 2; }",
    "oneof a { optional int32 b = 1; }",
    "oneof a { int32 b = 1;; }",
    "oneof a { group G = 1 { int32 b = 2; } int32 c = 3; }",
    "oneof a { group G = 1 { Missing b = 2; } }",
    "group G = 1 { group H = 2 {} }",
    "group G = 2 {} repeated group H = 1 { M b = 4; int32 a = 3; }",
    "message N {} message N { int32 a = 1; }",
    "message N { message O { int32 a = 1; enum E { A = 0; } } reserved 1; } N.O.E e = 1;",
    "message p { message M {} } p.M shadowed = 1; .p.M outer = 2;",
    "message AEntry { option map_entry = true; string key = 1; M value = 2; } repeated AEntry a = 1;",
    "message AEntry { option map_entry = true; string key = 1; } repeated AEntry a = 1;",
    "message AEntry { option map_entry = true; }",
    "reserved 5 to 5, 5, 5 to 10, 5 to 9, 'b', 'a', 1 to 536870911, 3 to 2;",
    "reserved 1; int32 a = 1;",
    "reserved a;",
    "reserved;",
    "reserved 1 to 0x10;",
    "extensions 5 to 5, 1 [verification = UNVERIFIED]; extensions 100 to max;",
    "extensions 1 to 9 [declaration = {number: 1, full_name: '.p.a', type: 'int32', repeated: true}];",
    "extend M {} extend Missing {}",
    "extend M { int32 b = 2; } extend p.M { optional M a = 1; option x = 1; }",
    "extend Missing { int32 a = 1; }",
    "enum E {} enum F { option (x) = 1; } enum G { reserved 1 to max, -3 to -1; }",
    "enum E { option allow_alias = true; B = 1; A = 1 [deprecated = true, (x) = 1]; C = 0; }",
    "enum E { A = 0; } enum F { A = 0; }",
    "enum E { 1A = 0; }",
    "enum E { option = 0; }",
    "int32 message = 1; string option = 2; bool map = 3; M group = 4; bytes (odd) = 5;",
    "int32 /* a */ a // b\n = /**/ 1; // c\n /* d\n * e */",
    "int32 a = 1; /* open",
    "int32 a = 1; / 2",
]

FILES = [
    "package only; // and a comment",
    'syntax = "proto3";',
    "syntax = 'proto' '3'; message M {}",
    'syntax = "proto4"; message M {}',
    "syntax = proto3; message M {}",
    'package p; syntax = "proto3";',
    'edition = "2023"; message M { int32 a = 1; }',
    "message M { int32 a = 1; }",
    "message M { map<string, int32> a = 1; }",
    "package a; package b; message M {} reserved 1;",
    '{"type": "record"}',
    "not a schema",
    "AAAA",
    P3 + "message M {} enum M { A = 0; }",
    P3 + "enum E { A = 0; } message M { E e = 1; }",
    P3 + 'import "missing.proto"; message M {}',
    P3 + 'import public "google/protobuf/any.proto"; import weak "w.proto"; import "b"; import "a"; import "b";',
    P3 + 'import "./a//b.proto"; import unquoted.proto; import "../c/"; import "d\\\\e";',
    P3 + "service S {} service T { option deprecated = true; option (x) = 1; }",
    P3 + "service S {} service S {}",
    P3 + "message M {} service S { rpc A (M) returns (M) {} rpc B (.p.M) returns (M) { option (h) = {get: '/'}; }; }",
    P3 + "service S { rpc A (string) returns (string); }",
    P2 + "message M { optional bytes a = 1 [default = '']; }",
    P2 + "message M { optional bytes a = 1 [default = 'a b']; }",
    P2 + "message M { optional bytes a = 1 [default = '\\001']; }",
    P2 + "message M { optional E a = 1 [default = B]; optional string b = 2 [default = 5]; enum E { B = 1; } }",
    P2 + "message M { extensions 1 to 9; extend M { optional int32 b = 2; } } extend M { repeated M a = 1; }",
    P2 + "message M { oneof o { group G = 1 { optional int32 a = 2; } } optional group H = 3 {} }",
    P3 + 'import "confluent/meta.proto"; enum E { option (confluent.enum_meta).doc = "e"; '
    'A = 0 [(confluent.enum_value_meta) = {tags: "t"}, debug_redact = true]; reserved 5 to max; }',
    CUSTOM + "message M { option (topic) = 'orders'; option deprecated = true; }",
]

TEXTS = [
    *FILES,
    *(f"{P3}message M {{ {body} }}" for body in MESSAGE_BODIES),
    *(f"{CUSTOM}message M {{ optional int32 a = 1 [{options}]; }}" for options in FIELD_OPTIONS),
    P2 + "".join(f"option (n) = {number};" for number in NUMBERS.split()),
]
