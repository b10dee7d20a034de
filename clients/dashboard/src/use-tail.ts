/** A hook that follows a topic or filter: the newest messages, in the order in which they came, shown a few times a second at most. */
import { type ConnectionState, type Gap, JangadaError, type TopicMessage } from "@jangada/client";
import { useEffect, useState } from "preact/hooks";
import { jangada } from "./api.js";
import { lookAtLogin } from "./use-login.js";
import { messageOf } from "./use-polled.js";

const LINES_MAX = 200;
const SHOW_EVERY_MS = 150;

/** A message, or a gap between two messages. */
export type TailLine =
  | { readonly key: string; readonly message: TopicMessage }
  | { readonly key: string; readonly gap: Gap };

export interface Tail {
  /** Newest first. */
  readonly lines: readonly TailLine[];
  /** Messages received in total. */
  readonly count: number;
  readonly connection: ConnectionState["state"] | "connecting";
  readonly failure: string | null;
}

const EMPTY: Tail = { lines: [], count: 0, connection: "connecting", failure: null };

/** While `isPaused` the lines are frozen; messages that arrive meanwhile appear afterwards. */
export function useTail(topic: string, from: string, isPaused: boolean): Tail {
  const [tail, setTail] = useState(EMPTY);
  const [shown, setShown] = useState(EMPTY);
  useEffect(() => {
    const ending = new AbortController();
    let next = EMPTY;
    let timer: ReturnType<typeof setTimeout> | undefined;
    const change = (part: Partial<Tail>): void => {
      if (ending.signal.aborted) return;
      next = { ...next, ...part };
      timer ??= setTimeout(() => {
        timer = undefined;
        setTail(next);
      }, SHOW_EVERY_MS);
    };
    const add = (line: TailLine, count: number): void =>
      change({ lines: [line, ...next.lines.slice(0, LINES_MAX - 1)], count: next.count + count });
    const options = {
      signal: ending.signal,
      ...(from === "" ? {} : from === "retained" ? { retained: true } : { from }),
      onGap: (gap: Gap) => add({ key: `gap ${gap.after}`, gap }, 0),
      onConnection: (now: ConnectionState) =>
        change({
          connection: now.state,
          failure: now.state === "lost" && now.code === "quota_exceeded" ? `waiting: ${now.reason}` : null,
        }),
    };
    const follow = async (): Promise<void> => {
      for await (const message of jangada.subscribe(topic, options))
        add({ key: String(next.count), message }, 1);
      change({ failure: "the topic was deleted" });
    };
    setTail(EMPTY);
    follow().catch((error: unknown) => {
      change({ failure: failureOf(error) });
      lookAtLogin();
    });
    return () => {
      ending.abort();
      clearTimeout(timer);
    };
  }, [topic, from]);
  useEffect(() => {
    if (!isPaused) setShown(tail);
  }, [tail, isPaused]);
  return shown;
}

function failureOf(error: unknown): string {
  return error instanceof JangadaError ? `${messageOf(error)} (${error.code})` : messageOf(error);
}
