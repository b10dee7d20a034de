/** Tests decoding CONNECT (MQTT 3.1.1 and 5.0, 3.1). test/integration/mqtt/ tests the responses of a running server. */
import { describe, expect, it } from "vitest";
import { limits } from "../../../../src/base/limits/limits.ts";
import {
  type ConnectPacket,
  decodeConnect,
  lastingFields,
  readLevel,
} from "../../../../src/protocols/mqtt/packets/connect.ts";
import { SESSION_NEVER_EXPIRES } from "../../../../src/state-machine/command.ts";
import { bytes, text } from "../../../integration/mqtt/support/raw-client.ts";
import { MALFORMED, outcome, type Refusal } from "./outcome.ts";

const connect = (level: 4 | 5, script: string | Buffer) =>
  outcome(script, (...range) => decodeConnect(level, ...range));

/** The decoded form of a minimal CONNECT. */
const PLAIN = {
  isMqtt31: false,
  isBridge: false,
  clientId: "ab",
  cleanStart: true,
  keepAliveSeconds: 60,
  expirySeconds: 0,
  receiveMax: 65_535,
  packetBytesMax: Number.POSITIVE_INFINITY,
  topicAliasMax: 0,
  wantsResponseInformation: false,
  wantsProblemInformation: true,
  authMethod: null,
  authToken: "",
  userName: null,
  password: null,
  will: null,
};

const WILL = {
  topic: "t",
  payload: Buffer.from("w"),
  contentType: "",
  qos: 0,
  retain: false,
  properties: new Uint8Array(0),
  expirySeconds: 0,
  delaySeconds: 0,
};

const REJECTED: Refusal = { code: "identifier_rejected", reason: 0x85 };

describe("the protocol name and level (3.1.2.1, 3.1.2.2)", () => {
  it.each([
    ["3.1.1 is accepted", "00 04 'MQTT' 04", 4],
    ["5.0 is accepted", "00 04 'MQTT' 05", 5],
    ["3.1 is treated as 3.1.1", "00 06 'MQIsdp' 03", 4],
    ["level 4 with the name MQIsdp is an unsupported older version", "00 06 'MQIsdp' 04", "older"],
    ["level 3 with the name MQTT is an unsupported older version", "00 04 'MQTT' 03", "older"],
    ["level 4 with the bridge bit is accepted", "00 04 'MQTT' 84", 4],
    [
      "level 3 with the bridge bit and the name MQTT is an unsupported older version",
      "00 04 'MQTT' 83",
      "older",
    ],
    ["level 6 is an unknown version", "00 04 'MQTT' 06", "unknown"],
    ["level 5 with the bridge bit is an unknown version", "00 04 'MQTT' 85", "unknown"],
  ])("%s", (_what, script, level) => {
    expect(outcome(script, readLevel)).toBe(level);
  });

  it.each([
    ["another protocol (MQTT-3.1.2-1)", "00 04 'MOTT' 04", "protocol_violation"],
    ["a name in another case", "00 04 'mqtt' 04", "protocol_violation"],
    ["a shorter name", "00 03 'MQT' 04", "protocol_violation"],
    ["no name", "00 00 04", "protocol_violation"],
    ["no level", "00 04 'MQTT'", "malformed_packet"],
    ["a name beyond the end", "00 09 'MQTT' 04", "malformed_packet"],
    ["a one-byte body", "00", "malformed_packet"],
    ["an empty body", "", "malformed_packet"],
  ])("a CONNECT with %s is rejected without a CONNACK", (_what, script, code) => {
    expect(outcome(script, readLevel)).toEqual({ code, reason: null });
  });
});

