import { url } from "../api";

export const TopicLink = ({ name }: { name: string }) => (
  <a href={url("#/topic", { name })} title={name}>
    {name}
  </a>
);

export const GroupLink = ({ name, page = "group" }: { name: string; page?: "group" | "queue" }) => (
  <a href={url(`#/${page}`, { name })} title={name}>
    {name.trim() ? name : `"${name}"`}
  </a>
);

export const SubjectLink = ({ name, version }: { name: string; version?: number }) => (
  <a href={url("#/schema", version ? { name, version: String(version) } : { name })} title={name}>
    {name}
  </a>
);

/** `subject` selects the context of a numeric id. */
export const SchemaLink = ({ id, subject }: { id: number | string; subject: string }) => (
  <a href={url("#/schema", { name: subject, id: String(id) })}>Schema {id}</a>
);
