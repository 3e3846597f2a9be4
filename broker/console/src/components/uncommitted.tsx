// Marks the records that read_committed consumers do not get.
import type { Uncommitted } from "../types";
import { Badge, type Tone } from "./layout";

const MARKS: Record<Uncommitted, { label: string; tone: Tone; text: string }> = {
  aborted: { label: "Aborted", tone: "bad", text: "This record is from an aborted transaction." },
  pending: {
    label: "Pending",
    tone: "warn",
    text: "This record may be aborted. When it was read, its transaction or an earlier one was still open.",
  },
  unknown: {
    label: "Outcome unknown",
    tone: "warn",
    text: "This record may be aborted, because the outcome of its transaction could not be read.",
  },
};

export const COPY_CAUTION = "A copy reaches read_committed consumers all the same.";

export function UncommittedBadge({ transaction }: { transaction?: Uncommitted }) {
  if (!transaction) return null;
  const { label, tone, text } = MARKS[transaction];
  return (
    <span title={text}>
      {" "}
      <Badge tone={tone}>{label}</Badge>
    </span>
  );
}

export function UncommittedNotice({ transaction, isCopied }: { transaction?: Uncommitted; isCopied?: boolean }) {
  if (!transaction) return null;
  const { tone, text } = MARKS[transaction];
  return (
    <p class={`notice ${tone}`}>
      {text} {isCopied && COPY_CAUTION}
    </p>
  );
}