describe("CONNECT in 3.1.1", () => {
  it.each([
    ["a clean session", "02 00 3c 00 02 'ab'", {}],
    [
      "a persistent session, which never expires (3.1.2.4)",
      "00 00 3c 00 02 'ab'",
      { cleanStart: false, expirySeconds: SESSION_NEVER_EXPIRES },
    ],
    ["no client id with a clean session (MQTT-3.1.3-6)", "02 00 3c 00 00", { clientId: "" }],
    ["no keep-alive", "02 00 00 00 02 'ab'", { keepAliveSeconds: 0 }],
    ["the longest keep-alive", "02 ff ff 00 02 'ab'", { keepAliveSeconds: 65_535 }],
    ["a user name", "82 00 3c 00 02 'ab' 00 01 'u'", { userName: "u" }],
    ["an empty user name", "82 00 3c 00 02 'ab' 00 00", { userName: "" }],
    [
      "a password of any bytes",
      "c2 00 3c 00 02 'ab' 00 01 'u' 00 02 00 ff",
      { userName: "u", password: bytes("00 ff") },
    ],
    ["a will", "06 00 3c 00 02 'ab' 00 01 't' 00 01 'w'", { will: WILL }],
    [
      "a retained will at QoS 2",
      "36 00 3c 00 02 'ab' 00 01 't' 00 00",
      { will: { ...WILL, qos: 2, retain: true, payload: Buffer.alloc(0) } },
    ],
    [
      "will and user name, in that order (3.1.3)",
      "8e 00 3c 00 02 'ab' 00 01 't' 00 01 'w' 00 01 'u'",
      { userName: "u", will: { ...WILL, qos: 1 } },
    ],
  ])("accepts %s", (_what, script, wanted) => {
    expect(connect(4, `00 04 'MQTT' 04 ${script}`)).toEqual({ level: 4, ...PLAIN, ...wanted });
    expect(connect(4, `00 04 'MQTT' 84 ${script}`)).toEqual({
      level: 4,
      ...PLAIN,
      ...wanted,
      isBridge: true,
    });
  });

  it.each([
    ["no client id without a clean session (MQTT-3.1.3-8)", "00 00 3c 00 00", REJECTED],
    ["a client id with a control character", "02 00 3c 00 02 'a' 07", REJECTED],
    ["a client id with a non-character", "02 00 3c 00 04 'a' ef bf bf", REJECTED],
    ["a client id with NUL (MQTT-1.5.3-2)", "02 00 3c 00 02 'a' 00", MALFORMED],
    ["a client id that is not UTF-8 (MQTT-1.5.3-1)", "02 00 3c 00 02 c3 28", MALFORMED],
    ["the reserved flag set (MQTT-3.1.2-3)", "03 00 3c 00 02 'ab'", MALFORMED],
    ["will QoS without a will (MQTT-3.1.2-13)", "0a 00 3c 00 02 'ab'", MALFORMED],
    ["will retain without a will (MQTT-3.1.2-15)", "22 00 3c 00 02 'ab'", MALFORMED],
    ["will QoS 3 (MQTT-3.1.2-14)", "1e 00 3c 00 02 'ab' 00 01 't' 00 01 'w'", MALFORMED],
    ["a will without topic or payload (MQTT-3.1.2-9)", "06 00 3c 00 02 'ab'", MALFORMED],
    ["a will without payload (MQTT-3.1.2-9)", "06 00 3c 00 02 'ab' 00 01 't'", MALFORMED],
    [
      "a will to a wildcard",
      "06 00 3c 00 02 'ab' 00 01 '#' 00 01 'w'",
      { code: "invalid_topic", reason: 0x90 },
    ],
    ["a will topic with a control character", "06 00 3c 00 02 'ab' 00 02 't' 07 00 01 'w'", MALFORMED],
    ["a user name that is missing (MQTT-3.1.2-19)", "82 00 3c 00 02 'ab'", MALFORMED],
    ["a user name without its flag (MQTT-3.1.2-18)", "02 00 3c 00 02 'ab' 00 01 'u'", MALFORMED],
    ["a user name that is not UTF-8 (MQTT-3.1.3-11)", "82 00 3c 00 02 'ab' 00 01 ff", MALFORMED],
    ["a password without a user name (MQTT-3.1.2-22)", "42 00 3c 00 02 'ab' 00 01 'p'", MALFORMED],
    ["a password that is missing (MQTT-3.1.2-21)", "c2 00 3c 00 02 'ab' 00 01 'u'", MALFORMED],
    ["no client id field", "02 00 3c", MALFORMED],
    ["a truncated keep-alive", "02 00", MALFORMED],
    ["no flags", "", MALFORMED],
  ])("refuses %s", (_what, script, refusal) => {
    expect(connect(4, `00 04 'MQTT' 04 ${script}`)).toEqual(refusal);
  });

  it("accepts client ids up to the length limit, and rejects longer ones", () => {
    const head = bytes("00 04 'MQTT' 04 02 00 3c");
    const longest = "é".repeat(limits.clientIdBytesMax / 2);
    expect(connect(4, Buffer.concat([head, text(longest)]))).toMatchObject({ clientId: longest });
    expect(connect(4, Buffer.concat([head, text(`${longest}x`)]))).toEqual(REJECTED);
  });
});

