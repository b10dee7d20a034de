/**
 * Extracts fields from the payloads of one topic, several times as fast as `FieldScanner` and with the same
 * results.
 *
 * A device sends the same keys in the same order each time, and only its numbers and strings change. So
 * `FieldScanner` reads one payload, and the next ones are merely compared with that one's layout.
 */
import { FieldValue } from "../../base/fields/field-value.ts";
import { FieldScanner } from "../../base/fields/scanner.ts";
import type { FieldPath } from "../../base/fields/syntax.ts";
import { afterKey, afterString, BACKSLASH, NOWHERE, QUOTE } from "../../base/fields/tokens.ts";

/** The values of the requested fields, in the order of their paths. */
export type FieldValues = readonly (FieldValue | undefined)[];

/** How many layouts are remembered, for a topic with several kinds of payload. */
const LAYOUTS_MAX = 4;
/** After the first few, only one of this many payloads without a known layout is used to learn one. */
const MISSES_PER_LAYOUT = 32;
const PAYLOAD_BYTES_MAX = 8 * 1024;
const SPACE = 0x20;

export class LayoutScanner {
  readonly #paths: readonly FieldPath[];
  readonly #scanner: FieldScanner;
  readonly #onRepeat: ((paths: readonly FieldPath[]) => void) | undefined;
  /** A selector such as `[n=temp]` depends on the values in a payload, so its layout is not enough. */
  readonly #hasSelector: boolean;
  readonly #layouts: Layout[] = [];
  readonly #values: (FieldValue | undefined)[];
  #misses = 0;
  /** The bytes that were scanned last, and a view of their whole buffer. Many payloads share one buffer. */
  #bytes: Uint8Array | null = null;
  #byteOffset = 0;
  #view: DataView = new DataView(new ArrayBuffer(0));

  /** `onRepeat` is that of `FieldScanner.scan`. It is reliable only if a path has a selector. */
  constructor(paths: readonly FieldPath[], onRepeat?: (paths: readonly FieldPath[]) => void) {
    this.#paths = paths;
    this.#scanner = new FieldScanner(paths);
    this.#onRepeat = onRepeat;
    this.#hasSelector = paths.some((path) => path.some((step) => typeof step !== "string"));
    this.#values = paths.map(() => undefined);
  }

