/** Finds the charts to suggest, reading the recent messages of topics whose payload is a plain number. */
import type { Identity } from "@jangada/client";
import { useEffect, useRef, useState } from "preact/hooks";
import { parseNumericValue } from "../../../../src/base/readings/fields.ts";
import type { TreeRow } from "../../../js/src/wire.ts";
import { mayReadTopic } from "../permissions.ts";
import { parsePin } from "../pins.ts";
import { newestPage } from "../topic/pages.ts";
import { inTurn, pagesOf } from "../topic/requests.ts";
import { hasPlainReading, SUGGESTIONS_MAX, suggestionsOf } from "./suggestions.ts";

/** The number of recent messages that are compared to tell whether a topic's value changes. */
const COMPARED_MESSAGES = 20;

async function hasChanged(topic: string): Promise<boolean> {
  const { messages } = await inTurn(() => newestPage(pagesOf(topic), COMPARED_MESSAGES));
  return new Set(messages.flatMap(({ payload = "" }) => parseNumericValue(payload) ?? [])).size > 1;
}

/** Returns the suggested charts. It makes no requests unless more of them are `wanted`. */
export function useSuggestions(
  rows: readonly TreeRow[],
  identity: Identity,
  wanted: boolean,
): readonly string[] {
  const found = useRef<readonly string[]>([]);
  const changing = useRef(new Set<string>()).current;
  // The value that each topic had when it was checked. It is checked again only if it has another.
  const [checked, setChecked] = useState<ReadonlyMap<string, string | undefined>>(new Map());
  const readable = rows.filter(({ name }) => mayReadTopic(identity, name));
  // Suggestions follow the order of the tree, so the rows after one that was never checked have to wait.
  const waitsAt = readable.findIndex((row) => hasPlainReading(row) && !checked.has(row.name));
  const known = waitsAt < 0 ? readable : readable.slice(0, waitsAt);
  found.current = suggestionsOf(known, found.current, changing).filter((pin) =>
    mayReadTopic(identity, parsePin(pin).topic),
  );
  const isDue = (row: TreeRow): boolean =>
    hasPlainReading(row) && !changing.has(row.name) && checked.get(row.name) !== row.value?.text;
  const isFull = !wanted || found.current.length >= SUGGESTIONS_MAX;
  const due = isFull ? undefined : (readable[waitsAt] ?? readable.find(isDue));
  useEffect(() => {
    if (due === undefined) return;
    // A topic whose messages cannot be read is not suggested, because its chart would fail too.
    void hasChanged(due.name)
      .catch(() => false)
      .then((changes) => {
        if (changes) changing.add(due.name);
        setChecked((before) => new Map(before).set(due.name, due.value?.text));
      });
  }, [due?.name, checked]);
  return found.current;
}
