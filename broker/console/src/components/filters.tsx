// A form whose fields are the query of the page's URL, so that a link repeats the search.
import type { ComponentChildren as Children } from "preact";
import { refresh, url } from "../api";
import { type Fields, Form } from "./forms";

interface Props {
  page: string;
  /** Returns the query. Empty values are left out. */
  query: (field: Fields) => Record<string, string>;
  children: Children;
}

export function Filters({ page, query, children }: Props) {
  const submit = (field: Fields) => {
    const entries = Object.entries(query(field)).filter(([, value]) => value);
    const hash = url(`#/${page}`, Object.fromEntries(entries));
    if (hash === location.hash) refresh();
    else location.hash = hash;
    return Promise.resolve(null);
  };
  return (
    <div class="card padded">
      <Form button="Show" standalone submit={submit}>
        <div class="columns">{children}</div>
      </Form>
    </div>
  );
}
