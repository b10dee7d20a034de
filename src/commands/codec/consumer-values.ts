/**
 * The bytes of the values that the commands about consumers and their records share.
 *
 *     settings   count filter... user isOrdered maxOpen ackWaitMs maxAttempts count backoffMs... destination
 *     job        position topicId lane bytes
 */
import type { ConsumerSettings, JobSource } from "../command.js";
import type { ByteReader } from "./byte-reader.js";
import type { ByteWriter } from "./byte-writer.js";

export function writeSettings(writer: ByteWriter, settings: ConsumerSettings): void {
  writer.texts(settings.filters);
  writer.text(settings.user);
  writer.byte(Number(settings.order === "topic"));
  writer.varint(settings.maxOpen);
  writer.varint(settings.ackWaitMs);
  writer.varint(settings.maxAttempts);
  writer.varint(settings.backoffMs.length);
  for (const ms of settings.backoffMs) writer.varint(ms);
  writer.text(settings.destination);
}

export function readSettings(reader: ByteReader): ConsumerSettings {
  return {
    filters: reader.texts(),
    user: reader.text(),
    order: readFlag(reader) ? "topic" : "none",
    maxOpen: reader.varint(),
    ackWaitMs: reader.varint(),
    maxAttempts: reader.varint(),
    backoffMs: reader.list(() => reader.varint()),
    destination: reader.text(),
  };
}

export function writeJobSource(writer: ByteWriter, { position, topicId, lane, bytes }: JobSource): void {
  writer.varint(position);
  writer.varint(topicId);
  writer.varint(lane);
  writer.varint(bytes);
}

export function readJobSource(reader: ByteReader): JobSource {
  return {
    position: reader.varint(),
    topicId: reader.varint(),
    lane: reader.varint(),
    bytes: reader.varint(),
  };
}

export function readFlag(reader: ByteReader): boolean {
  return reader.oneOf([false, true]);
}
