/** Builds a bridge's CONNECT packet for each supported protocol version. This module has no side effects. */
import type { IConnectPacket } from "mqtt-packet";
import { limits } from "../../base/limits/limits.ts";
import { type BridgeSettings, notificationTopicOf } from "../../services/consumers/bridge/bridge-settings.ts";

/**
 * A protocol variant with which a bridge can connect. "bridge" is MQTT 3.1.1 with mosquitto's bridge flag in
 * the version byte, which requests No Local and Retain As Published.
 */
export type Dialect = "5.0" | "bridge" | "3.1.1";

/** The protocol variants to try, in order, for each value of a bridge's `protocol` setting. */
export const DIALECTS: Readonly<Record<BridgeSettings["protocol"], readonly Dialect[]>> = {
  auto: ["5.0", "bridge", "3.1.1"],
  "5.0": ["5.0"],
  "3.1.1": ["bridge", "3.1.1"],
};

const NEVER_EXPIRES = 0xffff_ffff;

export function connectOf(settings: BridgeSettings, dialect: Dialect): IConnectPacket {
  const { clientId, username, password, keepAliveSeconds, cleanSession, outgoingRetain } = settings;
  const properties = {
    sessionExpiryInterval: cleanSession ? 0 : NEVER_EXPIRES,
    receiveMaximum: limits.bridgeReceiveMax,
  };
  const will = {
    topic: notificationTopicOf(settings),
    payload: Buffer.from("0"),
    qos: 1,
    retain: outgoingRetain,
  } as const;
  return {
    cmd: "connect",
    ...(dialect === "5.0" ? { protocolVersion: 5, properties } : { protocolVersion: 4 }),
    ...(dialect === "bridge" && { bridgeMode: true }),
    // Send the user name, even if empty, whenever there is a password, as MQTT 3.1.1 requires.
    ...(username + password !== "" && { username }),
    ...(password !== "" && { password: Buffer.from(password) }),
    ...(settings.notifications === "both" && { will }),
    clientId,
    clean: cleanSession,
    keepalive: keepAliveSeconds,
  };
}
