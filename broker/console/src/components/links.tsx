import { url } from "../api";

export const TopicLink = ({ name }: { name: string }) => (
  <a href={url("#/topic", { name })} title={name}>
    {name}
  </a>
);

export const GroupLink = ({ name }: { name: string }) => (
  <a href={url("#/group", { name })} title={name}>
    {name.trim() ? name : `"${name}"`}
  </a>
);
