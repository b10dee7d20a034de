/** A React hook that returns the newest messages of a topic or filter, and the connection state. */
import { Jangada, type TopicMessage } from "@jangada/client";
import { useEffect, useState } from "react";

const jangada = new Jangada();

export interface LiveTopic {
  readonly messages: readonly TopicMessage[];
  readonly isOpen: boolean;
  readonly failure: unknown;
}

export function useTopic(
  filter: string,
  { from = "earliest", keep = 100, publisher = false } = {},
): LiveTopic {
  const [live, setLive] = useState<LiveTopic>({ messages: [], isOpen: false, failure: null });
  useEffect(() => {
    const ending = new AbortController();
    const change = (part: (live: LiveTopic) => Partial<LiveTopic>): void =>
      setLive((before) => (ending.signal.aborted ? before : { ...before, ...part(before) }));
    const follow = async (): Promise<void> => {
      const onConnection = ({ state }: { state: string }): void =>
        change(() => ({ isOpen: state === "open" }));
      const options = { from, publisher, signal: ending.signal, onConnection };
      for await (const message of jangada.subscribe(filter, options)) {
        change(({ messages }) => ({ messages: [...messages, message].slice(-keep) }));
      }
      // The subscription has ended without an error. Unless this hook aborted it, that means its topic was
      // deleted.
      change(() => ({ isOpen: false, failure: new Error("the topic was deleted") }));
    };
    change(() => ({ messages: [], isOpen: false, failure: null }));
    follow().catch((failure: unknown) => change(() => ({ failure })));
    return () => ending.abort();
  }, [filter, from, keep, publisher]);
  return live;
}
