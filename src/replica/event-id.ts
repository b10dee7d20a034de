/**
 * Formats and parses event ids, by which clients refer to messages: `<position>-<group>-<stream tag>`. These
 * are the message's sequence number, its Raft group, and a random tag that exposes ids from another cluster.
 * The tag changes when data is restored from an older copy, because sequence numbers are then reused.
 */
import { JangadaError } from "../base/errors.js";
import type { Machine } from "../state-machine/machine.js";
import { tagAt } from "../state-machine/records/records.js";

const PATTERN = /^(0|[1-9][0-9]{0,15})-([0-9]{1,5})-([a-z0-9]{4})$/;

export class EventIds {
  readonly #group: number;
  readonly #stream: Pick<Machine, "streamTag" | "formerTags">;
  readonly #suffix: string;
  /**
   * Event ids end in a random tag, which changes when data is restored from a copy. Messages up to this
   * stream position predate the latest change, and keep their old tag. It is -1 if the tag has never changed.
   */
  readonly #formerThrough: number;

  /**
   * Creates the formatter and parser of event ids for the Raft group `group`. `stream` supplies the random
   * tags in which ids end: the current one, and those used before restores. Each must be four characters of
   * [a-z0-9].
   */
  constructor(group: number, stream: Pick<Machine, "streamTag" | "formerTags">) {
    this.#group = group;
    this.#stream = { streamTag: stream.streamTag, formerTags: stream.formerTags };
    this.#suffix = `-${group}-${stream.streamTag}`;
    this.#formerThrough = stream.formerTags.at(-1)?.through ?? -1;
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
   * Event ids end in a random tag, which changes when data is restored from a copy. Returns the stream
   * position of the last existing message with `tag`, or `undefined` if the tag is unknown. For the current
   * tag, that is the newest position, `head`.
   */
  #endOf(tag: string, head: number): number | undefined {
    const { streamTag, formerTags } = this.#stream;
    return tag === streamTag ? head : formerTags.find((former) => former.tag === tag)?.through;
  }
}
