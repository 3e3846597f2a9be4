// Confirms a change for a few seconds, to screen readers too.
import { useEffect, useState } from "preact/hooks";

let show: ((message: { text: string }) => void) | undefined;

export const announce = (text: string) => show?.({ text });

export function Toast() {
  const [message, setMessage] = useState<{ text: string }>();
  show = setMessage;
  useEffect(() => {
    // The cleanup runs only after the next paint, so this timer can outlive its message.
    const timer = setTimeout(() => setMessage((shown) => (shown === message ? undefined : shown)), 5000);
    return () => clearTimeout(timer);
  }, [message]);
  return <div role="status">{message && <p class="toast">{message.text}</p>}</div>;
}
