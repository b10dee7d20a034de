/**
 * The three formats of a stream: raw events of one topic, records as events, records as lines. One object each per edge: its
 * encoder is the key under which a batch's bytes are shared by all subscribers of that format.
 */
import type { Broker } from "../../broker.js";
import { limits } from "../../limits.js";
import type { StoredMessage } from "../../state-machine/effects.js";
import type { BatchEncoder } from "../../topics/subscriber.js";
import { ByteWriter } from "./byte-writer.js";
import { chunkOfWritten, type SharedBytes } from "./chunked.js";
import { envelopeJson } from "./envelope.js";
import {
  COMMENT,
  deletedEvent,
  gapEvent,
  heartbeat,
  idOnly,
  positionEvent,
  retryField,
  writePayload,
  writeRecord,
} from "./event-stream.js";
import { BLANK_LINE, deletedLine, gapLine } from "./ndjson.js";

export const EVENT_STREAM_TYPE = "text/event-stream";
export const NDJSON_TYPE = "application/x-ndjson";

/** A batch as bytes, with how many messages are in them (expired ones are left out). */
export interface EncodedBatch extends SharedBytes {
  readonly messages: number;
  /** The earliest expiry among the messages, if any has one. */
  readonly staleAtMs: number | undefined;
}

export interface StreamFormat {
  readonly mediaType: string;
  readonly encoder: BatchEncoder<EncodedBatch>;
  /** Shows proxies that the stream lives; the reader has everything up to `id`. */
  heartbeat(id: string): string;
  /** The first bytes. */
  readonly opening: string;
  /** Tells the reader that it has everything up to `id`, so that it resumes there. */
  place(id: string): string;
  /** Retained messages, before the stream. As events they carry no id: the reader's last id must not go back to theirs. */
  retained(messages: readonly StoredMessage[]): EncodedBatch;
  /** `movesOn`: nothing is left between the two ids (a stream of one topic). */
  gap(after: string, resumedAt: string, movesOn: boolean): string;
  deleted(topic: string): string;
}

/** The formats of events. */
export interface EventFormats {
  /** The payload as `data:`. */
  readonly raw: StreamFormat;
  /** The envelope as `data:`. */
  readonly records: StreamFormat;
}

export interface StreamFormats extends EventFormats {
  /** The same encoders, with `positionEvent` in place of `idOnly`. */
  readonly forEventSource: EventFormats;
  /** The envelope as a line. */
  readonly lines: StreamFormat;
}

type WriteOne = (writer: ByteWriter, message: StoredMessage, id: string, setsId: boolean) => void;

const sseFrame = {
  mediaType: EVENT_STREAM_TYPE,
  heartbeat,
  opening: `${retryField(limits.sseRetryMs)}${COMMENT}`,
  place: idOnly,
  gap: gapEvent,
  deleted: deletedEvent,
};

/** Only these frames differ; the bytes of messages stay shared with other clients. */
const eventSourceFrame = {
  place: positionEvent,
  heartbeat: (id: string) => heartbeat(id, positionEvent),
};

const lineFrame = {
  mediaType: NDJSON_TYPE,
  heartbeat: () => BLANK_LINE,
  opening: BLANK_LINE,
  place: () => "",
  gap: gapLine,
  deleted: deletedLine,
};

/** The formats of one edge; ids and the time come from its broker. */
export function createStreamFormats(broker: Pick<Broker, "eventId" | "nowMs">): StreamFormats {
  const writer = new ByteWriter();
  const encode = (messages: readonly StoredMessage[], write: WriteOne, setsId: boolean): EncodedBatch => {
    const nowMs = broker.nowMs();
    let written = 0;
    let staleAtMs: number | undefined;
    writer.reset();
    for (const message of messages) {
      const { expiresAtMs } = message;
      if (expiresAtMs !== 0) {
        if (expiresAtMs <= nowMs) continue;
        staleAtMs = Math.min(expiresAtMs, staleAtMs ?? expiresAtMs);
      }
      write(writer, message, broker.eventId(message.position), setsId);
      written += 1;
    }
    const { framed, bare } = chunkOfWritten(writer);
    return { framed, bare, messages: written, staleAtMs };
  };
  const isStale = ({ staleAtMs }: EncodedBatch): boolean =>
    staleAtMs !== undefined && staleAtMs <= broker.nowMs();
  const format = (frame: typeof sseFrame | typeof lineFrame, write: WriteOne): StreamFormat => ({
    ...frame,
    encoder: { encode: (messages) => encode(messages, write, true), isStale },
    retained: (messages) => encode(messages, write, false),
  });
  const raw = format(sseFrame, (out, message, id, setsId) =>
    writePayload(out, setsId ? id : null, message.payload),
  );
  const records = format(sseFrame, (out, message, id, setsId) =>
    writeRecord(out, setsId ? id : null, envelopeJson(message, id)),
  );
  return {
    raw,
    records,
    forEventSource: { raw: { ...raw, ...eventSourceFrame }, records: { ...records, ...eventSourceFrame } },
    lines: format(lineFrame, (out, message, id) => {
      out.utf8(envelopeJson(message, id));
      out.byte(10);
    }),
  };
}
