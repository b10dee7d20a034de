/** Tests the stored forms of the `publisher` permission, and of a subscription that asks for publishers. */

import { expect, it } from "vitest";
import { decodeEnvelope } from "../../../src/commands/decode.ts";
import { OLDEST_SERVING_VERSION } from "../../../src/state-machine/cluster-version.ts";
import type { Command } from "../../../src/state-machine/command.ts";
import { decodeSession } from "../../../src/state-machine/sessions/session-records.ts";
import { encodeEnvelope } from "../commands/arbitrary-command.ts";
import { inCurrentFormat } from "../golden/compare.ts";
import { readGolden } from "../golden/read-golden.ts";
import { Driver } from "./driver.ts";
import { open, optionsOf, subscribe } from "./session-script.ts";

const GOLDEN = readGolden("publisher-requests-v10.txt");
const COMMANDS = {
  grant: { kind: "change-access", changes: [{ op: "grant", to: "ana", right: "publisher", filter: "a/#" }] },
  subscribe: {
    kind: "subscribe",
    session: 1,
    epoch: 1,
    subscriptions: [optionsOf({ filter: "a" })],
    withPublisher: true,
  },
} satisfies Record<string, Command>;

function connected(clusterVersion: number): Driver {
  const driver = new Driver();
  driver.apply({ kind: "adopt-behaviour", clusterVersion });
  driver.apply(open("c"));
  return driver;
}

it.each(Object.entries(COMMANDS))("the %s command matches the golden bytes", (name, command) => {
  const envelope = { origin: "1", incarnation: 1, sequence: 1, timeMs: 1, commands: [command] };
  expect(Buffer.from(encodeEnvelope(envelope)).toString("hex")).toBe(
    inCurrentFormat(GOLDEN.get(name)).toString("hex"),
  );
  expect(decodeEnvelope(GOLDEN.get(name)!)).toEqual(envelope);
});

it("a session's record keeps the request for publishers until the client subscribes without it", () => {
  const driver = connected(OLDEST_SERVING_VERSION);
  const stored = (): Buffer => {
    driver.checkpoint();
    return Buffer.from(driver.records().find(({ key }) => key.startsWith("s/"))!.value);
  };
  const requestsIn = (record: Buffer) =>
    decodeSession(1, record).session.subscriptions.map(({ withPublisher }) => withPublisher);
  driver.apply(COMMANDS.subscribe);
  expect(stored().toString("hex")).toBe(GOLDEN.get("session")?.toString("hex"));
  expect(requestsIn(GOLDEN.get("session")!)).toEqual([true]);
  driver.apply(subscribe(1, 1, { filter: "a" }));
  expect(requestsIn(stored())).toEqual([undefined]);
});
