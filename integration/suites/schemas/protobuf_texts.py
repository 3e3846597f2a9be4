"""Files on both sides of each rule of protoc. They carry no verdicts: protoc gives those."""

from collections.abc import Iterator

from schemas.oracle.protobuf_odd import CUSTOM

HEADERS = ['syntax = "proto2";', 'syntax = "proto3";', 'edition = "2023";', 'edition = "2024";']

# Every text has these references.
IMPORTS = {
    "old.proto": 'syntax = "proto2"; package p; enum Closed { ONE = 1; } message Old { extensions 1 to 9; }',
    "public.proto": 'syntax = "proto3"; import public "old.proto";',
    "private.proto": 'syntax = "proto3"; import "old.proto";',
    "new.proto": 'edition = "2024"; message New { message Inner {} export enum Shared { S = 0; } } local message Own {}',
}

# One on each line. A question mark stands for the label that proto2 needs.
MEMBERS = r"""
? p . /* c */ M a = 1; repeated.p.M b = 2; map<string, . p .M> c = 3;
? int32 a = 010; ? int32 b = 10;
? int32 a = 08;
? int32 a = 0;
? int32 a = 19000;
? int32 a = 536870912;
? int32 a = 1; ? int32 b = 1;
? int32 a = 1; oneof a { int32 b = 2; }
? int32 a-b = 1;
? int32 (a) = 1;
? int32 a_b = 1; ? int32 aB = 2;
? int32 a_b = 1; ? int32 ab = 2;
? int32 a_1 = 1;
? int32 a = 1 [json_name = "b"]; ? int32 b = 2;
? int32 a = 1 [json_name = "c"]; ? int32 b = 2 [json_name = "c"];
? int32 a = 1 [json_name = c];
? int32 a = 1 [json_name = "[c]"];
optional int32 a = 1;
required int32 a = 1;
? int32 a = 1 [default = - 0x10]; ? float b = 2 [default = -inf]; ? double c = 3 [default = .5e+3];
? bytes a = 1 [default = "\0\xff \"é"]; ? bytes b = 2 [default = ""];
? int32 a = 1 [default = "1"];
? int32 a = 1 [default = 1.5];
? int32 a = 1 [default = 1, default = 1];
? uint32 a = 1 [default = -1];
? bool a = 1 [default = 1];
? string a = 1 [default = b];
? string a = 1 [default = "\d"];
? E a = 1 [default = B]; enum E { A = 0; }
repeated int32 a = 1 [default = 1];
repeated int32 a = 1 [packed = true];
repeated string a = 1 [packed = true];
? int32 a = 1 [lazy = true];
? int32 a = 1 [jstype = JS_STRING];
? string a = 1 [ctype = CORD];
? int32 a = 1 [deprecated = 1];
? int32 a = 1 [depreciated = true];
? int32 a = 1 [features.field_presence = IMPLICIT];
? int32 a = 1 [features = {field_presence: IMPLICIT}, default = 1];
? int32 a = 1 [features.field_presence = OTHER];
? int32 a = 1 [features.enum_type = OPEN];
? int32 a = 1 [features.utf8_validation = NONE];
? int32 a = 1 [features.repeated_field_encoding = EXPANDED];
? int32 A = 1 [features.enforce_naming_style = STYLE_LEGACY];
? M a = 1 [features.field_presence = IMPLICIT];
? M a = 1 [features.message_encoding = DELIMITED];
map<string, M> a = 1 [features.message_encoding = DELIMITED];
map<string, M> a = 1 [features.utf8_validation = NONE];
map<string, Missing> a = 1;
map<string, map<string, M>> a = 1;
map<string, M> a_b = 1; message ABEntry {}
map<string, E> a = 1; enum E { A = 1; }
? map a = 1; message map {}
oneof a {}
oneof a { map<string, M> b = 1; }
oneof a { int32 b = 1 [features.field_presence = EXPLICIT]; }
? group G = 1 [deprecated = true] { ; enum E { A = 0; } oneof o { group H = 1 { ? E e = 1; } } } ? G.H h = 2;
? group g = 1 {}
? group G = 1 {} ? int32 g = 2;
reserved 1 to 0x10, 20 to max; ? int32 a = 17;
reserved 1 to 5; ? int32 a = 5;
reserved 1 to 5, 5;
reserved 0;
reserved 3 to 2;
reserved "a";
reserved a, b;
reserved "a"; ? int32 a = 1;
reserved 1, "a";
extensions 1 to 5; ? int32 a = 5;
extensions 1 to 5; reserved 5;
extensions 1 to 536870912;
extensions 1; extend M { ? int32 a = 1; }
extensions 1; extend M { ? int32 a = 2; }
extensions 1; extend M { ? int32 a = 1; ? int32 b = 1; }
extensions 1; extend M { required int32 a = 1; }
extensions 1; extend M { ? group G = 1 {} } ? G a = 2;
extensions 1; extend M {}
extensions 1 [declaration = {number: 1, full_name: ".p.M.a", type: "int32"}]; extend M { ? int32 a = 1; }
extensions 1 [declaration = {number: 1, full_name: ".p.M.b", type: "int32"}]; extend M { ? int32 a = 1; }
option message_set_wire_format = true; extensions 4 to max; extend M { ? M a = 2000000000; }
message M {} message N {} ? M.N a = 1;
message N {} enum N { A = 0; }
export message N {} local enum E { A = 0; }
enum E {}
enum E { A = 1; }
enum E { option features.enum_type = CLOSED; A = 1; }
enum E { A = 0; B = -0x1; reserved -5 to -2, 1000000000 to max; }
enum E { A = 0; B = 0; }
enum E { A = 0; E_A = 1; }
enum E { A = 0; reserved 0; }
enum E { A = 0; } enum F { A = 0; }
enum E { option allow_alias = true; A = 0; }
enum E { option allow_alias = true; A = 0; B = 0; }
"""

