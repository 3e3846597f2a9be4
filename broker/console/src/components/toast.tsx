// Confirms a change for a few seconds, to screen readers too. A failure stays until the user dismisses it.
import { useEffect, useState } from "preact/hooks";
import { withCode } from "./layout";

let show: ((message: { text: string }) => void) | undefined;
let addFailure: ((text: string) => void) | undefined;

export const announce = (text: string) => show?.({ text });
export const announceFailure = (text: string) => addFailure?.(text);

export function Toast() {
  const [message, setMessage] = useState<{ text: string }>();
  const [failures, setFailures] = useState<string[]>([]);
  show = setMessage;
  addFailure = (text) => setFailures((all) => [...all, text]);
  useEffect(() => {
    // The cleanup runs only after the next paint, so this timer can outlive its message.
    const timer = setTimeout(() => setMessage((shown) => (shown === message ? undefined : shown)), 5000);
    return () => clearTimeout(timer);
  }, [message]);
  return (
    <div role="status">
      {message && <p class="toast">{withCode(message.text)}</p>}
      {failures.length > 0 && (
        <div role="alert" class="failures notice bad stack">
          {failures.map((text) => (
            <p>{withCode(text)}</p>
          ))}
          <button onClick={() => setFailures([])}>Dismiss</button>
        </div>
      )}
    </div>
  );
}
