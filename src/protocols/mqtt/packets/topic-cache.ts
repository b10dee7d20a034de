/**
 * A cache of validated topic names, keyed by their bytes and shared by all connections of an MQTT server.
 * Publishers repeat the same few topics, so this avoids validating and decoding them each time.
 */
import { isUtf8 } from "node:buffer";
import { isPrintable, isTopicName } from "../../../base/topic-names/topic-name.ts";
import { byteAt } from "./protocol.ts";
import { PacketRefused } from "./refusal.ts";

/**
 * The number of cache slots, which must be a power of two. Topics that hash to the same slot evict each
 * other.
 */
const SLOTS = 4_096;

export class TopicCache {
  /**
   * The cached topic names. Only ASCII names produce cache hits, because a lookup compares characters
   * directly with bytes.
   */
  readonly #slots = new Array<string>(SLOTS).fill("");

  /**
   * Returns the topic name in `bytes[start, end)`, or `null` if it is well-formed but cannot be published to
   * (too long, too deep, or under `$`). `likely` is a valid name to compare first, such as the client's
   * previous topic. It helps when there are too many topics to cache.
   *
   * Throws `PacketRefused` for a name that is not UTF-8 (MQTT-1.5.3-1), is empty (MQTT-4.7.3-1), or has a
   * control character (1.5.3) or a wildcard (MQTT-3.3.2-2).
   */
  read(bytes: Buffer, start: number, end: number, likely = ""): string | null {
    if (isSame(likely, bytes, start, end)) return likely;
    let hash = end - start;
    for (let i = start; i < end; i += 1) hash = (Math.imul(hash, 31) + byteAt(bytes, i)) | 0;
    const slot = (hash ^ (hash >>> 15)) & (SLOTS - 1);
    const cached = this.#slots[slot] ?? "";
    if (isSame(cached, bytes, start, end)) return cached;
    const name = decodeTopic(bytes.subarray(start, end));
    if (!isTopicName(name)) return null;
    this.#slots[slot] = name;
    return name;
  }
}

function isSame(known: string, bytes: Buffer, start: number, end: number): boolean {
  if (known.length !== end - start || known === "") return false;
  for (let i = 0; i < known.length; i += 1) {
    const unit = known.charCodeAt(i);
    if (unit >= 0x80 || unit !== bytes[start + i]) return false;
  }
  return true;
}

function decodeTopic(bytes: Buffer): string {
  if (bytes.length === 0) throw new PacketRefused("malformed_packet", "PUBLISH without a topic name");
  if (!isUtf8(bytes)) throw new PacketRefused("malformed_packet", "topic name that is not UTF-8");
  const name = bytes.toString("utf8");
  if (!isPrintable(name)) throw new PacketRefused("malformed_packet", "topic name with a control character");
  if (name.includes("+") || name.includes("#")) {
    throw new PacketRefused("malformed_packet", "PUBLISH to a topic name with a wildcard");
  }
  return name;
}
