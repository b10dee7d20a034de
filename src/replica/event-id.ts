/**
 * Event ids, the public form of a position: `<position>-<group>-<stream tag>`. The random tag exposes ids of another
 * stream. It is renewed when a stream continues from an older copy, because positions are then reused.
 */
import { JangadaError } from "../base/errors.js";
import type { Machine } from "../state-machine/machine.js";
import { tagAt } from "../state-machine/records/records.js";

const PATTERN = /^(0|[1-9][0-9]{0,15})-([0-9]{1,5})-([a-z0-9]{4})$/;

export class EventIds {
  readonly #group: number;
  readonly #stream: Pick<Machine, "streamTag" | "formerTags">;
  readonly #suffix: string;
  /** The last position under a former tag; -1 without one. */
  readonly #formerThrough: number;

  /** A tag is four characters of [a-z0-9]. */
  constructor(group: number, stream: Pick<Machine, "streamTag" | "formerTags">) {
    this.#group = group;
    this.#stream = { streamTag: stream.streamTag, formerTags: stream.formerTags };
    this.#suffix = `-${group}-${stream.streamTag}`;
    this.#formerThrough = stream.formerTags.at(-1)?.through ?? -1;
  }

  /** Printable ASCII, no spaces. A message keeps the tag under which it was published. */
  format(position: number): string {
    if (position > this.#formerThrough) return position + this.#suffix;
    return `${position}-${this.#group}-${tagAt(this.#stream, position)}`;
  }

  /**
   * Throws `invalid_cursor` for an id that is malformed, of another stream or above `head`. An id with a former tag is
   * clamped to the end of the copy from which the stream continued.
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

  /** The newest position that ids with this tag lead to. */
  #endOf(tag: string, head: number): number | undefined {
    const { streamTag, formerTags } = this.#stream;
    return tag === streamTag ? head : formerTags.find((former) => former.tag === tag)?.through;
  }
}
