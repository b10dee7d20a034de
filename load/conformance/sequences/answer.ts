/**
 * Compares a broker's packet with an expected one, and ignores the differences that the MQTT specification leaves to
 * the server.
 */
export const CONNACK = 2;
export const PUBLISH = 3;
const PUBACK = 4;
const PUBREC = 5;
const PUBREL = 6;
const PUBCOMP = 7;
const SUBACK = 9;
const UNSUBACK = 11;
export const DISCONNECT = 14;

/** A received packet: its first byte and its body, without the Remaining Length. */
export interface Answer {
  readonly first: number;
  readonly body: Buffer;
}

/** The parts of a packet that are compared. */
interface Parts {
  readonly packetId: number;
  /** Everything that must match, apart from the packet identifier. */
  readonly text: string;
}

const ASSIGNED_CLIENT_ID = 0x12;
const USER_PROPERTY = 0x26;
/** The size in bytes of each property. -2 means a length-prefixed string, -4 a pair of such strings, and 0 a variable byte integer. */
const PROPERTY_BYTES: ReadonlyMap<number, number> = new Map([
  ...[0x01, 0x17, 0x19, 0x24, 0x25, 0x28, 0x29, 0x2a].map((id) => [id, 1] as const),
  ...[0x13, 0x21, 0x22, 0x23].map((id) => [id, 2] as const),
  ...[0x02, 0x11, 0x18, 0x27].map((id) => [id, 4] as const),
  ...[0x03, 0x08, 0x09, 0x12, 0x15, 0x16, 0x1a, 0x1c, 0x1f].map((id) => [id, -2] as const),
  [0x0b, 0],
  [USER_PROPERTY, -4],
]);

function variable(body: Buffer, at: number): { readonly value: number; readonly end: number } {
  let [value, shift, end] = [0, 0, at];
  for (;;) {
    const byte = body.readUInt8(end);
    end += 1;
    value += (byte & 127) * 2 ** shift;
    shift += 7;
    if (byte < 128) return { value, end };
  }
}

function textEnd(body: Buffer, at: number): number {
  return at + 2 + body.readUInt16BE(at);
}

function valueEnd(body: Buffer, id: number, at: number): number {
  const bytes = PROPERTY_BYTES.get(id);
  if (bytes === undefined) throw new Error(`property 0x${id.toString(16)} is not known`);
  if (bytes > 0) return at + bytes;
  if (bytes === 0) return variable(body, at).end;
  return bytes === -2 ? textEnd(body, at) : textEnd(body, textEnd(body, at));
}

interface Properties {
  /** Each property's identifier and hex value, in the order received. */
  readonly all: readonly (readonly [number, string])[];
  readonly end: number;
}

function propertiesAt(body: Buffer, at: number): Properties {
  const length = variable(body, at);
  const end = length.end + length.value;
  const all: [number, string][] = [];
  for (let cursor = length.end; cursor < end;) {
    const id = body.readUInt8(cursor);
    const next = valueEnd(body, id, cursor + 1);
    all.push([id, body.toString("hex", cursor + 1, next)]);
    cursor = next;
  }
  return { all, end };
}

/** Sorts the properties, because only the relative order of user properties matters (MQTT-3.3.2-18). */
function canonical({ all }: Properties): string {
  const text = ([id, value]: readonly [number, string]): string => `${id}=${value}`;
  const users = all.filter(([id]) => id === USER_PROPERTY).map(text);
  const others = all.filter(([id]) => id !== USER_PROPERTY).map(text);
  return [...others.sort(), ...users].join(" ");
}

function publishParts(level: number, { first, body }: Answer): Parts {
  const afterTopic = textEnd(body, 0);
  const hasId = (first & 6) !== 0;
  const packetId = hasId ? body.readUInt16BE(afterTopic) : 0;
  const afterId = afterTopic + (hasId ? 2 : 0);
  const properties = level === 5 ? propertiesAt(body, afterId) : { all: [], end: afterId };
  const topic = body.toString("hex", 2, afterTopic);
  return { packetId, text: `${topic} ${canonical(properties)} ${body.toString("hex", properties.end)}` };
}