STATEMENTS = """
package q;
import "missing.proto";
import "old.proto"; import "old.proto";
import "old.proto"; message Old {}
import "old.proto"; message M { ? Closed a = 1; }
import "old.proto"; extend Old { ? int32 a = 1; }
import weak "old.proto"; message M { ? Old a = 1; }
import option "old.proto";
import option "old.proto"; message M { ? Old a = 1; }
import "public.proto"; message M { ? Old a = 1; }
import "private.proto"; message M { ? Old a = 1; }
import "new.proto"; message M { ? New a = 1; ? New.Shared b = 2; }
import "new.proto"; message M { ? New.Inner a = 1; }
import "new.proto"; message M { ? Own a = 1; }
message M { ? google.protobuf.Timestamp a = 1; }
option java_multiple_files = true;
option java_package = a;
option go_package = "a"; option go_package = "a";
option features.field_presence = LEGACY_REQUIRED;
option features.default_symbol_visibility = STRICT; message M { export message N {} }
message M {} service S { rpc A(stream.p.M) returns (p .M); }
message M {} service S { rpc A(M) returns (M); rpc A(M) returns (M); }
enum E { A = 0; } service S { rpc A(E) returns (E); }
"""

FIELD_OPTIONS = """
(rule).and.(weight) = 1, (p . rule) . min = - 1, (marks) = 1, (marks) = 1
(rule) = { and < in: ["a", "b"] [p.weight]: -Infinity > }
(rule) = { min: 1 min: 2 }
(rule) = { max: 1 }
(rule) = { in: ["a",] }
(rule) = 1
(rule).min = "1"
(rule).min = 2147483648
(rule).min = 1, (rule).min = 1
(rule).min.max = 1
(marks) = [1]
(topic) = "a"
(unknown) = 1
"""


def texts() -> Iterator[str]:
    messages = [f"message M {{ {members} }}" for members in MEMBERS.strip().splitlines()]
    for header in HEADERS:
        for body in messages + STATEMENTS.strip().splitlines():
            yield f"{header} package p; {body}".replace("?", "optional" if "proto2" in header else "")
    for options in FIELD_OPTIONS.strip().splitlines():
        yield f"{CUSTOM}message M {{ optional int32 a = 1 [{options}]; }}"