describe("CONNECT in 5.0", () => {
  it.each([
    ["a minimal packet", "02 00 3c 00 00 02 'ab'", {}],
    ["a session that ends with the connection", "00 00 3c 00 00 02 'ab'", { cleanStart: false }],
    [
      "a session that never ends",
      "00 00 3c 05 11 ff ff ff ff 00 02 'ab'",
      { cleanStart: false, expirySeconds: SESSION_NEVER_EXPIRES },
    ],
    [
      "the client's limits",
      "02 00 3c 0b 21 00 09 22 00 07 27 ff ff ff ff 00 02 'ab'",
      { receiveMax: 9, topicAliasMax: 7, packetBytesMax: 0xffff_ffff },
    ],
    [
      "the Request Problem and Response Information flags",
      "02 00 3c 04 17 00 19 01 00 02 'ab'",
      { wantsProblemInformation: false, wantsResponseInformation: true },
    ],
    [
      "enhanced authentication",
      "02 00 3c 08 15 00 01 'm' 16 00 01 't' 00 02 'ab'",
      { authMethod: "m", authToken: "t" },
    ],
    ["no client id, and no clean start (3.1.3.1)", "00 00 3c 00 00 00", { clientId: "", cleanStart: false }],
    [
      "a password without a user name (3.1.2.9)",
      "42 00 3c 00 00 02 'ab' 00 01 'p'",
      { password: Buffer.from("p") },
    ],
    ["a will without properties", "06 00 3c 00 00 02 'ab' 00 00 01 't' 00 01 'w'", { will: WILL }],
    [
      "a will with all properties (3.1.3.2)",
      "06 00 3c 00 00 02 'ab' 1f 01 01 02 00 00 00 09 03 00 01 'c' 08 00 01 'r' 09 00 01 ff 18 00 00 00 03 26 00 01 'a' 00 01 'b' 00 01 't' 00 01 'w'",
      {
        will: {
          ...WILL,
          contentType: "c",
          expirySeconds: 9,
          delaySeconds: 3,
          properties: Uint8Array.from(bytes("01 01 08 00 01 'r' 09 00 01 ff 26 00 01 'a' 00 01 'b'")),
        },
      },
    ],
    [
      "a will expiry of 0, as 1 second",
      "06 00 3c 00 00 02 'ab' 05 02 00 00 00 00 00 01 't' 00 01 'w'",
      { will: { ...WILL, expirySeconds: 1 } },
    ],
  ])("accepts %s", (_what, script, wanted) => {
    expect(connect(5, `00 04 'MQTT' 05 ${script}`)).toEqual({ level: 5, ...PLAIN, ...wanted });
  });

  it.each([
    [
      "a client id with NUL (MQTT-1.5.4-2)",
      "02 00 3c 00 00 02 'a' 00",
      { code: "malformed_packet", reason: 0x85 },
    ],
    ["a client id with a control character", "02 00 3c 00 00 02 'a' 07", REJECTED],
    [
      "a will payload that is wrongly declared as UTF-8 (3.1.3.2.3)",
      "06 00 3c 00 00 02 'ab' 02 01 01 00 01 't' 00 01 ff",
      { code: "payload_format_invalid", reason: 0x99 },
    ],
    ["a will without a property length", "06 00 3c 00 00 02 'ab' 00 01 't' 00 01 'w'", MALFORMED],
    ["no property length", "02 00 3c", MALFORMED],
    ["trailing bytes", "02 00 3c 00 00 02 'ab' 00", MALFORMED],
  ])("refuses %s", (_what, script, refusal) => {
    expect(connect(5, `00 04 'MQTT' 05 ${script}`)).toEqual(refusal);
  });

  it("copies the password and the will out of the packet's buffer", () => {
    const packet = bytes(
      "00 04 'MQTT' 05 c6 00 3c 08 15 00 01 'm' 16 00 01 'd' 00 02 'ab' 04 09 00 01 'c' 00 01 't' 00 01 'w' 00 01 'u' 00 01 'p'",
    );
    const connectPacket = decodeConnect(5, packet, 0, packet.length);
    packet.fill(0);
    expect(connectPacket).toMatchObject({ password: Buffer.from("p") });
    expect(connectPacket.will).toMatchObject({
      payload: Buffer.from("w"),
      properties: Uint8Array.from(bytes("09 00 01 'c'")),
    });
  });

  it("rejects a will whose content type exceeds the length limit", () => {
    const head = bytes("00 04 'MQTT' 05 06 00 3c 00 00 02 'ab'");
    const type = text("t".repeat(limits.contentTypeBytesMax + 1));
    const body = Buffer.concat([head, Buffer.from([0x84, 0x02, 0x03]), type, bytes("00 01 't' 00 01 'w'")]);
    expect(connect(5, body)).toEqual({ code: "properties_too_large", reason: 0x97 });
  });
});

describe("the fields that a connection keeps", () => {
  const packet: ConnectPacket = { ...PLAIN, level: 4 };

  it("are one object for clients that send the same values", () => {
    expect(lastingFields({ ...packet, clientId: "other" }, false)).toBe(lastingFields(packet, false));
  });

  it("are not shared if any one of them differs", () => {
    const { wantsVersions: _, ...copied } = lastingFields(packet, false);
    for (const [name, value] of Object.entries(copied)) {
      const other = { [name]: typeof value === "boolean" ? !value : 5 };
      expect(lastingFields({ ...packet, ...other }, false)).toEqual({
        ...copied,
        ...other,
        wantsVersions: false,
      });
    }
    expect(lastingFields(packet, true).wantsVersions).toBe(true);
  });
});
