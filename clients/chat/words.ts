/**
 * The chat's format for all clients: `chat/ROOM/said` carries the messages as JSON, and `chat/ROOM/here/NAME`
 * is retained while that user is in the room, as a presence or by the client itself.
 */

/** A chat message. `id` identifies duplicates. */
export interface Said {
  readonly id: string;
  readonly from: string;
  readonly text: string;
}

export const saidTopic = (room: string): string => `chat/${room}/said`;
/** Retained while the user is in the room; an empty payload means that the user has left. */
export const hereTopic = (room: string, name: string): string => `chat/${room}/here/${name}`;

/** Covers a reload or a change of node, so that neither shows as leaving. */
export const GRACE_SECONDS = 3;
/** How many messages are shown on entering. */
export const LAST_MESSAGES = { terminal: 20, page: 100 } as const;
/** From a client with neither a presence nor a will: it lasts so many seconds, with as many digits as a timer can hold. */
const HERE_FOR = /^here (\d{1,6})$/;

/** `null` for a payload that is not a chat message: any client may publish to the topic. */
export function saidIn(payload: string): Said | null {
  try {
    const { id, from, text }: Readonly<Record<string, unknown>> = { ...JSON.parse(payload) };
    if (typeof id !== "string" || typeof from !== "string" || typeof text !== "string") return null;
    return { id, from, text };
  } catch {
    return null;
  }
}

const IDS_MAX = 10_000;

/** Detects duplicates, which come from QoS 1 and from the overlap with history. */
export class Seen {
  readonly #ids = new Set<string>();

  /** Records the id, and returns whether it was not among the last 10,000. */
  isNew({ id }: Said): boolean {
    if (this.#ids.has(id)) return false;
    this.#ids.add(id);
    const [oldest] = this.#ids;
    if (this.#ids.size > IDS_MAX && oldest !== undefined) this.#ids.delete(oldest);
    return true;
  }
}

/** The users in a room. A node does not announce that a retained message expired, so timers here do. */
export class People {
  readonly #expiries = new Map<string, ReturnType<typeof setTimeout> | undefined>();
  readonly #onChange: (name: string, isHere: boolean) => void;

  constructor(onChange: (name: string, isHere: boolean) => void) {
    this.#onChange = onChange;
  }

  /** Sorted alphabetically. */
  get names(): readonly string[] {
    return [...this.#expiries.keys()].sort();
  }

  /** Applies a payload from a user's `hereTopic`. */
  hear(name: string, payload: string): void {
    const isKnown = this.#expiries.has(name);
    clearTimeout(this.#expiries.get(name));
    if (payload === "") {
      this.#expiries.delete(name);
    } else {
      const seconds = HERE_FOR.exec(payload)?.[1];
      const expire = (): void => this.hear(name, "");
      this.#expiries.set(
        name,
        seconds === undefined ? undefined : setTimeout(expire, Number(seconds) * 1_000),
      );
    }
    if (isKnown !== this.#expiries.has(name)) this.#onChange(name, !isKnown);
  }

  /** Removes all but these. */
  keep(names: ReadonlySet<string>): void {
    for (const name of this.names) if (!names.has(name)) this.hear(name, "");
  }

  /** Stops the expiry timers. */
  close(): void {
    for (const expiry of this.#expiries.values()) clearTimeout(expiry);
  }
}
