/** Builds commands for a fleet of numbered devices. Device n has session n + 1. */

import {
  type Command,
  NO_PROPERTIES,
  SESSION_NEVER_EXPIRES,
  type Will,
} from "../../../src/state-machine/command.ts";
import type { OutgoingMessage } from "../../../src/state-machine/message.ts";

const MESSAGE: OutgoingMessage = {
  payload: new Uint8Array(32),
  contentType: "",
  qos: 1,
  retain: false,
  expiresAtMs: 0,
  properties: NO_PROPERTIES,
};

export function publish(topic: string, more: Partial<OutgoingMessage> = {}, key = ""): Command {
  const idempotency = key === "" ? null : { key, digest: key.padEnd(64, "0") };
  const messages = [{ ...MESSAGE, ...more }];
  return { kind: "publish", topic, messages, autoCreate: true, idempotency, sessionNumber: 0, receipt: null };
}

export function open(n: number, will: Will | null = null): Command {
  return {
    kind: "open-session",
    clientId: `device-${n}`,
    cleanStart: false,
    expirySeconds: SESSION_NEVER_EXPIRES,
    will,
  };
}

export function subscribe(n: number, filters: readonly string[], share = ""): Command {
  const terms = {
    share,
    qos: 1,
    noLocal: false,
    retainAsPublished: false,
    retainHandling: 0,
    subscriptionId: 0,
  } as const;
  return {
    kind: "subscribe",
    session: n + 1,
    epoch: 1,
    subscriptions: filters.map((filter) => ({ ...terms, filter })),
  };
}

export const name = (n: number): string => `fleet/device-${n}/state`;
export const willOf = (n: number): Will => ({
  ...MESSAGE,
  topic: name(n),
  retain: true,
  expirySeconds: 0,
  delaySeconds: 0,
});