  /** Returns the fields of the payload from `start` up to `end`. The next call may overwrite the result. */
  scan(bytes: Uint8Array, start: number, end: number): FieldValues {
    const isShort = end - start <= PAYLOAD_BYTES_MAX;
    if (isShort && this.#extract(bytes, start, end)) return this.#values;
    const payload = new Uint8Array(bytes.buffer, bytes.byteOffset + start, end - start);
    const values = this.#paths.map(this.#scanner.scan(payload, this.#onRepeat));
    this.#misses += 1;
    const isDue = this.#misses <= LAYOUTS_MAX || this.#misses % MISSES_PER_LAYOUT === 0;
    const layout = isDue && isShort && !this.#hasSelector ? Layout.of(payload, values) : null;
    if (layout !== null && this.#layouts.unshift(layout) > LAYOUTS_MAX) this.#layouts.pop();
    return values;
  }

  /** Fills `#values` and returns true, if the payload has a known layout. */
  #extract(bytes: Uint8Array, start: number, end: number): boolean {
    if (bytes !== this.#bytes) {
      this.#bytes = bytes;
      this.#byteOffset = bytes.byteOffset;
      if (bytes.buffer !== this.#view.buffer) this.#view = new DataView(bytes.buffer);
    }
    const byteOffset = this.#byteOffset;
    for (const layout of this.#layouts) {
      // `| 0` tells V8 that the offsets are integers, which makes the comparison several times as fast.
      if (!layout.matches(this.#view, (byteOffset + start) | 0, (byteOffset + end) | 0)) continue;
      layout.extract(bytes, byteOffset, this.#values);
      return true;
    }
    return false;
  }
}

/** Bytes that all payloads of a layout have, and the kind of value that follows them. */
interface Section {
  readonly start: number;
  readonly end: number;
  readonly value: "number" | "string" | "none";
}

/** A place in a payload, as the distance from the start of a section. */
interface Place {
  readonly section: number;
  readonly offset: number;
}

/**
 * A payload whose numbers and string values may be replaced by others. The replacements contain no byte that
 * `FieldScanner` takes for punctuation, so it would find each field in the same place.
 */
class Layout {
  readonly #sample: DataView;
  readonly #sections: readonly Section[];
  readonly #fields: readonly ({ readonly start: Place; readonly end: Place } | undefined)[];
  /** Where each section starts in the payload that was matched last. */
  readonly #starts: Int32Array;

  private constructor(sample: Uint8Array, sections: readonly Section[], values: FieldValues) {
    const placeOf = (at: number): Place => {
      const section = sections.findLastIndex(({ start }) => start <= at);
      return { section, offset: at - (sections[section]?.start ?? 0) };
    };
    this.#sample = new DataView(sample.slice().buffer);
    this.#sections = sections;
    this.#fields = values.map((value) => value && { start: placeOf(value.start), end: placeOf(value.end) });
    this.#starts = new Int32Array(sections.length);
  }

  /** Returns the layout of a payload with these field `values`, or `null` if one is empty or cut off. */
  static of(payload: Uint8Array, values: FieldValues): Layout | null {
    if (values.some((value) => value && (value.start >= value.end || value.end > payload.length)))
      return null;
    const view = new DataView(payload.buffer, payload.byteOffset, payload.length);
    const sections: Section[] = [];
    let start = 0;
    for (let at = 0; at < payload.length;) {
      const isString = payload[at] === QUOTE;
      const from = isString ? at + 1 : at;
      const end = (isString ? afterPlainText : afterDigits)(view, from, payload.length);
      // Keys and strings with escapes count as fixed bytes.
      const isValue = isString ? payload[end] === QUOTE && afterKey(payload, at) === NOWHERE : end > at;
      if (isValue) {
        sections.push({ start, end: from, value: isString ? "string" : "number" });
        start = end;
      }
      at = isString ? afterString(payload, at) : Math.max(end, at + 1);
    }
    sections.push({ start, end: payload.length, value: "none" });
    return new Layout(payload, sections, values);
  }

  /** Returns whether the payload from `start` up to `end` has this layout. */
  matches(view: DataView, start: number, end: number): boolean {
    const sample = this.#sample;
    const sections = this.#sections;
    const starts = this.#starts;
    let at = start;
    for (let nth = 0; nth < sections.length; nth += 1) {
      const { start: from, end: to, value } = sections[nth] as Section;
      starts[nth] = at;
      if (at + to - from > end) return false;
      let own = from;
      for (; own + 4 <= to; own += 4, at += 4)
        if (view.getInt32(at, true) !== sample.getInt32(own, true)) return false;
      for (; own < to; own += 1, at += 1) if (view.getUint8(at) !== sample.getUint8(own)) return false;
      if (value === "string") at = afterPlainText(view, at, end);
      else if (value === "number") {
        const after = afterDigits(view, at, end);
        if (after === at) return false;
        at = after;
      }
    }
    return at === end;
  }

  /** Puts the fields of the payload that has just matched into `values`. `bytes` starts at `byteOffset` of its view. */
  extract(bytes: Uint8Array, byteOffset: number, values: (FieldValue | undefined)[]): void {
    for (let nth = 0; nth < values.length; nth += 1) {
      const field = this.#fields[nth];
      values[nth] =
        field && new FieldValue(bytes, this.#at(field.start) - byteOffset, this.#at(field.end) - byteOffset);
    }
  }

  #at({ section, offset }: Place): number {
    return (this.#starts[section] ?? 0) + offset;
  }
}

/** Skips digits, minus signs and decimal points, which with the harmless slash are one range of codes. */
function afterDigits(view: DataView, start: number, end: number): number {
  let at = start;
  for (; at < end; at += 1) {
    const byte = view.getUint8(at);
    if (byte < 0x2d || byte > 0x39) break;
  }
  return at;
}

/** Skips the characters of a string up to its closing quote, an escape or a control character. */
function afterPlainText(view: DataView, start: number, end: number): number {
  let at = start;
  for (; at < end; at += 1) {
    const byte = view.getUint8(at);
    if (byte < SPACE || byte === QUOTE || byte === BACKSLASH) break;
  }
  return at;
}
