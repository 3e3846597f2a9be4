// Leads from a denial to the page that explains it.
import { url } from "./api";
import type { Failure } from "./types";

const RESOURCE_OF_PAGE = new Map([
  ["topic", "topic"],
  ["group", "group"],
  ["queue", "group"],
  ["schema", "subject"],
]);

/** Fills in the form with what the failure and the address of its page tell. The user corrects the rest. */
export function checkOf({ code, message }: Failure, hash: string) {
  const [page = "", search] = hash.slice(2).split("?");
  const shown = RESOURCE_OF_PAGE.get(page);
  const denied = /^(\w+)_AUTHORIZATION_FAILED$/.exec(code ?? "")?.[1]?.toLowerCase();
  // A subject's ACLs are those of a topic.
  const type = shown === "subject" ? shown : (denied ?? shown ?? "cluster");
  const name = type === shown ? (new URLSearchParams(search).get("name") ?? "") : "";
  const [, verb = "describe", object] = /\b(?:needs?|allows) (?:the )?([A-Z][a-z]+)(Configs)?/.exec(message) ?? [];
  return url("#/check", { type, name, operation: (object ? `${verb}_${object}` : verb).toLowerCase() });
}
