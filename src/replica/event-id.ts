/**
 * Event ids are the public form of a stream position: `<position>-<group>-<stream tag>`. The random tag makes
 * ids from another stream detectable. It changes when a stream resumes from an older copy, because positions
 * are then reused.
 */
import { JangadaError } from "../base/errors.js";
import type { Machine } from "../state-machine/machine.js";
import { tagAt } from "../state-machine/records/records.js";

const PATTERN = /^(0|[1-9][0-9]{0,15})-([0-9]{1,5})-([a-z0-9]{4})$/;

export class EventIds {
  readonly #group: number;
  readonly #stream: Pick<Machine, "streamTag" | "formerTags">;
  readonly #suffix: string;
  /** The last position published under a previous stream tag, or -1 if the tag has never changed. */
  readonly #formerThrough: number;

  /** Creates the event id formatter and parser for a stream. Its tags must be four characters of [a-z0-9]. */
  constructor(group: number, stream: Pick<Machine, "streamTag" | "formerTags">) {
    this.#group = group;
    this.#stream = { streamTag: stream.streamTag, formerTags: stream.formerTags };
    this.#suffix = `-${group}-${stream.streamTag}`;
    this.#formerThrough = stream.formerTags.at(-1)?.through ?? -1;
  }

  /**
   * Returns the event id of a position, as printable ASCII without spaces. The id uses the stream tag that
   * was current when the message was published.
   */
  format(position: number): string {
    if (position > this.#formerThrough) return position + this.#suffix;
    return `${position}-${this.#group}-${tagAt(this.#stream, position)}`;
  }

  /**
   * Returns the position of an event id. Throws `invalid_cursor` if the id is malformed, belongs to another
   * stream or is above `head`. An id with a previous stream tag is clamped to the last position of the copy
   * from which the stream resumed.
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
   * Returns the highest valid position for event ids with this stream tag, or `undefined` if the tag is
   * unknown.
   */
  #endOf(tag: string, head: number): number | undefined {
    const { streamTag, formerTags } = this.#stream;
    return tag === streamTag ? head : formerTags.find((former) => former.tag === tag)?.through;
  }
}
