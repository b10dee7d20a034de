/** A Preact hook that provides a chat room's history, live messages and users, and a function to post. */

import { JangadaError, type Presence } from "@jangada/client";
import { useEffect, useState } from "preact/hooks";
import { jangada } from "../../dashboard/src/api.ts";
import { refreshIdentity } from "../../dashboard/src/use-authentication.ts";
import { messageOf } from "../../dashboard/src/use-polled.ts";
import {
  type ChatMessage,
  DuplicateFilter,
  GRACE_SECONDS,
  hereTopic,
  LAST_MESSAGES,
  People,
  parseChatMessage,
  saidTopic,
} from "../protocol.ts";

const MESSAGES_MAX = 500;

export interface Room {
  readonly words: readonly ChatMessage[];
  /** The names of the users in the room. Empty if the current user has no permission to read the list. */
  readonly here: readonly string[];
  /**
   * The text to show while the chat room is not connected, such as "reconnecting" or an error message. It is
   * `null` while the room is connected.
   */
  readonly trouble: string | null;
  readonly say: (text: string) => Promise<unknown>;
}

/**
 * Subscribes to a chat room and returns its current state. Resubscribes when `permissions` changes, because a
 * permission error closes a subscription permanently.
 */
export function useRoom(room: string, name: string, permissions: string): Room {
  const [words, setWords] = useState<readonly ChatMessage[]>([]);
  const [here, setHere] = useState<readonly string[]>([]);
  const [trouble, setTrouble] = useState<string | null>("connecting");
  useEffect(() => {
    const ending = new AbortController();
    const { signal } = ending;
    const seen = new DuplicateFilter();
    const people = new People(() => setHere(people.names));
    const onConnection = ({ state }: { readonly state: string }): void =>
      setTrouble(state === "open" ? null : "reconnecting");
    const listen = async (): Promise<void> => {
      // Subscribe to the chat room's topic again whenever the subscription ends. It ends if someone deletes
      // the topic, but the room lives on, because the next chat message recreates the topic.
      while (!signal.aborted) {
        // A chat goes on without the messages that retention removed while the page was away.
        const options = { last: LAST_MESSAGES.page, signal, onConnection, onGap: () => undefined };
        for await (const message of jangada.subscribe(saidTopic(room), options)) {
          const said = parseChatMessage(message.text());
          if (said !== null && seen.isNew(said)) setWords((before) => [...before, said].slice(-MESSAGES_MAX));
        }
      }
    };
    setWords([]);
    setHere([]);
    for (const following of [listen(), trackPresence(room, name, people, signal)]) {
      following.catch((error: unknown) => {
        setTrouble(messageOf(error));
        refreshIdentity();
      });
    }
    return () => {
      ending.abort();
      people.close();
    };
  }, [room, name, permissions]);
  const say = (text: string): Promise<unknown> =>
    jangada.publish(saidTopic(room), {
      id: crypto.getRandomValues(new Uint32Array(3)).join("-"),
      from: name,
      text,
    });
  return { words, here, trouble, say };
}

/**
 * Keeps `people` up to date and announces the user's own presence. Without write permission, it only reads
 * the presence list. Without read permission, it leaves the list empty.
 */
async function trackPresence(room: string, name: string, people: People, signal: AbortSignal): Promise<void> {
  const nameOf = ({ topic }: Presence): string => topic.slice(hereTopic(room, "").length);
  for (const own of [{ presence: hereTopic(room, name), grace: GRACE_SECONDS }, {}]) {
    try {
      const heard = new WeakSet<Presence>();
      for await (const list of jangada.presences(hereTopic(room, "+"), { ...own, signal })) {
        people.keep(new Set(list.map(nameOf)));
        for (const one of list) {
          // Handle each user's presence announcement only once, although every update repeats the whole list.
          // An announcement such as `here 30` shows the user as online for 30 seconds, and handling it again
          // would restart that countdown.
          if (!heard.has(one)) people.hear(nameOf(one), one.info || "here");
          heard.add(one);
        }
      }
      return;
    } catch (failure) {
      if (!(failure instanceof JangadaError)) throw failure;
    }
  }
  people.keep(new Set());
}
