/** Components and helpers shared by the Work tab's lists and the consumer detail page. */
import type { VNode } from "preact";
import { useCallback, useState } from "preact/hooks";
import { formatSpan } from "../../../../common/format.ts";
import { Pager } from "../access/parts.tsx";
import { HOME } from "../api.ts";
import { jangadaLine } from "../command-lines.ts";
import { copy } from "../commands.tsx";
import { useRunAction } from "../notice.tsx";
import { Prose } from "../prose.tsx";
import { type Polled, usePolled } from "../use-polled.ts";
import { type Consumer, HIDDEN, type Page, work } from "./api.ts";

export type Kind = "consumer" | "webhook" | "bridge";

export function kindOf({ link, to }: Consumer): Kind {
  if (link !== undefined) return "bridge";
  return to === null ? "consumer" : "webhook";
}

/**
 * Formats a duration coarsely, so that the text does not flicker with each poll. Rounds to whole seconds, and
 * drops the decimal from values of 10 or more.
 */
export const spanOf = (ms: number): string =>
  formatSpan(Math.max(1, Math.round(ms / 1_000)) * 1_000).replace(/^(\d\d+)\.\d/, "$1");

export const ago = (at: number): string => `${spanOf(Date.now() - at)} ago`;

/** Lists topic filters on one line. A filter with a comma is quoted, so that it does not look like two. */
export const filtersText = (filters: readonly string[]): string =>
  filters.map((filter) => (filter.includes(",") ? `"${filter}"` : filter)).join(", ");

export const errorText = (message: string): string =>
  message === HIDDEN ? "Only administrators see the text." : message;

function stateOf({ state, link }: Consumer): readonly [word: string, tone: string] {
  if (state === "paused") return ["paused", "warning"];
  if (state === "unauthorized") return ["unauthorized", "failure"];
  if (state === "down") return [link === undefined ? "down" : "no link", "failure"];
  if (link === undefined) return ["active", "alive"];
  return link.connected ? ["connected", "alive"] : ["connecting", "warning"];
}

export function State({ consumer }: { readonly consumer: Consumer }): VNode {
  const [word, tone] = stateOf(consumer);
  return <span class={`badge ${tone}`}>{word}</span>;
}

export interface ActionProps {
  readonly consumer: Consumer;
  readonly onChanged: () => void;
}

export function PauseButton({ consumer: { name, paused }, onChanged }: ActionProps): VNode {
  const runAction = useRunAction();
  const [label, done] = paused ? ["Resume", "resumed"] : ["Pause", "paused"];
  const toggle = (): Promise<void> =>
    runAction(() => work.change(name, { paused: !paused }), `${done} ${name}`).then(onChanged);
  return (
    <button type="button" aria-label={`${label} ${name}`} onClick={toggle}>
      {label}
    </button>
  );
}

interface Paged<Row> extends Polled<Page<Row>> {
  readonly isFirst: boolean;
  readonly pager: VNode;
}

/**
 * Polls the current page of a list, and returns it with its pagination controls. `load` must be stable across
 * renders.
 */
export function usePaged<Row>(load: (cursor: string) => Promise<Page<Row>>, everyMs?: number): Paged<Row> {
  const [cursors, setCursors] = useState<readonly string[]>([]);
  const cursor = cursors.at(-1) ?? "";
  const polled = usePolled(
    useCallback(() => load(cursor), [load, cursor]),
    everyMs,
  );
  const next = polled.result?.next ?? null;
  const turn = (page: number): void => {
    if (page < cursors.length) setCursors(cursors.slice(0, page));
    // Go to the next page by pushing its cursor onto the stack of visited pages. Skip this if that cursor is
    // already on top, so that a double click does not push it twice.
    else if (next !== null && next !== cursor) setCursors([...cursors, next]);
  };
  return {
    ...polled,
    isFirst: cursors.length === 0,
    pager: <Pager page={cursors.length} hasNext={next !== null} onTurn={turn} />,
  };
}

interface FirstCommandsProps {
  /** Maps the description of each example command to its `jangada` arguments. */
  readonly commands: Readonly<Record<string, string>>;
  readonly user: string | null;
}

/** Shows example CLI commands that add the first item to an empty list. */
export function FirstCommands({ commands, user }: FirstCommandsProps): VNode {
  const runAction = useRunAction();
  return (
    <ul class="first-commands">
      {Object.entries(commands).map(([what, words]) => {
        const line = jangadaLine(HOME, words, user);
        return (
          <li key={what}>
            <span>{what}</span>
            <code>
              <Prose text={line} />
            </code>
            <button
              type="button"
              aria-label={`Copy: ${what}`}
              onClick={() => runAction(() => copy(line), "copied the command")}
            >
              Copy
            </button>
          </li>
        );
      })}
    </ul>
  );
}