/** Keeps Session Present, the reason code, and whether a client id was assigned. Other properties may differ. */
function connackParts({ body }: Answer): Parts {
  const properties = body.length > 2 ? propertiesAt(body, 2).all : [];
  const assigned = properties.some(([id]) => id === ASSIGNED_CLIENT_ID);
  return { packetId: 0, text: `${body.toString("hex", 0, 2)} ${assigned}` };
}

const SUCCESS = 0;
const NO_MATCHING_SUBSCRIBERS = 0x10;

/** Ignores reason strings, and treats the optional "no matching subscribers" as success (MQTT 5.0, 3.4.2.1). */
function acknowledgementParts({ body }: Answer): Parts {
  const reason = body.length > 2 ? body.readUInt8(2) : SUCCESS;
  return {
    packetId: body.readUInt16BE(0),
    text: String(reason === NO_MATCHING_SUBSCRIBERS ? SUCCESS : reason),
  };
}

function subackParts({ body }: Answer): Parts {
  const { end } = propertiesAt(body, 2);
  return { packetId: body.readUInt16BE(0), text: body.toString("hex", end) };
}

function partsOf(level: number, answer: Answer): Parts {
  const { body } = answer;
  const type = answer.first >> 4;
  if (type === PUBLISH) return publishParts(level, answer);
  if (level === 5 && type === CONNACK) return connackParts(answer);
  if (type >= PUBACK && type <= PUBCOMP) {
    if (level === 5) return acknowledgementParts(answer);
    return { packetId: body.readUInt16BE(0), text: body.toString("hex", 2) };
  }
  if (level === 5 && (type === SUBACK || type === UNSUBACK)) return subackParts(answer);
  if (level === 5 && type === DISCONNECT) return { packetId: 0, text: String(body[0] ?? 0) };
  return { packetId: 0, text: body.toString("hex") };
}

/** Maps the packet identifiers in a sequence file to those that the broker chose (MQTT-2.2.1-4). */
export class ChosenIds {
  readonly #chosen = new Map<number, number>();

  learn(written: number, chosen: number): void {
    this.#chosen.set(written, chosen);
  }

  chosenFor(written: number): number {
    return this.#chosen.get(written) ?? written;
  }

  /** Rewrites an outgoing acknowledgement to use the packet identifier that the broker chose. */
  applyTo(packet: Buffer): Buffer {
    const type = (packet[0] ?? 0) >> 4;
    const answersPublish = type === PUBACK || type === PUBREC || type === PUBCOMP;
    if (!answersPublish || packet.length < 4 || (packet[1] ?? 0) < 2) return packet;
    const changed = Buffer.from(packet);
    changed.writeUInt16BE(this.chosenFor(packet.readUInt16BE(2)), 2);
    return changed;
  }
}

/** Whether `got` is equivalent to `wanted`. For a PUBLISH, it also records the broker's packet identifier. */
export function isSameAnswer(level: number, wanted: Answer, got: Answer, ids: ChosenIds): boolean {
  if (wanted.first !== got.first) return false;
  const type = got.first >> 4;
  const isOfServersPublish = type === PUBLISH || type === PUBREL;
  if (!isOfServersPublish && wanted.body.equals(got.body)) return true;
  try {
    const [one, other] = [partsOf(level, wanted), partsOf(level, got)];
    if (one.text !== other.text) return false;
    if (type === PUBLISH) {
      ids.learn(one.packetId, other.packetId);
      return true;
    }
    const due = type === PUBREL ? ids.chosenFor(one.packetId) : one.packetId;
    return due === other.packetId;
  } catch {
    // The packet is truncated or malformed, so compare its bytes.
    return wanted.body.equals(got.body);
  }
}
