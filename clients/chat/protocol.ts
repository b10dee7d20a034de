/**
 * The topics and payloads that all chat clients use. `chat/ROOM/said` carries the messages as JSON.
 * `chat/ROOM/here/NAME` has a retained message while that user is in the room, published either by the
 * broker's presence feature or by the client itself.
 */

/**
 * A chat message. Its `id` is unique, so that a receiver can ignore a second delivery of the same message.
 */
export interface ChatMessage {
  readonly id: string;
  readonly from: string;
  readonly text: string;
}

export const saidTopic = (room: string): string => `chat/${room}/said`;
/**
 * Returns the topic that has a retained message while the user is in the room. An empty payload means that
 * the user has left.
 */
export const hereTopic = (room: string, name: string): string => `chat/${room}/here/${name}`;

/**
 * How long a user stays in the room after disconnecting, so that a page reload or a failover does not show as
 * leaving.
 */
export const GRACE_SECONDS = 3;
/** The number of recent messages that each kind of client shows when a user enters a room. */
export const LAST_MESSAGES = { terminal: 20, page: 100 } as const;
/**
 * Matches a payload such as `here 30`, which means "show this user as in the room for 30 seconds". The time
 * limit is for chat clients that cannot use an MQTT will or similar to announce that they have left. At most
 * six digits are allowed, so that the time does not overflow `setTimeout`.
 */
const HERE_FOR = /^here (\d{1,6})$/;

/** Parses a chat message. Returns `null` for any other payload, since any client may publish to the topic. */
export function parseChatMessage(payload: string): ChatMessage | null {
  try {
    const { id, from, text }: Readonly<Record<string, unknown>> = { ...JSON.parse(payload) };
    if (typeof id !== "string" || typeof from !== "string" || typeof text !== "string") return null;
    return { id, from, text };
  } catch {
    return null;
  }
}

const IDS_MAX = 10_000;

/**
 * Detects duplicate chat messages, which result from QoS 1 redelivery and from the overlap of history and
 * live messages.
 */
export class DuplicateFilter {
  readonly #ids = new Set<string>();

  /**
   * Returns false if the message's id is among the last 10,000 ids seen. Otherwise remembers the id and
   * returns true.
   */
  isNew({ id }: ChatMessage): boolean {
    if (this.#ids.has(id)) return false;
    this.#ids.add(id);
    const [oldest] = this.#ids;
    if (this.#ids.size > IDS_MAX && oldest !== undefined) this.#ids.delete(oldest);
    return true;
  }
}

/**
 * Tracks which users are in a chat room, from the retained messages that announce them. An announcement can
 * expire, and the broker does not notify subscribers when it does. This class therefore uses its own timers
 * to remove those users.
 */
export class People {
  readonly #expiries = new Map<string, ReturnType<typeof setTimeout> | undefined>();
  readonly #onChange: (name: string, isHere: boolean) => void;

  constructor(onChange: (name: string, isHere: boolean) => void) {
    this.#onChange = onChange;
  }

  /** The names of the users in the room, sorted alphabetically. */
  get names(): readonly string[] {
    return [...this.#expiries.keys()].sort();
  }

  /**
   * Updates whether the user `name` is in the room, given the payload received on `chat/ROOM/here/NAME`. An
   * empty payload removes the user. Any other payload adds the user, and `here 30` does so for 30 seconds.
   */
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

  /** Removes every user who is not in `names`. */
  keep(names: ReadonlySet<string>): void {
    for (const name of this.names) if (!names.has(name)) this.hear(name, "");
  }

  /** Stops the expiry timers. */
  close(): void {
    for (const expiry of this.#expiries.values()) clearTimeout(expiry);
  }
}
