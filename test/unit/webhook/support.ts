/** A webhook sender with a fake resolver and dialer. Whatever address it is given, it connects only to 127.0.0.1. */
import { onTestFinished } from "vitest";
import { systemClock } from "../../../src/base/runtime/clock.ts";
import { ADDRESS_CLASSES } from "../../../src/config/networks.ts";
import { systemDial } from "../../../src/protocols/dial/connect.ts";
import { createGuard } from "../../../src/protocols/dial/guard.ts";
import { envelopeJson } from "../../../src/protocols/http/message/envelope.ts";
import { propertyHeaders } from "../../../src/protocols/http/message/properties.ts";
import { SocketBudget } from "../../../src/protocols/socket-budget.ts";
import { makeDestination } from "../../../src/protocols/webhook/destination.ts";
import { createWebhookSender, type SenderParts } from "../../../src/protocols/webhook/sender.ts";
import type { Push, PushOutcome } from "../../../src/services/consumers/sender.ts";
import type { StoredMessage } from "../../../src/state-machine/message.ts";
import { Calendar } from "../../../src/state-machine/stream/calendar.ts";

export const MESSAGE: StoredMessage = {
  ...{ position: 7, offset: 3, topic: { id: 1, name: "orders/1" }, timestampMs: 1_234 },
  ...{ payload: Buffer.from("olá"), contentType: "", properties: new Uint8Array() },
  ...{ qos: 1, retain: false, expiresAtMs: 0, sessionNumber: 0, publisher: null },
};

export function pushTo(url: string, other: Partial<Push> = {}): Push {
  const { destination } = makeDestination({ url, body: "record" }, "");
  const delivery = { message: MESSAGE, id: "7-0-abcd", attempt: 1, dates: new Calendar() };
  return { ...delivery, consumer: "crm", destination, timeoutMs: 25_000, ...other };
}

export function testSender(other: Partial<SenderParts> = {}) {
  const dialled: string[] = [];
  const parts: SenderParts = {
    guard: createGuard(ADDRESS_CLASSES),
    resolve: async () => ["127.0.0.1"],
    dial: (address, port) => {
      dialled.push(address);
      return systemDial("127.0.0.1", port);
    },
    clock: systemClock,
    sockets: new SocketBudget(Number.POSITIVE_INFINITY),
    forms: { envelopeJson, propertyHeaders },
    ...other,
  };
  const sender = createWebhookSender(parts);
  onTestFinished(() => sender.close());
  const send = (url: string, push: Partial<Push> = {}): Promise<PushOutcome> =>
    new Promise((done) => sender.send(pushTo(url, push), done));
  return { sender, send, dialled, sockets: parts.sockets };
}
