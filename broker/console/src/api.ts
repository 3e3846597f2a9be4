// Calls the JSON API and keeps the data on the page current.
import { useEffect, useState } from "preact/hooks";
import { sentence } from "./format";
import type { Failure } from "./types";

/** Emits "changed" when the data on the page may be out of date. */
export const events = new EventTarget();

export const refresh = () => events.dispatchEvent(new Event("changed"));

class ApiError extends Error {
  constructor(readonly failure: Failure) {
    super(failure.message);
  }
}

export function toFailure(error: unknown): Failure {
  if (error instanceof ApiError) return { ...error.failure, message: sentence(error.message) };
  return { kind: "invalid", code: null, message: error instanceof Error ? error.message : String(error) };
}

/** Adds query parameters. Names travel there because browsers rewrite path segments such as "..". */
export const url = (path: string, query: Record<string, string>) =>
  `${path}${path.includes("?") ? "&" : "?"}${new URLSearchParams(query)}`;

/** The principal that this tab shows. Tabs share a cookie, so another one may have logged in as someone else. */
let principal = "";

export const showsPrincipal = (shown: string | null) => (principal = shown ?? "");

export async function call<T>(method: string, path: string, body?: unknown, signal?: AbortSignal): Promise<T> {
  let response: Response, result: unknown;
  try {
    const headers = { "Content-Type": "application/json", "Goatq-Principal": encodeURIComponent(principal) };
    response = await fetch(`api/v1/${path}`, { method, headers, body: JSON.stringify(body), signal });
    result = await response.json();
  } catch {
    throw new ApiError({
      kind: "unreachable",
      code: null,
      message: "This node did not respond. Check that it is running, or open the console on another node.",
    });
  }
  if (response.ok) return result as T;
  if (response.status === 401 && path !== "session") events.dispatchEvent(new Event("changed:session"));
  throw new ApiError((result as { error: Failure }).error);
}

const DOUBT = "The change may have been made; check before you repeat it.";

/** Like `call`, for a change. If its outcome is unknown, the failure says so. */
export async function change<T>(method: string, path: string, body?: unknown): Promise<T> {
  try {
    return await call<T>(method, path, body);
  } catch (error) {
    const { kind, code, message } = toFailure(error);
    if (kind !== "unreachable" && kind !== "failed") throw error;
    refresh();
    if (message.includes(DOUBT)) throw error;
    throw new ApiError({
      kind,
      code,
      message: `${message} ${DOUBT}`,
    });
  }
}

export interface Query<T> {
  data?: T;
  error?: Failure;
}

/** Loads `path`, and again `intervalMs` after each response while the tab is visible. */
export function useQuery<T>(path: string, intervalMs = 5000): Query<T> {
  const [state, setState] = useState<Query<T>>({});
  useEffect(() => {
    let timer: number | undefined;
    let request: AbortController | undefined;
    const stop = () => {
      clearTimeout(timer);
      request?.abort();
    };
    const load = async () => {
      stop();
      if (document.hidden && request) return;
      const { signal } = (request = new AbortController());
      try {
        setState({ data: await call<T>("GET", path, undefined, signal) });
      } catch (thrown) {
        if (signal.aborted) return;
        const error = toFailure(thrown);
        const isFinal = ["denied", "not_found", "unauthenticated"].includes(error.kind);
        setState(({ data }) => ({ error, data: isFinal ? undefined : data }));
        // Polling would fill the audit log with denials.
        if (isFinal) return;
      }
      if (Number.isFinite(intervalMs)) timer = setTimeout(load, intervalMs);
    };
    const mounted = new AbortController();
    const { signal } = mounted;
    events.addEventListener("changed", load, { signal });
    events.addEventListener(`changed:${path}`, load, { signal });
    if (Number.isFinite(intervalMs)) document.addEventListener("visibilitychange", load, { signal });
    void load();
    return () => {
      mounted.abort();
      stop();
    };
  }, [path, intervalMs]);
  return state;
}
