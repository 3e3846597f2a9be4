"""The schema registry with many subjects, and with many versions of one subject."""

from interfaces.bed import Bed
from interfaces.rows import CONSTANT, LINEAR, NAME, Row, command, console, registry
from registry import schema_text
from schemas.testbed import wait_serving

AVRO = {"schema": schema_text("AVRO", NAME)}


def version(subject: str, field: str) -> dict[str, str]:
    """Returns a schema that is compatible with the subject's others, and as long."""
    return {"schema": schema_text("AVRO", subject).replace("field_0", field)}


class Subjects(Bed):
    things = "subjects"
    usual_size = 200
    has_registry = True

    def fill(self) -> None:
        wait_serving(self.node)
        self.names = self.new_names(self.size)
        for subject in self.names:
            self.register(subject)

    def register(self, subject: str) -> None:
        self.registry("POST", f"/subjects/{subject}/versions", {"schema": schema_text("AVRO", subject)})

    def delete(self, subject: str) -> None:
        self.registry("DELETE", f"/subjects/{subject}")
        self.registry("DELETE", f"/subjects/{subject}?permanent=true")


class Versions(Bed):
    things = "versions"
    usual_size = 30
    has_registry = True

    def fill(self) -> None:
        wait_serving(self.node)
        self.names = self.new_names(1)
        for field in ["field_0", *self.new_names(self.size - 1)]:
            self.register(field)

    def register(self, field: str) -> None:
        [subject] = self.names
        self.registry("POST", f"/subjects/{subject}/versions", version(subject, field))


SUBJECT_ROWS: list[Row[Subjects]] = [
    registry("GET /subjects", LINEAR),
    registry("GET /schemas", LINEAR),
    registry("GET /schemas/ids/1", CONSTANT),
    registry("GET /schemas/ids/1/versions", CONSTANT),
    registry("GET /subjects/NAME/versions/latest", CONSTANT),
    registry("GET /subjects/NAME/versions/1/referencedby", CONSTANT),
    registry("POST /subjects/NAME", CONSTANT, AVRO),
    registry("POST /compatibility/subjects/NAME/versions/latest", CONSTANT, version(NAME, "other")),
    registry("POST /subjects/NAME/versions", CONSTANT, AVRO).on_new_names(20, after=Subjects.delete),
    Row("registry", "DELETE /subjects/NAME, and permanently", CONSTANT, Subjects.delete).on_new_names(
        20, before=Subjects.register
    ),
    console("GET subjects", LINEAR),
    console("GET subject?name=NAME", CONSTANT),
    command("schema list", LINEAR),
    command("schema show NAME", CONSTANT),
]

VERSION_ROWS: list[Row[Versions]] = [
    registry("GET /subjects/NAME/versions", LINEAR),
    registry("GET /subjects/NAME/versions/latest", CONSTANT),
    registry("POST /subjects/NAME", CONSTANT, AVRO),
    console("GET subject?name=NAME", LINEAR),
    command("schema diff NAME", CONSTANT),
    Row("registry", "POST /subjects/NAME/versions", CONSTANT, Versions.register).on_new_names(5),
]
