/** Encodes the pages of a watch: its values as in any stream, and the events `reset`, `removed` and `ready`. */
import type { WatchPage } from "../../../services/watches/watch-round.ts";
import { chunkOfParts, type SharedBytes } from "./chunked.ts";
import type { StreamFormat } from "./stream-formats.ts";

type EncodedPage = SharedBytes & { readonly messages: number };

/** The encodings of each page that is still in use. They are shared by all streams that get the page. */
const encodings = new WeakMap<WatchPage, Map<StreamFormat["encoder"], EncodedPage>>();

export function encodedPage(
  page: WatchPage,
  format: StreamFormat,
  eventId: (position: number) => string,
): EncodedPage {
  const known = encodings.get(page) ?? new Map<StreamFormat["encoder"], EncodedPage>();
  const encoded = known.get(format.encoder) ?? encode(page, format, eventId);
  encodings.set(page, known.set(format.encoder, encoded));
  return encoded;
}

function encode(
  { isReset, removed, values, end }: WatchPage,
  format: StreamFormat,
  eventId: (position: number) => string,
): EncodedPage {
  const before = [
    isReset ? format.notice("reset", {}) : "",
    ...removed.map((topic) => format.notice("removed", { topic })),
  ].join("");
  const { bare, messages } = format.retained(values);
  const after =
    end === null
      ? ""
      : format.notice("ready", { id: eventId(end.position), checksum: end.checksum, ...end.reach });
  return { ...chunkOfParts([Buffer.from(before), bare, Buffer.from(after)]), messages };
}
