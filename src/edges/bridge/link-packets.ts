/** Converts a bridge's messages to and from the packets of the `mqtt` package. Pure. */
import type { IClientPublishOptions, IPublishPacket } from "mqtt";
import { NO_PROPERTIES } from "../../commands/command.js";
import { buildMessageProperties, readMessageProperties } from "../../commands/message-properties.js";
import type { LinkMessage, UnfitMessage } from "../../consumers/bridge/link.js";
import { limits } from "../../limits/limits.js";

type Properties = NonNullable<IClientPublishOptions["properties"]>;

export function bufferOf(bytes: Uint8Array): Buffer {
  return bytes instanceof Buffer ? bytes : Buffer.from(bytes.buffer, bytes.byteOffset, bytes.byteLength);
}

/** The package groups user properties by name, so their order holds only within a name. */
export function propertiesOf({
  properties,
  contentType,
  expirySeconds,
}: LinkMessage): Properties | undefined {
  if (properties.length === 0 && contentType === "" && expirySeconds === 0) return undefined;
  const { payloadFormat, responseTopic, correlationData, userProperties } = readMessageProperties(properties);
  const byName: Record<string, string[]> = Object.create(null);
  for (const [name, value] of userProperties) {
    byName[name] ??= [];
    byName[name].push(value);
  }
  return {
    ...(contentType !== "" && { contentType }),
    ...(expirySeconds !== 0 && { messageExpiryInterval: expirySeconds }),
    ...(payloadFormat === 1 && { payloadFormatIndicator: true }),
    ...(responseTopic !== "" && { responseTopic }),
    ...(correlationData !== null && { correlationData: bufferOf(correlationData) }),
    ...(userProperties.length > 0 && { userProperties: byName }),
  };
}

function lengthBytes(length: number): number {
  return length < 2 ** 7 ? 1 : length < 2 ** 14 ? 2 : length < 2 ** 21 ? 3 : 4;
}

/** The size of the PUBLISH of MQTT 5.0 at QoS 1. */
export function packetBytes({ topic, payload, properties, contentType, expirySeconds }: LinkMessage): number {
  const ofType = contentType === "" ? 0 : 3 + Buffer.byteLength(contentType);
  const ofProperties = properties.length + ofType + (expirySeconds === 0 ? 0 : 5);
  const rest = 4 + Buffer.byteLength(topic) + lengthBytes(ofProperties) + ofProperties + payload.length;
  return 1 + lengthBytes(rest) + rest;
}

export function messageOf({
  topic,
  payload,
  qos,
  retain,
  properties: given,
}: IPublishPacket): LinkMessage | UnfitMessage {
  const { contentType = "", messageExpiryInterval } = given ?? {};
  try {
    if (Buffer.byteLength(contentType) > limits.contentTypeBytesMax || contentType.includes("\0"))
      return {
        topic,
        problem: `its content type has a NUL, or more than ${limits.contentTypeBytesMax} bytes`,
      };
    // An interval of 0 is what is left of a life that has nearly ended.
    const expirySeconds =
      messageExpiryInterval === undefined ? 0 : Math.max(1, Number(messageExpiryInterval) || 0);
    const properties = given === undefined ? NO_PROPERTIES : wireFormOf(given);
    return { topic, payload: payload as Buffer, qos, retain, contentType, properties, expirySeconds };
  } catch {
    // The package hands over a property that came twice as a list.
    return { topic, problem: "its properties are malformed" };
  }
}

function wireFormOf(given: Properties): Uint8Array {
  const { payloadFormatIndicator, responseTopic = "", correlationData = null, userProperties = {} } = given;
  if (/[+#]/.test(responseTopic)) throw new Error("a response topic has no wildcard");
  return buildMessageProperties({
    payloadFormat: payloadFormatIndicator === true ? 1 : 0,
    responseTopic,
    correlationData,
    userProperties: Object.entries(userProperties).flatMap(([name, values]) =>
      [values].flat().map((value) => [name, value] as const),
    ),
  });
}

/** A success has the same four bytes in both versions (MQTT 5.0, 3.4.2.1). */
export function pubackOf(packetId: number): Buffer {
  return Buffer.from([0x40, 2, packetId >> 8, packetId & 255]);
}
