/** Shows what changed from one message of a topic to the next. */
import type { VNode } from "preact";
import { useMemo } from "preact/hooks";
import { formatBytes, formatNumber } from "../../../../common/format.ts";
import { withoutColours } from "../../../../src/base/readings/ansi.ts";
import { type Change, differenceOf, sharedEnds, stepOf } from "./diff.ts";
import { cut } from "./message.tsx";
import type { Stored } from "./pages.ts";
import { bytesOf } from "./stored.ts";

const CHANGES_MAX = 100;
const VALUE_CHARACTERS_MAX = 160;
/** The number of context characters shown before the first difference in a long value. */
const LEAD_CHARACTERS = 20;

const SENTENCES = {
  same: "The payload is the same.",
  "same fields": "The fields are the same. Only their order or the white space differs.",
  "too large": "The payload has changed. It is too large to compare.",
} as const;

interface ChangesProps {
  readonly before: Stored;
  readonly after: Stored;
}

export function Changes({ before, after }: ChangesProps): VNode {
  return useMemo(() => {
    if (before.payload === undefined || after.payload === undefined) {
      return <p class="hint">{binaryChange(bytesOf(before), bytesOf(after))}</p>;
    }
    const difference = differenceOf(withoutColours(before.payload), withoutColours(after.payload));
    if (difference.kind === "same" && before.payload !== after.payload)
      return <p class="hint">Only the colour codes differ.</p>;
    if (!("changes" in difference)) return <p class="hint">{SENTENCES[difference.kind]}</p>;
    const { changes } = difference;
    return (
      <ul class="changes">
        {changes.slice(0, CHANGES_MAX).map((change, at) => (
          <OneChange key={at} change={change} />
        ))}
        {changes.length > CHANGES_MAX && (
          <li class="hint">and {formatNumber(changes.length - CHANGES_MAX)} more</li>
        )}
      </ul>
    );
  }, [before, after]);
}

function binaryChange(before: Uint8Array, after: Uint8Array): string {
  const [start] = sharedEnds(before, after);
  const isSameSize = before.length === after.length;
  if (isSameSize && start === after.length) return SENTENCES.same;
  const size = isSameSize ? "" : ` The payload before had ${formatBytes(before.length)}.`;
  return `The first byte that differs is at offset ${start}.${size}`;
}

function OneChange({ change }: { readonly change: Change }): VNode {
  const { place, before, after } = change;
  const isLong = Math.max(before?.length ?? 0, after?.length ?? 0) > VALUE_CHARACTERS_MAX;
  const start = isLong ? sharedEnds(before ?? "", after ?? "")[0] - LEAD_CHARACTERS : 0;
  const shown = (value: string): string =>
    cut(start > 0 ? `…${value.slice(start)}` : value, VALUE_CHARACTERS_MAX) || "(empty)";
  const note = before === undefined ? "added" : after === undefined ? "removed" : stepOf(change);
  return (
    <li>
      {place !== "" && <bdi class="place">{cut(place, VALUE_CHARACTERS_MAX)}</bdi>}{" "}
      {before !== undefined && <del>{shown(before)}</del>}
      {before !== undefined && after !== undefined && " → "}
      {after !== undefined && <ins>{shown(after)}</ins>} {note !== null && <small>{note}</small>}
    </li>
  );
}
