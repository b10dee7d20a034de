/** A hook for one chat room: its history, live messages and people, and a function to post. */
import { useEffect, useState } from "preact/hooks";
import { HOME, jangada } from "../../dashboard/src/api.js";
import { lookAtLogin } from "../../dashboard/src/use-login.js";
import { messageOf } from "../../dashboard/src/use-polled.js";
import { hereFor, hereTopic, People, type Said, Seen, saidIn, saidTopic } from "../words.js";

const WORDS_MAX = 500;
/** A page has no MQTT will, so its presence expires unless the page renews it. */
const HERE_SECONDS = 90;
const HERE_EVERY_MS = 30_000;

export interface Room {
  readonly words: readonly Said[];
  readonly here: readonly string[];
  /** `null` while the stream is open; else why it is not. */
  readonly trouble: string | null;
  readonly say: (text: string) => Promise<unknown>;
}

/** Subscribes anew when `rights` changes, since a refusal ends a subscription. */
export function useRoom(room: string, name: string, rights: string): Room {
  const [words, setWords] = useState<readonly Said[]>([]);
  const [here, setHere] = useState<readonly string[]>([]);
  const [trouble, setTrouble] = useState<string | null>("connecting");
  useEffect(() => {
    const ending = new AbortController();
    const { signal } = ending;
    const seen = new Seen();
    const people = new People(() => setHere(people.names));
    const onConnection = ({ state }: { readonly state: string }): void =>
      setTrouble(state === "open" ? null : "reconnecting");
    const listen = async (): Promise<void> => {
      // Deleting the topic ends the subscription, but the next message creates the topic again.
      while (!signal.aborted) {
        const options = { from: "earliest", signal, onConnection };
        for await (const message of jangada.subscribe(saidTopic(room), options)) {
          const said = saidIn(message.text());
          if (said !== null && seen.isNew(said)) setWords((before) => [...before, said].slice(-WORDS_MAX));
        }
      }
    };
    const meet = async (): Promise<void> => {
      const start = hereTopic(room, "").length;
      for await (const message of jangada.subscribe(hereTopic(room, "+"), { retained: true, signal })) {
        people.hear(message.topic.slice(start), message.text());
      }
    };
    setWords([]);
    setHere([]);
    for (const following of [listen(), meet()]) {
      following.catch((error: unknown) => {
        setTrouble(messageOf(error));
        lookAtLogin();
      });
    }
    return () => {
      ending.abort();
      people.close();
    };
  }, [room, rights]);
  useEffect(() => stay(room, name), [room, name]);
  const say = (text: string): Promise<unknown> =>
    jangada.publish(saidTopic(room), {
      id: crypto.getRandomValues(new Uint32Array(3)).join("-"),
      from: name,
      text,
    });
  return { words, here, trouble, say };
}

/** Runs before a logout, which may take away the right to publish. If this fails, the presence expires. */
export async function leaveRoom(room: string, name: string): Promise<void> {
  await jangada.publish(hereTopic(room, name), "", { retain: true, timeoutMs: 0 }).catch(() => undefined);
}

/** Announces the user's presence until the returned function is called or the page is closed. */
function stay(room: string, name: string): () => void {
  const topic = hereTopic(room, name);
  const announce = (): void => {
    const options = { retain: true, expiresSeconds: HERE_SECONDS };
    jangada.publish(topic, hereFor(HERE_SECONDS), options).catch(() => undefined);
  };
  // A closing page can only send a beacon.
  const leave = (): void => {
    // In the query too, which gets through every proxy.
    const name = encodeURIComponent(topic);
    navigator.sendBeacon(new URL(`topics/${name}/messages?retain=true&topic=${name}`, HOME));
  };
  announce();
  const timer = setInterval(announce, HERE_EVERY_MS);
  addEventListener("pagehide", leave);
  return () => {
    clearInterval(timer);
    removeEventListener("pagehide", leave);
    leave();
  };
}
