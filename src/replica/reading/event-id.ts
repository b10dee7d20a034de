/**
 * Formats and parses event ids, by which clients refer to messages. In `17-0-k3x9`, 17 is the message's
 * sequence number, 0 is its Raft group, and `k3x9` is the cluster's random tag.
 *
 * The tag lets a node recognize and reject an id from another cluster. It changes when data is restored from
 * an older copy, or a crash may have lost unsynced messages. Sequence numbers are then used again, and the
 * new tag keeps the ids unique.
 */
import { JangadaError } from "../../base/errors.ts";
import type { Machine } from "../../state-machine/machine.ts";
import { tagAt } from "../../state-machine/records/records.ts";

const PATTERN = /^(0|[1-9][0-9]{0,15})-([0-9]{1,5})-([a-z0-9]{4})$/;

export class EventIds {
  readonly #group: number;
  readonly #stream: Pick<Machine, "streamTag" | "formerTags">;
  readonly #suffix: string;
  /**
   * The stream position of the last message from before the latest restore, or -1 if the data was never
   * restored from a copy. Event ids end in a random tag that changes at each restore, and messages up to here
   * keep their old tag.
   */
  readonly #formerThrough: number;

  /**
   * Creates the formatter and parser of event ids, such as `17-0-k3x9`, for the Raft group `group`. The last
   * part of an id is a random tag of four characters from [a-z0-9], which changes when a backup is restored.
   * `stream` supplies the current tag and the earlier ones.
   */
  constructor(group: number, stream: Pick<Machine, "streamTag" | "formerTags">) {
    this.#group = group;
    this.#stream = { streamTag: stream.streamTag, formerTags: stream.formerTags };
    this.#suffix = `-${group}-${stream.streamTag}`;
    this.#formerThrough = stream.formerTags.at(-1)?.through ?? -1;
  }

  /** The tag that new messages had when this object was created. */
  get streamTag(): string {
    return this.#stream.streamTag;
  }

  /**
   * Returns the client-visible id of the message at `position`, as printable ASCII without spaces. A message
   * keeps its id after a restore, although newer messages get a different suffix.
   */
  format(position: number): string {
    if (position > this.#formerThrough) return position + this.#suffix;
    return `${position}-${this.#group}-${tagAt(this.#stream, position)}`;
  }

  /**
   * Converts an event id, by which clients identify a message, to that message's position in the broker's
   * message stream. `head` is the position of the newest message. Throws `invalid_cursor` if the id is
   * malformed, comes from another cluster or refers to a position that has not been reached yet.
   *
   * If the cluster was restored from a backup that is older than the message, returns the last position in
   * that backup instead.
   */
  parse(eventId: string, head: number): number {
    const [, digits = "", group = "", tag = ""] = PATTERN.exec(eventId) ?? [];
    if (digits === "") throw new JangadaError("invalid_cursor", "the event id is malformed");
    const position = Number(digits);
    const end = group === String(this.#group) ? this.#endOf(tag, head) : undefined;
    if (end === undefined) {
      throw new JangadaError("invalid_cursor", "the event id belongs to another stream");
    }
    if (!Number.isSafeInteger(position) || (position > end && tag === this.#stream.streamTag)) {
      throw new JangadaError("invalid_cursor", "the event id is in the future of this stream");
    }
    return Math.min(position, end);
  }

  /**
   * Returns the stream position of the last message whose event id ends in `tag`, or `undefined` for an
   * unknown tag. The cluster picks a new tag whenever it is restored from a copy. So an old tag ends where
   * that copy ended, and the current tag ends at the newest message, `head`.
   */
  #endOf(tag: string, head: number): number | undefined {
    const { streamTag, formerTags } = this.#stream;
    return tag === streamTag ? head : formerTags.find((former) => former.tag === tag)?.through;
  }
}
