// Shows direction overrides as escapes, on every page. They could make one name or key look like another.
import { type ComponentChildren as Children, Fragment, options, type VNode } from "preact";

/** Embeddings, overrides and isolates, as in `shown.rs`. Ordinary text needs only joiners and marks, which stay. */
const OVERRIDES = /([\u202a-\u202e\u2066-\u2069]+)/;
const TEXT_ATTRIBUTES = ["title", "placeholder", "aria-label"];

const escapeAll = (text: string) => text.replace(/./g, (character) => `\\u{${character.charCodeAt(0).toString(16)}}`);

/** For text that cannot have markup. */
export const escapeOverrides = (text: string) => text.replace(new RegExp(OVERRIDES, "g"), escapeAll);

/** The characters stay in the page, so that a copy has them. The style confines them, and shows their escapes. */
function confine(children: Children): Children {
  if (Array.isArray(children)) return children.map(confine);
  if (typeof children !== "string" || !OVERRIDES.test(children)) return children;
  return children
    .split(OVERRIDES)
    .map((part, index) => (index % 2 ? <span data-escape={escapeAll(part)}>{part}</span> : part));
}

function rewrite({ type, props }: VNode<Record<string, unknown>>) {
  if (type !== Fragment && (typeof type !== "string" || "data-escape" in props)) return;
  for (const name of TEXT_ATTRIBUTES) if (typeof props[name] === "string") props[name] = escapeOverrides(props[name]);
  if (type === "option") {
    // An option's text may be its value.
    const text = [props.children].flat().join("");
    if (OVERRIDES.test(text)) props.label = escapeOverrides(text);
  } else if (props.children) props.children = confine(props.children);
}

/** Applies to each element that is created afterwards. */
export function showOverridesAsEscapes() {
  const previous = options.vnode;
  options.vnode = (vnode) => {
    rewrite(vnode as VNode<Record<string, unknown>>);
    previous?.(vnode);
  };
}
