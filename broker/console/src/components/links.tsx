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
